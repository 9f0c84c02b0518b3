//! Reads and writes a Credential's Secret. A write fails if the Secret has changed or appeared since it was read.

use crd::{Credential, reason};
use k8s_openapi::api::core::v1::Secret;
use kube::{
    Api, Client, Resource as _, ResourceExt as _,
    api::{ObjectMeta, Patch, PatchParams},
};
use serde_json::json;

use super::issuer::{Data, Issuer, KEYS};
use crate::{
    controllers::outbound::Problem,
    metrics::Metrics,
    runtime::{
        Error,
        apply::FIELD_MANAGER,
        labels,
        metadata::{self, Additions},
    },
};

/// Label with the name of the Secret's Credential.
const LABEL: &str = "dragnet.dev/credential";
const TOKEN_ID: &str = "dragnet.dev/token-id";
const PREVIOUS_TOKEN_ID: &str = "dragnet.dev/previous-token-id";
/// Annotation of a Credential that requests a rotation. On the Secret, it holds the last value that was handled.
pub(super) const ROTATE: &str = "dragnet.dev/rotate";

/// The state of the rotation, as a Secret records it.
#[derive(Clone, Debug, Default)]
pub(super) struct Record {
    pub(super) token_id: Option<String>,
    pub(super) previous_token_id: Option<String>,
    pub(super) rotate: Option<String>,
}

/// A Credential's Secret at the time it was read. The Secret may not exist.
pub(super) struct StoredSecret<'a> {
    api: Api<Secret>,
    metrics: &'a Metrics,
    owner: &'a Credential,
    pub(super) name: String,
    found: Option<Secret>,
}

impl<'a> StoredSecret<'a> {
    pub(super) async fn read(client: &Client, metrics: &'a Metrics, owner: &'a Credential) -> Result<Self, Problem> {
        let api: Api<Secret> = Api::namespaced(client.clone(), &owner.namespace().unwrap_or_default());
        let name = format!("dragnet-credential-{}", owner.name_any());
        metrics.request("get");
        let found = api.get_opt(&name).await.map_err(|error| match error {
            kube::Error::Api(status) if status.code == 403 => {
                Problem::new(reason::SECRET_FORBIDDEN, how_to_grant(owner, &name, &status.message))
            }
            other => local_problem(Error::api(format!("read Secret {name}"))(other)),
        })?;
        Ok(Self { api, metrics, owner, name, found })
    }

    /// Checks that the Secret is missing, or belongs to a Credential of this name and is not being deleted.
    pub(super) fn check_writable(&self) -> Result<(), Problem> {
        let Some(secret) = &self.found else { return Ok(()) };
        let is_ours = secret.labels().get(LABEL) == self.owner.metadata.name.as_ref()
            || secret.owner_references().iter().any(|it| Some(&it.uid) == self.owner.metadata.uid.as_ref());
        let cause = match (is_ours, &secret.metadata.deletion_timestamp) {
            (true, None) => return Ok(()),
            (true, Some(_)) => "is being deleted; check its finalizers",
            (false, _) => "exists and was not created by the operator; delete it, or rename the Credential",
        };
        Err(Problem::new(reason::NAME_TAKEN, format!("Secret {} {cause}", self.name)))
    }

    /// Updates the labels and annotations of the Secret, if it exists and is writable.
    pub(super) async fn update_metadata(&mut self) -> Result<(), Problem> {
        let (Some(secret), Ok(())) = (&self.found, self.check_writable()) else { return Ok(()) };
        let Some(patch) = self.additions().patch(&secret.metadata) else { return Ok(()) };
        self.metrics.request("patch");
        self.found = metadata::send(&self.api, &self.name, &patch).await.map_err(local_problem)?;
        Ok(())
    }

    fn additions(&self) -> Additions {
        Additions::new(&self.owner.spec.common_metadata)
    }

    pub(super) fn data(&self) -> Option<&Data> {
        self.found.as_ref()?.data.as_ref()
    }

