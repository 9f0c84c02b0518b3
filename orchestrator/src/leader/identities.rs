//! Decides when jobs write identities objects, and what an index job needs to backfill one.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1;
use scheduling::{Command, Corpus, Event, IDENTITIES_FORMAT, IndexResult, State, Work};
use types::{CorpusId, IdentityLevel, LeaseId, SegmentOrdinal, SessionId};

use crate::{cluster::log_version::NegotiatedVersion, storage::object::Object};

/// Returns the level at which jobs write the identities of `corpus`.
///
/// They write none until the log has used [`IDENTITIES_FORMAT`]. From then on no member of an older release can lead,
/// and every job's report can be logged.
pub(super) fn wanted(state: &State, corpus: &Corpus) -> IdentityLevel {
    if state.format() >= IDENTITIES_FORMAT { corpus.spec.identity_level() } else { IdentityLevel::NONE }
}

/// Returns the storage keys of a segment's findings objects.
pub(super) fn findings_keys(state: &State, corpus: CorpusId, segment: SegmentOrdinal) -> Vec<String> {
    let objects = Object::of_segment(state, corpus, segment).into_iter();
    objects.filter(|object| matches!(object, Object::Findings(_))).filter_map(|object| object.key(state)).collect()
}

/// Tracks the workers that write identities during one term.
#[derive(Default)]
pub(super) struct IdentityWriters {
    workers: BTreeMap<SessionId, v1::Capabilities>,
    /// Whether this leader has proposed to enable the log format.
    is_format_proposed: bool,
    /// The index jobs whose corpus's settings have changed since their grant.
    outdated: BTreeSet<LeaseId>,
}

