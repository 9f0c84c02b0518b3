//! Retention: deletes superseded ruleset versions and ended hunts once they are old enough.
//!
//! Nothing is deleted while it is still referenced by a result, visible findings or a lease. Unchanged
//! findings refer to the latest version for which they are valid, not to the one that wrote them. The versions
//! through which an older result has yet to follow renamed rules stay too.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use types::{CorpusId, RulesetId, RulesetVersion, Timestamp};

use super::{State, selects};
use crate::{Command, Corpus, Event, Lease, Ruleset, RulesetState, Target, Work};

impl State {
    /// Returns the next retention command, or `None` if there is nothing to do. Retention deletes ended hunts and
    /// superseded ruleset versions once `after_ms` has passed.
    ///
    /// End times of hunts are recorded lazily. If any are missing, the returned command records them, and deletion
    /// waits for a later call.
    ///
    /// Makes one pass over the hunts, findings, leases and versions.
    pub fn next_retention_command(&self, now: Timestamp, after_ms: u64) -> Option<Command> {
        let is_old = |at: Timestamp| at.plus_ms(after_ms) <= now;
        let is_writable = |hunt: &(CorpusId, RulesetId)| self.is_corpus_writable(hunt.0);
        let ended =
            self.coverage.keys().copied().filter(|hunt| self.has_ended(*hunt) && !self.ended.contains_key(hunt));
        let ended: Vec<_> = ended.filter(is_writable).collect();
        if !ended.is_empty() {
            return Some(Command::RecordEnded { hunts: ended });
        }
        let running = self.running_hunts();
        let old = self.ended.iter().filter(|(hunt, at)| is_old(**at) && !running.contains(hunt));
        let hunts: Vec<_> = old.map(|(hunt, _)| *hunt).filter(is_writable).collect();
        let needed = self.needed_versions();
        let mut versions = Vec::new();
        for (id, ruleset) in self.rulesets.iter().filter(|(_, it)| self.check_write(&it.key.tenant).is_ok()) {
            let superseded =
                ruleset.versions.windows(2).filter(|pair| is_old(pair[1].put_at)).map(|pair| (*id, pair[0].number));
            versions.extend(superseded.filter(|version| !needed.contains(version)));
        }
        let being_compared = self.rulesets_being_compared();
        versions.retain(|(id, _)| !being_compared.contains(id));
        (!hunts.is_empty() || !versions.is_empty()).then_some(Command::DeleteExpired { hunts, versions })
    }

    pub(super) fn record_ended(&mut self, hunts: Vec<(CorpusId, RulesetId)>) {
        for hunt in hunts {
            if self.coverage.contains_key(&hunt) && self.has_ended(hunt) {
                self.ended.entry(hunt).or_insert(self.now);
            }
        }
    }

    /// Clears the recorded end time of hunts that have resumed.
    pub(super) fn clear_resumed(&mut self) {
        let resumed: Vec<_> = self.ended.keys().copied().filter(|hunt| !self.has_ended(*hunt)).collect();
        for hunt in resumed {
            self.ended.remove(&hunt);
        }
    }

    pub(super) fn delete_expired(
        &mut self,
        hunts: &[(CorpusId, RulesetId)],
        versions: &[(RulesetId, RulesetVersion)],
        events: &mut Vec<Event>,
    ) {
        let running = self.running_hunts();
        for (corpus, ruleset) in hunts.iter().copied() {
            if !running.contains(&(corpus, ruleset)) && self.ended.remove(&(corpus, ruleset)).is_some() {
                self.delete_hunt(corpus, ruleset, events);
            }
        }
        let referenced = self.referenced_versions();
        let mut deleted: BTreeMap<RulesetId, BTreeSet<RulesetVersion>> = BTreeMap::new();
        for (id, version) in versions.iter().copied() {
            let exists = self.ruleset(id).is_some_and(|ruleset| ruleset.version(version).is_some());
            if exists && !referenced.contains(&(id, version)) && deleted.entry(id).or_default().insert(version) {
                events.push(Event::VersionDeleted { ruleset: id, version });
            }
        }
        for (id, versions) in &deleted {
            if let Some(ruleset) = self.rulesets.get_mut(id) {
                Arc::make_mut(ruleset).versions.retain(|stored| !versions.contains(&stored.number));
            }
            self.prune_records(*id);
        }
        for ((_, ruleset), coverage) in &mut self.coverage {
            for version in deleted.get(ruleset).into_iter().flatten() {
                if coverage.hunt(*version).is_some() {
                    Arc::make_mut(coverage).delete_hunt(*version);
                }
            }
        }
        for (id, versions) in &deleted {
            let Some(key) = self.ruleset(*id).map(|ruleset| ruleset.key.clone()) else { continue };
            for hunt in self.deleted_with_hunt(&key).filter_map(|corpus| corpus.stored.hunts.get_mut(&key.name)) {
                versions.iter().for_each(|version| Arc::make_mut(&mut hunt.coverage).delete_hunt(*version));
            }
        }
    }

