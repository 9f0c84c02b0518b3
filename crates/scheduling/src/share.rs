//! Per-tenant fair-share settings.

use serde::{Deserialize, Serialize};

/// A tenant's fair-share weight and quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// Relative share of worker time under contention, from 1 to [`Share::MAX_WEIGHT`].
    pub weight: u32,
    /// Maximum number of concurrent scan jobs. The limit applies even if workers are idle.
    #[serde(rename = "most_jobs")]
    pub max_jobs: Option<u32>,
}

impl Share {
    /// Maximum weight. Weights have the same range as in Linux cgroups.
    pub const MAX_WEIGHT: u32 = 10_000;
    const DEFAULT_WEIGHT: u32 = 100;

    pub(crate) fn check(self) -> Result<(), &'static str> {
        match self {
            Self { weight: 1..=Self::MAX_WEIGHT, max_jobs: None | Some(1..) } => Ok(()),
            Self { weight: 1..=Self::MAX_WEIGHT, .. } => {
                Err("a tenant has at least one job at a time; pause its rulesets instead")
            }
            _ => Err("a tenant's weight is from 1 to 10000"),
        }
    }
}

impl Default for Share {
    fn default() -> Self {
        Self { weight: Self::DEFAULT_WEIGHT, max_jobs: None }
    }
}
