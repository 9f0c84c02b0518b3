//! Chooses the time from which a destination that the cluster lacks receives alerts.
//!
//! That is the resource's creation, however long its Secret, its Orchestrator or the operator took. A cluster ignores
//! the time if it has the destination, so a restart, an edit or a resource that is recreated over it repeats no alert.

use crd::{AlertDestination, AlertDestinationStatus, reason};
use jiff::Timestamp;

use super::actions;
use crate::{
    controllers::outbound::Problem,
    runtime::{Context, api_time},
    tenant_watch::{Resolved, TenantKey},
};

/// Returns the start in cluster time, or `None` if the destination must not receive earlier findings.
pub(super) async fn since_ms(
    resource: &AlertDestination,
    resolved: &Resolved,
    ctx: &Context,
) -> Result<Option<u64>, Problem> {
    let Some(created) = &resource.metadata.creation_timestamp else { return Ok(None) };
    let status = resource.status.clone().unwrap_or_default();
    let cluster_id = cluster_id(resolved.client.key(), ctx);
    // A replay sends the same findings, among others.
    if was_removed(&status, cluster_id.as_deref()) || actions::replay_request(resource, &status).is_some() {
        return Ok(None);
    }
    // The cluster's clock is read first, so that a delay makes the start earlier and loses no finding.
    let cluster_now = resolved.client.cluster_time().await;
    let cluster_now = cluster_now.map_err(|error| Problem::of_call(&error, &resolved.target, "alerts"))?;
    let api_now = api_time::now(ctx).await.map_err(|error| Problem::new(reason::API_REFUSED, error.message()))?;
    Ok(Some(to_cluster_time(created.0, api_now, cluster_now).0))
}

/// Returns the ID of the cluster that holds a tenant. A Site has none.
pub(super) fn cluster_id(tenant: &TenantKey, ctx: &Context) -> Option<String> {
    let orchestrator = ctx.orchestrators.get(&tenant.namespace, &tenant.target.orchestrator()?)?;
    orchestrator.0.as_ref().ok()?.status.as_ref()?.cluster_id.clone()
}

/// Returns whether a user has removed the destination from the cluster, which has then sent the earlier alerts already.
/// That is not so if the cluster is a new one, or was restored from a backup that predates the destination.
fn was_removed(status: &AlertDestinationStatus, cluster_id: Option<&str>) -> bool {
    match (status.cluster_id.as_deref(), cluster_id) {
        (Some(before), Some(now)) => before == now,
        _unknown => status.origin.is_some(),
    }
}

/// Converts a time of the API server to cluster time, given the current time of both.
fn to_cluster_time(time: Timestamp, api_now: Timestamp, cluster_now: types::Timestamp) -> types::Timestamp {
    let age_ms = u64::try_from(api_now.as_millisecond() - time.as_millisecond()).unwrap_or(0);
    types::Timestamp(cluster_now.0.saturating_sub(age_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_keeps_its_age_although_the_clocks_differ() {
        let api_now = Timestamp::from_second(1_000).unwrap();
        let start = |created, cluster_now| {
            to_cluster_time(Timestamp::from_second(created).unwrap(), api_now, types::Timestamp(cluster_now)).0
        };
        assert_eq!(start(990, 5_000_000), 4_990_000);
        assert_eq!(start(990, 20_000), 10_000);
        assert_eq!(start(1_001, 20_000), 20_000);
        assert_eq!(start(990, 0), 0);
    }

    #[test]
    fn earlier_findings_are_not_sent_again_by_the_cluster_that_had_the_destination() {
        let registered = |cluster_id: Option<&str>| AlertDestinationStatus {
            origin: Some("https://siem.example".to_owned()),
            cluster_id: cluster_id.map(str::to_owned),
            ..AlertDestinationStatus::default()
        };
        for (case, status, cluster_id, expected) in [
            ("new", AlertDestinationStatus::default(), Some("blue"), false),
            ("new in a Site", AlertDestinationStatus::default(), None, false),
            ("restored", registered(Some("blue")), Some("green"), false),
            ("removed", registered(Some("blue")), Some("blue"), true),
            ("removed from a Site", registered(None), None, true),
            ("registered by release 0.7", registered(None), Some("blue"), true),
        ] {
            assert_eq!(was_removed(&status, cluster_id), expected, "{case}");
        }
    }
}
