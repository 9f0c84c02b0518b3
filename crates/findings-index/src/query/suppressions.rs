//! Counts the findings of each suppression.

use std::collections::BTreeMap;

use findings::Matcher;
use types::SuppressionId;

use super::duplicates::{Duplicates, Rank};
use crate::{Result, Snapshot, run::PARTITIONS, suppressed::Evaluator};

impl Snapshot {
    /// Counts the findings that each active suppression matches, except those in gone files. A finding counts for every
    /// suppression that matches it. Suppressions without findings are omitted.
    ///
    /// Evaluates the policy for every row, without a cache.
    pub fn suppression_counts(&self, matcher: &Matcher) -> Result<BTreeMap<SuppressionId, u64>> {
        let mut counts = BTreeMap::new();
        if matcher.is_empty() {
            return Ok(counts);
        }
        let (mut evaluator, mut buffer) = (Evaluator::new(self, matcher), Vec::new());
        for partition in 0..PARTITIONS {
            let duplicates = Duplicates::find(self, partition, false, &mut buffer)?;
            for live in &self.runs {
                evaluator.for_each_row(&live.run, partition, |key, policy, location| {
                    if let Some(Some(source)) = live.sources.get(key.object)
                        && duplicates.shows_existing(&key.id, Rank::new(source, key.file))
                    {
                        for id in policy.suppressions(location) {
                            *counts.entry(id).or_insert(0) += 1;
                        }
                    }
                })?;
            }
        }
        Ok(counts)
    }
}
