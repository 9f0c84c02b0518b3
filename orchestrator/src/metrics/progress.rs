//! Holds the progress of running scan jobs, as their workers last reported it.
//!
//! Reports never enter the log. Each one counts only while its lease exists, and a new leader starts without any.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

use protocol::v1;
use scheduling::{State, Work};
use types::{CorpusId, LeaseId, Lock as _, RulesetId, SessionId};

/// The latest report of each session.
#[derive(Debug, Default)]
pub(crate) struct JobProgress(Mutex<BTreeMap<SessionId, Vec<Job>>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Job {
    lease: LeaseId,
    corpus: CorpusId,
    files: u64,
    bytes: u64,
}

/// The progress of the jobs in some corpora at one time.
#[derive(Debug)]
pub(crate) struct ProgressSnapshot {
    corpora: BTreeSet<CorpusId>,
    jobs: Vec<Job>,
}

impl JobProgress {
    /// Replaces a session's report. Ignores the jobs that are not scans of that session, and limits each job to the
    /// size of its segment.
    pub(crate) fn report(&self, state: &State, session: SessionId, report: &v1::Progress) {
        let check = |job: &v1::JobProgress| {
            let lease = LeaseId::from(job.lease?);
            let work = &state.lease(lease).filter(|it| it.session == session)?.work;
            let Work::Scan { corpus, segment, .. } = work else { return None };
            let size = state.corpus(*corpus)?.segment(*segment)?;
            let (files, bytes) = (u64::from(job.files.min(size.files)), job.bytes.min(size.bytes));
            Some((lease, Job { lease, corpus: *corpus, files, bytes }))
        };
        let jobs: BTreeMap<LeaseId, Job> = report.jobs.iter().filter_map(check).collect();
        self.0.locked().insert(session, jobs.into_values().collect());
    }

    pub(super) fn remove(&self, session: SessionId) {
        self.0.locked().remove(&session);
    }

    pub(super) fn clear(&self) {
        self.0.locked().clear();
    }

    /// Sets the uncommitted files and bytes of the running hunts, and returns the progress that it used.
    ///
    /// At least one file and one byte of a hunt remain until its last result is committed. Takes time in proportion to
    /// the number of hunts and running jobs.
    pub(crate) fn add_to(&self, state: &State, hunts: &mut [v1::Hunt]) -> ProgressSnapshot {
        let mut running: Vec<_> = hunts.iter_mut().filter(|hunt| hunt.state() == v1::HuntState::Running).collect();
        let corpora = running.iter().map(|hunt| CorpusId(hunt.corpus_id)).collect();
        let jobs = self.jobs_in(&corpora);
        let mut sums: BTreeMap<_, (u64, u64)> = BTreeMap::new();
        for job in &jobs {
            let Some(Work::Scan { targets, .. }) = state.lease(job.lease).map(|lease| &lease.work) else { continue };
            for target in targets {
                let (files, bytes) = sums.entry((job.corpus.0, target.ruleset.0, target.to.0)).or_default();
                (*files, *bytes) = (*files + job.files, bytes.saturating_add(job.bytes));
            }
        }
        for hunt in &mut running {
            let version = hunt.version.as_ref().and_then(|it| it.version.as_ref()).map_or(0, |it| it.number);
            let (files, bytes) = sums.get(&(hunt.corpus_id, hunt.ruleset_id, version)).copied().unwrap_or_default();
            hunt.uncommitted_files = files.min(hunt.pending_files.saturating_sub(1));
            hunt.uncommitted_bytes = bytes.min(hunt.stored_bytes.saturating_sub(hunt.done_bytes).saturating_sub(1));
        }
        ProgressSnapshot { corpora, jobs }
    }

    /// Returns the bytes that the running scans of a ruleset in `corpora` have covered.
    pub(crate) fn bytes_of(&self, state: &State, ruleset: RulesetId, corpora: &[CorpusId]) -> u64 {
        let has_ruleset = |job: &Job| {
            let Some(Work::Scan { targets, .. }) = state.lease(job.lease).map(|it| &it.work) else { return false };
            targets.iter().any(|target| target.ruleset == ruleset)
        };
        let jobs = self.jobs_in(&corpora.iter().copied().collect());
        jobs.into_iter().filter(has_ruleset).map(|job| job.bytes).fold(0, u64::saturating_add)
    }

    /// Returns whether the jobs in the snapshot's corpora are unchanged. Jobs in other corpora have no effect.
    pub(crate) fn is_current(&self, snapshot: &ProgressSnapshot) -> bool {
        self.jobs_in(&snapshot.corpora) == snapshot.jobs
    }

    fn jobs_in(&self, corpora: &BTreeSet<CorpusId>) -> Vec<Job> {
        if corpora.is_empty() {
            return Vec::new();
        }
        self.0.locked().values().flatten().filter(|job| corpora.contains(&job.corpus)).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use scheduling::{Command, SegmentGrant};
    use types::SegmentOrdinal;

    use super::*;
    use crate::testing::fixtures::{SESSION, commit, state_with};

    #[test]
    fn bytes_count_only_for_the_ruleset_and_corpus_of_a_live_lease() {
        let (mut state, progress) = (state_with(&[("red", 1), ("blue", 1)]), JobProgress::default());
        let (corpus, ruleset) = (CorpusId(1), RulesetId(1));
        let grant = SegmentGrant { session: SESSION, corpus, segment: SegmentOrdinal(0), rulesets: vec![ruleset] };
        commit(&mut state, 100, Command::GrantSegments { grants: vec![grant] });
        let job = v1::JobProgress { lease: Some(LeaseId { index: 100, slot: 0 }.into()), files: 0, bytes: 7 };
        progress.report(&state, SESSION, &v1::Progress { jobs: vec![job] });
        let bytes = |(ruleset, corpus)| progress.bytes_of(&state, RulesetId(ruleset), &[CorpusId(corpus)]);
        assert_eq!([(1, 1), (2, 1), (1, 2)].map(bytes), [1, 0, 0], "the segment has 1 byte");
        commit(&mut state, 101, Command::EndSessions { sessions: vec![SESSION] });
        assert_eq!(progress.bytes_of(&state, ruleset, &[corpus]), 0);
    }
}
