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
/// The Orchestrator is not degraded, because it works, and a GitOps tool may apply the missing resources only once it is
/// healthy.
pub(crate) fn conditions(status: Option<&OrchestratorStatus>) -> Vec<ConditionUpdate> {
    let Some(Undeclared { count, objects, .. }) = status.and_then(|status| status.undeclared.as_ref()) else {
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
    health::note(reason::UNDECLARED, message)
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
    use crd::ConditionType::Ready;

    use super::*;

    fn status(corpora: usize) -> OrchestratorStatus {
        let mut history = History::new();
        let objects = (0..corpora).map(|number| (Kind::Corpus, format!("c{number:03}"))).collect();
        history.entry("red".to_owned()).or_default().set_objects(objects, Timestamp::UNIX_EPOCH);
        OrchestratorStatus { undeclared: summarize(&history), ..OrchestratorStatus::default() }
    }

    #[test]
    fn undeclared_object_is_named_and_does_not_degrade() {
        let mut updates = conditions(Some(&status(1)));
        let remedy = "corpus c000 (`dragnet --tenant red corpus remove c000`)";
        assert!(updates[0].message.ends_with(remedy), "{updates:?}");
        updates.push(ConditionUpdate::yes(Ready, reason::AS_EXPECTED, ""));
        assert_eq!(health::summary(&updates), "Ready+Undeclared Degraded-AsExpected");
        assert_eq!(conditions(Some(&status(0))), []);
    }

    #[test]
    fn report_is_bounded_and_counts_the_rest() {
        let status = status(100);
        let Undeclared { count, objects, .. } = status.undeclared.as_ref().unwrap();
        assert_eq!((*count, objects.len()), (100, 64));
        let updates = conditions(Some(&status));
        assert!(updates.iter().any(|update| update.message.ends_with("; 92 more in status.undeclared")));
    }
}
