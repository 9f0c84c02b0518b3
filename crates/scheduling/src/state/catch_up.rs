//! Queues the alerts that a new destination would have received if it had been added at an earlier time.
//!
//! The outbox no longer has them, so this is a replay of the current results. The state does not know the age of a
//! finding. Each entry therefore carries the time, and the sender skips the findings that are older.

use std::sync::Arc;

use types::{
    CorpusKey, DestinationKey, RulesetKey, RulesetVersion, Tenant, Timestamp,
    lifecycle::{QuietRules, QuietScope},
};

use super::{State, outbox::restrict_to_later};
use crate::{CATCH_UP_FORMAT, Corpus, Coverage, Lane, OutboxEntry, Ruleset, Stamp, quiet::Horizon};

impl State {
    /// Queues the findings and verdicts since `since` for the new destination `key`. The findings in a deleted corpus
    /// follow when it returns.
    pub(super) fn catch_up(&mut self, stamp: Stamp, key: &DestinationKey, since: Timestamp) {
        let entries = self.replay_entries(key);
        self.queue_entries_since(&key.tenant, entries, since);
        for deleted in self.deleted.values_mut().filter(|deleted| deleted.corpus().key.tenant == key.tenant) {
            Arc::make_mut(deleted).due_catch_ups.insert(key.name.clone(), since);
        }
        self.queue_verdicts_since(stamp, key, since);
    }

    /// Forgets what deleted corpora owe to a deleted destination, so that a later one with its name does not get it.
    pub(super) fn cancel_catch_up(&mut self, key: &DestinationKey) {
        for deleted in self.deleted.values_mut().filter(|deleted| deleted.corpus().key.tenant == key.tenant) {
            if deleted.due_catch_ups.contains_key(&key.name) {
                Arc::make_mut(deleted).due_catch_ups.remove(&key.name);
            }
        }
    }

    /// Queues the entries of a replay, restricted to the alerts since `since`.
    pub(super) fn queue_entries_since(&mut self, tenant: &Tenant, entries: Vec<OutboxEntry>, since: Timestamp) {
        let restricted = entries.into_iter().filter_map(|entry| self.restrict_to_time(tenant, entry, since));
        let restricted: Vec<_> = restricted.collect();
        if let Some(alerts) = self.alerts_mut(tenant) {
            for entry in restricted {
                alerts.append(Lane::Retroactive, entry);
            }
        }
    }

    fn queue_verdicts_since(&mut self, stamp: Stamp, key: &DestinationKey, since: Timestamp) {
        let sequence = self.lease_index(stamp.index);
        let now = self.now;
        let are_timed = self.format >= CATCH_UP_FORMAT;
        for corpus in self.gated_corpora(key, true) {
            if corpus.created_at >= since {
                corpus.replay_verdicts(&key.name, sequence, now);
            } else if are_timed {
                corpus.replay_verdicts_since(&key.name, since, sequence, now);
            } else {
                // Any verdict may be recent, but the clean ones are too many to send.
                corpus.queue_blocked(&key.name, sequence, now);
            }
        }
    }

    /// Restricts an entry of a replay to the alerts since `since`. Returns `None` if it can have none.
    fn restrict_to_time(&self, tenant: &Tenant, mut entry: OutboxEntry, since: Timestamp) -> Option<OutboxEntry> {
        let corpus_id = self.corpus_id(&CorpusKey { tenant: tenant.clone(), name: entry.corpus.clone() })?;
        let ruleset_id = self.ruleset_id(&RulesetKey { tenant: tenant.clone(), name: entry.ruleset.clone() })?;
        let corpus = self.corpus(corpus_id)?;
        let ruleset = self.ruleset(ruleset_id)?;
        let coverage = self.coverage(corpus_id, ruleset_id)?;
        if has_unknown_quiet_rules(ruleset, coverage, entry.version, since) {
            entry = restrict_to_later(corpus, entry, Horizon::new(since.max(coverage.results_since())))?;
        } else {
            if coverage.results_since() < since
                && let Some(earlier) = Horizon::new(since).scope(QuietRules::All, corpus, entry.segment)
            {
                // A failed scan has no time of its own, so the file's arrival decides.
                entry.unscanned.retain(|(file, _)| !earlier.covers_file(file.0));
            }
            skip_quiet_rules(ruleset, corpus, coverage, &mut entry, since);
        }
        if entry.unscanned.is_empty() {
            entry.findings?;
            entry.corpus_url.clear();
        }
        entry.live = is_live(ruleset, corpus, &entry, since);
        Arc::make_mut(entry.plan.get_or_insert_default()).found_since = Some(since);
        Some(entry)
    }
}

