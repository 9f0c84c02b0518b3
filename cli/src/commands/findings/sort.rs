//! Implements `--sort`.

use std::{cmp::Reverse, collections::BTreeMap, num::NonZeroU64};

use findings::{Finding, Presence};
use types::Severity;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Order {
    /// The highest severity level first, and findings without one last
    Severity,
}

/// Collects findings by severity level, in linear time. Holds no more findings than the limit.
pub(super) struct BySeverity {
    /// The findings by level and presence, each in the order in which they were added.
    batches: BTreeMap<(Reverse<Option<Severity>>, Presence), Vec<Finding>>,
    added: u64,
    limit: u64,
}

impl BySeverity {
    pub(super) fn new(limit: Option<NonZeroU64>) -> Self {
        Self { batches: BTreeMap::new(), added: 0, limit: limit.map_or(u64::MAX, NonZeroU64::get) }
    }

    pub(super) fn add(&mut self, finding: &Finding, presence: Presence) {
        self.batches.entry((Reverse(findings::severity_level(finding)), presence)).or_default().push(finding.clone());
        self.added += 1;
        if self.is_truncated()
            && let Some(mut last) = self.batches.last_entry()
        {
            last.get_mut().pop();
            if last.get().is_empty() {
                last.remove();
            }
        }
    }

    /// Returns whether findings were dropped because of the limit.
    pub(super) fn is_truncated(&self) -> bool {
        self.added > self.limit
    }

    /// Returns the findings, most severe first, in batches with their presence.
    pub(super) fn into_batches(self) -> impl Iterator<Item = (Vec<Finding>, Presence)> {
        self.batches.into_iter().map(|((_, presence), rows)| (rows, presence))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::findings::tests::finding;

    #[test]
    fn keeps_the_most_severe_findings_in_their_order() {
        let sort = |limit| {
            let mut sorted = BySeverity::new(NonZeroU64::new(limit));
            let (low, high) = (Some(Severity::Low), Some(Severity::High));
            for (file, severity_override) in (0..).zip([None, low, high, low, high]) {
                sorted.add(
                    &Finding { file, severity_override, metadata: "[]".to_owned(), ..finding() },
                    Presence::Current,
                );
            }
            let is_truncated = sorted.is_truncated();
            (sorted.into_batches().flat_map(|(rows, _)| rows).map(|row| row.file).collect::<Vec<_>>(), is_truncated)
        };
        assert_eq!(sort(0), (vec![2, 4, 1, 3, 0], false));
        assert_eq!(sort(5), (vec![2, 4, 1, 3, 0], false));
        assert_eq!(sort(3), (vec![2, 4, 1], true));
    }
}
