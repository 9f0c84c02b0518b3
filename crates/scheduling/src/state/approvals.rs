//! Updates the approved locations, and suspends or resumes the affected corpora.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use types::{CorpusId, CorpusKey, CorpusSpec, Tenant};

use super::{MAX_URL_BYTES, State, malformed};
use crate::{
    Approval, ApprovalCommand, ApprovalKey, Author, Clearance, Event, Rejection,
    approval::{OUTSIDE_PREFIXES, RESUMED, SUSPENDED},
    location,
};

#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Approvals {
    pub(super) locations: Arc<BTreeMap<ApprovalKey, Approval>>,
    /// The clearance of each corpus. It determines whether workers may read the corpus, and which location they are
    /// confined to. A corpus with no recorded author has no entry.
    pub(super) clearances: Arc<BTreeMap<CorpusId, Clearance>>,
}

impl Approvals {
    pub(super) fn is_empty(&self) -> bool {
        self.locations.is_empty() && self.clearances.is_empty()
    }

    fn contains(&self, tenant: &Tenant, url: &str) -> bool {
        let first = ApprovalKey { tenant: tenant.clone(), url: url.to_owned(), corpus: None };
        self.locations.range(first..).next().is_some_and(|(key, _)| key.tenant == *tenant && key.url == url)
    }
}

impl State {
    /// Returns all approvals, sorted by tenant and location.
    pub fn approvals(&self) -> impl Iterator<Item = (&ApprovalKey, &Approval)> {
        self.approvals.locations.iter()
    }

    /// Returns a corpus's clearance, which determines whether workers may read its files. Returns `None` if the
    /// corpus's author is not recorded.
    pub fn clearance(&self, corpus: CorpusId) -> Option<&Clearance> {
        self.approvals.clearances.get(&corpus)
    }

    pub fn is_suspended(&self, corpus: CorpusId) -> bool {
        self.clearance(corpus) == Some(&Clearance::Suspended)
    }

    /// Returns the outermost approved location that contains `url`.
    ///
    /// Confining workers to an inner location would be less safe: anyone who can write to the outer location could
    /// replace the inner location with a symbolic link.
    pub fn approved_location(&self, tenant: &Tenant, url: &str) -> Option<String> {
        let url = location::normalize(url);
        location::enclosing(&url).into_iter().find(|url| self.approvals.contains(tenant, url)).map(str::to_owned)
    }

    pub(super) fn apply_approval(
        &mut self,
        command: ApprovalCommand,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        match command {
            ApprovalCommand::PutCorpus { key, spec, by } => self.put_corpus_by(&key, spec, by, events)?,
            ApprovalCommand::DeleteAnalystCorpus { key } => {
                self.check_added_by_analyst(&key)?;
                self.delete_corpus(&key, events);
            }
            ApprovalCommand::Approve { tenant, url, by } => self.approve(tenant, &url, by)?,
            ApprovalCommand::Revoke { tenant, url } => {
                let url = location::normalize(&url);
                let was_kept = self.revoke_in_deleted(&tenant, &url);
                if !was_kept && !self.approvals.contains(&tenant, &url) {
                    return Err(Rejection::UnknownApproval { url });
                }
                Arc::make_mut(&mut self.approvals.locations).retain(|key, _| key.tenant != tenant || key.url != url);
            }
            ApprovalCommand::Adopt { corpora } => {
                for (corpus, by) in corpora {
                    if self.clearance(corpus).is_none() {
                        self.set_author(corpus, by);
                    }
                }
            }
        }
        self.update_clearances(events);
        Ok(())
    }

    /// Removes a deleted corpus from the approval records.
    ///
    /// A curator implicitly approves a location by adding a corpus there. Deleting the corpus withdraws that approval.
    /// This may suspend corpora that analysts added in the same location.
    pub(super) fn remove_approval_of(&mut self, corpus: CorpusId, events: &mut Vec<Event>) {
        if Arc::make_mut(&mut self.approvals.clearances).remove(&corpus) == Some(Clearance::Curated) {
            Arc::make_mut(&mut self.approvals.locations).retain(|key, _| key.corpus != Some(corpus));
            self.update_clearances(events);
        }
    }

    fn put_corpus_by(
        &mut self,
        key: &CorpusKey,
        spec: CorpusSpec,
        by: Author,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let returning = self.deleted_corpus(key, &spec.url).map(|deleted| deleted.stored.clearance.clone());
        if by == Author::Analyst {
            if self.approved_location(&key.tenant, &spec.url).is_none() {
                return Err(Rejection::NotApproved { url: spec.url });
            }
            self.check_added_by_analyst(key)?;
            if matches!(returning, Some(None | Some(Clearance::Curated))) {
                return Err(Rejection::Curated { corpus: key.name.clone() });
            }
        }
        // Changing a corpus's limits does not approve its location. If a curator adds a suspended corpus again, the
        // curator becomes its author. A deleted corpus returns with its author, because a new one would approve a
        // location that may have been revoked.
        let keeps_author =
            self.corpus_id(key).is_some_and(|id| !self.is_suspended(id)) || matches!(returning, Some(Some(_)));
        self.put_corpus(key.clone(), spec, events)?;
        if let Some(id) = self.corpus_id(key).filter(|_| !keeps_author) {
            if self.is_suspended(id) {
                self.resume(id, events);
            }
            self.set_author(id, by);
        }
        Ok(())
    }