    /// Returns the record, which is empty unless the Secret is writable. The token's ID is derived from the data, so
    /// that an edit is detected.
    pub(super) fn record(&self, issuer: &Issuer) -> Record {
        let (Some(secret), Ok(())) = (&self.found, self.check_writable()) else { return Record::default() };
        let [current, previous] = [TOKEN_ID, PREVIOUS_TOKEN_ID].map(|key| secret.annotations().get(key));
        // The previous token is valid during the overlap, but storing it again must not undo the rotation.
        let replaced = previous.filter(|_| previous != current);
        Record {
            token_id: self.data().and_then(|data| issuer.token_id(data)).filter(|id| Some(id) != replaced),
            previous_token_id: previous.cloned(),
            rotate: secret.annotations().get(ROTATE).cloned(),
        }
    }

    /// Checks that the API server would accept [`Self::write`].
    pub(super) async fn dry_run(&self, record: &Record, data: &Data) -> Result<(), Problem> {
        self.patch(record, data, PatchParams::apply(FIELD_MANAGER).dry_run()).await.map(drop)
    }

    pub(super) async fn write(&mut self, record: &Record, data: &Data) -> Result<(), Problem> {
        self.found = Some(self.patch(record, data, PatchParams::apply(FIELD_MANAGER)).await?);
        Ok(())
    }

    async fn patch(&self, record: &Record, data: &Data, params: PatchParams) -> Result<Secret, Problem> {
        let mut body = json!({
            "apiVersion": "v1", "kind": "Secret", "type": "Opaque",
            "metadata": {
                "name": self.name,
                "labels": { LABEL: self.owner.name_any(), (labels::PART_OF): "dragnet" },
                "ownerReferences": [self.owner.owner_ref(&())],
            },
            "data": data,
        });
        let Record { token_id, previous_token_id, rotate } = record;
        for (key, value) in [(TOKEN_ID, token_id), (PREVIOUS_TOKEN_ID, previous_token_id), (ROTATE, rotate)] {
            if value.is_some() || self.found.is_some() {
                body["metadata"]["annotations"][key] = json!(value);
            }
        }
        let patch = if let Some(secret) = &self.found {
            body["metadata"]["resourceVersion"] = json!(secret.resource_version());
            // A null removes a key of an earlier Credential with another role.
            for key in KEYS {
                body["data"][key] = json!(data.get(key));
            }
            Patch::Merge(body)
        } else {
            // RBAC by name permits creation only through server-side apply. The API server ignores this version when it
            // creates the Secret, and reports a conflict if one exists.
            body["metadata"]["resourceVersion"] = json!("1");
            let added = self.additions().add_to(ObjectMeta::default());
            for (field, entries) in [("labels", added.labels), ("annotations", added.annotations)] {
                for (key, value) in entries.unwrap_or_default() {
                    body["metadata"][field][key] = json!(value);
                }
            }
            Patch::Apply(body)
        };
        self.metrics.request("apply");
        let written = self.api.patch(&self.name, &params, &patch).await;
        written.map_err(Error::api(format!("write Secret {}", self.name))).map_err(local_problem)
    }
}

/// Explains how an admin of the namespace lets the operator manage a Secret. `refusal` is the API server's message,
/// which quotes the operator's user name.
fn how_to_grant(owner: &Credential, secret: &str, refusal: &str) -> String {
    let account = refusal.split('"').find_map(|part| part.strip_prefix("system:serviceaccount:"));
    let account = account.unwrap_or("OPERATOR_NAMESPACE:OPERATOR_ACCOUNT");
    let create = format!("kubectl -n {} create", owner.namespace().unwrap_or_default());
    format!(
        "the operator lacks permission to manage Secret {secret}; as an admin of the namespace, run \
         `{create} role {secret} --verb=get,create,patch,delete --resource=secrets --resource-name={secret}` and \
         `{create} rolebinding {secret} --role={secret} --serviceaccount={account}`, or add {} to the Helm value \
         rbac.credentials",
        owner.name_any()
    )
}

/// Describes a failure of the API server or of the operator's CA.
pub(super) fn local_problem(error: Error) -> Problem {
    Problem::new(if error.rejection().is_some() { reason::API_REFUSED } else { reason::UNKNOWN }, error.message())
}
