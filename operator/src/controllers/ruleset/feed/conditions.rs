//! Adds the state of a feed to the status and conditions of its YaraRuleset.

use crd::{
    ConditionType::{Complete, Degraded, Progressing, Ready, RulesValid},
    RulesetState, YaraRulesetStatus, reason,
};
use protocol::v1::{self, FeedState};
use types::FeedReport;

use super::Synced;
use crate::{
    controllers::{outbound::Problem, ruleset::status::truncate},
    runtime::{conditions::ConditionUpdate, health},
};

/// Adds the feed's state to a status that was computed from the ruleset and its hunts.
///
/// A ruleset stays ready while any revision of its feed is active. Later revisions that fail or await a user's
/// acceptance do not affect readiness.
pub(in super::super) fn amend(
    synced: &Synced,
    name: &str,
    status: &mut YaraRulesetStatus,
    updates: &mut Vec<ConditionUpdate>,
) {
    status.feed.clone_from(&synced.status);
    let mut set = |update: ConditionUpdate| {
        updates.retain(|old| old.condition != update.condition);
        updates.push(update);
    };
    let feed = synced.feed.as_ref();
    let problem = synced.problem.clone().or_else(|| feed_problem(feed?, name));
    // A held update is an analyst's task, and not a fault.
    let held = problem.as_ref().filter(|problem| problem.reason == reason::UPDATE_HELD);
    if let (Some(problem), None) = (&problem, held) {
        set(problem.condition(Degraded, true));
    }
    if let Some(valid) = feed.and_then(rules_condition) {
        set(valid);
    }
    let is_active = synced.problem.is_none() && feed.is_none_or(|it| it.approval.is_some() && it.applied.is_some());
    if is_active || matches!(status.state, Some(RulesetState::Paused | RulesetState::Expired)) {
        updates.extend(held.into_iter().flat_map(|held| health::note(held.reason, held.message.clone())));
        return;
    }
    let fetching = Problem::new(reason::FETCHING, "the first revision of the feed is being fetched");
    let cause = problem.as_ref().unwrap_or(&fetching);
    set(cause.condition(Ready, false));
    set(cause.condition(Complete, false));
    if problem.is_none() {
        set(fetching.condition(Progressing, true));
    } else if status.version.is_none() {
        set(ConditionUpdate::no(Progressing, reason::AS_EXPECTED, ""));
    }
    if status.version.is_none() && [reason::UPDATE_REJECTED, reason::INVALID_SPEC].contains(&cause.reason) {
        status.state = Some(RulesetState::Refused);
    }
}

fn feed_problem(feed: &v1::Feed, name: &str) -> Option<Problem> {
    let status = feed.status.as_ref()?;
    let v1::BlockedRevision { revision, reason: cause, .. } = feed.blocked.clone().unwrap_or_default();
    let cause = truncate(&cause);
    let (reason, message) = match status.state() {
        FeedState::Unspecified | FeedState::Pending | FeedState::Current => return None,
        FeedState::AwaitingApproval => (
            reason::NOT_APPROVED,
            format!(
                "spec.feed is not approved; ask an administrator to add its URL to spec.allowedFeeds of the \
                 Orchestrator or Site, or to run {}",
                approve_command(name, &feed.source)
            ),
        ),
        FeedState::Held => (
            reason::UPDATE_HELD,
            format!("revision {revision} is held: {cause}; to apply it, run `dragnet feeds accept {name} {revision}`"),
        ),
        FeedState::Rejected => (reason::UPDATE_REJECTED, format!("revision {revision} was rejected: {cause}")),
        FeedState::Failing => {
            (reason::FEED_FAILING, format!("failed to poll spec.feed; retrying: {}", truncate(&status.error)))
        }
    };
    Some(Problem::new(reason, message))
}

/// Returns the command that approves a feed. It does not quote a source that seems to hold a key.
fn approve_command(name: &str, source: &str) -> String {
    if types::mask_keys(source) == source {
        format!("`dragnet feeds approve {name} '{}'`", source.replace('\'', r"'\''"))
    } else {
        format!("the command that `dragnet feeds show {name}` prints")
    }
}

fn rules_condition(feed: &v1::Feed) -> Option<ConditionUpdate> {
    if let Some(v1::BlockedRevision { revision, held: false, reason: cause, .. }) = &feed.blocked {
        let message = format!("revision {revision}: {}", truncate(cause));
        return Some(ConditionUpdate::no(RulesValid, reason::UPDATE_REJECTED, message));
    }
    let v1::AppliedRevision { revision, report, .. } = feed.applied.as_ref()?;
    if let Some(broken) = report.clone().map(FeedReport::from).as_ref().and_then(FeedReport::last_valid) {
        let message = format!("revision {revision}: {}", truncate(broken));
        return Some(ConditionUpdate::yes(RulesValid, reason::SOURCES_LEFT_OUT, message));
    }
    Some(ConditionUpdate::yes(RulesValid, reason::AS_EXPECTED, format!("revision {revision} compiles")))
}
