//! Applies the options of a push, and decides which findings of a result stay quiet.

use std::sync::Arc;

use types::{
    CorpusId, CorpusSelection, RulesetId, RulesetKey, RulesetVersion, SegmentOrdinal,
    lifecycle::{AlertPlan, QuietRules, QuietScope},
};

use super::{State, malformed};
use crate::{AcceptedLosses, Acknowledgement, Event, Horizon, Rejection, Stamp, Target, VersionPush};

impl State {
    pub(super) fn push_version(
        &mut self,
        stamp: Stamp,
        command: VersionPush,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        command.check().map_err(malformed)?;
        let VersionPush { push, quiet, accepted, edits, finished } = command;
        self.apply_push(stamp, push, events)?;
        let Some((id, version)) = events.iter().find_map(Event::added_version) else { return Ok(()) };
        let Some(ruleset) = self.rulesets.get_mut(&id).map(Arc::make_mut) else { return Ok(()) };
        let now = self.now;
        let is_quiet = quiet.is_some();
        ruleset.quiet_versions.record_push(version, quiet, &edits, &finished, now);
        if let Some(record) = self.current_record_mut(id) {
            record.is_quiet = is_quiet;
            if let Some(AcceptedLosses { losses, by }) = accepted {
                record.acknowledged = Some(Acknowledgement { by, at: now, losses });
            }
        }
        Ok(())
    }

    /// Returns the quiet versions of a ruleset that no segment and no queued alert needs any more.
    ///
    /// Files that failed keep a version in effect until retention deletes it. Runs in O(versions × segments + outbox).
    pub fn finished_quiet_versions(&self, id: RulesetId) -> Vec<RulesetVersion> {
        let Some(ruleset) = self.ruleset(id).filter(|ruleset| !ruleset.quiet_versions.is_empty()) else {
            return Vec::new();
        };
        let queued = self.alerts(&ruleset.key.tenant).map(|alerts| alerts.quiet_versions_of(&ruleset.key.name));
        let mut queued = queued.unwrap_or_default();
        let mut kept_hunts = Vec::new();
        for deleted in self.deleted_corpora().filter(|deleted| deleted.corpus().key.tenant == ruleset.key.tenant) {
            let Some(coverage) = deleted.coverage(&ruleset.key.name) else { continue };
            kept_hunts.push((deleted.corpus(), coverage));
            for history in deleted.alert_history.get(&ruleset.key.name).into_iter().flat_map(|hunt| hunt.values()) {
                queued.extend(history.quiet_rules.iter().filter_map(|rules| rules.version()));
            }
        }
        let mut finished = Vec::new();
        for (number, _) in ruleset.quiet_versions.iter() {
            let awaits_retries = ruleset.version(number).is_some();
            let hunts = self.corpora().filter_map(|(corpus_id, corpus)| Some((corpus, self.coverage(corpus_id, id)?)));
            let mut hunts = hunts.chain(kept_hunts.iter().copied());
            let is_needed = queued.contains(&number)
                || hunts.any(|hunt| ruleset.quiet_versions.affects(number, hunt, awaits_retries));
            if !is_needed {
                finished.push(number);
            }
        }
        finished
    }

    /// Returns the horizon with which a query's rules would be quiet in `corpora`, or `None` if there is no such query.
    ///
    /// A first listing that ran during the search may have found files that were written after its start. Its files
    /// therefore count as existing only up to the first one that the query has not searched.
    pub fn query_horizon(&self, key: &RulesetKey, corpora: &CorpusSelection) -> Option<Horizon> {
        let (id, _, query) = self.query(key)?;
        let at = query.searched_at();
        let mut first_listing_at = self.now;
        for (corpus_id, corpus) in self.corpora() {
            if corpus.key.tenant != key.tenant || !corpora.contains(&corpus.key.name) || corpus.created_at > at {
                continue;
            }
            let coverage = self.coverage(corpus_id, id);
            let first_listed = corpus.live() & &*corpus.discovery.first_listed;
            for segment in first_listed.into_iter().map(SegmentOrdinal) {
                let is_searched = coverage.is_some_and(|coverage| coverage.done_version(segment).is_some());
                if !is_searched && let Some(arrival) = corpus.first_arrival_since(segment, at) {
                    first_listing_at = first_listing_at.min(arrival);
                }
            }
        }
        Some(Horizon { at, first_listing_at })
    }

    /// Returns the findings of a new result that quiet versions cover. `remembered` has the rules that stayed quiet in
    /// the segment when a full rescan started. `unscanned` has the files that its last result does not cover in full.
    pub(super) fn quiet_scopes(
        &self,
        corpus: CorpusId,
        segment: SegmentOrdinal,
        target: Target,
        remembered: &[QuietRules],
        unscanned: &[u32],
    ) -> Vec<QuietScope> {
        let (Some(ruleset), Some(coverage), Some(corpus)) =
            (self.ruleset(target.ruleset), self.coverage(corpus, target.ruleset), self.corpus(corpus))
        else {
            return Vec::new();
        };
        // The findings of a check come from new dataset values, and not from the rules.
        if ruleset.quiet_versions.is_empty() || coverage.is_check(segment, &target) {
            return Vec::new();
        }
        let mut rules = remembered.to_vec();
        rules.extend(ruleset.quiet_versions.rules_in(coverage, segment));
        // A scan that started before a quiet version ran none of its rules.
        rules.retain(|rules| rules.version() <= Some(target.to));
        rules.into_iter().flat_map(|rules| ruleset.quiet_versions.scopes(rules, corpus, segment, unscanned)).collect()
    }

    /// Adds to `plan` the findings for hashes and file names that an active report has already shown. The segment must
    /// have had its identities before the scan.
    pub(super) fn skip_shown_identities(
        &self,
        corpus_id: CorpusId,
        segment: SegmentOrdinal,
        id: RulesetId,
        plan: &mut AlertPlan,
    ) {
        if !self.has_shown(corpus_id, id, segment) {
            return;
        }
        let Some(report) = self.ruleset(id).and_then(|ruleset| ruleset.report.as_ref()) else { return };
        let (Some(answer), Some(corpus)) = (&report.answer, self.corpus(corpus_id)) else {
            plan.skips_identities = true;
            return;
        };
        // The report's own search hashes the files that it reads.
        let was_searched =
            report.needs_scan && self.coverage(corpus_id, id).is_some_and(|hunt| hunt.done_version(segment).is_some());
        if was_searched || answer.had_hashes(&corpus.key.name, segment) {
            plan.quiet.extend(answer.horizon(was_searched).scope(QuietRules::Identities, corpus, segment));
        }
    }
}
