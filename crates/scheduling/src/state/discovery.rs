//! Grants the jobs that add files to a corpus, and applies the results of range listings and look-ups.
//!
//! No file is stored twice, because no two running jobs of a corpus may add the same key:
//!
//! | Job | May start while these run |
//! |---|---|
//! | `List`, `Compact` | none |
//! | `ListRange` | `ListRange` on other ranges |
//! | `LookUp` | `ListRange`; the leader withholds the keys in their ranges |

use std::collections::BTreeMap;

use types::{CorpusId, CorpusSpec, LeaseId, Mount, SegmentOrdinal, Timestamp};

use super::{State, malformed, truncate_error};
use crate::{
    Corpus, NewRange, Rejection, Verdicts,
    discovery::{RangeJob, contains},
};

/// Maximum number of times that the backoff doubles after failed look-ups. This caps the backoff at 8 s.
const MAX_LOOK_UP_DOUBLINGS: u32 = 3;

impl Corpus {
    /// Returns whether an exclusive job is running in the corpus. Such a job prevents all other listings, look-ups and
    /// compactions from starting.
    pub(crate) fn has_exclusive_job(&self) -> bool {
        self.listing.lease.is_some() || self.compaction.lease.is_some() || self.discovery.look_up.is_some()
    }

    /// Applies the result of a range listing.
    pub(super) fn settle_ranges(
        &mut self,
        job: &RangeJob,
        ranges: &[NewRange],
        mounts: Vec<Mount>,
    ) -> Result<(), &'static str> {
        self.discovery.replace(job, ranges)?;
        // A mount point belongs to the range that contains its path followed by `/`. The root belongs to no range.
        let is_listed = |mount: &Mount| {
            let below = [mount.key.as_slice(), b"/"].concat();
            !mount.key.is_empty()
                && contains(&job.start, job.end.as_deref(), &below)
                && self.discovery.range_of(&below).is_some_and(|it| !it.range.pending)
        };
        let kept = self.listing.mounts.iter().filter(|mount| !is_listed(mount)).cloned();
        let by_key: BTreeMap<_, _> = kept.chain(mounts).map(|mount| (mount.key.clone(), mount)).collect();
        self.listing.mounts = by_key.into_values().take(Mount::MAX_PER_CORPUS).collect();
        if self.listing.failed > 0 {
            self.listing.failed = self.discovery.failures();
            self.listing.last_error.take_if(|_| self.listing.failed == 0);
        }
        Ok(())
    }

    /// Records the end of a look-up, with its error if it failed.
    pub(super) fn settle_look_up(&mut self, error: Option<&str>, now: Timestamp) {
        self.discovery.look_up_error = error.map(truncate_error);
        match error {
            Some(_) => self.discovery.look_up_backoff.fail(now, MAX_LOOK_UP_DOUBLINGS),
            None => self.discovery.look_up_backoff = Default::default(),
        }
    }

    /// Replaces the settings of an existing corpus.
    pub(super) fn set_spec(&mut self, spec: CorpusSpec, now: Timestamp) {
        let selects_other_files = (&spec.include, &spec.exclude) != (&self.spec.include, &self.spec.exclude);
        // These settings decide what a file can lack, and why.
        if spec.identity_level() != self.spec.identity_level() {
            self.hash_index.clear();
        } else if spec.max_file_bytes != self.spec.max_file_bytes
            || spec.max_stored_bytes() != self.spec.max_stored_bytes()
        {
            self.hash_index.uncover_lacking();
        }
        // A listing finds the uploads with equal ETags, and the objects whose version IDs are unknown.
        let starts_gating = spec.is_gated() && !self.spec.is_gated();
        if spec.is_gated() != self.spec.is_gated() {
            self.verdicts = Verdicts::default();
        }
        self.verdicts.datasets.retain(|name, _| spec.datasets.contains(name));
        self.spec = spec;
        // Apply a shorter interval immediately, so that an accidental `u64::MAX` can be undone.
        self.listing.due_at = self.listing.due_at.min(now.plus_ms(self.listing_interval_ms()));
        if (selects_other_files || starts_gating) && self.spec.adaptive_listing {
            self.request_listing(now); // the next one may be days away
        }
        if self.spec.index.is_none() {
            self.index.clear();
        }
    }
}

impl State {
    pub(super) fn grant_listing(&mut self, lease: LeaseId, id: CorpusId) -> Result<u32, Rejection> {
        let corpus = self.idle_corpus(id)?;
        if corpus.discovery.has_ranges() {
            return Err(Rejection::NotPending);
        }
        corpus.listing.lease = Some(lease);
        Ok(corpus.listing.failed.saturating_add(1))
    }

    pub(super) fn grant_ranges(
        &mut self,
        lease: LeaseId,
        id: CorpusId,
        keys: (&[u8], Option<&[u8]>),
    ) -> Result<u32, Rejection> {
        let corpus = self.idle_corpus(id)?;
        let through = corpus.next_ordinal();
        corpus.discovery.begin_job(lease, keys, through).ok_or(Rejection::NotPending)
    }

    pub(super) fn grant_look_up(&mut self, lease: LeaseId, id: CorpusId) -> Result<u32, Rejection> {
        let discovery = &mut self.idle_corpus(id)?.discovery;
        discovery.look_up = Some(lease);
        Ok(discovery.look_up_backoff.attempt())
    }

    /// Grants a compaction unless a listing or look-up is running.
    pub(super) fn grant_merge(
        &mut self,
        lease: LeaseId,
        id: CorpusId,
        sources: &[SegmentOrdinal],
    ) -> Result<u32, Rejection> {
        if !self.idle_corpus(id)?.discovery.jobs.is_empty() {
            return Err(Rejection::NotPending);
        }
        let attempt = self.grant_compaction(lease, id, sources)?;
        // No catalog will cover the merged segment. The files of catalogued sources therefore count as uncatalogued
        // again.
        let now = self.now;
        let corpus = self.corpus_mut(id).ok_or(Rejection::UnknownCorpus)?;
        let covered = corpus.discovery.ranges().map(|it| it.range.through).min().unwrap_or_default();
        let catalogued = sources.iter().filter(|it| **it < covered || corpus.discovery.catalogued().contains(it.0));
        let files = catalogued.filter_map(|it| corpus.segment(*it)).map(|it| u64::from(it.files)).sum();
        corpus.grow_tail(files, now);
        Ok(attempt)
    }

    pub(super) fn relist(&mut self, id: CorpusId) -> Result<(), Rejection> {
        let now = self.now;
        self.corpus_mut(id).map(|corpus| corpus.request_listing(now)).ok_or(Rejection::UnknownCorpus)
    }

    /// Returns the corpus with this ID. Fails if the corpus is unknown or suspended, or if a running job has exclusive
    /// access to it.
    fn idle_corpus(&mut self, id: CorpusId) -> Result<&mut Corpus, Rejection> {
        if self.is_suspended(id) || self.corpus(id).is_some_and(Corpus::has_exclusive_job) {
            return Err(Rejection::NotPending);
        }
        self.corpus_mut(id).ok_or(Rejection::UnknownCorpus)
    }
}

/// Validates the corpus settings that log format 11 introduced.
pub(super) fn check_spec(spec: &CorpusSpec) -> Result<(), Rejection> {
    spec.events.as_ref().map_or(Ok(()), |events| events.check(&spec.url)).map_err(malformed)?;
    spec.index.map_or(Ok(()), |index| index.check()).map_err(malformed)
}