impl IdentityWriters {
    pub(super) fn attach(&mut self, session: SessionId, capabilities: v1::Capabilities) {
        if capabilities.identities {
            self.workers.insert(session, capabilities);
        } else {
            self.workers.remove(&session);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.workers.is_empty()
    }

    pub(super) fn on_event(&mut self, state: &State, event: &Event) {
        if let Event::SessionEnded { session } = event {
            self.workers.remove(session);
        } else if let Event::CorpusPut { corpus: id, .. } = event {
            let is_affected = |work: &Work| matches!(work, Work::Index { corpus, .. } if corpus == id);
            self.outdated.retain(|lease| state.lease(*lease).is_some());
            self.outdated.extend(state.leases().filter(|(_, lease)| is_affected(&lease.work)).map(|(lease, _)| lease));
        }
    }

    /// Keeps a backfill that ran with earlier limits from raising its segment's level, so that it is repeated.
    pub(super) fn discard_outdated_level(&self, state: &State, command: &mut Command) {
        if let Command::SettleIndex { lease, result: IndexResult::Done { identity_level: Some(level), .. } } = command
            && self.outdated.contains(lease)
            && let Some(Work::Index { corpus, segment }) = state.lease(*lease).map(|lease| &lease.work)
            && let Some(corpus) = state.corpus(*corpus)
        {
            *level = corpus.identities.level_of(*segment);
        }
    }

    /// Returns the command that enables [`IDENTITIES_FORMAT`], once a worker writes identities and every member reads
    /// the format. Returns it at most once.
    ///
    /// This does not wait for a scan, because a file's first-seen time can be recorded only by its first scan.
    pub(super) fn enable_format(&mut self, state: &State, format: &NegotiatedVersion) -> Option<Command> {
        let is_due = state.format() < IDENTITIES_FORMAT
            && !self.is_format_proposed
            && !self.workers.is_empty()
            && format.supports(state, IDENTITIES_FORMAT);
        self.is_format_proposed |= is_due;
        is_due.then_some(Command::EnableRecovery)
    }

    /// Removes the parts of the index `job` under `lease` that its worker cannot add: the identities, or a content index
    /// that the segment does not need.
    pub(super) fn restrict(&self, state: &State, lease: LeaseId, job: &mut v1::IndexJob) {
        let Some(lease) = state.lease(lease) else { return };
        let Work::Index { corpus, segment } = lease.work else { return };
        match state.corpus(corpus).zip(self.workers.get(&lease.session).filter(|worker| worker.backfills)) {
            Some((corpus, worker)) => {
                job.skip_content_index =
                    corpus.spec.index.is_none() || corpus.index.format_of(segment).unwrap_or(0) >= worker.index_format;
            }
            // A worker of release 0.4 would report the level even for files that it has not hashed.
            None => job.corpus.iter_mut().for_each(|corpus| corpus.identity_level = 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::v1::grant::Job;
    use scheduling::{Grant, SCALE_FORMAT, Target};
    use types::{CorpusSpec, IndexSpec, RulesetId, RulesetVersion};

    use super::*;
    use crate::{
        leader::job,
        testing::fixtures::{SESSION, commit, scan_segment, state_with},
    };

    const CORPUS: CorpusId = CorpusId(1);

    fn writer(index_format: u32) -> IdentityWriters {
        let mut writers = IdentityWriters::default();
        writers.attach(
            SESSION,
            v1::Capabilities { identities: true, backfills: true, index_format, ..Default::default() },
        );
        writers
    }

    /// Returns whether the job skips the content index, and the identity level that it requests.
    fn restricted(writers: &IdentityWriters, state: &State, (lease, mut job): (LeaseId, v1::IndexJob)) -> (bool, u32) {
        writers.restrict(state, lease, &mut job);
        (job.skip_content_index, job.corpus.unwrap().identity_level)
    }

    fn grant(state: &mut State, index: u64, work: Work) -> (LeaseId, Job) {
        commit(state, index, Command::GrantLeases { grants: vec![Grant { session: SESSION, work }] });
        let lease = LeaseId { index, slot: 0 };
        (lease, job::grant(state, lease).unwrap().job.unwrap())
    }

    fn index_job(state: &mut State, index: u64, segment: u32) -> (LeaseId, v1::IndexJob) {
        let (lease, job) = grant(state, index, Work::Index { corpus: CORPUS, segment: SegmentOrdinal(segment) });
        let Job::Index(job) = job else { panic!("{job:?}") };
        (lease, job)
    }

    #[test]
    fn format_is_enabled_once_when_a_worker_and_all_members_support_it() {
        let (state, format) = (State::default(), NegotiatedVersion::default());
        let (mut old, mut new) = (IdentityWriters::default(), writer(1));
        old.attach(SESSION, v1::Capabilities::default());
        format.set(SCALE_FORMAT);
        assert_eq!(new.enable_format(&state, &format), None);
        format.set(IDENTITIES_FORMAT);
        assert_eq!(old.enable_format(&state, &format), None);
        assert_eq!(new.enable_format(&state, &format), Some(Command::EnableRecovery));
        assert_eq!(new.enable_format(&state, &format), None);
    }

    #[test]
    fn scans_write_identities_once_the_log_has_the_format() {
        let mut state = state_with(&[("red", 2)]);
        let wanted = |state: &mut State, index, segment| {
            let targets = vec![Target { ruleset: RulesetId(1), from: None, to: RulesetVersion(1) }];
            let (_, job) = grant(state, index, Work::Scan { corpus: CORPUS, segment, targets });
            let Job::Scan(job) = job else { panic!("{job:?}") };
            job.corpus.unwrap().identity_level
        };
        assert_eq!(wanted(&mut state, 100, SegmentOrdinal(0)), 0);
        commit(&mut state, 101, Command::EnableRecovery);
        assert_eq!(wanted(&mut state, 102, SegmentOrdinal(1)), 1);
    }

    #[test]
    fn backfill_names_the_findings_and_builds_no_index() {
        let mut state = state_with(&[("red", 1)]);
        scan_segment(&mut state, 100, SegmentOrdinal(0), None);
        commit(&mut state, 102, Command::EnableRecovery);
        let (lease, job) = index_job(&mut state, 103, 0);
        assert_eq!(job.identity_level, 0);
        assert_eq!(job.findings_keys, ["findings/red/things/v1/things/0-100-0.parquet"]);
        assert_eq!(restricted(&writer(1), &state, (lease, job)), (true, 1));
    }

    #[test]
    fn backfill_is_repeated_if_the_settings_change_while_it_runs() {
        let (mut state, mut writers) = (state_with(&[("red", 1)]), writer(1));
        commit(&mut state, 100, Command::EnableRecovery);
        let (lease, _) = index_job(&mut state, 101, 0);
        let settle = |level| Command::SettleIndex {
            lease,
            result: IndexResult::Done { format: 0, identity_level: Some(level) },
        };
        let mut command = settle(IdentityLevel::WRITTEN);
        writers.discard_outdated_level(&state, &mut command);
        assert_eq!(command, settle(IdentityLevel::WRITTEN));
        writers.on_event(&state, &Event::CorpusPut { corpus: CORPUS, created: false });
        writers.discard_outdated_level(&state, &mut command);
        assert_eq!(command, settle(IdentityLevel::NONE));
    }

    #[test]
    fn index_job_of_an_unscanned_segment_adds_what_its_worker_can() {
        let mut state = state_with(&[("red", 1)]);
        let stored = state.corpus(CORPUS).unwrap().clone();
        let spec = CorpusSpec { index: Some(IndexSpec::DEFAULT), all_hashes: true, ..stored.spec };
        commit(&mut state, 100, Command::PutCorpus { key: stored.key, spec });
        let (lease, job) = index_job(&mut state, 101, 0);
        let mut old = IdentityWriters::default();
        old.attach(SESSION, v1::Capabilities { identities: true, index_format: 1, ..Default::default() });
        assert_eq!(restricted(&old, &state, (lease, job.clone())), (false, 0));
        assert_eq!(restricted(&writer(1), &state, (lease, job)), (false, 5));

        let result = IndexResult::Done { format: 1, identity_level: None };
        commit(&mut state, 102, Command::SettleIndex { lease, result });
        let granted = index_job(&mut state, 103, 0);
        assert_eq!([1, 2].map(|format| restricted(&writer(format), &state, granted.clone()).0), [true, false]);
    }
}
