//! Prepares rules for streams and descriptors, which have no name.

use rules::{EncodedUnits, NameDependence, list_names};
use types::{DisabledRules, RulesetArtifact};

use crate::{render::plural, report::notify};

/// The value of `filename`, `filepath` and `extension` for a file without a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum UnknownNames {
    /// Empty strings, so a test such as `not filename matches /x/` holds
    Empty,
    /// A rule matches only if it would under any name
    Undefined,
}

impl UnknownNames {
    /// Returns `units` with this meaning of an unknown name.
    pub(super) fn apply(self, units: EncodedUnits) -> EncodedUnits {
        match self {
            Self::Empty => units,
            Self::Undefined => units.with_undefined_names(),
        }
    }

    /// Warns about the enabled rules of a newly loaded ruleset that may surprise on a file without a name.
    pub(super) fn warn(self, ruleset: &str, artifact: &RulesetArtifact, disabled: &DisabledRules) {
        let NameDependence { misled, global } = NameDependence::of(&artifact.sources, disabled);
        // THOR's conventions make unknown names undefined by themselves.
        let is_undefined = self == Self::Undefined || !artifact.conventions.is_default();
        if is_undefined && !global.is_empty() {
            notify(format!(
                "warning: {ruleset}: a global rule that needs a file name keeps all rules of its source from matching \
                 streams and descriptors: {}",
                list_names(&global)
            ));
        }
        if is_undefined && !misled.is_empty() {
            notify(format!(
                "note: {ruleset}: streams and descriptors have no name, which can keep {} from matching them: {}",
                plural(misled.len() as u64, "rule"),
                list_names(&misled)
            ));
        }
        if !is_undefined && !misled.is_empty() {
            notify(format!(
                "warning: {ruleset}: streams and descriptors have an empty name, which {} can take for a wrong name: {}",
                plural(misled.len() as u64, "rule"),
                list_names(&misled)
            ));
            notify("help: with --unknown-names undefined, a rule matches them only if it would under any name");
        }
    }
}
