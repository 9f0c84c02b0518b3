//! Negotiates the Raft log format among members.
//!
//! During a rolling upgrade, two releases read the same log, and a member stops at the first unknown command. Each
//! member therefore reports the newest format that it can read. A command is proposed only once all members support the
//! command's format.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use futures::future::join_all;
use protocol::v1;
use scheduling::{
    ARCHIVES_FORMAT, BUCKET_READS_FORMAT, CATCH_UP_FORMAT, IDENTITIES_FORMAT, LIFECYCLE_FORMAT, NEWEST_FORMAT,
    PARTLY_SCANNED_FORMAT, REUSED_FILES_FORMAT, SCALE_FORMAT, State, UNCHANGED_FORMAT, YARA_X_FORMAT,
};
use tokio::time::timeout;
use tonic::Status;
use types::Engine;

use super::{Member, Replica};
use crate::jobs::Pass;

const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for querying the members' log formats when a change can fall back to an older format. It is short, so that
/// an unreachable member barely delays the change.
const OPTIONAL_FORMAT_TIMEOUT: Duration = Duration::from_secs(1);
/// Log format required for results that list failed rules.
const RULE_FAILURES_FORMAT: u32 = 2;
/// The first log format that records why a scan could not read a file.
const REASONS_FORMAT: u32 = 6;
/// Interval between polls of the members' supported log formats. Polling repeats because a member may be upgraded or
/// rolled back at any time.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which a follower checks whether it has become the leader. It is short, because a new leader is limited
/// to old log formats until it has polled the members.
const LEADERSHIP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The newest Raft log format that every member can read, as far as the leader knows.
#[derive(Debug, Default)]
pub(crate) struct NegotiatedVersion(AtomicU32);

impl NegotiatedVersion {
    /// Returns whether every member can read the log format `format`.
    ///
    /// This is always `true` once the log has an entry in that format, because members that cannot read the entry stop
    /// running.
    pub(crate) fn supports(&self, state: &State, format: u32) -> bool {
        self.newest(state) >= format
    }

    /// Returns the newest format that [`Self::supports`] accepts.
    pub(crate) fn newest(&self, state: &State) -> u32 {
        state.format().max(self.0.load(Ordering::Relaxed))
    }

    pub(crate) fn set(&self, format: u32) {
        self.0.store(format, Ordering::Relaxed);
    }
}

/// Returns the newest format that the Raft log may contain.
///
/// `in_state` is the format according to the replicated state. It is 0 for formats below 4, which the state does not
/// record.
fn newest_in_log(in_state: u32, supported_by_all: u32) -> u32 {
    // If the state records no format, assume at most format 1. Formats 2 and 3 can be ignored: every release that reads
    // them also reads format 4, and writes format 4 with its first grant.
    if in_state > 0 { in_state } else { supported_by_all.min(1) }
}

/// Returns the newest format that this node and all other members can read. An unreachable member (`None`) counts as
/// format 0, because it may run any release.
fn oldest_format(others: impl IntoIterator<Item = Option<u32>>) -> u32 {
    others.into_iter().map(Option::unwrap_or_default).fold(NEWEST_FORMAT, u32::min)
}

/// Removes the parts of a job result that log format `format` cannot represent.
///
/// The fields of format 15 are removed later, by the leader's `archives::downgrade`, which goes by the state's format.
fn downgrade_to(format: u32, settle: &mut v1::Settle) {
    for result in &mut settle.results {
        let Some(v1::ruleset_result::Verdict::Done(done)) = &mut result.verdict else { continue };
        // A member was rolled back or became unreachable after the grant. The next attempt writes the findings.
        if done.unchanged && format < UNCHANGED_FORMAT {
            let reason = "unchanged findings cannot be kept until every member is reachable and upgraded";
            result.verdict = Some(v1::ruleset_result::Verdict::Hindered(reason.to_owned()));
            continue;
        }
        done.comparison = done.comparison.take().filter(|_| format >= LIFECYCLE_FORMAT);
        done.partly_scanned.retain(|_| format >= PARTLY_SCANNED_FORMAT);
        if format < REUSED_FILES_FORMAT {
            done.reused_files = 0;
        }
        if format < BUCKET_READS_FORMAT {
            (done.bucket_requests, done.bucket_bytes) = (0, 0);
        }
        // Dropping the index and archive fields loses nothing. A corpus can enable these features only after every
        // member can read their log formats.
        if format < SCALE_FORMAT {
            (done.index_excluded, done.index_written, done.index_lost) = (0, 0, false);
        }
        done.identity_level = done.identity_level.filter(|_| format >= IDENTITIES_FORMAT);
        done.archives = done.archives.take().filter(|_| format >= ARCHIVES_FORMAT);
        done.reasons.retain(|_| format >= REASONS_FORMAT);
        done.gaps = done.gaps.take().filter(|_| format >= RULE_FAILURES_FORMAT);
    }
}

