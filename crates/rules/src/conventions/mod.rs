//! Gives the built-in variables the meaning that a ruleset's [`Conventions`] ask for.
//!
//! Stored sources never change. Three things do, and only for the units that use an affected variable:
//!
//! - The digest, so that a change of conventions rescans those units.
//! - The precondition, which must not exclude a file because of a variable's usual value.
//! - The text to compile, in which [`InternalVariable`]s replace the variables.

mod needed;
mod preconditions;
mod rename;

use std::ops::Range;

use types::{Conventions, Digest, RulesetArtifact, UnitSource};

use crate::{lexer::mentions, variables::uses};

pub use needed::{rules_needing_thor, thor_problem, thor_warning};
pub(crate) use preconditions::relax_for_thor;
pub(crate) use rename::{Comparison, rename_for_thor};

/// The variables whose values depend on the conventions.
const VARIABLES: [&str; 5] = ["filepath", "filename", "extension", "filetype", "owner"];

/// A string variable that only the text to compile uses. Rules cannot name it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InternalVariable {
    /// The file's directory on its host, as in `C:\temp`.
    HostDirectory,
    /// The same with a final separator, as in `C:\temp\`.
    HostPrefix,
    /// The file's name without a collector's escapes.
    HostName,
    HostExtension,
    HostOwner,
    ThorFileType,
    /// [`Self::NAME_IS_KNOWN`], [`Self::DIRECTORY_IS_KNOWN`], or empty if neither is.
    Known,
}

impl InternalVariable {
    pub const ALL: [Self; 7] = [
        Self::HostDirectory,
        Self::HostPrefix,
        Self::HostName,
        Self::HostExtension,
        Self::HostOwner,
        Self::ThorFileType,
        Self::Known,
    ];

    /// The value of [`Self::Known`] for a file with a name.
    pub const NAME_IS_KNOWN: &str = "name";
    /// The value of [`Self::Known`] for a nameless part of a file that has a path.
    pub const DIRECTORY_IS_KNOWN: &str = "directory";

    pub const fn name(self) -> &'static str {
        match self {
            Self::HostDirectory => "dragnet_host_directory",
            Self::HostPrefix => "dragnet_host_prefix",
            Self::HostName => "dragnet_host_name",
            Self::HostExtension => "dragnet_host_extension",
            Self::HostOwner => "dragnet_host_owner",
            Self::ThorFileType => "dragnet_thor_filetype",
            Self::Known => "dragnet_known",
        }
    }
}

/// Returns `artifact` with these conventions, and with the matching digests of its units. Uses only the lexer.
#[must_use]
pub fn with_conventions(mut artifact: RulesetArtifact, conventions: Conventions) -> RulesetArtifact {
    if artifact.conventions == conventions {
        return artifact;
    }
    // Exclusive or is its own inverse, so the same step leads to THOR's conventions and back.
    let mask = Digest::of(b"dragnet conventions thor 1");
    let spans: Vec<_> = artifact.sources.iter().map(|source| variable_spans(&source.text)).collect();
    for unit in &mut artifact.units {
        if spans.get(unit.source as usize).is_some_and(|spans| contains_any(unit, spans)) {
            let digest = unit.digest;
            unit.digest = Digest::from_bytes(std::array::from_fn(|at| digest.as_bytes()[at] ^ mask.as_bytes()[at]));
        }
    }
    artifact.units.sort_by_key(|unit| unit.digest);
    RulesetArtifact { format: RulesetArtifact::format_for(artifact.engine, conventions), conventions, ..artifact }
}

/// Returns the uses of [`VARIABLES`] in the conditions of `text`, in order.
fn variable_spans(text: &str) -> Vec<Range<usize>> {
    if !mentions(text, &VARIABLES) {
        return Vec::new();
    }
    uses(text, |word| VARIABLES.contains(&word))
}

/// Returns whether the text of `unit` contains one of the sorted `spans` of its source.
fn contains_any(unit: &UnitSource, spans: &[Range<usize>]) -> bool {
    if unit.ranges.is_empty() {
        return !spans.is_empty();
    }
    unit.ranges.iter().any(|&(start, end)| {
        let first = spans.partition_point(|span| span.start < start as usize);
        spans.get(first).is_some_and(|span| span.start < end as usize)
    })
}

/// Lists rule names for a message, and counts those that do not fit.
pub fn list_names(names: &[String]) -> String {
    const MAX_NAMES: usize = 30;
    let listed = names[..names.len().min(MAX_NAMES)].join(", ");
    match names.len().saturating_sub(MAX_NAMES) {
        0 => listed,
        others => format!("{listed}, and {others} more"),
    }
}
