//! Keeps each resource's `spec.commonMetadata` up to date on the Secrets that the resources of a namespace share.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt as _};
use tokio::time::Instant;
use tracing::warn;
use types::Lock as _;

use super::Pki;
use crate::runtime::{
    Error, labels,
    metadata::{self, Additions, Owner},
};

/// Interval for checking that a Secret still has a resource's labels and annotations.
const RECHECK_INTERVAL: Duration = Duration::from_secs(300);
/// Number of attempts to update a Secret. Conflicts are common, because one `kubectl apply` changes several resources.
const MAX_ATTEMPTS: usize = 5;

/// The additions that each Secret had at its last check, and the time of that check, by Secret and resource UID.
pub(super) type LastChecks = Mutex<BTreeMap<(String, String), (Instant, Additions)>>;

impl Pki {
    /// Updates the labels and annotations that `owner` adds to a Secret, if the operator has created that Secret.
    ///
    /// A failure is only logged, because it must not stop the renewal of certificates.
    pub(super) async fn update_metadata<K: Owner>(&self, namespace: &str, name: &str, owner: &K, wanted: Additions) {
        let key = (format!("{namespace}/{name}"), owner.uid().unwrap_or_default());
        {
            let mut checks = self.metadata_checks.locked();
            checks.retain(|_, (at, _)| at.elapsed() < RECHECK_INTERVAL);
            if checks.get(&key).is_some_and(|(_, checked)| *checked == wanted) {
                return;
            }
            checks.remove(&key);
        }
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        for _ in 0..MAX_ATTEMPTS {
            match Box::pin(self.patch_metadata(&secrets, name, &wanted)).await {
                Ok(()) => {}
                Err(error) if error.is_conflict() => continue,
                Err(error) => {
                    warn!(namespace, error = error.message(), "failed to update labels and annotations");
                    // A rejection needs a user to fix it, so retrying on every reconcile would not help.
                    if error.rejection().is_none() {
                        return;
                    }
                }
            }
            self.metadata_checks.locked().insert(key, (Instant::now(), wanted));
            return;
        }
    }

    async fn patch_metadata(&self, secrets: &Api<Secret>, name: &str, wanted: &Additions) -> Result<(), Error> {
        self.metrics.request("get");
        let found = secrets.get_opt(name).await.map_err(Error::api(format!("read Secret {name}")))?;
        // A keyring that the user provides lacks this label.
        let is_ours = |secret: &Secret| secret.labels().get(labels::PART_OF).is_some_and(|value| value == "dragnet");
        if let Some(patch) = found.filter(is_ours).and_then(|secret| wanted.patch(&secret.metadata)) {
            self.metrics.request("patch");
            metadata::send(secrets, name, &patch).await?;
        }
        Ok(())
    }
}
