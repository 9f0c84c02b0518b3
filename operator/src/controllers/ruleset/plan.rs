//! Chooses the next reconcile step for a ruleset by comparing the spec with the orchestrator's copy. Performs no I/O.

use std::{collections::BTreeSet, time::Duration};

use crd::{PriorityClass, YaraRulesetSpec};
use jiff::Timestamp;
use protocol::v1;
use types::Digest;

/// Maximum requeue delay while waiting for a ruleset to expire. The expiry is rechecked at least this often, because
/// the clock may be adjusted.
const MAX_REQUEUE_DELAY: Duration = Duration::from_secs(3600);

/// The state that the spec asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Desired {
    /// Digest of the sources, or `None` if they do not compile and cannot be pushed.
    pub(crate) digest: Option<Digest>,
    pub(crate) corpora: BTreeSet<String>,
    pub(crate) priority: PriorityClass,
    pub(crate) intent: Intent,
    /// Time until the ruleset expires, if it does.
    pub(crate) expires_in: Option<Duration>,
}

/// Whether the ruleset should be active, paused or retired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    Hunt,
    Pause,
    Expire,
}

/// One idempotent call to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Pushes the sources and the corpus selection, which activates the ruleset.
    Push,
    SetState(v1::RulesetState),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) step: Option<Step>,
    /// Whether to delete the ruleset's feed before the step, so that the feed does not overwrite the pushed rules.
    pub(crate) deletes_feed: bool,
    /// Requeue delay.
    pub(crate) requeue_after: Option<Duration>,
}

impl Desired {
    pub(crate) fn new(spec: &YaraRulesetSpec, digest: Option<Digest>, now: Timestamp) -> Self {
        let remaining = spec.expires.as_ref().map(|at| at.0.as_second().saturating_sub(now.as_second()));
        let expires_in = remaining.map(|remaining| Duration::from_secs(u64::try_from(remaining).unwrap_or(0)));
        let intent = match (expires_in, spec.paused) {
            (Some(Duration::ZERO), _) => Intent::Expire,
            (_, true) => Intent::Pause,
            (_, false) => Intent::Hunt,
        };
        let (corpora, priority) = (spec.corpora.iter().cloned().collect(), spec.priority_class);
        Self { digest, corpora, priority, intent, expires_in }
    }
}

/// Returns the next step that brings `existing`, the orchestrator's copy of the ruleset, closer to `desired`.
///
/// Changes to a paused ruleset are held back until it resumes, because pushing them would activate it. If the new rules
/// do not compile, the previous version stays active and can still be paused.
pub(crate) fn plan(desired: &Desired, existing: Option<&v1::Ruleset>) -> Plan {
    let Desired { digest, intent, expires_in, .. } = desired;
    let state = existing.map(v1::Ruleset::state);
    let step = match (intent, state) {
        (Intent::Expire | Intent::Pause, None) => None,
        (Intent::Expire, Some(v1::RulesetState::Retired)) | (Intent::Pause, Some(v1::RulesetState::Paused)) => None,
        (Intent::Expire, Some(_)) => Some(Step::SetState(v1::RulesetState::Retired)),
        (Intent::Pause, Some(v1::RulesetState::Retired)) => None,
        (Intent::Pause, Some(_)) => Some(Step::SetState(v1::RulesetState::Paused)),
        (Intent::Hunt, None) => digest.map(|_| Step::Push),
        (Intent::Hunt, Some(state)) => match (digest, existing.is_some_and(|existing| is_same(existing, desired))) {
            (Some(_), false) => Some(Step::Push),
            (_, true) | (None, false) => match state {
                v1::RulesetState::Active | v1::RulesetState::Unspecified => None,
                v1::RulesetState::Paused => Some(Step::SetState(v1::RulesetState::Active)),
                // Only a push reactivates a retired ruleset, and that needs valid sources.
                v1::RulesetState::Retired => digest.map(|_| Step::Push),
            },
        },
    };
    let requeue_after = expires_in
        .filter(|remaining| !remaining.is_zero())
        .map(|remaining| (remaining + Duration::from_secs(1)).min(MAX_REQUEUE_DELAY));
    let is_from_feed = existing.and_then(current).is_some_and(|version| version.feed.is_some());
    Plan { step, deletes_feed: is_from_feed && step == Some(Step::Push), requeue_after }
}

/// Returns whether the cluster has these sources, corpora and priority.
fn is_same(existing: &v1::Ruleset, desired: &Desired) -> bool {
    let Desired { digest, corpora, priority, intent: _, expires_in: _ } = desired;
    let current = current(existing).and_then(|version| version.version.as_ref()?.digest().ok());
    let existing_priority = match existing.priority() {
        v1::RulesetPriority::Unspecified | v1::RulesetPriority::Sweep => PriorityClass::Sweep,
        v1::RulesetPriority::Background => PriorityClass::Background,
        v1::RulesetPriority::Urgent => PriorityClass::Urgent,
    };
    digest.is_some()
        && current == *digest
        && existing.corpora.iter().cloned().collect::<BTreeSet<_>>() == *corpora
        && existing_priority == *priority
}

