//! Waits until all CRDs are installed and have every field that this operator uses, and records a later rollback.
//!
//! A chart may install the CRDs after the operator. Waiting is faster than exiting, because Kubernetes delays the
//! restarts of a failing container.

use std::{sync::LazyLock, time::Duration};

use axum::http::Request;
use crd::{GROUP, KINDS, Kind, VERSION};
use kube::Client;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::{http::Health, metrics::Metrics};

const POLL_INTERVAL: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Cancelled once the API server has used an outdated CRD. It is global because deserializers take no context, and it is
/// never reset because caches may hold incomplete objects.
static OUTDATED: LazyLock<CancellationToken> = LazyLock::new(CancellationToken::new);

/// Records that a CRD is older than this operator, which stops all reconciliation in this process.
pub(crate) fn set_outdated() {
    OUTDATED.cancel();
}

/// Returns whether objects that this process has read may lack settings, because a CRD is older than this operator.
pub(crate) fn is_outdated() -> bool {
    OUTDATED.is_cancelled()
}

/// Waits until [`is_outdated`] is true.
pub(crate) async fn until_outdated() {
    OUTDATED.cancelled().await;
}

/// Returns once all CRDs exist and are at least as new as this operator.
pub(crate) async fn wait(client: &Client, health: &Health, metrics: &Metrics) {
    let mut last_reason: Option<String> = None;
    loop {
        let reason = match timeout(REQUEST_TIMEOUT, missing(client)).await {
            Ok(Ok(missing)) => {
                let unknown = if missing.len() < KINDS.len() { outdated(client).await } else { Vec::new() };
                metrics.set_missing_crds(missing.len() + unknown.len());
                // An older chart may also lack whole kinds, and the remedy is then an upgrade.
                outdated_message(&unknown).or_else(|| (!missing.is_empty()).then(|| missing_message(&missing)))
            }
            Ok(Err(error)) => Some(format!("the API server does not respond: {error}")),
            Err(_) => Some("the request to the API server timed out".to_owned()),
        };
        let Some(reason) = reason else {
            info!("all CRDs are installed");
            return;
        };
        report_waiting(health, &mut last_reason, reason);
        sleep(POLL_INTERVAL).await;
    }
}

fn report_waiting(health: &Health, last_reason: &mut Option<String>, reason: String) {
    if last_reason.as_ref() != Some(&reason) {
        warn!(reason, "waiting for CRDs");
        health.not_ready(reason.clone());
        *last_reason = Some(reason);
    }
}

async fn missing(client: &Client) -> Result<Vec<Kind>, kube::Error> {
    let known = match client.list_api_group_resources(&format!("{GROUP}/{VERSION}")).await {
        Ok(list) => list.resources.into_iter().map(|resource| resource.kind).collect(),
        Err(kube::Error::Api(status)) if status.code == 404 => Vec::new(),
        Err(error) => return Err(error),
    };
    Ok(KINDS.into_iter().filter(|kind| !known.iter().any(|known| known == kind.as_str())).collect())
}

fn missing_message(missing: &[Kind]) -> String {
    let names = missing.iter().map(|kind| kind.as_str()).collect::<Vec<_>>().join(", ");
    format!("custom resource definitions are missing for {names} ({GROUP}/{VERSION}); install the chart dragnet-crds")
}

/// Returns one missing field of each outdated CRD. Returns none if the check fails.
async fn outdated(client: &Client) -> Vec<String> {
    // The `system:discovery` role lets every account read this.
    let request =
        Request::get(format!("/openapi/v3/apis/{GROUP}/{VERSION}")).body(Vec::new()).expect("the path is a valid URI");
    let served: Value = match timeout(REQUEST_TIMEOUT, client.request(request)).await {
        Ok(Ok(served)) => served,
        failure => {
            warn!(?failure, "failed to check whether the CRDs are up to date");
            return Vec::new();
        }
    };
    unknown_fields(&served)
}

fn outdated_message(unknown: &[String]) -> Option<String> {
    (!unknown.is_empty()).then(|| {
        format!(
            "custom resource definitions are older than this operator and lack {}; upgrade the chart dragnet-crds \
             first",
            unknown.join(", ")
        )
    })
}

