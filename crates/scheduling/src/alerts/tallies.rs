//! Counts of alerts that were held back by an hourly cap or for a retrohunt summary, and are not yet reported.
//!
//! The counts are replicated so that they survive a change of leader. The alert delivery engine computes them; this
//! module only stores them and limits their size.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{Name, RulesetVersion, Timestamp};

/// The log format that introduced [`Tallies::authors`].
pub const TALLY_AUTHORS_FORMAT: u32 = 15;

/// A destination's alert counters. They enforce each rule's hourly cap, and hold the totals for unsent retrohunt
/// summaries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tallies {
    /// The counters that enforce each rule's hourly alert cap. Has at most [`Self::MAX_WINDOWS`] entries.
    pub windows: BTreeMap<RuleKey, CapWindow>,
    /// The counts to report in the next retrohunt summary, by hunt. Has at most [`Self::MAX_HUNTS`] entries.
    pub hunts: BTreeMap<HuntKey, HuntTally>,
    /// The authors of the rules that unsent notices will name. Takes at most [`Self::MAX_AUTHORS_BYTES`]. Added in log
    /// format 15.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub authors: BTreeMap<RuleKey, String>,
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

    /// Maximum encoded size of all authors, which is enough for about 500 rules.
    pub const MAX_AUTHORS_BYTES: usize = 64 << 10;

    pub fn is_empty(&self) -> bool {
        self.windows.is_empty() && self.hunts.is_empty() && self.authors.is_empty()
    }

    /// Returns whether an unsent notice will name `rule`.
    pub fn will_report(&self, rule: &RuleKey) -> bool {
        self.windows.get(rule).is_some_and(|window| window.held_back > 0)
            || self
                .hunts
                .iter()
                .any(|(hunt, tally)| hunt.ruleset == rule.ruleset && tally.rules.contains_key(&rule.rule))
    }

    /// Records the author of a rule, unless there is no room.
    pub fn add_author(&mut self, rule: RuleKey, author: String) {
        if self.authors_bytes() + author_bytes(&rule, &author) <= Self::MAX_AUTHORS_BYTES {
            self.authors.insert(rule, author);
        }
    }

    /// Removes the authors that no unsent notice needs.
    pub fn prune_authors(&mut self) {
        let mut authors = std::mem::take(&mut self.authors);
        authors.retain(|rule, _| self.will_report(rule));
        self.authors = authors;
    }

    fn authors_bytes(&self) -> usize {
        self.authors.iter().map(|(rule, author)| author_bytes(rule, author)).sum()
    }

    /// Checks the limits, which keep the encoded size below 1 MiB.
    pub fn check(&self) -> Result<(), String> {
        let fits = self.windows.len() <= Self::MAX_WINDOWS
            && self.hunts.len() <= Self::MAX_HUNTS
            && self.hunts.values().all(|hunt| hunt.rules.len() <= Self::MAX_RULES_PER_HUNT)
            && self.authors_bytes() <= Self::MAX_AUTHORS_BYTES
            && self.rule_names().all(|name| name.len() <= Self::MAX_NAME_BYTES);
        if fits { Ok(()) } else { Err("the tallies of held-back alerts are too large".to_owned()) }
    }

    fn rule_names(&self) -> impl Iterator<Item = &String> {
        self.windows.keys().map(|key| &key.rule).chain(self.hunts.values().flat_map(|hunt| hunt.rules.keys()))
    }
}

/// Estimates the encoded size of one entry of [`Tallies::authors`].
fn author_bytes(rule: &RuleKey, author: &str) -> usize {
    24 + rule.ruleset.as_str().len() + rule.rule.len() + author.len()
}
