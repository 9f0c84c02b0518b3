//! Writes a status when it changes, and publishes an Event for each changed condition.

use std::fmt::Debug;

use crd::{Condition, Kind, reason, revision};
use jiff::Timestamp;
use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Resource, ResourceExt as _,
    api::{ApiResource, DynamicObject, Patch, PatchParams},
    core::error_boundary::InvalidObject,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{Context, Error, Watched, apply::FIELD_MANAGER, conditions, health};

/// Conditions whose unhealthy state can produce a Warning Event.
const WARNINGS: [&str; 7] =
    ["Degraded", "CellsHealthy", "QuorumHealthy", "BackupHealthy", "StorageHealthy", "Fresh", "WebReady"];
/// Number of times that a write is repeated because the resource has changed.
const CONFLICT_RETRIES: u32 = 4;

/// Writes `status` if it differs from `before`, and publishes Events for changed conditions. Returns whether it wrote.
pub async fn write<K, S>(ctx: &Context, kind: Kind, object: &K, before: Option<&S>, status: &S) -> Result<bool, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
    S: Serialize + PartialEq,
{
    export_conditions(ctx, kind, object, status);
    if before == Some(status) {
        return Ok(false);
    }
    let value = to_value(status)?;
    patch(ctx, object, &value).await?;
    let before = before.map(to_value).transpose()?.unwrap_or(Value::Null);
    publish_events(ctx, object, &conditions_of(&before), &conditions_of(&value)).await;
    Ok(true)
}

/// Writes a parse error to the status of the invalid object.
pub async fn write_invalid<K>(ctx: &Context, kind: Kind, invalid: &InvalidObject) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    let name = invalid.metadata.name.clone().unwrap_or_default();
    let message = format!("failed to parse this resource: {}; correct it, or delete it", invalid.error);
    let updates = health::fault(reason::INVALID_SPEC, message);
    let stored = stored::<K>(ctx, kind, invalid).await?;
    let before = conditions_of(stored.data.get("status").unwrap_or(&Value::Null));
    let generation = invalid.metadata.generation;
    let mut merged = conditions::merge(kind, &before, &updates, generation, Timestamp::now());
    // A later apply could not remove this condition if the merge patch below owned one of its fields.
    merged.retain(|condition| !is_timer(condition));
    if merged == before {
        return Ok(());
    }
    let status = json!({ "observedGeneration": generation, "conditions": merged });
    let body = revision::mark(json!({ "status": status }));
    ctx.metrics.request("status");
    // A merge patch keeps the other status fields, which an apply would remove.
    untyped::<K>(ctx, invalid)
        .patch_status(&name, &PatchParams::default().validation_strict(), &Patch::Merge(&body))
        .await
        .map_err(Error::api(format!("write the status of {kind} {name}")))?;
    Ok(())
}

/// Fetches an unparsable object as untyped data.
pub(super) async fn stored<K>(ctx: &Context, kind: Kind, invalid: &InvalidObject) -> Result<DynamicObject, Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    let name = invalid.metadata.name.clone().unwrap_or_default();
    ctx.metrics.request("get");
    untyped::<K>(ctx, invalid).get(&name).await.map_err(Error::api(format!("read {kind} {name}")))
}

fn untyped<K>(ctx: &Context, invalid: &InvalidObject) -> Api<DynamicObject>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    let namespace = invalid.metadata.namespace.clone().unwrap_or_default();
    Api::namespaced_with(ctx.client.clone(), &namespace, &ApiResource::erase::<K>(&()))
}

