//! Reconciles `spec.feed` of a YaraRuleset. The orchestrator polls the feed and creates the ruleset versions.
//!
//! The operator approves a feed only if its URL is at or below an entry in `spec.allowedFeeds` of the Orchestrator or
//! Site. Otherwise, analysts who write YaraRulesets could use the operator's admin rights to approve their own feeds.

mod conditions;
mod plan;
mod request;
#[cfg(test)]
mod tests;

use crd::{FeedStatus, YaraRuleset};
use protocol::v1;
use types::{TOKEN_PLACEHOLDER, mask_keys};

use self::plan::{Step, is_approved_as, plan};
use super::plan::Intent;
use crate::{
    controllers::{
        declared_policy,
        outbound::{Problem, SentRequests, UserSecret, is_key_lost},
    },
    runtime::{Context, Key},
    tenant_watch::Resolved,
};

pub(super) use conditions::amend;
pub(crate) use request::is_below;

/// A feed as reported by the cluster: `(settings, token header, has credentials, is approved)`.
type ReportedSettings = (Option<v1::FeedSettings>, Option<String>, bool, bool);
pub(crate) type SentFeeds = SentRequests<v1::PutFeedRequest, ReportedSettings>;

/// The result of applying `spec.feed`.
#[derive(Debug, Default)]
pub(super) struct Synced {
    /// The value of `status.feed`. It stays `Some` as long as the feed might exist in the cluster.
    pub(super) status: Option<FeedStatus>,
    /// The orchestrator's copy of the feed, or `None` if the orchestrator has no copy or does not respond.
    pub(super) feed: Option<v1::Feed>,
    /// The reason why the spec is not in effect.
    pub(super) problem: Option<Problem>,
}

/// Creates, updates or deletes the ruleset's feed in the cluster. Does nothing if neither the spec nor the status has a
/// feed. If `is_held`, it neither creates nor updates the feed.
pub(super) async fn sync(
    ruleset: &YaraRuleset,
    key: &Key,
    intent: Intent,
    is_held: bool,
    resolved: Option<&Resolved>,
    ctx: &Context,
    sent: &SentFeeds,
) -> Synced {
    let status = ruleset.status.as_ref().and_then(|status| status.feed.clone());
    let mut synced = Synced { status, ..Synced::default() };
    let Some(resolved) = resolved else { return synced };
    let result = async {
        let Some(feed) = ruleset.spec.feed.as_ref().filter(|_| intent != Intent::Expire) else {
            return if synced.status.is_some() { synced.delete(key, resolved).await } else { Ok(()) };
        };
        let is_allowed = resolved.allowed_feeds.iter().any(|prefix| request::is_below(feed.source_url(), prefix));
        let step = synced.prepare(key, intent, is_allowed, resolved).await?;
        if step == Step::Wait || is_held {
            return Ok(());
        }
        let secret = match &feed.credentials_secret {
            Some(secret) => Some(UserSecret::read(ctx, &key.0, "spec.feed.credentialsSecret", &secret.name).await?),
            None => None,
        };
        let wanted = request::request(&ruleset.spec, feed, secret.as_ref(), is_allowed)?;
        if let Some(source) = synced.put(key, step, wanted, resolved, ctx, sent).await? {
            ctx.event(ruleset, "FeedChanged", format!("rules are now fetched from {source}")).await;
        }
        if (feed.token_header.is_some() || feed.source_url().contains(TOKEN_PLACEHOLDER))
            && synced.feed.as_ref().is_some_and(|it| it.token_header.is_none())
        {
            let message = "spec.feed.tokenHeader and {token} need a newer release of the Orchestrator; upgrade it";
            return Err(Problem::new(crd::reason::INVALID_SPEC, message.to_owned()));
        }
        let reported = synced.feed.as_ref().and_then(|feed| feed.settings.as_ref());
        if (feed.read_budget.is_some() || feed.selective_first == Some(true))
            && reported.is_some_and(|it| it.read_budget.is_none())
        {
            let message =
                "spec.feed.readBudget and selectiveFirst need a newer release of the Orchestrator; upgrade it";
            return Err(Problem::new(crd::reason::INVALID_SPEC, message.to_owned()));
        }
        Ok(())
    };
    let problem = result.await.err();
    Synced { problem, ..synced }
}