    /// Checks that the corpus was added by an analyst. Also succeeds if the corpus does not exist.
    fn check_added_by_analyst(&self, key: &CorpusKey) -> Result<(), Rejection> {
        match self.corpus_id(key).map(|id| self.clearance(id)) {
            None | Some(Some(Clearance::Within { .. } | Clearance::Suspended)) => Ok(()),
            Some(None | Some(Clearance::Curated)) => Err(Rejection::Curated { corpus: key.name.clone() }),
        }
    }

    fn approve(&mut self, tenant: Tenant, url: &str, by: String) -> Result<(), Rejection> {
        let url = location::normalize(url);
        if url.len() > MAX_URL_BYTES || location::enclosing(&url).is_empty() {
            return Err(malformed(format!("a location is a URL of at most {MAX_URL_BYTES} bytes without . or ..")));
        }
        let (key, at) = (ApprovalKey { tenant, url, corpus: None }, self.now);
        Arc::make_mut(&mut self.approvals.locations).entry(key).or_insert(Approval { by, at });
        Ok(())
    }

    /// Records who added a corpus. An analyst's corpus counts as approved until [`Self::update_clearances`] checks its
    /// location.
    fn set_author(&mut self, id: CorpusId, by: Author) {
        let Some(corpus) = self.corpus(id) else { return };
        let (tenant, url) = (corpus.key.tenant.clone(), location::normalize(&corpus.spec.url));
        let clearance = match by {
            Author::Analyst => Clearance::Within { url },
            Author::Curator { name } => {
                let (key, at) = (ApprovalKey { tenant, url, corpus: Some(id) }, self.now);
                Arc::make_mut(&mut self.approvals.locations).insert(key, Approval { by: name, at });
                Clearance::Curated
            }
        };
        Arc::make_mut(&mut self.approvals.clearances).insert(id, clearance);
    }

    /// Matches every analyst's corpus against the current approvals. Runs in O(corpora × depth × log approvals).
    pub(super) fn update_clearances(&mut self, events: &mut Vec<Event>) {
        let of_analysts = self.approvals.clearances.iter().filter(|(_, clearance)| **clearance != Clearance::Curated);
        let changed = of_analysts.filter_map(|(id, before)| {
            let corpus = self.corpus(*id)?;
            let approved = self.approved_location(&corpus.key.tenant, &corpus.spec.url);
            let after = approved.map_or(Clearance::Suspended, |url| Clearance::Within { url });
            (after != *before).then_some((*id, after))
        });
        for (id, after) in changed.collect::<Vec<_>>() {
            if after == Clearance::Suspended {
                self.suspend(id, SUSPENDED, events);
            } else if self.is_suspended(id) {
                self.resume(id, events);
            }
            Arc::make_mut(&mut self.approvals.clearances).insert(id, after);
        }
    }

    /// Ends the corpus's running jobs, so that their results are rejected. Stores `error` as its listing error.
    pub(super) fn suspend(&mut self, id: CorpusId, error: &str, events: &mut Vec<Event>) {
        let running = self.leases().filter_map(|(lease, job)| (job.work.corpus() == id).then_some(lease));
        for lease in running.collect::<Vec<_>>() {
            self.take_lease(lease, events);
        }
        if let Some(corpus) = self.corpus_mut(id) {
            corpus.listing.last_error = Some(error.to_owned());
        }
        events.push(Event::CorpusSuspended { corpus: id });
    }

    fn resume(&mut self, id: CorpusId, events: &mut Vec<Event>) {
        self.resume_with(id, if self.is_outside_prefixes(id) { OUTSIDE_PREFIXES } else { RESUMED }, events);
    }

    /// Resumes a corpus and schedules an immediate listing.
    ///
    /// `error` becomes the corpus's listing error, which keeps its hunts from counting as caught up until it is listed.
    /// Pass `RESUMED`, or the reason for any other suspension that still applies.
    pub(super) fn resume_with(&mut self, id: CorpusId, error: &str, events: &mut Vec<Event>) {
        let now = self.now;
        if let Some(corpus) = self.corpus_mut(id) {
            corpus.listing.due_at = now;
            corpus.listing.last_error = Some(error.to_owned());
        }
        events.push(Event::CorpusResumed { corpus: id });
    }
}