/// Queries the log formats that members can read.
pub(crate) struct LogVersions {
    replica: Arc<Replica>,
    /// The newest log format that all members can read. Shared with the leader's scheduling loop (the driver).
    negotiated: Arc<NegotiatedVersion>,
}

impl LogVersions {
    pub(crate) fn new(replica: Arc<Replica>, negotiated: Arc<NegotiatedVersion>) -> Self {
        Self { replica, negotiated }
    }

    /// Checks that every member can read `format`. Leader only. Fails with `FAILED_PRECONDITION`, naming the member
    /// that is unreachable or cannot read the format.
    pub(crate) async fn require_format(&self, format: u32) -> Result<(), Status> {
        let Some((supported, Member { id, address, .. })) = self.find_unready(format, STATUS_TIMEOUT).await? else {
            return Ok(());
        };
        let problem = match supported {
            Some(_) => "runs an older release that cannot read this command; upgrade every member first",
            // An unreachable member may run either release.
            None => "is unreachable and may run an older release; restart or remove it first",
        };
        Err(Status::failed_precondition(format!("member {id} at {address} {problem}")))
    }

    /// Checks that every member can read rulesets and feeds that use `engine`. Fails like [`Self::require_format`].
    pub(crate) async fn require_engine(&self, engine: Engine) -> Result<(), Status> {
        let format = match engine {
            Engine::Libyara => 0,
            Engine::YaraX => YARA_X_FORMAT,
        };
        let Some((supported, Member { id, address, .. })) = self.find_unready(format, STATUS_TIMEOUT).await? else {
            return Ok(());
        };
        let problem = match supported {
            Some(_) => "runs an older release; upgrade every member first",
            None => "is unreachable and may run an older release; restart or remove it first",
        };
        Err(Status::failed_precondition(format!("cannot use {engine} yet: member {id} at {address} {problem}")))
    }

    /// Returns whether a new corpus can open archives, which it cannot while a member runs an older release. Leader
    /// only.
    ///
    /// Fails with a retryable error if the answer depends on a member that does not respond. A guess would stay in the
    /// corpus's settings, and hide the members of its archives.
    pub(crate) async fn supports_archives(&self) -> Result<bool, Status> {
        let advice = "try again when it responds, remove it, or add the corpus with archives off";
        self.supports_for_certain(ARCHIVES_FORMAT, "turn archives on", advice).await
    }

    /// Like [`Self::supports_archives`], for a new destination that starts at an earlier time. A guess would lose the
    /// alerts since then, because an existing destination ignores the time.
    pub(crate) async fn supports_catch_up(&self) -> Result<bool, Status> {
        let advice = "try again when it responds, or remove it";
        self.supports_for_certain(CATCH_UP_FORMAT, "send earlier alerts to the destination", advice).await
    }

    /// Returns whether every member can read `format`. Fails with a retryable error if a member does not respond, unless
    /// another one runs an older release.
    async fn supports_for_certain(&self, format: u32, action: &str, advice: &str) -> Result<bool, Status> {
        match self.find_unready(format, OPTIONAL_FORMAT_TIMEOUT).await? {
            None => Ok(true),
            Some((Some(_), _)) => Ok(false),
            Some((None, Member { id, address, .. })) => Err(protocol::client::failing(format!(
                "cannot {action}: member {id} at {address} does not respond and may run an older release; {advice}"
            ))),
        }
    }

