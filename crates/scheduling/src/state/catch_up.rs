//! Queues the alerts that a new destination would have received if it had been added at an earlier time.
//!
//! The outbox no longer has them, so this is a replay of the current results. The state does not know the age of a
//! finding. Each entry therefore carries the time, and the sender skips the findings that are older.

use std::sync::Arc;

use types::{CorpusKey, DestinationKey, RulesetKey, RulesetVersion, Tenant, Timestamp, lifecycle::QuietRules};

use super::{State, outbox::restrict_to_later};
use crate::{Coverage, Lane, OutboxEntry, Ruleset, Stamp, quiet::Horizon};

impl State {
    /// Queues the findings since `since` for the new destination `key`, and the verdicts of the corpora that were added
    /// since then.
    pub(super) fn catch_up(&mut self, stamp: Stamp, key: &DestinationKey, since: Timestamp) {
        let mut entries = Vec::new();
        for entry in self.replay_entries(key) {
            entries.extend(self.restrict_to_time(&key.tenant, entry, since));
        }
        if let Some(alerts) = self.alerts_mut(&key.tenant) {
            for entry in entries {
                alerts.append(Lane::Retroactive, entry);
            }
        }
        let sequence = self.lease_index(stamp.index);
        let now = self.now;
        for corpus in self.gated_corpora(key, true).filter(|corpus| corpus.created_at >= since) {
            corpus.replay_verdicts(&key.name, sequence, now);
        }
    }

    /// Restricts an entry of a replay to the alerts since `since`. Returns `None` if it can have none.
    fn restrict_to_time(&self, tenant: &Tenant, mut entry: OutboxEntry, since: Timestamp) -> Option<OutboxEntry> {
        let corpus_id = self.corpus_id(&CorpusKey { tenant: tenant.clone(), name: entry.corpus.clone() })?;
        let ruleset_id = self.ruleset_id(&RulesetKey { tenant: tenant.clone(), name: entry.ruleset.clone() })?;
        let corpus = self.corpus(corpus_id)?;
        let coverage = self.coverage(corpus_id, ruleset_id)?;
        if may_be_quiet(self.ruleset(ruleset_id)?, coverage, entry.version) {
            // The rules of a quiet version are soon forgotten, so all rules count as quiet in the existing files.
            entry = restrict_to_later(corpus, entry, Horizon::new(since.max(coverage.results_since())))?;
        } else if coverage.results_since() < since
            && let Some(earlier) = Horizon::new(since).scope(QuietRules::All, corpus, entry.segment)
        {
            // A failed scan has no time of its own, so the file's arrival decides.
            entry.unscanned.retain(|(file, _)| !earlier.covers_file(file.0));
        }
        if entry.unscanned.is_empty() {
            entry.findings?;
            entry.corpus_url.clear();
        }
        Arc::make_mut(entry.plan.get_or_insert_default()).found_since = Some(since);
        Some(entry)
    }
}

/// Returns whether a hunt's result of `version` may have findings that were meant to send no alert.
fn may_be_quiet(ruleset: &Ruleset, coverage: &Coverage, version: RulesetVersion) -> bool {
    if ruleset.report.is_some() {
        return true;
    }
    let Some(quiet) = ruleset.quiet_versions.latest() else { return false };
    // A hunt that began after a quiet version has nothing to do with it.
    version <= quiet && ruleset.version(quiet).is_none_or(|quiet| coverage.results_since() <= quiet.put_at)
}
