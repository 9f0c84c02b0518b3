//! Sets a deleted corpus aside, brings it back, and discards it.

use std::{collections::BTreeMap, sync::Arc};

use types::{CorpusId, CorpusKey, DestinationKey, Digest, Name, RulesetId, RulesetKey, Tenant};

use super::State;
use crate::{
    ApprovalKey, Clearance, Corpus, Coverage, DeletedCorpus, DeletionCommand, Event, FactKind, FileRelease,
    ReplacementCause, location, transfer::TenantHunt,
};

impl State {
    /// Returns the deleted corpora whose results are kept, sorted by key and URL.
    pub fn deleted_corpora(&self) -> impl Iterator<Item = &DeletedCorpus> {
        self.deleted.values().map(AsRef::as_ref)
    }

    /// Returns the corpora whose objects must stay in storage: the live ones, and then the deleted ones.
    pub fn stored_corpora(&self) -> impl Iterator<Item = &Corpus> {
        self.corpora().map(|(_, corpus)| corpus).chain(self.deleted_corpora().map(DeletedCorpus::corpus))
    }

    /// Returns a ruleset's results in the live corpus with this key, and in the deleted ones.
    pub fn stored_coverage<'s>(
        &'s self,
        corpus: &'s CorpusKey,
        ruleset: &'s RulesetKey,
    ) -> impl Iterator<Item = &'s Coverage> {
        let ids = self.corpus_id(corpus).zip(self.ruleset_id(ruleset));
        let live = ids.and_then(|(corpus, ruleset)| self.coverage(corpus, ruleset));
        live.into_iter().chain(self.deleted_with_key(corpus).filter_map(|deleted| deleted.coverage(&ruleset.name)))
    }

    /// Returns the deleted corpora that had this key. Each has another URL.
    pub fn deleted_with_key<'s>(&'s self, key: &'s CorpusKey) -> impl Iterator<Item = &'s DeletedCorpus> {
        let rest = self.deleted.range((key.clone(), String::new())..);
        rest.take_while(move |((other, _), _)| other == key).map(|(_, deleted)| deleted.as_ref())
    }

    /// Returns the deleted corpus that a new corpus with this key and URL would bring back.
    pub fn deleted_corpus(&self, key: &CorpusKey, url: &str) -> Option<&DeletedCorpus> {
        self.deleted.get(&(key.clone(), url.to_owned())).map(AsRef::as_ref)
    }

    /// Withdraws the releases in deleted corpora that `is_withdrawn` selects, and returns their number. Call this only
    /// on a restored state that no cluster serves yet.
    pub fn withdraw_deleted_releases(
        &mut self,
        is_withdrawn: impl Fn(&CorpusKey, Digest, &FileRelease) -> bool,
    ) -> usize {
        let mut count = 0;
        for deleted in self.deleted.values_mut().map(Arc::make_mut) {
            let corpus = &mut deleted.stored.corpus;
            let releases = Arc::clone(corpus.verdicts.releases());
            for (sha256, release) in &*releases {
                if is_withdrawn(&corpus.key, *sha256, release) {
                    corpus.verdicts.withdraw(sha256);
                    count += 1;
                }
            }
        }
        count
    }

    pub(super) fn apply_deletion(&mut self, key: &CorpusKey, command: DeletionCommand, events: &mut Vec<Event>) {
        let now = self.now;
        match command {
            DeletionCommand::Keep { keep_ms } => self.set_aside(key, keep_ms, events),
            DeletionCommand::Expire => self.discard_deleted(key, |deleted| deleted.kept_until() <= now),
            DeletionCommand::Discard => self.discard_deleted(key, |_| true),
        }
    }

    fn set_aside(&mut self, key: &CorpusKey, keep_ms: u64, events: &mut Vec<Event>) {
        let Some(id) = self.corpus_id(key) else { return };
        self.end_jobs_of_corpus(id, events);
        if let Some(corpus) = self.corpus(id) {
            let url = corpus.spec.url.clone();
            let own_approval = self.approvals().find(|(approved, _)| approved.corpus == Some(id));
            let alert_history = self.alerts(&key.tenant).map(|alerts| alerts.history_of_corpus(&key.name));
            let deleted = DeletedCorpus {
                stored: self.export_corpus(id, corpus),
                approval: own_approval.map(|(_, approval)| approval.clone()),
                alert_history: alert_history.unwrap_or_default(),
                due_alerts: BTreeMap::new(),
                due_catch_ups: BTreeMap::new(),
                deleted_at: self.now,
                keep_ms,
            };
            self.deleted.insert((key.clone(), url), Arc::new(deleted.imported()));
        }
        // Tickets stay open, because the findings end only when they are discarded.
        self.remove_corpus(id, key, events);
    }

    fn discard_deleted(&mut self, key: &CorpusKey, is_due: impl Fn(&DeletedCorpus) -> bool) {
        let due = self.deleted.extract_if(.., |(other, _), deleted| other == key && is_due(deleted));
        let due: Vec<_> = due.map(|(_, deleted)| deleted).collect();
        for deleted in due {
            // A successor that contains the same files gives their findings the same IDs, and has taken over the tickets.
            if self.has_overlapping_namesake(deleted.corpus()) {
                continue;
            }
            for ruleset in deleted.stored.hunts.keys() {
                self.queue_deleted_hunt(&deleted, ruleset, &ReplacementCause::CorpusRemoved);
            }
        }
    }

    /// Returns whether a stored corpus has the key of `corpus`, and a location inside or around its own.
    fn has_overlapping_namesake(&self, corpus: &Corpus) -> bool {
        let url = location::normalize(&corpus.spec.url);
        self.stored_corpora().filter(|other| other.key == corpus.key).any(|other| {
            let other = location::normalize(&other.spec.url);
            location::enclosing(&url).contains(&other.as_str()) || location::enclosing(&other).contains(&url.as_str())
        })
    }

    /// Brings a deleted corpus back under the unused `id`, with the settings that it had. Does nothing unless its
    /// results are kept. Returns whether they were.
    pub(super) fn bring_back(&mut self, id: CorpusId, key: &CorpusKey, url: &str) -> bool {
        let Some(deleted) = self.deleted.remove(&(key.clone(), url.to_owned())) else { return false };
        let DeletedCorpus { stored, approval, alert_history, due_alerts, due_catch_ups, deleted_at: _, keep_ms: _ } =
            Arc::unwrap_or_clone(deleted);
        self.corpus_ids.insert(key.clone(), id);
        self.corpora.insert(id, Arc::new(stored.corpus));
        for (name, TenantHunt { mut coverage, ended_at }) in stored.hunts {
            let Some(ruleset) = self.ruleset_named(&key.tenant, &name) else { continue };
            // The failures may belong to a version that has since been replaced.
            if !coverage.attempts.is_empty() {
                Arc::make_mut(&mut coverage).reset_attempts();
            }
            self.coverage.insert((id, ruleset), coverage);
            if let Some(at) = ended_at {
                self.ended.insert((id, ruleset), at);
            }
        }
        if let Some(alerts) = self.alerts.get_mut(&key.tenant) {
            Arc::make_mut(alerts).insert_history_of_corpus(&key.name, alert_history);
        }
        for (name, since) in due_catch_ups {
            let destination = DestinationKey { tenant: key.tenant.clone(), name };
            let mut entries = self.replay_entries(&destination);
            // The rulesets in `due_alerts` were silent, and alert for all destinations below.
            entries.retain(|entry| entry.corpus == key.name && !due_alerts.contains_key(&entry.ruleset));
            self.queue_entries_since(&key.tenant, entries, since);
        }
        for (name, horizon) in due_alerts {
            if let Some(ruleset) = self.ruleset_named(&key.tenant, &name) {
                self.queue_findings_in(&[id], ruleset, horizon);
            }
        }

        let location = location::normalize(url);
        // Only the ledger knows of a revocation that followed the backup from which this state was restored.
        let revoked_at = self.access().get(FactKind::Location, Some(&key.tenant), &location).map(|fact| fact.at);
        if let Some(approval) = approval.filter(|approval| revoked_at.is_none_or(|at| at <= approval.at)) {
            let approved = ApprovalKey { tenant: key.tenant.clone(), url: location.clone(), corpus: Some(id) };
            Arc::make_mut(&mut self.approvals.locations).insert(approved, approval);
        }
        if let Some(clearance) = stored.clearance {
            // An analyst's corpus counts as approved until `update_clearances` checks its location.
            let clearance = match clearance {
                Clearance::Curated => Clearance::Curated,
                Clearance::Within { .. } | Clearance::Suspended => Clearance::Within { url: location },
            };
            Arc::make_mut(&mut self.approvals.clearances).insert(id, clearance);
        }

        self.open_coverage();
        // Files may have changed while nothing listed the corpus or received its events.
        self.invalidate_listing(id);
        true
    }

    /// Revokes the approvals that deleted corpora would bring back for a normalized location. Returns whether there
    /// were any.
    pub(super) fn revoke_in_deleted(&mut self, tenant: &Tenant, location: &str) -> bool {
        let mut is_revoked = false;
        for ((key, url), deleted) in &mut self.deleted {
            if key.tenant == *tenant && location::normalize(url) == location && deleted.approval.is_some() {
                Arc::make_mut(deleted).approval = None;
                is_revoked = true;
            }
        }
        is_revoked
    }

    /// Returns the deleted corpora that have results of a ruleset.
    pub(super) fn deleted_with_hunt<'s>(
        &'s mut self,
        ruleset: &'s RulesetKey,
    ) -> impl Iterator<Item = &'s mut DeletedCorpus> {
        let hunted = self.deleted.values_mut().filter(move |deleted| {
            deleted.corpus().key.tenant == ruleset.tenant && deleted.coverage(&ruleset.name).is_some()
        });
        hunted.map(Arc::make_mut)
    }

    /// Deletes a ruleset's results in all deleted corpora. Call this before removing the ruleset.
    pub(super) fn delete_kept_hunts(&mut self, ruleset: &RulesetKey) {
        let own = self.deleted.values().filter(|deleted| deleted.corpus().key.tenant == ruleset.tenant);
        for deleted in own.cloned().collect::<Vec<_>>() {
            self.queue_deleted_hunt(&deleted, &ruleset.name, &ReplacementCause::HuntDeleted);
        }
        for deleted in self.deleted_with_hunt(ruleset) {
            deleted.stored.hunts.remove(&ruleset.name);
            deleted.alert_history.remove(&ruleset.name);
            deleted.due_alerts.remove(&ruleset.name);
        }
    }

    pub(super) fn ruleset_named(&self, tenant: &Tenant, name: &Name) -> Option<RulesetId> {
        self.ruleset_id(&RulesetKey { tenant: tenant.clone(), name: name.clone() })
    }
}