/// Returns the active version of the ruleset.
pub(crate) fn current(existing: &v1::Ruleset) -> Option<&v1::RulesetVersion> {
    existing.versions.last()
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &[u8] = b"a";
    const B: &[u8] = b"b";

    fn desired(digest: Option<&[u8]>, intent: Intent) -> Desired {
        let digest = digest.map(|part| Digest::of_parts([part]));
        Desired { digest, corpora: BTreeSet::new(), priority: PriorityClass::Sweep, intent, expires_in: None }
    }

    fn cluster_ruleset(digest: &[u8], state: v1::RulesetState) -> v1::Ruleset {
        let digest = Digest::of_parts([digest]).as_bytes().to_vec();
        let version = v1::VersionRef { number: 1, digest };
        let version = v1::RulesetVersion { version: Some(version), ..v1::RulesetVersion::default() };
        v1::Ruleset { state: state.into(), versions: vec![version], ..v1::Ruleset::default() }
    }

    fn step(desired: &Desired, existing: Option<&v1::Ruleset>) -> Option<Step> {
        plan(desired, existing).step
    }

    #[test]
    fn new_or_changed_rules_are_pushed_and_equal_ones_are_not() {
        let active = v1::RulesetState::Active;
        let wanted = desired(Some(A), Intent::Hunt);
        assert_eq!(step(&wanted, None), Some(Step::Push));
        assert_eq!(step(&wanted, Some(&cluster_ruleset(B, active))), Some(Step::Push));
        assert_eq!(step(&wanted, Some(&cluster_ruleset(A, active))), None);
        let mut elsewhere = wanted.clone();
        elsewhere.corpora.insert("incoming".to_owned());
        assert_eq!(step(&elsewhere, Some(&cluster_ruleset(A, active))), Some(Step::Push), "the corpora changed");
        let urgent = Desired { priority: PriorityClass::Urgent, ..wanted };
        assert_eq!(step(&urgent, Some(&cluster_ruleset(A, active))), Some(Step::Push), "the priority changed");
    }

    #[test]
    fn sources_replace_a_feed_that_was_added_with_the_cli() {
        let mut existing = cluster_ruleset(B, v1::RulesetState::Active);
        assert!(!plan(&desired(Some(A), Intent::Hunt), Some(&existing)).deletes_feed);
        existing.versions[0].feed = Some(v1::FeedRevision::default());
        assert!(plan(&desired(Some(A), Intent::Hunt), Some(&existing)).deletes_feed);
        assert!(!plan(&desired(None, Intent::Hunt), Some(&existing)).deletes_feed, "the spec has no sources");
    }

    #[test]
    fn broken_rules_keep_the_previous_version() {
        let broken = desired(None, Intent::Hunt);
        assert_eq!(step(&broken, None), None);
        assert_eq!(step(&broken, Some(&cluster_ruleset(A, v1::RulesetState::Active))), None);
        let resumed = Some(Step::SetState(v1::RulesetState::Active));
        assert_eq!(step(&broken, Some(&cluster_ruleset(A, v1::RulesetState::Paused))), resumed);
        assert_eq!(step(&broken, Some(&cluster_ruleset(A, v1::RulesetState::Retired))), None);
    }

    #[test]
    fn changes_during_a_pause_are_pushed_on_resume() {
        let paused = Some(Step::SetState(v1::RulesetState::Paused));
        assert_eq!(step(&desired(Some(B), Intent::Pause), Some(&cluster_ruleset(A, v1::RulesetState::Active))), paused);
        assert_eq!(step(&desired(Some(B), Intent::Pause), Some(&cluster_ruleset(A, v1::RulesetState::Paused))), None);
        assert_eq!(step(&desired(Some(B), Intent::Pause), None), None);
        assert_eq!(
            step(&desired(Some(B), Intent::Hunt), Some(&cluster_ruleset(A, v1::RulesetState::Paused))),
            Some(Step::Push)
        );
        let resumed = Some(Step::SetState(v1::RulesetState::Active));
        assert_eq!(step(&desired(Some(A), Intent::Hunt), Some(&cluster_ruleset(A, v1::RulesetState::Paused))), resumed);
    }

    #[test]
    fn expired_ruleset_is_retired_until_its_expiry_is_extended() {
        let retired = Some(Step::SetState(v1::RulesetState::Retired));
        assert_eq!(
            step(&desired(Some(A), Intent::Expire), Some(&cluster_ruleset(A, v1::RulesetState::Active))),
            retired
        );
        assert_eq!(step(&desired(Some(A), Intent::Expire), Some(&cluster_ruleset(A, v1::RulesetState::Retired))), None);
        assert_eq!(step(&desired(Some(A), Intent::Expire), None), None, "an expired ruleset is not pushed");
        assert_eq!(
            step(&desired(Some(A), Intent::Hunt), Some(&cluster_ruleset(A, v1::RulesetState::Retired))),
            Some(Step::Push)
        );
    }

    #[test]
    fn expiry_schedules_a_reconcile() {
        let now: Timestamp = "2027-01-01T00:00:00Z".parse().unwrap();
        let desired_at = |expires: &str, paused| {
            let spec = serde_json::json!({"sources": [], "expires": expires, "paused": paused});
            Desired::new(&serde_json::from_value(spec).unwrap(), None, now)
        };
        let soon = desired_at("2027-01-01T00:00:30Z", false);
        assert_eq!((soon.intent, plan(&soon, None).requeue_after), (Intent::Hunt, Some(Duration::from_secs(31))));
        let over = desired_at("2026-12-31T23:59:59+00:00", true);
        assert_eq!((over.intent, plan(&over, None).requeue_after), (Intent::Expire, None));
        assert_eq!(plan(&desired_at("2028-01-01T00:00:00Z", true), None).requeue_after, Some(MAX_REQUEUE_DELAY));
    }
}