/// Detects outdated CRDs. For each kind, returns the first of the operator's fields that is missing from
/// `served`, the API server's OpenAPI document.
fn unknown_fields(served: &Value) -> Vec<String> {
    let schemas = || served["components"]["schemas"].as_object().into_iter().flatten();
    let unknown = crd::crds().into_iter().filter_map(|definition| {
        let kind = definition.spec.names.kind;
        // Names look like `dev.dragnet.v1alpha1.Corpus`. A schema that is not published yet is skipped.
        let (_, served) = schemas().find(|(name, _)| name.rsplit('.').next() == Some(kind.as_str()))?;
        let schema = definition.spec.versions.into_iter().next()?.schema?.open_api_v3_schema;
        let ours = serde_json::to_value(schema).ok()?;
        let parts =
            json!({ "properties": { "spec": ours["properties"]["spec"], "status": ours["properties"]["status"] } });
        let path = first_unknown_field("", &parts, served)?;
        Some(format!("{} of {kind}", path.trim_start_matches('.')))
    });
    unknown.collect()
}

/// Returns the path of the first field that is in the operator's schema (`ours`) but not in the API server's
/// (`served`). A missing enum value counts too. Both schemas describe the field at `path`.
fn first_unknown_field(path: &str, ours: &Value, served: &Value) -> Option<String> {
    if served["x-kubernetes-preserve-unknown-fields"] == true {
        return None;
    }
    let enum_values = |schema: &Value| schema["enum"].as_array().cloned().unwrap_or_default();
    let known = enum_values(served);
    if served.is_null() || !known.is_empty() && enum_values(ours).iter().any(|value| !known.contains(value)) {
        return Some(path.to_owned());
    }
    let fields = ours["properties"].as_object().into_iter().flatten();
    let fields = fields.map(|(name, field)| (format!("{path}.{name}"), field, &served["properties"][name]));
    let within = ["items", "additionalProperties"].map(|within| (path.to_owned(), &ours[within], &served[within]));
    let within = within.into_iter().filter(|(_, ours, _)| ours.is_object());
    fields.chain(within).find_map(|(path, ours, served)| first_unknown_field(&path, ours, served))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates the API server's OpenAPI document for the CRDs. Applies `change` to the status schema of each CRD.
    fn served(change: impl Fn(&mut Value)) -> Value {
        let mut served = json!({});
        for definition in crd::crds() {
            let mut schema =
                serde_json::to_value(&definition.spec.versions[0].schema).unwrap()["openAPIV3Schema"].take();
            change(&mut schema["properties"]["status"]);
            served["components"]["schemas"][format!("dev.dragnet.v1alpha1.{}", definition.spec.names.kind)] = schema;
        }
        served
    }

    #[test]
    fn current_and_newer_crds_have_every_field() {
        assert_eq!(unknown_fields(&served(|_| ())), [""; 0]);
        let newer = served(|status| status["properties"]["later"] = json!({ "type": "string" }));
        assert_eq!(unknown_fields(&newer), [""; 0]);
        assert_eq!(unknown_fields(&json!({})), [""; 0], "nothing is published yet");
    }

    #[test]
    fn missing_spec_field_is_named() {
        let mut older = served(|_| ());
        let spec = &mut older["components"]["schemas"]["dev.dragnet.v1alpha1.Corpus"]["properties"]["spec"];
        spec["properties"].as_object_mut().unwrap().remove("gatingRulesets").unwrap();
        assert_eq!(unknown_fields(&older), ["spec.gatingRulesets of Corpus"]);
    }

    #[test]
    fn missing_field_or_enum_value_is_named() {
        let members_path = "/properties/members/items/properties";
        let without_field = served(|status| {
            let fields = status.pointer_mut(members_path).and_then(Value::as_object_mut);
            fields.into_iter().for_each(|fields| drop(fields.remove("role")));
        });
        let without_value = served(|status| {
            let enum_values = status.pointer_mut(&format!("{members_path}/role/enum")).and_then(Value::as_array_mut);
            enum_values.into_iter().for_each(|enum_values| drop(enum_values.pop()));
        });
        for older in [without_field, without_value] {
            assert_eq!(unknown_fields(&older), ["status.members.role of Orchestrator"]);
        }
        let lax = served(|status| *status = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true }));
        assert_eq!(unknown_fields(&lax), [""; 0]);
    }
}
