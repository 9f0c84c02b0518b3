//! The request and the result of [`compile_bundle`](crate::compiler::compile_bundle), which turns downloaded rule files
//! into a ruleset artifact. [`unpack_rules`] and [`select_lists`] run single steps of it for a local scan.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};
use types::{Engine, FeedReport};

use crate::{
    compiler::{self, Limits},
    document::File,
    wire::operation::{SELECT_LISTS, UNPACK_RULES},
};

const STEP_LIMITS: Limits = Limits::new(Duration::from_secs(60));

/// The content of files, by relative path.
pub type Contents = BTreeMap<PathBuf, Vec<u8>>;

/// Untrusted rule files, and the options for compiling them.
#[derive(Debug, Serialize, Deserialize)]
pub struct Bundle {
    pub files: Files,
    /// External variables, as `NAME=VALUE`.
    pub definitions: Vec<String>,
    /// Whether to skip files that cannot be loaded and rules that do not compile. Rules that depend on them are skipped
    /// too.
    pub skip_invalid: bool,
    /// Whether to load the hash lists beside the rule files too.
    pub hash_lists: bool,
    pub engine: Engine,
    /// The artifact that the files replace, as JSON. Rules that they break keep the form that it has. May be empty.
    pub running: String,
}

/// The rules of a [`Bundle`] that can be used.
#[derive(Debug, Serialize, Deserialize)]
pub struct Compiled {
    /// The ruleset artifact, as JSON.
    pub artifact: String,
    pub report: FeedReport,
    /// Names some broken rules whose last valid form cannot run. `None` if [`Bundle::running`] is not an artifact.
    pub lost_rules: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Files {
    /// Individual files. The files in `includes` are loaded only through an `include` directive.
    Plain { rules: Contents, includes: Contents },
    /// A ZIP archive.
    Zip(Vec<u8>),
}

/// The files that a step selected, named by relative path.
#[derive(Serialize, Deserialize)]
pub struct Selected {
    pub rules: Vec<File>,
    /// The files that are loaded only through an `include` directive.
    pub includes: Vec<File>,
    /// Messages about the hash lists that were left out.
    pub warnings: Vec<String>,
}

/// Unpacks a ZIP archive of rule files in a sandboxed process, or returns the reason why it cannot be used.
///
/// Returns `None` for an archive that is [loaded like one file](crate::document::open_list): it has one member, or no
/// rule files.
pub fn unpack_rules(archive: &File) -> Result<Result<Option<Selected>, String>, compiler::Error> {
    compiler::call_limited(UNPACK_RULES, archive, STEP_LIMITS)
}

/// Selects the hash lists that a feed loads among `files` in a sandboxed process, and names them like rule files.
pub fn select_lists(files: &[File]) -> Result<Selected, compiler::Error> {
    compiler::call_limited(SELECT_LISTS, &files, STEP_LIMITS)
}