/// Replaces the status, whatever else has changed since `object` was read.
///
/// Each request names a resource version. One that the network delays until after this process has exited therefore
/// cannot overwrite a status that the next leader wrote.
async fn patch<K>(ctx: &Context, object: &K, status: &Value) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
    let api: Api<K> = Api::namespaced(ctx.client.clone(), &namespace);
    let mut body = revision::mark(json!({
        "apiVersion": K::api_version(&()), "kind": K::kind(&()),
        // The UID prevents writing this status to a recreated resource with the same name.
        "metadata": { "name": name, "uid": object.uid(), "resourceVersion": object.resource_version() },
        "status": status,
    }));
    let (params, mut retries) = (PatchParams::apply(FIELD_MANAGER).force(), 0);
    let _in_flight = ctx.last_writes.begin(object.meta());
    let written = loop {
        ctx.metrics.request("status");
        match api.patch_status(&name, &params, &Patch::Apply(&body)).await {
            Err(kube::Error::Api(status)) if status.code == 409 && retries < CONFLICT_RETRIES => retries += 1,
            result => break result,
        }
        ctx.metrics.request("get");
        match api.get_metadata(&name).await {
            Ok(current) => body["metadata"]["resourceVersion"] = json!(current.resource_version()),
            Err(error) => break Err(error),
        }
    };
    // Server-side apply reports a field that the CRD lacks as an internal error. Its message proves nothing, because it
    // can quote the object. Reading the object as `Watched` detects an outdated CRD.
    if matches!(&written, Err(kube::Error::Api(status)) if status.code == 500) {
        ctx.metrics.request("get");
        let watched: Api<Watched<K>> = Api::namespaced(ctx.client.clone(), &namespace);
        _ = watched.get(&name).await;
    }
    match written {
        Ok(updated) => {
            ctx.last_writes.record(updated.meta());
            Ok(())
        }
        // The resource was deleted in the meantime.
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        Err(error) => Err(Error::api(format!("write the status of {} {name}", K::kind(&())))(error)),
    }
}

/// Publishes Events for changed conditions. If several changed conditions have the same reason, only the most important
/// one gets an Event.
async fn publish_events<K: Resource<DynamicType = ()>>(
    ctx: &Context,
    object: &K,
    before: &[Condition],
    after: &[Condition],
) {
    for condition in notable_changes(before, after) {
        let note = if condition.message.is_empty() {
            format!("{} is {}", condition.type_, condition.status)
        } else {
            format!("{} is {}: {}", condition.type_, condition.status, condition.message)
        };
        if is_warning(condition, after) {
            ctx.warning(object, &condition.reason, note).await;
        } else {
            ctx.event(object, &condition.reason, note).await;
        }
    }
}

fn notable_changes<'a>(before: &[Condition], after: &'a [Condition]) -> Vec<&'a Condition> {
    let changed = |condition: &&Condition| {
        let old = before.iter().find(|old| old.type_ == condition.type_);
        let changed = old.is_none_or(|old| (&old.status, &old.reason) != (&condition.status, &condition.reason));
        changed
            && !is_timer(condition)
            && condition.status != "Unknown"
            && condition.reason != reason::UNKNOWN
            && (old.is_some() || is_notable_initially(condition))
    };
    let mut changed: Vec<&Condition> = after.iter().filter(changed).collect();
    changed
        .sort_by_key(|condition| (!is_unhealthy(condition), !matches!(condition.type_.as_str(), "Ready" | "Complete")));
    let mut reasons = std::collections::BTreeSet::new();
    changed.retain(|condition| reasons.insert(condition.reason.as_str()));
    changed
}

/// Returns whether to publish an Event for `condition` when a resource's status is written for the first time.
fn is_notable_initially(condition: &Condition) -> bool {
    is_unhealthy(condition) || condition.reason != reason::AS_EXPECTED && condition.reason != reason::NOT_CONFIGURED
}

/// Returns whether the condition only times a grace period, and is absent otherwise. It has no Events and no metric.
fn is_timer(condition: &Condition) -> bool {
    condition.type_ == crd::ConditionType::Interrupted.as_str()
}

fn is_unhealthy(condition: &Condition) -> bool {
    WARNINGS.contains(&condition.type_.as_str())
        && condition.status == if condition.type_ == "Degraded" { "True" } else { "False" }
        && (condition.type_ == "Degraded" || !health::HARMLESS.contains(&condition.reason.as_str()))
}

