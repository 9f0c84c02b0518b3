//! Tells each server which dataset version to serve, through the admin HTTP API.
//!
//! The mounted ConfigMap has the same information, but is not enough: the kubelet can take a minute to update it, and
//! servers from older releases do not read their version from it.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kv_admin::{Assignment, Desired, VersionId};
use tracing::info;

use super::{admin::AdminClient, observe::address, observed::Server, rollout::Decision};

#[derive(Debug, PartialEq, Eq)]
enum Request {
    SetDesired(Desired),
    Switch(VersionId),
}

/// Tells the servers which dataset versions to use, skipping servers that need no update. The requests run
/// concurrently. Returns the errors, keyed by pod name.
pub(super) async fn push_versions(
    admin: &AdminClient,
    pods: &[Arc<Pod>],
    servers: &[Server],
    decision: &Decision,
    assignment: Option<&Assignment>,
) -> BTreeMap<String, String> {
    let requests = servers.iter().filter_map(|server| {
        let request = request_for(server, decision, assignment)?;
        let address = address(pods.iter().find(|pod| pod.name_any() == server.pod)?)?;
        Some(async move {
            let result = match request {
                Request::SetDesired(desired) => {
                    info!(pod = server.pod, selection = ?desired.selection, "sending desired versions to server");
                    admin.send_desired(&address, &desired).await
                }
                Request::Switch(version) => {
                    info!(pod = server.pod, %version, "switching server to version");
                    admin.switch(&address, version).await
                }
            };
            Some((server.pod.clone(), result.err()?.to_string()))
        })
    });
    join_all(requests).await.into_iter().flatten().collect()
}

/// Returns the request that brings a server's dataset versions up to date, if one is needed.
///
/// Current servers receive their whole desired state, whereas older releases understand only a request to switch
/// versions. Both kinds may be running during a rolling update.
fn request_for(server: &Server, decision: &Decision, assignment: Option<&Assignment>) -> Option<Request> {
    let report = server.report.as_ref()?;
    if report.accepts_assignments {
        let desired = assignment?.desired_for(server.uid.as_deref());
        return (report.desired.as_ref() != Some(&desired)).then_some(Request::SetDesired(desired));
    }
    let version = decision.switch.get(&server.pod).filter(|version| !server.is_preparing(version))?;
    version.parse().ok().map(Request::Switch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::dataset::observed::ServerReport;

    #[test]
    fn each_server_gets_the_request_that_it_understands() {
        let version = "000002-bbbbbbbb";
        let servers = serde_json::json!({ "uid": { "serve": version } });
        let assignment = serde_json::json!({ "owner": "o", "generation": 1, "serve": null, "servers": servers });
        let assignment: Assignment = serde_json::from_value(assignment).unwrap();
        let desired = assignment.desired_for(Some("uid"));
        let decision = Decision { switch: [("kv-0".into(), version.into())].into(), ..Decision::default() };
        let request = |report| {
            let server = Server { pod: "kv-0".into(), uid: Some("uid".into()), report, ..Server::default() };
            request_for(&server, &decision, Some(&assignment))
        };
        let (older, owned) =
            (ServerReport::default(), ServerReport { accepts_assignments: true, ..ServerReport::default() });
        assert_eq!(request(Some(older.clone())), Some(Request::Switch(version.parse().unwrap())));
        assert_eq!(request(Some(ServerReport { requested: Some(version.into()), ..older })), None);
        assert_eq!(request(Some(owned.clone())), Some(Request::SetDesired(desired.clone())));
        assert_eq!(request(Some(ServerReport { desired: Some(desired), ..owned })), None);
        assert_eq!(request(None), None);
    }
}