/// Returns whether an entry's recent findings may be those of new files, which a retrohunt's summary must not replace.
fn is_live(ruleset: &Ruleset, corpus: &Corpus, entry: &OutboxEntry, since: Timestamp) -> bool {
    if corpus.created_at >= since {
        return true;
    }
    let Some(version) = ruleset.version(entry.version) else { return false };
    !Horizon::new(since.max(version.put_at)).later_files(corpus, entry.segment).is_empty()
}

/// Returns whether a hunt's result of `version` may have recent findings that were meant to send no alert, from rules
/// that the state cannot name. All rules then count as quiet in the existing files.
fn has_unknown_quiet_rules(ruleset: &Ruleset, coverage: &Coverage, version: RulesetVersion, since: Timestamp) -> bool {
    if ruleset.report.is_some() {
        return true;
    }
    let versions = &ruleset.quiet_versions;
    let Some(quiet) = versions.forgotten().and_then(|number| ruleset.version(number)) else { return false };
    // A hunt that began after a quiet version has nothing to do with it.
    if coverage.results_since() > quiet.put_at {
        return false;
    }
    version == quiet.number || (quiet.put_at >= since && quiet.number < version && Some(version) <= versions.latest())
}

/// Makes an entry skip the rules of the quiet versions that are in effect, in the files that those cover.
fn skip_quiet_rules(
    ruleset: &Ruleset,
    corpus: &Corpus,
    coverage: &Coverage,
    entry: &mut OutboxEntry,
    since: Timestamp,
) {
    let mut scopes: Vec<QuietScope> = Vec::new();
    for (number, quiet) in ruleset.quiet_versions.iter() {
        if number > entry.version || coverage.results_since() > quiet.deployed_at {
            continue;
        }
        let Some(added) = quiet.horizon.scope(QuietRules::Added(number), corpus, entry.segment) else { continue };
        // A result does not show which form of a changed rule made a finding. If the old form may have, it alerts.
        let is_new_hunt = (since..quiet.deployed_at).contains(&coverage.results_since());
        if !is_new_hunt && !has_alerting_version(ruleset, since, number) {
            let horizon = if quiet.horizon.at < since { quiet.horizon } else { Horizon::new(since) };
            if !quiet.changed.is_empty() {
                scopes.extend(horizon.scope(QuietRules::AddedOrChanged(number), corpus, entry.segment));
            }
            if coverage.results_since() == quiet.deployed_at {
                entry.unscanned.retain(|(file, _)| !added.covers_file(file.0));
            }
        }
        scopes.push(added);
    }
    if !scopes.is_empty() {
        Arc::make_mut(entry.plan.get_or_insert_default()).quiet = scopes;
    }
}

/// Returns whether a version that is not known to be quiet was pushed since `since`, and before the version `quiet`.
fn has_alerting_version(ruleset: &Ruleset, since: Timestamp, quiet: RulesetVersion) -> bool {
    let mut recent = ruleset.versions.iter().filter(|version| version.put_at >= since && version.number < quiet);
    recent.any(|version| !ruleset.quiet_versions.is_in_effect(version.number))
}