/// Returns whether the Event for one of the conditions in `all` is a Warning. Only a stale dataset gets one without
/// being degraded, so an unhealthy condition raises none while its cause is normal or within a grace period.
fn is_warning(condition: &Condition, all: &[Condition]) -> bool {
    let is_degraded = conditions::find(all, crd::ConditionType::Degraded).is_some_and(is_unhealthy);
    is_unhealthy(condition) && (is_degraded || condition.reason == reason::STALE)
}

fn export_conditions<K: Resource<DynamicType = ()>, S: Serialize>(ctx: &Context, kind: Kind, object: &K, status: &S) {
    if let Ok(value) = serde_json::to_value(status) {
        let namespace = object.meta().namespace.as_deref().unwrap_or_default();
        let name = object.meta().name.as_deref().unwrap_or_default();
        for condition in conditions_of(&value).into_iter().filter(|condition| !is_timer(condition)) {
            let is_true = match condition.status.as_str() {
                "True" => Some(true),
                "False" => Some(false),
                _unknown => None,
            };
            ctx.metrics.set_condition(kind, namespace, name, &condition.type_, is_true);
        }
    }
}

fn conditions_of(status: &Value) -> Vec<Condition> {
    status.get("conditions").and_then(|list| serde_json::from_value(list.clone()).ok()).unwrap_or_default()
}

fn to_value<S: Serialize>(status: &S) -> Result<Value, Error> {
    serde_json::to_value(status).map_err(|error| Error::Other(format!("failed to serialize a status: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::conditions::ConditionUpdate;

    fn conditions(updates: &[ConditionUpdate], before: &[Condition]) -> Vec<Condition> {
        conditions::merge(Kind::Orchestrator, before, updates, Some(1), Timestamp::UNIX_EPOCH)
    }

    #[test]
    fn unhealthy_condition_is_a_warning_only_on_a_degraded_resource() {
        use crd::ConditionType::{QuorumHealthy, Ready, WebReady};
        let warnings = |update: ConditionUpdate| {
            let all = conditions(&[ConditionUpdate::yes(Ready, reason::AS_EXPECTED, ""), update], &[]);
            notable_changes(&[], &all).into_iter().filter(|changed| is_warning(changed, &all)).count()
        };
        assert_eq!(warnings(ConditionUpdate::no(WebReady, reason::WAITING_FOR_PODS, "0 of 1")), 0);
        assert_eq!(warnings(ConditionUpdate::no(QuorumHealthy, reason::MEMBER_UNHEALTHY, "1 of 2")), 0);
        assert_eq!(warnings(ConditionUpdate::no(WebReady, reason::PODS_NOT_STARTING, "no image")), 1);
    }

    #[test]
    fn each_reason_produces_one_event_and_warnings_win() {
        use crd::ConditionType::{Degraded, Progressing, QuorumHealthy, Ready};
        let healthy = [
            ConditionUpdate::yes(Ready, reason::AS_EXPECTED, "all is well"),
            ConditionUpdate::no(Progressing, reason::AS_EXPECTED, ""),
            ConditionUpdate::no(Degraded, reason::AS_EXPECTED, ""),
            ConditionUpdate::yes(QuorumHealthy, reason::AS_EXPECTED, ""),
        ];
        let lost = [
            ConditionUpdate::no(Ready, reason::QUORUM_LOST, "1 of 3"),
            ConditionUpdate::yes(Degraded, reason::QUORUM_LOST, "1 of 3"),
            ConditionUpdate::no(QuorumHealthy, reason::QUORUM_LOST, "1 of 3"),
        ];
        let first = conditions(&healthy, &[]);
        let types = |changes: Vec<&Condition>| changes.iter().map(|it| it.type_.clone()).collect::<Vec<_>>();
        assert_eq!(types(notable_changes(&[], &first)), [""; 0], "an initially healthy status produces no Events");
        let second = conditions(&lost, &first);
        assert_eq!(types(notable_changes(&first, &second)), ["Degraded"]);
        let third = conditions(&healthy, &second);
        assert_eq!(types(notable_changes(&second, &third)), ["Ready"]);
        assert_eq!(types(notable_changes(&third, &third)), [""; 0]);
    }
}
