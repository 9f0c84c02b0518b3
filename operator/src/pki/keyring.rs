//! Creates the keyring with which orchestrators encrypt the secrets of alert destinations and rule feeds.
//!
//! All Orchestrators of a namespace share one keyring, so a tenant's secrets stay readable after a move between the
//! cells of a Site. The keyring must outlive them to decrypt retained volumes and backups, so its Secret has no owner
//! reference.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use crd::Orchestrator;
use k8s_openapi::{
    ByteString,
    api::core::v1::{Container, Secret, SecretVolumeSource, Volume},
};
use kube::{
    Api, ResourceExt as _,
    api::{ObjectMeta, Patch, PatchParams},
};
use tokio::time::Instant;
use tracing::info;
use types::Lock as _;

use super::{Pki, random_token, workload_certs};
use crate::runtime::{Error, apply::FIELD_MANAGER, metadata::Additions, pods};

/// Name of the keyring Secret. Every namespace uses the same name, so that the operator's Role can grant access by
/// name.
const SECRET: &str = "dragnet-keyring";
/// Name of the Secret entry with the current encryption key. All other `*.key` entries are used only for decryption.
const CURRENT_KEY: &str = "current.key";
/// Name of the entry with a copy of the first generated key. If a user's own keyring arrives later and overwrites
/// [`CURRENT_KEY`], the copy still decrypts the secrets that were stored in the meantime.
const INITIAL_KEY: &str = "initial.key";
const DIR: &str = "/etc/dragnet/keyring";
/// Interval for checking that the keyring still has a current encryption key.
const RECHECK_INTERVAL: Duration = Duration::from_secs(300);

/// Time at which each Orchestrator's keyring was last checked, by Orchestrator UID.
pub(super) type LastChecks = Mutex<BTreeMap<String, Instant>>;

/// Mounts the keyring in an orchestrator's container, and returns the volume to add to the pod.
///
/// The path is passed in an environment variable rather than a flag, so that older images still start. The volume is
/// optional, because scanning works without a keyring.
pub(crate) fn mount(container: &mut Container) -> Volume {
    container.env.get_or_insert_default().push(pods::variable("DRAGNET_KEYRING", DIR));
    container.volume_mounts.get_or_insert_default().push(pods::mount("keyring", DIR));
    let secret =
        SecretVolumeSource { secret_name: Some(SECRET.to_owned()), optional: Some(true), ..Default::default() };
    Volume { name: "keyring".to_owned(), secret: Some(secret), ..Volume::default() }
}

impl Pki {
    /// Ensures that the keyring in the Orchestrator's namespace has a current key. An existing key is never replaced.
    pub(crate) async fn ensure_keyring(&self, orchestrator: &Orchestrator) -> Result<(), Error> {
        let namespace = orchestrator.namespace().unwrap_or_default();
        let additions = Additions::shared(orchestrator, false);
        self.update_metadata(&namespace, SECRET, orchestrator, additions.clone()).await;
        let uid = orchestrator.uid().unwrap_or_default();
        if self.recent_keyring_checks().contains_key(&uid) {
            return Ok(());
        }
        let result = self.ensure_current_key(&namespace, &additions).await;
        // Record the check even if the API server rejected the request. A missing permission needs a user to fix it, so
        // retrying on every reconcile would not help.
        if result.as_ref().err().is_none_or(|error| error.rejection().is_some()) {
            self.recent_keyring_checks().insert(uid, Instant::now());
        }
        result
    }

    async fn ensure_current_key(&self, namespace: &str, additions: &Additions) -> Result<(), Error> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        self.metrics.request("get");
        let found = secrets.get_opt(SECRET).await.map_err(Error::api(format!("read Secret {SECRET}")))?;
        let is_new = found.is_none();
        if found.and_then(|secret| secret.data).is_some_and(|data| data.contains_key(CURRENT_KEY)) {
            return Ok(());
        }
        let key = ByteString(random_token()?.into_bytes());
        let mut secret = Secret {
            metadata: ObjectMeta {
                name: Some(SECRET.to_owned()),
                labels: Some(workload_certs::labels()),
                ..ObjectMeta::default()
            },
            data: Some([(CURRENT_KEY.to_owned(), key.clone())].into()),
            ..Secret::default()
        };
        // On an existing Secret, another Orchestrator's value of a label would cause a conflict.
        if is_new {
            secret.metadata = additions.add_to(secret.metadata);
            secret.data.get_or_insert_default().insert(INITIAL_KEY.to_owned(), key);
        }
        // Never overwrite a key that was added since the read. With a unique field manager and without `force`, the
        // apply fails with a conflict in that case.
        let manager = format!("{FIELD_MANAGER}-keyring-{}", pods::digest_of(&random_token()?));
        self.metrics.request("apply");
        let written = secrets.patch(SECRET, &PatchParams::apply(&manager), &Patch::Apply(&secret)).await;
        match written.map_err(Error::api(format!("write Secret {SECRET}"))) {
            Ok(_) => info!(namespace, secret = SECRET, "created a key in the keyring"),
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn recent_keyring_checks(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        let mut checks = self.keyring_checks.locked();
        checks.retain(|_, at| at.elapsed() < RECHECK_INTERVAL);
        checks
    }
}
