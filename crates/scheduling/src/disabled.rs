//! Records which rules each version of a ruleset does not run.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use types::{DisabledRules, RuleRef, RulesetVersion};

use crate::Version;

/// The log format from which scans skip disabled rules.
pub const DISABLED_RULES_FORMAT: u32 = 13;

/// The [`DisabledRules`] of all versions of a ruleset. Its size grows with the number of changes, not of versions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct DisabledHistory(Vec<DisabledSpan>);

/// Consecutive versions whose disabled rules have `entry`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct DisabledSpan {
    entry: RuleRef,
    start: RulesetVersion,
    /// The first later version without the entry, if there is one.
    end: Option<RulesetVersion>,
}

impl DisabledSpan {
    fn contains(&self, version: RulesetVersion) -> bool {
        self.start <= version && self.end.is_none_or(|end| version < end)
    }
}

impl DisabledHistory {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn of(&self, version: RulesetVersion) -> DisabledRules {
        self.0.iter().filter(|span| span.contains(version)).map(|span| span.entry.clone()).collect()
    }

    /// Records the rules of the last of `versions`, which is new, and forgets those of deleted versions.
    pub(crate) fn record(&mut self, versions: &[Version], disabled: &DisabledRules) {
        let Some(newest) = versions.last().map(|version| version.number) else { return };
        let mut added: BTreeSet<_> = disabled.entries().collect();
        for span in self.0.iter_mut().filter(|span| span.end.is_none()) {
            if !added.remove(&span.entry) {
                span.end = Some(newest);
            }
        }
        self.0.extend(added.into_iter().map(|entry| DisabledSpan { entry, start: newest, end: None }));
        self.0.retain(|span| {
            let first = versions.partition_point(|version| version.number < span.start);
            versions.get(first).is_some_and(|version| span.contains(version.number))
        });
    }

    /// Validates a history from another cell. `current` is its ruleset's newest version.
    pub(crate) fn check(&self, current: RulesetVersion) -> Result<(), String> {
        if self.0.iter().any(|span| span.start > current || span.end > Some(current)) {
            return Err("a rule is disabled in an unknown version".to_owned());
        }
        self.0.iter().try_for_each(|span| span.entry.validate())
    }
}
