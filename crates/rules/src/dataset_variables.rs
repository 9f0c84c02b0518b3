//! Names the variables whose values come from datasets, and finds those that rules use. Uses only the lexer.

use std::{collections::BTreeSet, fmt};

use types::RulesetSource;

use crate::{
    lexer::{mentions, rule_name_spans},
    variables::uses,
};

/// The names of the [`DatasetVariable`]s.
pub const DATASET_VARIABLES: &[&str] = &["known_good", "known_bad", "package", "package_version", "prevalence"];

/// A built-in variable whose value comes from a corpus's datasets.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum DatasetVariable {
    KnownGood,
    KnownBad,
    Package,
    PackageVersion,
    Prevalence,
}

impl DatasetVariable {
    pub const ALL: [Self; 5] = [Self::KnownGood, Self::KnownBad, Self::Package, Self::PackageVersion, Self::Prevalence];

    pub const fn name(self) -> &'static str {
        DATASET_VARIABLES[self as usize]
    }

    /// Returns whether a condition in `text` uses this variable. A rule of the same name hides the variable.
    pub fn is_used_in(self, text: &str) -> bool {
        let name = self.name();
        mentions(text, &[name])
            && !rule_name_spans(text).any(|span| &text[span] == name)
            && !uses(text, |word| word == name).is_empty()
    }
}

impl fmt::Display for DatasetVariable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Returns the dataset variables that the conditions of `sources` use. Takes linear time.
pub fn dataset_variables(sources: &[RulesetSource]) -> BTreeSet<DatasetVariable> {
    let is_used = |variable: &DatasetVariable| sources.iter().any(|source| variable.is_used_in(&source.text));
    DatasetVariable::ALL.into_iter().filter(is_used).collect()
}

/// Returns whether `sources` use `known_bad`, which releases up to 0.7 cannot compile.
pub fn uses_known_bad(sources: &[RulesetSource]) -> bool {
    sources.iter().any(|source| DatasetVariable::KnownBad.is_used_in(&source.text))
}
