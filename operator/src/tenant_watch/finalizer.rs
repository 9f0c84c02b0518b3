//! Finalizers, which delay the deletion of a resource until it has been removed from the Orchestrator or Site.

use std::{fmt::Debug, time::Duration};

use crd::{reason, revision};
use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Resource, ResourceExt as _,
    api::{Patch, PatchParams},
};
use serde::de::DeserializeOwned;
use serde_json::json;
use tonic::Code;

use crate::{
    runtime::{Context, Error},
    tenant_watch::{self, Resolved, Target},
};

/// Retry delay after a failed cleanup.
const RETRY_DELAY: Duration = Duration::from_secs(15);
/// Delay before retrying a cleanup when the orchestrator is overloaded. The client has already retried the request for
/// several seconds by then.
const BUSY_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The reason why a deletion is blocked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeletionBlocked {
    pub(crate) reason: &'static str,
    /// Message of the Event.
    pub(crate) message: String,
    pub(crate) retry_after: Duration,
}

/// Describes a request to remove a deleted resource from its Orchestrator or Site.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cleanup<'a> {
    /// Description of the failure, such as `the ruleset cannot be retired`.
    pub(crate) failure: &'a str,
    pub(crate) target: &'a Target,
    pub(crate) finalizer: &'a str,
    /// Whether the resource is known to have been registered with the Orchestrator or Site.
    pub(crate) was_registered: bool,
}

/// Checks whether cleanup on the orchestrator succeeded for a resource that is being deleted. Returns `None` if the
/// finalizer can be removed.
///
/// The orchestrator must confirm the removal or report that the object does not exist. Otherwise, scanning could
/// continue unnoticed after the Kubernetes resource is gone.
pub(crate) fn check_cleanup(result: Result<(), tenant_watch::Error>, cleanup: &Cleanup<'_>) -> Option<DeletionBlocked> {
    let Cleanup { failure, target, finalizer, was_registered } = *cleanup;
    let error = result.err()?;
    let (reason, cause, retry_after) = match &error {
        tenant_watch::Error::Unreachable(_) if !was_registered => return None,
        // An invalid name cannot exist in the cluster.
        tenant_watch::Error::Rejected { code: Code::InvalidArgument, .. } if !was_registered => return None,
        tenant_watch::Error::Unreachable(_) => {
            (reason::ORCHESTRATOR_UNREACHABLE, format!("while {target} does not respond"), RETRY_DELAY)
        }
        tenant_watch::Error::Busy(_) => {
            (reason::ORCHESTRATOR_BUSY, format!("while {target} is overloaded"), BUSY_RETRY_DELAY)
        }
        tenant_watch::Error::Rejected { message, .. } => {
            ("TakeBackRefused", format!("because {target} rejected the request ({message})"), RETRY_DELAY)
        }
    };
    let message =
        format!("{failure} {cause}; retrying. To delete the resource anyway, remove its finalizer {finalizer}");
    Some(DeletionBlocked { reason, message, retry_after })
}

/// Warns if a resource is being deleted without cleanup because its Site is gone. A Site's orchestrator clusters
/// outlive the Site, so the resource stays active in its cluster.
pub(crate) async fn warn_if_orphaned<K>(ctx: &Context, object: &K, site: Option<&str>, resolved: Option<&Resolved>)
where
    K: Resource<DynamicType = ()>,
{
    if let Some(site) = site.filter(|_| resolved.is_none_or(|resolved| resolved.is_terminating)) {
        let note =
            format!("Site {site} was deleted, so this resource stays active in its cell until you remove it there");
        ctx.warning(object, reason::REFERENCE_NOT_FOUND, note).await;
    }
}

/// Adds the finalizer if it is missing. Fails on a concurrent write; see [`Error::is_conflict`].
pub(crate) async fn add<K>(ctx: &Context, object: &K, finalizer: &str) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    if object.finalizers().iter().any(|existing| existing == finalizer) {
        return Ok(());
    }
    let mut finalizers = object.finalizers().to_vec();
    finalizers.push(finalizer.to_owned());
    write(ctx, object, &finalizers).await
}

