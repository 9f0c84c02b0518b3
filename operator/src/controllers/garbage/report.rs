//! Reports undeclared objects in the Orchestrator's status.

use crd::{Orchestrator, OrchestratorStatus, Undeclared, UndeclaredKind as Kind, UndeclaredObject, reason};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use types::Lock as _;

use super::{GRACE_PERIOD, history::History};
use crate::runtime::{Context, conditions::ConditionUpdate, health};

/// Maximum number of objects that a condition's message names.
const MAX_NAMED: usize = 8;
/// Maximum length of a name in the status, which is that of a resource's name. The names come from the cluster.
const MAX_NAME_CHARS: usize = 253;

/// Lists the undeclared objects of all tenants, or returns `None` if there are none.
pub(super) fn summarize(history: &History) -> Option<Undeclared> {
    let since = history.values().flat_map(|tenant| tenant.undeclared.values()).min()?;
    // The API server stores whole seconds. A fraction would make every status look changed.
    let since = Time(Timestamp::from_second(since.as_second()).ok()?);
    let bounded = |text: &str| -> String { text.chars().take(MAX_NAME_CHARS).collect() };
    let (mut objects, mut count) = (Vec::new(), 0);
    for (tenant, found) in history {
        for (kind, name) in found.undeclared.keys() {
            count += 1;
            if objects.len() < Undeclared::MAX_OBJECTS {
                objects.push(UndeclaredObject { tenant: bounded(tenant), kind: *kind, name: bounded(name) });
            }
        }
    }
    Some(Undeclared { since, count, objects })
}

/// Returns the value of `status.undeclared`. A restarted operator keeps the old one until its first visit, and keeps
/// the time afterwards.
pub(crate) fn current(ctx: &Context, orchestrator: &Orchestrator) -> Option<Undeclared> {
    let before = orchestrator.status.as_ref().and_then(|status| status.undeclared.clone());
    let latest = ctx.undeclared.locked().get(&orchestrator.uid().unwrap_or_default()).cloned();
    match (latest, before) {
        (None, before) => before,
        (Some(Some(latest)), Some(before)) => Some(Undeclared { since: before.since, ..latest }),
        (Some(latest), _) => latest,
    }
}

/// Returns the conditions for `status.undeclared`.
///
/// The Orchestrator is not degraded during the grace period, because a GitOps tool may apply the missing resources only
/// once it is healthy.
pub(crate) fn conditions(status: Option<&OrchestratorStatus>, now: Timestamp) -> Vec<ConditionUpdate> {
    let Some(Undeclared { since, count, objects }) = status.and_then(|status| status.undeclared.as_ref()) else {
        return Vec::new();
    };
    let mut parts: Vec<_> = objects.iter().take(MAX_NAMED).map(describe).collect();
    let others = usize::try_from(*count).unwrap_or(0).saturating_sub(parts.len());
    if others > 0 {
        parts.push(format!("{others} more in status.undeclared"));
    }
    let message = format!(
        "no resource declares some objects that the operator created, and they are still in effect; apply their \
         manifests, or remove them: {}",
        parts.join("; ")
    );
    if now.duration_since(since.0) < GRACE_PERIOD {
        health::note(reason::UNDECLARED, message)
    } else {
        health::warning(reason::UNDECLARED, message)
    }
}

/// Names an object, and how to remove it.
fn describe(UndeclaredObject { tenant, kind, name }: &UndeclaredObject) -> String {
    let run = |command: &str| format!("`dragnet --tenant {tenant} {command} {name}`");
    let minutes = GRACE_PERIOD.as_mins();
    match kind {
        Kind::Destination => format!("destination {name} ({})", run("alerts remove")),
        Kind::Feed => format!("feed {name} ({}, then `rules retire`)", run("feeds remove")),
        Kind::Corpus => format!("corpus {name} ({})", run("corpus remove")),
        Kind::Ruleset => format!("ruleset {name} ({})", run("rules retire")),
        Kind::Overrides => {
            format!("overrides of YaraRuleset {tenant}/{name} (removed after {minutes} minutes if it is retired)")
        }
        Kind::Suppressions => {
            format!("suppressions of SuppressionList {tenant}/{name} (removed after {minutes} minutes)")
        }
    }
}

#[cfg(test)]
mod tests {
    use crd::ConditionType::Degraded;

    use super::*;

    fn status(corpora: usize) -> OrchestratorStatus {
        let mut history = History::new();
        let objects = (0..corpora).map(|number| (Kind::Corpus, format!("c{number:03}"))).collect();
        history.entry("red".to_owned()).or_default().set_objects(objects, Timestamp::UNIX_EPOCH);
        OrchestratorStatus { undeclared: summarize(&history), ..OrchestratorStatus::default() }
    }

    #[test]
    fn undeclared_object_is_named_at_once_and_degrades_after_the_grace_period() {
        let at = |minute: i64| conditions(Some(&status(1)), Timestamp::from_second(60 * minute).unwrap());
        let is_degraded = |minute| at(minute).iter().any(|it| it.condition == Degraded && it.status == Some(true));
        assert_eq!([0, 29, 30].map(is_degraded), [false, false, true]);
        let remedy = "corpus c000 (`dragnet --tenant red corpus remove c000`)";
        assert!(at(0).iter().any(|update| update.message.ends_with(remedy)), "{:?}", at(0));
        assert_eq!(conditions(Some(&status(0)), Timestamp::UNIX_EPOCH), []);
    }

    #[test]
    fn report_is_bounded_and_counts_the_rest() {
        let status = status(100);
        let Undeclared { count, objects, .. } = status.undeclared.as_ref().unwrap();
        assert_eq!((*count, objects.len()), (100, 64));
        let updates = conditions(Some(&status), Timestamp::UNIX_EPOCH);
        assert!(updates.iter().any(|update| update.message.ends_with("; 92 more in status.undeclared")));
    }
}
