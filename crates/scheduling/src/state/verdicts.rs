//! Applies verdict commands, and answers queries about verdicts.

use std::sync::Arc;

use types::{CorpusId, DestinationKey, Name, RulesetKey, RulesetVersion};

use super::{State, selects};
use crate::{
    CATCH_UP_FORMAT, Corpus, FileRelease, GATES_FORMAT, Gate, GatingHunt, Rejection, RulesetState, Stamp,
    VerdictCommand, VerdictQueue,
};

impl State {
    /// Returns the inputs of a corpus's verdicts, or `None` if it does not exist or has no gating ruleset.
    pub fn gate(&self, id: CorpusId) -> Option<Gate> {
        let corpus = self.corpora.get(&id).filter(|corpus| corpus.spec.is_gated())?;
        let hunts = corpus.spec.gating_rulesets.iter().map(|name| self.gating_hunt(id, corpus, name)).collect();
        Some(self.gate_of(corpus, hunts))
    }

    /// Returns a gate in which every hunt of the corpus counts, and only at its current version. It includes the hunts
    /// that have ended or not started, but not those of [hidden](crate::Ruleset::is_hidden) rulesets.
    pub fn gate_of_all_hunts(&self, id: CorpusId) -> Option<Gate> {
        let corpus = self.corpora.get(&id)?;
        let mut hunts = Vec::new();
        for (ruleset_id, ruleset) in self.rulesets() {
            let is_selected = selects(ruleset, corpus) && ruleset.state != RulesetState::Retired;
            if !ruleset.is_hidden() && (is_selected || self.coverage(id, ruleset_id).is_some()) {
                let hunt = self.gating_hunt(id, corpus, &ruleset.key.name);
                hunts.push(GatingHunt { first_version: ruleset.current().number, ..hunt });
            }
        }
        Some(self.gate_of(corpus, hunts))
    }

    fn gate_of(&self, corpus: &Arc<Corpus>, hunts: Vec<GatingHunt>) -> Gate {
        Gate {
            corpus: Arc::clone(corpus),
            hunts,
            triage: self.triage.get(&corpus.key.tenant).cloned(),
            policy: self.policies.get(&corpus.key.tenant).cloned(),
        }
    }

    fn gating_hunt(&self, id: CorpusId, corpus: &Corpus, name: &Name) -> GatingHunt {
        let key = RulesetKey { tenant: corpus.key.tenant.clone(), name: name.clone() };
        let ruleset = self.ruleset_id(&key).filter(|_| self.query(&key).is_none());
        let obstacle = match ruleset.and_then(|id| self.ruleset(id)).map(|it| (it.state, selects(it, corpus))) {
            None => Some("does not exist"),
            Some((_, false)) => Some("does not select the corpus"),
            Some((RulesetState::Paused, _)) => Some("is paused"),
            Some((RulesetState::Retired, _)) => Some("is retired"),
            Some((RulesetState::Active, _)) => None,
        };
        let stored = ruleset.and_then(|it| self.rulesets.get(&it)).cloned();
        let current = stored.as_ref().map_or(RulesetVersion(0), |it| it.current().number);
        GatingHunt {
            ruleset: key,
            obstacle,
            stored,
            // The recorded version may not exist yet, and a report that is added again starts at version 1.
            first_version: corpus.verdicts.first_versions.get(name).map_or(current, |first| current.min(*first)),
            coverage: ruleset.and_then(|it| self.coverage.get(&(id, it))).cloned(),
        }
    }

    /// Records the current versions of a corpus's new gating rulesets, and forgets those of removed ones.
    pub(super) fn record_gating_versions(&mut self, id: CorpusId) {
        let Some(Gate { corpus, hunts, .. }) = self.gate(id) else { return };
        let first_version = |hunt: GatingHunt| {
            // A paused ruleset gets the version with its newly enabled rules only when it is resumed.
            let skipped = hunt.stored.map(|it| it.disabled_rules(it.current().number)).unwrap_or_default();
            let is_outdated = !skipped.is_subset(&self.disabled_rules(&hunt.ruleset));
            let new = RulesetVersion(hunt.first_version.0.saturating_add(is_outdated.into()));
            let recorded = corpus.verdicts.first_versions.get(&hunt.ruleset.name).copied();
            (hunt.ruleset.name, recorded.unwrap_or(new))
        };
        let versions = hunts.into_iter().map(first_version).collect();
        if let Some(corpus) = self.corpora.get_mut(&id) {
            Arc::make_mut(corpus).verdicts.first_versions = versions;
        }
    }

    /// Returns a destination's queues of verdicts, sorted by corpus ID.
    pub fn verdict_queues(&self, key: &DestinationKey) -> impl Iterator<Item = (CorpusId, &VerdictQueue)> {
        let own = self.corpora().filter(|(_, corpus)| corpus.key.tenant == key.tenant);
        own.filter_map(|(id, corpus)| Some((id, corpus.verdicts.queue(&key.name)?)))
    }