/// Removes the finalizer if it is present.
pub(crate) async fn remove<K>(ctx: &Context, object: &K, finalizer: &str) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let remaining: Vec<_> = object.finalizers().iter().filter(|existing| *existing != finalizer).cloned().collect();
    match remaining.len() == object.finalizers().len() {
        true => Ok(()),
        false => write(ctx, object, &remaining).await,
    }
}

async fn write<K>(ctx: &Context, object: &K, finalizers: &[String]) -> Result<(), Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
    let api: Api<K> = Api::namespaced(ctx.client.clone(), &namespace);
    // The resource version prevents overwriting a finalizer that another controller added.
    let patch = json!({ "metadata": { "finalizers": finalizers, "resourceVersion": object.resource_version() } });
    let (patch, params) = (revision::mark(patch), PatchParams::default().validation_strict());
    ctx.metrics.request("patch");
    // Request only metadata in the response, because the spec may not be parsable.
    match api.patch_metadata(&name, &params, &Patch::Merge(&patch)).await {
        Ok(updated) => {
            ctx.last_writes.record(&updated.metadata);
            Ok(())
        }
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        Err(error) => Err(Error::api(format!("write the finalizers of {} {name}", K::kind(&())))(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blocked_by(error: tenant_watch::Error, was_registered: bool) -> Option<DeletionBlocked> {
        let cleanup = Cleanup {
            failure: "the ruleset cannot be retired",
            target: &Target::Orchestrator("main".to_owned()),
            finalizer: "dragnet.dev/retire",
            was_registered,
        };
        check_cleanup(Err(error), &cleanup)
    }

    fn source() -> Box<tonic::Status> {
        Box::new(tonic::Status::unavailable(""))
    }

    fn unreachable() -> tenant_watch::Error {
        let (waited, addresses) = (Duration::ZERO, "a:1".to_owned());
        tenant_watch::Error::Unreachable(protocol::client::Error::NoLeader { waited, addresses, source: source() })
    }

    fn busy() -> tenant_watch::Error {
        let (waited, address) = (Duration::ZERO, "a:1".to_owned());
        tenant_watch::Error::Busy(protocol::client::Error::Busy { waited, address, source: source() })
    }

    fn rejected(code: Code) -> tenant_watch::Error {
        tenant_watch::Error::Rejected { code, message: "not so".to_owned() }
    }

    #[test]
    fn failed_cleanup_blocks_deletion() {
        let reasons = |error, was_registered| blocked_by(error, was_registered).map(|blocked| blocked.reason);
        assert_eq!(reasons(unreachable(), true), Some("OrchestratorUnreachable"));
        assert_eq!(reasons(busy(), true), Some("OrchestratorBusy"));
        assert_eq!(reasons(busy(), false), Some("OrchestratorBusy"), "a busy cluster may have the object");
        for code in [Code::Internal, Code::PermissionDenied, Code::FailedPrecondition, Code::Unknown] {
            assert_eq!(reasons(rejected(code), false), Some("TakeBackRefused"), "{code:?}");
        }
        assert_eq!(reasons(rejected(Code::InvalidArgument), true), Some("TakeBackRefused"));
        let message = blocked_by(rejected(Code::Internal), true).unwrap().message;
        assert!(
            message.contains("rejected the request (not so)") && message.contains("finalizer dragnet.dev/retire"),
            "{message}"
        );
    }

    #[test]
    fn unregistered_resource_is_deleted_without_cleanup() {
        let target = &Target::Orchestrator("main".to_owned());
        let cleanup = Cleanup { failure: "", target, finalizer: "", was_registered: true };
        assert_eq!(check_cleanup(Ok(()), &cleanup), None);
        assert_eq!(blocked_by(unreachable(), false), None, "the object was never registered");
        assert_eq!(
            blocked_by(rejected(Code::InvalidArgument), false),
            None,
            "an invalid name cannot exist in the cluster"
        );
    }
}
