//! The meaning that a ruleset gives to the built-in variables, and the workers that can run it.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Engine;

/// The scanner whose definitions of `filepath`, `filename`, `extension`, `filetype` and `owner` a ruleset follows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Conventions {
    /// The variables describe a file where it is stored.
    #[default]
    Dragnet,
    /// The variables describe a file on the host that it was collected from. `filepath` is its directory there.
    Thor,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown conventions {0:?}; use dragnet or thor")]
pub struct UnknownConventions(String);

impl Conventions {
    pub const ALL: [Self; 2] = [Self::Dragnet, Self::Thor];

    /// Returns the name that users write.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Dragnet => "dragnet",
            Self::Thor => "thor",
        }
    }

    /// Returns whether these are Dragnet's conventions, which stored formats leave out.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl fmt::Display for Conventions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Conventions {
    type Err = UnknownConventions;

    fn from_str(name: &str) -> Result<Self, UnknownConventions> {
        let is_named = |conventions: &Self| conventions.name().eq_ignore_ascii_case(name);
        Self::ALL.into_iter().find(is_named).ok_or_else(|| UnknownConventions(name.to_owned()))
    }
}

/// The kinds of ruleset that a worker can run, in the order of their releases. Each level includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum RuleSupport {
    #[default]
    Libyara,
    YaraX,
    /// Rulesets with THOR's conventions, on either engine.
    Conventions,
    /// Rulesets that use the variable `known_bad`, with any settings.
    KnownBad,
}

impl RuleSupport {
    /// Returns the lowest level that can read and run a ruleset version with these properties.
    pub const fn needed_by(engine: Engine, conventions: Conventions, uses_known_bad: bool) -> Self {
        match (conventions, engine) {
            _ if uses_known_bad => Self::KnownBad,
            (Conventions::Thor, _) => Self::Conventions,
            (Conventions::Dragnet, Engine::YaraX) => Self::YaraX,
            (Conventions::Dragnet, Engine::Libyara) => Self::Libyara,
        }
    }
}