    pub(super) fn apply_verdicts(
        &mut self,
        stamp: Stamp,
        id: CorpusId,
        command: VerdictCommand,
    ) -> Result<(), Rejection> {
        let sequence = self.lease_index(stamp.index);
        let corpus = self.corpora.get_mut(&id).map(Arc::make_mut).ok_or(Rejection::UnknownCorpus)?;
        let alerts = self.alerts.get_mut(&corpus.key.tenant);
        match command {
            VerdictCommand::Decide { after, segments } => {
                if corpus.spec.is_gated() && after == corpus.verdicts.sequence() {
                    let all = alerts.iter().flat_map(|alerts| alerts.destinations());
                    let receivers = all.filter(|(_, it)| it.spec.selects_verdicts_of(&corpus.key.name));
                    let receivers: Vec<_> = receivers.map(|(name, _)| name.clone()).collect();
                    corpus.decide(segments, &receivers, sequence, self.now, self.format >= CATCH_UP_FORMAT);
                }
            }
            VerdictCommand::Delivered { destination, handled } => {
                if let (Some(alerts), Some(queue)) = (alerts, corpus.verdicts.queues.get_mut(&destination)) {
                    let counts = Arc::make_mut(alerts).verdicts.entry(destination).or_default();
                    let delivered = counts.delivered;
                    handled.iter().for_each(|handled| queue.remove(handled, counts));
                    if counts.delivered > delivered {
                        counts.last_delivered_at = Some(self.now);
                    }
                }
            }
            VerdictCommand::Release { .. } if !corpus.spec.is_gated() => return Err(Rejection::NotGated),
            VerdictCommand::Release { sha256, by, reason } => {
                corpus.verdicts.release(sha256, FileRelease { by, at: self.now, reason })?;
            }
            VerdictCommand::Withdraw { sha256 } => corpus.verdicts.withdraw(&sha256),
            VerdictCommand::Dataset { name, version } => self.record_dataset(id, name, &version),
        }
        Ok(())
    }

    fn record_dataset(&mut self, id: CorpusId, name: Name, version: &str) {
        let record = self.gate(id).and_then(|gate| gate.dataset_change(&name, version, self.now));
        if let (Some(record), Some(corpus)) = (record, self.corpus_mut(id)) {
            corpus.verdicts.datasets.insert(name, record);
        }
    }

    /// Queues the current verdicts of the corpora that a destination selects.
    pub(super) fn replay_verdicts(&mut self, stamp: Stamp, key: &DestinationKey) {
        let (sequence, now) = (self.lease_index(stamp.index), self.now);
        // Members of earlier releases apply the same command, and cannot record it.
        let is_recorded = self.format >= GATES_FORMAT && self.destination(key).is_some_and(|it| it.spec.writes_tags());
        for corpus in self.gated_corpora(key, true) {
            corpus.replay_verdicts(&key.name, sequence, now);
            if is_recorded {
                corpus.verdicts.queues.entry(key.name.clone()).or_default().is_replayed = true;
            }
        }
    }

    /// Queues the blocked files for every tagger, because the lost cluster may have tagged them as clean after its
    /// backup. Call this only on a restored state that no cluster serves yet.
    pub fn retag_blocked_files(&mut self, stamp: Stamp) {
        let taggers: Vec<_> = self.destinations().filter(|(_, it)| it.spec.writes_tags()).map(|(key, _)| key).collect();
        taggers.iter().for_each(|key| self.start_tagging(stamp, key));
    }

    /// Queues the blocked files for a destination that starts to tag a corpus. They may have old `clean` tags.
    pub(super) fn start_tagging(&mut self, stamp: Stamp, key: &DestinationKey) {
        let (sequence, now) = (self.lease_index(stamp.index), self.now);
        for corpus in self.gated_corpora(key, true) {
            corpus.queue_blocked(&key.name, sequence, now);
        }
    }

    /// Drops a destination's queues for the corpora that it no longer selects, or all of them if it was deleted.
    pub(super) fn drop_verdict_queues(&mut self, key: &DestinationKey) {
        for corpus in self.gated_corpora(key, false) {
            corpus.verdicts.queues.remove(&key.name);
        }
    }

    /// Returns the tenant's gated corpora that a destination selects, or else those that it does not.
    ///
    /// Deleted corpora are included, so that their queues are right when they return.
    pub(super) fn gated_corpora(
        &mut self,
        key: &DestinationKey,
        are_selected: bool,
    ) -> impl Iterator<Item = &mut Corpus> {
        let destination = self.alerts.get(&key.tenant).and_then(|alerts| alerts.destination(&key.name));
        let is_selected = move |name: &Name| destination.is_some_and(|it| it.spec.selects_verdicts_of(name));
        let is_wanted = move |corpus: &Corpus| {
            corpus.spec.is_gated() && corpus.key.tenant == key.tenant && is_selected(&corpus.key.name) == are_selected
        };
        let live = self.corpora.values_mut().filter(move |corpus| is_wanted(corpus)).map(Arc::make_mut);
        let deleted = self.deleted.values_mut().filter(move |deleted| is_wanted(deleted.corpus()));
        live.chain(deleted.map(|deleted| &mut Arc::make_mut(deleted).stored.corpus))
    }
}