impl Synced {
    /// Returns whether the feed is blocked, for example by a missing approval or an error. Waiting for the first poll
    /// does not count.
    pub(super) fn is_stalled(&self) -> bool {
        let state = self.feed.as_ref().and_then(|feed| feed.status.as_ref()).map(v1::FeedStatus::state);
        self.problem.is_some() || state.is_some_and(|it| !matches!(it, v1::FeedState::Pending | v1::FeedState::Current))
    }

    /// Reads the feed and the ruleset from the cluster, and plans the next step. First withdraws the feed's approval if
    /// its URL was removed from the allow list.
    async fn prepare(
        &mut self,
        key: &Key,
        intent: Intent,
        is_allowed: bool,
        resolved: &Resolved,
    ) -> Result<Step, Problem> {
        let failed = |error| Problem::of_call(&error, &resolved.target, "feeds");
        let mut existing = resolved.client.feed(&key.1).await.map_err(failed)?;
        if !is_allowed && plan::was_allowed(self.status.as_ref(), existing.as_ref()) {
            // The only way to withdraw an approval is to delete the feed and create it again.
            self.delete(key, resolved).await?;
            existing = None;
        }
        self.observe(existing, is_allowed);
        let ruleset = resolved.client.ruleset(&key.1).await.map_err(failed)?;
        Ok(plan(intent, self.feed.as_ref(), ruleset.as_ref()))
    }

    /// Creates or updates the feed in the cluster, unless it already matches `wanted`. Returns the feed's source if
    /// anything changed.
    async fn put(
        &mut self,
        key: &Key,
        step: Step,
        mut wanted: v1::PutFeedRequest,
        resolved: &Resolved,
        ctx: &Context,
        sent: &SentFeeds,
    ) -> Result<Option<String>, Problem> {
        let is_allowed = !wanted.request_approval;
        match &self.feed {
            Some(existing) if step == Step::Recreate => {
                wanted.request_approval &= !is_approved_as(existing, &wanted);
                self.delete(key, resolved).await?;
            }
            Some(existing) if sent.is_applied(key, &wanted, &reported_settings(existing)) && !lacks_key(existing) => {
                return Ok(None);
            }
            Some(_) | None => {}
        }
        Box::pin(declared_policy::apply_suppressions(&resolved.client, ctx)).await?;
        let response = resolved.client.put_feed(&key.1, wanted.clone()).await;
        let response = response.map_err(|error| Problem::of_call(&error, &resolved.target, "feeds"))?;
        let stored = response.feed.unwrap_or_default();
        sent.record(key, wanted, reported_settings(&stored));
        let source = response.changed.then(|| mask_keys(&stored.source));
        self.observe(Some(stored), is_allowed);
        Ok(source)
    }

    async fn delete(&mut self, key: &Key, resolved: &Resolved) -> Result<(), Problem> {
        let deleted = resolved.client.delete_feed(&key.1).await;
        deleted.map_err(|error| Problem::of_call(&error, &resolved.target, "feeds"))?;
        (self.status, self.feed) = (None, None);
        Ok(())
    }

    fn observe(&mut self, feed: Option<v1::Feed>, allowed: bool) {
        let report = feed.as_ref().and_then(|feed| feed.applied.as_ref()?.report.as_ref());
        self.status = feed.as_ref().map(|feed| FeedStatus {
            approved: feed.approval.is_some(),
            allowed,
            revision: feed.applied.as_ref().map(|applied| applied.revision.clone()),
            blocked_revision: feed.blocked.as_ref().map(|blocked| blocked.revision.clone()),
            hashes: report.map(|report| report.hashes.into()),
            rules: report.map(|report| report.rules.into()),
            skipped: report.map(|report| report.skipped.clone()).unwrap_or_default(),
        });
        self.feed = feed;
    }
}

fn lacks_key(feed: &v1::Feed) -> bool {
    feed.status.as_ref().is_some_and(|status| is_key_lost(&status.error))
}

fn reported_settings(feed: &v1::Feed) -> ReportedSettings {
    (feed.settings.clone(), feed.token_header.clone(), feed.has_credentials, feed.approval.is_some())
}
