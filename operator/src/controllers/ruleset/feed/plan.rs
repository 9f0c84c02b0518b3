//! Decides how to apply `spec.feed`, given the feed and the ruleset that are stored in the cluster. Does no I/O.

use protocol::v1;

use crate::controllers::ruleset::plan::Intent;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Postpones creating the feed while the ruleset is paused or expired. Creating it now would start scans as soon as
    /// the feed first updates the ruleset.
    Wait,
    Put,
    /// Reactivates a retired ruleset by deleting and recreating its feed. Updating the feed would not work, because a
    /// feed reactivates its ruleset only the first time that it delivers rules.
    Recreate,
}

pub(super) fn plan(intent: Intent, feed: Option<&v1::Feed>, ruleset: Option<&v1::Ruleset>) -> Step {
    let is_retired = ruleset.is_some_and(|ruleset| ruleset.state() == v1::RulesetState::Retired);
    match (intent, feed) {
        (Intent::Pause | Intent::Expire, None) => Step::Wait,
        (Intent::Hunt, Some(feed)) if is_retired && feed.applied.is_some() => Step::Recreate,
        (Intent::Hunt, _) | (Intent::Pause | Intent::Expire, Some(_)) => Step::Put,
    }
}

/// Returns whether the allow list approved the feed earlier. A recreated YaraRuleset has no `status` to record that, so
/// the approval's author decides.
pub(super) fn was_allowed(status: Option<&crd::FeedStatus>, existing: Option<&v1::Feed>) -> bool {
    let approval = existing.and_then(|feed| feed.approval.as_ref());
    match status {
        Some(status) => status.allowed,
        None => approval.is_some_and(|approval| approval.user == auth::managed::OPERATOR),
    }
}

/// Returns whether `existing` is approved and has the same source, CA certificates and token header as `request`.
pub(super) fn is_approved_as(existing: &v1::Feed, request: &v1::PutFeedRequest) -> bool {
    let both = existing.settings.as_ref().zip(request.settings.as_ref());
    let header = request.credentials.as_ref().map_or("", |credentials| credentials.header.trim());
    existing.approval.is_some()
        && existing.token_header().eq_ignore_ascii_case(header)
        && both.is_some_and(|(old, new)| old.source == new.source && old.ca_pem == new.ca_pem)
}
