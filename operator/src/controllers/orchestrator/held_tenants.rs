//! Reports the tenants that are on hold after a restore from another namespace, and starts those that
//! `spec.confirmedTenants` lists. The members decide which tenants to hold.

use crd::{OrchestratorSpec, OrchestratorStatus, reason};
use protocol::dialer::Dialer;

use super::{MemberClient, member_host, observed::Observed, search::Search};
use crate::runtime::{Context, conditions::ConditionUpdate, health};

/// Maximum number of tenants that one message names.
const MAX_NAMED: usize = 20;

/// Starts the held tenants that the spec confirms, and removes them from the leader's report. The next reconcile retries
/// after a failure.
pub(super) async fn confirm(ctx: &Context, dialer: &Dialer, observed: &mut Observed) {
    let Some((ordinal, leader)) = observed.leader() else { return };
    for tenant in to_confirm(&observed.resource.spec, &leader.held_tenants) {
        let Some(host) = member_host(ctx, &observed.resource, ordinal) else { return };
        let confirmed = async { MemberClient::new(&host, dialer)?.confirm_tenant(&tenant).await };
        if let Err(error) = confirmed.await {
            ctx.warning(&observed.resource, reason::TENANT_ON_HOLD, error.message()).await;
            return;
        }
        let note = format!("started tenant {tenant}, which spec.confirmedTenants lists");
        ctx.event(&observed.resource, "TenantConfirmed", note).await;
        if let Some(report) = observed.pods.get_mut(&ordinal).and_then(|pod| pod.report.as_mut()) {
            report.held_tenants.retain(|held| *held != tenant);
        }
    }
}

fn to_confirm(spec: &OrchestratorSpec, held: &[String]) -> Vec<String> {
    if spec.paused {
        return Vec::new();
    }
    held.iter().filter(|tenant| spec.confirmed_tenants.contains(tenant)).cloned().collect()
}

/// Returns a warning if the member that answered `search` is too old to hold the tenants that it restores. The recovery
/// of a lost quorum needs none, because it stays in its namespace.
pub(super) fn restore_warning(status: &OrchestratorStatus, search: Option<&Search>) -> Option<&'static str> {
    let is_old = matches!(search, Some(Search::Found(found)) if found.clusters.is_none());
    if !is_old || status.recovery.is_some() {
        return None;
    }
    Some(
        "spec.image is older than 0.7, and puts no tenant on hold. If the backup is from another namespace, its tenants \
         scan and alert here too; to prevent that, delete this Orchestrator and its volumes, and restore without \
         spec.image",
    )
}

/// Returns a warning that names the held tenants, if there are any.
pub(super) fn conditions(observed: &Observed) -> Vec<ConditionUpdate> {
    match observed.leader() {
        Some((_, leader)) if !leader.held_tenants.is_empty() => {
            health::warning(reason::TENANT_ON_HOLD, message(&observed.resource.spec, &leader.held_tenants))
        }
        Some(_) | None => Vec::new(),
    }
}

fn message(spec: &OrchestratorSpec, held: &[String]) -> String {
    let mut names = held[..held.len().min(MAX_NAMED)].join(", ");
    if held.len() > MAX_NAMED {
        names += &format!(" and {} more", held.len() - MAX_NAMED);
    }
    let problem = match held {
        [_] => format!("tenant {names} was restored from another namespace, and sends and scans nothing"),
        _ => format!("tenants {names} were restored from another namespace, and send and scan nothing"),
    };
    let remedy = if !held.iter().all(|tenant| spec.confirmed_tenants.contains(tenant)) {
        "that is right for a restore drill; otherwise stop the cluster that was backed up, and add each tenant to this \
         list"
    } else if spec.paused {
        "the confirmation waits, because spec.paused is true"
    } else {
        "the confirmation failed and is being retried; see the Orchestrator's events"
    };
    format!("spec.confirmedTenants: {problem}; {remedy}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(confirmed: &[&str], paused: bool) -> OrchestratorSpec {
        let storage = serde_json::json!({ "url": "s3://bucket/x" });
        let spec = serde_json::json!({ "storage": storage, "confirmedTenants": confirmed, "paused": paused });
        serde_json::from_value(spec).unwrap()
    }

    #[test]
    fn only_listed_tenants_are_confirmed() {
        let held = ["default", "red"].map(str::to_owned);
        assert_eq!(to_confirm(&spec(&["red", "running"], false), &held), ["red"]);
        assert_eq!(to_confirm(&spec(&[], false), &held), [""; 0]);
        assert_eq!(to_confirm(&spec(&["red"], true), &held), [""; 0]);
    }

    #[test]
    fn restore_by_an_old_member_gets_a_warning() {
        let warns = |search: Search| restore_warning(&OrchestratorStatus::default(), Some(&search)).is_some();
        let found = |clusters| Search::Found(super::super::search::Found { backups: Vec::new(), clusters });
        let searches = [found(None), found(Some(Vec::new())), Search::BackupsUnreadable(String::new())];
        assert_eq!(searches.map(warns), [true, false, false]);
    }

    #[test]
    fn message_names_the_field_the_tenants_and_the_next_step() {
        let red = ["red".to_owned()];
        assert_eq!(
            message(&spec(&["rde"], false), &red),
            "spec.confirmedTenants: tenant red was restored from another namespace, and sends and scans nothing; that \
             is right for a restore drill; otherwise stop the cluster that was backed up, and add each tenant to this \
             list"
        );
        assert!(message(&spec(&["red"], true), &red).ends_with("because spec.paused is true"));
        let many: Vec<_> = (0..25).map(|number| format!("t{number}")).collect();
        assert!(message(&spec(&[], false), &many).contains("t18, t19 and 5 more were restored"));
    }
}
