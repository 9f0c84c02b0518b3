//! Tells a hash index about the jobs that have changed their segment's hashes or identities.

use protocol::v1::{self, ruleset_result::Verdict, worker_message::Message};
use scheduling::{Command, HashIndexCommand, State, Work};
use types::{IdentityLevel, SessionId};

/// Returns the command that must precede a successful job's result, if the job changed a segment that the index tracks.
///
/// A segment cannot become tracked while it has a job, so the answer still holds when the result is applied. Workers of
/// release 0.4 never report that a segment is unchanged.
///
/// A job that reaches a new identity level counts as a change too. It may have found objects that the index never saw,
/// because they were written after a backup or by a job that had lost its lease.
pub(super) fn uncover_changed(state: &State, session: SessionId, message: &Message) -> Option<Command> {
    // Whether each result left the objects unchanged, and its identity level.
    let (lease, reports) = match message {
        Message::Settle(settle) => {
            let report = |result: &v1::RulesetResult| match &result.verdict {
                Some(Verdict::Done(done)) => Some((done.identities_unchanged, done.identity_level)),
                Some(Verdict::Failed(_) | Verdict::Hindered(_)) | None => None,
            };
            (settle.lease, settle.results.iter().filter_map(report).collect())
        }
        Message::SettleJob(v1::SettleJob { lease, result: Some(v1::settle_job::Result::Indexed(done)), .. }) => {
            (*lease, vec![(done.identities_unchanged, done.identity_level)])
        }
        _ => return None,
    };
    let lease = state.lease(lease?.into()).filter(|lease| lease.session == session)?;
    let (Work::Scan { corpus, segment, .. } | Work::Index { corpus, segment }) = lease.work else { return None };
    let stored = state.corpus(corpus).filter(|stored| stored.hash_index.tracks(segment))?;
    let is_new = |level: u32| !stored.identities.level_of(segment).contains(IdentityLevel(level));
    let is_changed = reports.into_iter().any(|(is_unchanged, level)| !is_unchanged || level.is_some_and(is_new));
    is_changed.then_some(Command::HashIndex { corpus, command: HashIndexCommand::Uncover { segment } })
}

#[cfg(test)]
mod tests {
    use scheduling::Grant;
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
}