    /// Returns a member that does not confirm `format` within `time_limit`, with the format that it reported, if any.
    /// Prefers a member that reported an older format to one that did not respond.
    async fn find_unready(&self, format: u32, time_limit: Duration) -> Result<Option<(Option<u32>, Member)>, Status> {
        if format == 0 || self.replica.view.read(State::format) >= format {
            return Ok(None);
        }
        self.replica.ensure_leader().await?;
        let others = self.replica.members().into_iter().filter(|member| member.id != self.replica.identity.node_id);
        let queries = others.map(|member| async move {
            let supported = timeout(time_limit, self.query_format(&member)).await.ok().flatten();
            (supported, member)
        });
        let replies = join_all(queries).await.into_iter();
        let unready = replies.filter(|(supported, _)| supported.is_none_or(|supported| supported < format));
        Ok(unready.min_by_key(|(supported, _)| supported.is_none()))
    }

    /// Returns whether every member promptly confirms that it can read `format`. Leader only.
    ///
    /// An unreachable member counts as an older one, so use this only if falling back hides no files.
    pub(crate) async fn is_readable(&self, format: u32) -> bool {
        matches!(timeout(OPTIONAL_FORMAT_TIMEOUT, self.require_format(format)).await, Ok(Ok(())))
    }

    /// Returns the newest format that every member is known to read. Returns 0 if nothing is known.
    pub(crate) async fn common_format(&self) -> u32 {
        let in_state = self.replica.view.read(State::format);
        if in_state >= NEWEST_FORMAT {
            return NEWEST_FORMAT;
        }
        if self.replica.ensure_leader().await.is_err() {
            return 0;
        }
        let others = self.replica.members().into_iter().filter(|member| member.id != self.replica.identity.node_id);
        let queries = others.map(|member| async move { self.query_format(&member).await });
        oldest_format(join_all(queries).await).max(in_state)
    }

