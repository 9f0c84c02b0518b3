//! Counts of alerts that were held back by an hourly cap or for a retrohunt summary, and are not yet reported.
//!
//! The counts are replicated so that they survive a change of leader. The alert delivery engine computes them; this
//! module only stores them and limits their size.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{Name, RulesetVersion, Timestamp};

/// A destination's alert counters. They enforce each rule's hourly cap, and hold the totals for unsent retrohunt
/// summaries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tallies {
    /// The counters that enforce each rule's hourly alert cap. Has at most [`Self::MAX_WINDOWS`] entries.
    pub windows: BTreeMap<RuleKey, CapWindow>,
    /// The counts to report in the next retrohunt summary, by hunt. Has at most [`Self::MAX_HUNTS`] entries.
    pub hunts: BTreeMap<HuntKey, HuntTally>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RuleKey {
    pub ruleset: Name,
    /// The rule's name, at most [`Tallies::MAX_NAME_BYTES`] long.
    pub rule: String,
}

/// Counts one rule's findings during one hour, to enforce the destination's hourly cap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapWindow {
    pub started_at: Timestamp,
    pub sent: u32,
    pub held_back: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HuntKey {
    pub ruleset: Name,
    pub corpus: Name,
}

/// The retroactive alerts of one hunt since its last summary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HuntTally {
    pub version: RulesetVersion,
    pub started_at: Timestamp,
    pub findings: u64,
    pub unscanned: u64,
    /// Number of findings by rule name, for at most [`Tallies::MAX_RULES_PER_HUNT`] rules.
    pub rules: BTreeMap<String, u64>,
}

impl Tallies {
    pub const MAX_WINDOWS: usize = 1_000;
    pub const MAX_HUNTS: usize = 100;
    pub const MAX_RULES_PER_HUNT: usize = 20;
    /// Maximum length of a rule's name. YARA allows 128 bytes.
    pub const MAX_NAME_BYTES: usize = 256;

    pub fn is_empty(&self) -> bool {
        self.windows.is_empty() && self.hunts.is_empty()
    }

    /// Checks the limits, which keep the encoded size below 1 MiB.
    pub fn check(&self) -> Result<(), String> {
        let fits = self.windows.len() <= Self::MAX_WINDOWS
            && self.hunts.len() <= Self::MAX_HUNTS
            && self.hunts.values().all(|hunt| hunt.rules.len() <= Self::MAX_RULES_PER_HUNT)
            && self.rule_names().all(|name| name.len() <= Self::MAX_NAME_BYTES);
        if fits { Ok(()) } else { Err("the tallies of held-back alerts are too large".to_owned()) }
    }

    /// Estimates the encoded size in bytes.
    pub(crate) fn estimated_size(&self) -> usize {
        self.windows.len() * 128 + self.hunts.len() * 224 + self.rule_names().map(|name| 12 + name.len()).sum::<usize>()
    }

    fn rule_names(&self) -> impl Iterator<Item = &String> {
        self.windows.keys().map(|key| &key.rule).chain(self.hunts.values().flat_map(|hunt| hunt.rules.keys()))
    }
}
