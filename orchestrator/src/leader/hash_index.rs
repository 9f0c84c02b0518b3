//! Tells a hash index about the jobs that have changed their segment's hashes or identities.

use protocol::v1::{self, ruleset_result::Verdict, worker_message::Message};
use scheduling::{Command, HashIndexCommand, IndexedSegment, State, Work};
use types::{IdentityLevel, SessionId};

/// Two of the counters in [`IndexedSegment::counts`]. Their numbers are replicated state, and must not change.
pub(crate) const MEMBERS: u16 = 1;
pub(crate) const INCOMPLETE_ARCHIVES: u16 = 2;

/// Returns the command that must precede a successful job's result, if the job changed a segment that the index tracks.
///
/// A segment cannot become tracked while it has a job, so the answer still holds when the result is applied. Workers of
/// release 0.4 never report that a segment is unchanged.
///
/// A job that reaches a new identity level, or finds other members than the index has, counts as a change too. It may
/// have found objects that the index never saw, because they were written after a backup or by a job that had lost its
/// lease. A running build has no counts to compare yet, so the segment leaves it.
pub(super) fn uncover_changed(state: &State, session: SessionId, message: &Message) -> Option<Command> {
    // Whether each result left the objects unchanged, its identity level and its members.
    let (lease, reports) = match message {
        Message::Settle(settle) => {
            let report = |result: &v1::RulesetResult| match &result.verdict {
                Some(Verdict::Done(done)) => Some((done.identities_unchanged, done.identity_level, done.member_counts)),
                Some(Verdict::Failed(_) | Verdict::Hindered(_)) | None => None,
            };
            (settle.lease, settle.results.iter().filter_map(report).collect())
        }
        Message::SettleJob(v1::SettleJob { lease, result: Some(v1::settle_job::Result::Indexed(done)), .. }) => {
            (*lease, vec![(done.identities_unchanged, done.identity_level, done.member_counts)])
        }
        _ => return None,
    };
    let lease = state.lease(lease?.into()).filter(|lease| lease.session == session)?;
    let (Work::Scan { corpus, segment, .. } | Work::Index { corpus, segment }) = lease.work else { return None };
    let stored = state.corpus(corpus).filter(|stored| stored.hash_index.tracks(segment))?;
    let is_new = |level: u32| !stored.identities.level_of(segment).contains(IdentityLevel(level));
    let indexed = stored.hash_index.segment(segment).map(member_counts);
    let is_changed = reports.into_iter().any(|(is_unchanged, level, members)| {
        !is_unchanged || level.is_some_and(is_new) || (members.is_some() && members != indexed)
    });
    is_changed.then_some(Command::HashIndex { corpus, command: HashIndexCommand::Uncover { segment } })
}

fn member_counts(record: &IndexedSegment) -> v1::MemberCounts {
    let count = |wanted: u16| record.counts.iter().find(|it| it.0 == wanted).map_or(0, |it| u64::from(it.1));
    v1::MemberCounts { members: count(MEMBERS), incomplete_archives: count(INCOMPLETE_ARCHIVES) }
}

#[cfg(test)]
mod tests {
    use scheduling::{Grant, Lacking};
    use types::{CorpusId, LeaseId, SegmentOrdinal};

    use super::*;
    use crate::testing::fixtures::{SESSION, commit, state_with};

    #[test]
    fn job_that_reaches_a_new_level_uncovers_its_segment_without_having_written() {
        let (mut state, corpus, segment) = (state_with(&[("red", 1)]), CorpusId(1), SegmentOrdinal(0));
        let command = HashIndexCommand::BeginBuild { id: 1, segments: vec![segment] };
        commit(&mut state, 100, Command::HashIndex { corpus, command });
        let grants = vec![Grant { session: SESSION, work: Work::Index { corpus, segment } }];
        commit(&mut state, 101, Command::GrantLeases { grants });
        let uncovers = |(identities_unchanged, identity_level)| {
            let done = v1::IndexDone { identities_unchanged, identity_level, ..Default::default() };
            let lease = Some(LeaseId { index: 101, slot: 0 }.into());
            let result = Some(v1::settle_job::Result::Indexed(done));
            let message = Message::SettleJob(v1::SettleJob { lease, result, ..Default::default() });
            uncover_changed(&state, SESSION, &message).is_some()
        };
        let reports = [(true, None), (true, Some(0)), (true, Some(1)), (false, None)];
        assert_eq!(reports.map(uncovers), [false, false, true, true]);
    }

    #[test]
    fn job_that_finds_the_members_of_a_stale_worker_uncovers_its_segment() {
        let (mut state, corpus, segment) = (state_with(&[("red", 1)]), CorpusId(1), SegmentOrdinal(0));
        let counts = vec![(MEMBERS, 2), (INCOMPLETE_ARCHIVES, 1)];
        let record = IndexedSegment { pack: 1, start: 0, rows: 3, counts, lacking: Lacking::Nothing };
        let begin = HashIndexCommand::BeginBuild { id: 1, segments: vec![segment] };
        let finish = HashIndexCommand::FinishBuild { id: 1, buckets: 1, segments: vec![(segment, record)] };
        commit(&mut state, 100, Command::HashIndex { corpus, command: begin });
        commit(&mut state, 101, Command::HashIndex { corpus, command: finish });
        let grants = vec![Grant { session: SESSION, work: Work::Index { corpus, segment } }];
        commit(&mut state, 102, Command::GrantLeases { grants });
        let uncovers = |(members, incomplete_archives)| {
            let member_counts = Some(v1::MemberCounts { members, incomplete_archives });
            let done = v1::IndexDone { identities_unchanged: true, member_counts, ..Default::default() };
            let lease = Some(LeaseId { index: 102, slot: 0 }.into());
            let result = Some(v1::settle_job::Result::Indexed(done));
            let message = Message::SettleJob(v1::SettleJob { lease, result, ..Default::default() });
            uncover_changed(&state, SESSION, &message).is_some()
        };
        assert_eq!([(2, 1), (3, 1), (2, 0)].map(uncovers), [false, true, true]);
    }
}