    /// Checks that a joining node can read the existing Raft log. Leader only.
    ///
    /// Fails with `FAILED_PRECONDITION` if the node's release is too old, and with `UNAVAILABLE` if the node is
    /// unreachable.
    pub(crate) async fn check_joining_node(&self, id: u64, address: &str) -> Result<(), Status> {
        let joining = Member { id, address: address.to_owned(), voter: false };
        let supported = self.query_format(&joining).await.ok_or_else(|| {
            Status::unavailable(format!(
                "node {id} at {address} is unreachable and may run an older release; try again"
            ))
        })?;
        let in_state = self.replica.view.read(State::format);
        if supported >= newest_in_log(in_state, NEWEST_FORMAT) {
            return Ok(()); // do not wait for the others: this node may be replacing one that is down
        }
        let others = self
            .replica
            .members()
            .into_iter()
            .filter(|member| ![self.replica.identity.node_id, id].contains(&member.id));
        let others = others.map(|member| async move { self.query_format(&member).await });
        let supported_by_all = join_all(others).await.into_iter().flatten().min().unwrap_or(NEWEST_FORMAT);
        if supported >= newest_in_log(in_state, supported_by_all) {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "node {id} at {address} runs an older release that cannot read this cluster's log; start \
             it with the same release as the other members"
        )))
    }

    /// Removes the parts of a job result that an older member cannot read.
    pub(crate) fn downgrade_result(&self, settle: &mut v1::Settle) {
        downgrade_to(self.replica.view.read(|state| self.negotiated.newest(state)), settle);
    }

    async fn query_format(&self, member: &Member) -> Option<u32> {
        let channel = self.replica.dialer.channel(&member.address).ok()?;
        let request = v1::StatusRequest { brief: true, ..Default::default() };
        let status = timeout(STATUS_TIMEOUT, channel.send(request)).await.ok()?.ok()?.into_inner();
        let format = (status.node_id == member.id).then_some(status.log_format)?;
        // A member that was rolled back must not get newer entries until the next poll.
        self.negotiated.0.fetch_min(format, Ordering::Relaxed);
        Some(format)
    }

    /// Updates the [`NegotiatedVersion`] by polling the members, and returns it.
    ///
    /// Once the log has an entry in the newest format, members are no longer asked: any member that still runs must
    /// support it.
    pub(crate) async fn negotiate(&self, pass: &mut Pass) -> u32 {
        let is_leader = self.replica.raft.is_leader();
        pass.next_in(if is_leader { POLL_INTERVAL } else { LEADERSHIP_POLL_INTERVAL });
        let common = if is_leader { self.common_format().await } else { 0 };
        self.negotiated.set(common);
        common
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_is_supported_only_after_negotiation() {
        let (negotiated, state) = (NegotiatedVersion::default(), State::default());
        assert!(negotiated.supports(&state, 0) && !negotiated.supports(&state, 1));
        negotiated.set(NEWEST_FORMAT);
        assert!(negotiated.supports(&state, NEWEST_FORMAT));
    }

    #[test]
    fn bucket_reads_and_identities_are_logged_only_when_all_members_support_them() {
        let settle = |bucket_requests, bucket_bytes, identity_level| {
            let done =
                v1::ScanDone { index_excluded: 1, bucket_requests, bucket_bytes, identity_level, ..Default::default() };
            let verdict = Some(v1::ruleset_result::Verdict::Done(done));
            v1::Settle { results: vec![v1::RulesetResult { verdict, ..Default::default() }], ..Default::default() }
        };
        for (format, expected) in [(BUCKET_READS_FORMAT, settle(2, 30, Some(1))), (SCALE_FORMAT, settle(0, 0, None))] {
            let mut reported = settle(2, 30, Some(1));
            downgrade_to(format, &mut reported);
            assert_eq!(reported, expected);
        }
    }

    #[test]
    fn reused_files_and_comparisons_are_logged_only_when_all_members_support_them() {
        let settle = |reused_files: u32| {
            let comparison = (reused_files > 0).then(Default::default);
            let verdict = Some(v1::ruleset_result::Verdict::Done(v1::ScanDone {
                reused_files,
                comparison,
                ..Default::default()
            }));
            v1::Settle { results: vec![v1::RulesetResult { verdict, ..Default::default() }], ..Default::default() }
        };
        for (format, expected) in [(14, 5), (13, 0)] {
            let mut reported = settle(5);
            downgrade_to(format, &mut reported);
            assert_eq!(reported, settle(expected));
        }
    }

    #[test]
    fn unchanged_result_is_retried_while_a_member_cannot_read_it() {
        use v1::ruleset_result::Verdict;
        for (format, is_done) in [(UNCHANGED_FORMAT - 1, false), (UNCHANGED_FORMAT, true)] {
            let verdict = Some(Verdict::Done(v1::ScanDone { findings: 1, unchanged: true, ..Default::default() }));
            let results = vec![v1::RulesetResult { verdict, ..Default::default() }];
            let mut settle = v1::Settle { results, ..Default::default() };
            downgrade_to(format, &mut settle);
            assert_eq!(matches!(settle.results[0].verdict, Some(Verdict::Done(_))), is_done);
        }
    }

    #[test]
    fn oldest_member_decides_the_format() {
        assert_eq!(oldest_format([]), NEWEST_FORMAT);
        assert_eq!(oldest_format([Some(NEWEST_FORMAT + 1), Some(6)]), 6);
        assert_eq!(oldest_format([Some(NEWEST_FORMAT), None]), 0);
    }

    #[test]
    fn newest_format_in_log_follows_state_and_members() {
        assert_eq!(newest_in_log(4, 4), 4);
        assert_eq!(newest_in_log(4, 0), 4, "a member that was rolled back has stopped, so its format is irrelevant");
        assert_eq!(newest_in_log(0, 0), 0, "all members run the first release");
        assert_eq!(newest_in_log(0, 4), 1, "the cluster has been idle since its upgrade");
    }
}