    /// Deletes all of a ruleset's results in a corpus. The hunt must have no running scan.
    pub(super) fn delete_hunt(&mut self, corpus: CorpusId, ruleset: RulesetId, events: &mut Vec<Event>) {
        self.queue_hunt(corpus, ruleset, &crate::ReplacementCause::HuntDeleted);
        if let Some(deleted) = self.coverage.remove(&(corpus, ruleset)) {
            self.uncover_after_deletion(corpus, &deleted);
        }
        self.forget_alert_history(corpus, Some(ruleset));
        events.push(Event::HuntDeleted { corpus, ruleset });
    }

    /// Returns the recorded end times of hunts.
    pub fn ended(&self) -> impl Iterator<Item = ((CorpusId, RulesetId), Timestamp)> {
        self.ended.iter().map(|(hunt, at)| (*hunt, *at))
    }

    /// Returns whether a hunt has ended. It ends when its ruleset is retired, or is active but no longer selects the
    /// corpus.
    pub fn has_ended(&self, (corpus, ruleset): (CorpusId, RulesetId)) -> bool {
        let ended = |ruleset: &Ruleset, corpus: &Corpus| match ruleset.state {
            RulesetState::Retired => true,
            RulesetState::Paused => false,
            RulesetState::Active => !selects(ruleset, corpus),
        };
        self.ruleset(ruleset).zip(self.corpus(corpus)).is_some_and(|(ruleset, corpus)| ended(ruleset, corpus))
    }

    /// Returns the hunts that have a running scan.
    fn running_hunts(&self) -> BTreeSet<(CorpusId, RulesetId)> {
        self.scans().map(|(corpus, target)| (corpus, target.ruleset)).collect()
    }

    /// Returns the referenced versions, and those that link them to the current ones.
    ///
    /// Applying a deletion checks only the references, so that existing log entries keep their effect.
    fn needed_versions(&self) -> BTreeSet<(RulesetId, RulesetVersion)> {
        let mut needed = self.referenced_versions();
        for (id, ruleset) in self.rulesets() {
            let current = ruleset.current().number;
            let Some(&(_, oldest)) = needed.range((id, RulesetVersion(0))..=(id, current)).next() else { continue };
            needed.extend(ruleset.linking_versions(oldest, current).iter().map(|version| (id, version.number)));
        }
        needed
    }

    /// Returns the ruleset versions that must be kept: the current versions, and all versions referenced by a result,
    /// visible findings or a lease.
    fn referenced_versions(&self) -> BTreeSet<(RulesetId, RulesetVersion)> {
        let mut referenced: BTreeSet<_> = self.rulesets().map(|(id, ruleset)| (id, ruleset.current().number)).collect();
        for ((_, ruleset), coverage) in &self.coverage {
            referenced.extend(coverage.referenced_versions().map(|version| (*ruleset, version)));
        }
        for deleted in self.deleted_corpora() {
            for (name, hunt) in &deleted.stored.hunts {
                let Some(ruleset) = self.ruleset_named(&deleted.corpus().key.tenant, name) else { continue };
                referenced.extend(hunt.coverage.referenced_versions().map(|version| (ruleset, version)));
            }
        }
        for (_, Target { ruleset, from, to }) in self.scans() {
            referenced.extend([Some(to), from].into_iter().flatten().map(|version| (ruleset, version)));
        }
        referenced
    }

    /// Returns the ruleset versions that running scans use, each with the corpus being scanned.
    fn scans(&self) -> impl Iterator<Item = (CorpusId, Target)> {
        self.leases.values().flat_map(|lease: &Lease| {
            let corpus = lease.work.corpus();
            let targets = if let Work::Scan { targets, .. } = &lease.work { targets.as_slice() } else { &[] };
            targets.iter().map(move |target| (corpus, *target))
        })
    }
}
