//! Records revoked API tokens and approved locations in object storage, so that a restore does not revive them.
//!
//! A revocation is committed first, so that it takes effect even if the storage is down. It is acknowledged only once
//! its record is written. Records are never changed or deleted.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use protocol::client;
use scheduling::{ApprovalCommand, AuditAction, AuditRecord, Command, State, Token, TokenCommand, location};
use serde::{Deserialize, Serialize};
use store::{Store, keys};
use tokio::time::timeout;
use tonic::Status;
use types::{Digest, Tenant, Timestamp};

use super::Storage;

/// Timeout for writing a record. Shorter than the client's timeout, so that the client receives the error.
const WRITE_TIMEOUT: Duration = Duration::from_secs(4);
const CONCURRENT_READS: usize = 16;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Storage(#[from] store::Error),
    #[error("the object {key} is corrupt; restore it from a copy of the storage, or delete it")]
    Corrupt { key: String, source: serde_json::Error },
}

/// The access that was revoked.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Access {
    /// The ID of an API token.
    Token(String),
    /// The normalized URL of an approved location.
    Location(String),
}

/// The stored record of one revocation.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    tenant: Tenant,
    access: Access,
    /// The cluster whose log has the revocation at `index`.
    cluster_id: String,
    index: u64,
    at: Timestamp,
}

impl Storage {
    /// Records a revocation that has just been committed with the audit record `action`.
    pub(crate) async fn record_revocation(&self, action: &AuditAction, access: Access) -> Result<(), Status> {
        // The audit record is omitted if a member may run a release that cannot store it.
        let position = self.find_revocation(action).unwrap_or_else(|| {
            let (index, state) = self.replica.view.clone_state();
            (index, state.now())
        });
        self.write_revocation(action, access, position).await.map(drop)
    }

    /// Handles a repeated request for access that no longer exists. Returns true if an earlier request had revoked the
    /// access without recording that, and the record is now written.
    pub(crate) async fn finish_revocation(&self, action: &AuditAction, access: Access) -> Result<bool, Status> {
        let Some(position) = self.find_revocation(action) else { return Ok(false) };
        self.write_revocation(action, access, position).await
    }

    /// Returns the log index and time of the last successful call that revoked the same access as `action`.
    fn find_revocation(&self, action: &AuditAction) -> Option<(u64, Timestamp)> {
        // This leaves the ID of a token unchanged.
        let about = location::normalize(&action.about);
        let is_match = |AuditRecord { action: other, refused, .. }: &&AuditRecord| {
            let is_same_call = other.call == action.call && other.tenant == action.tenant;
            is_same_call && refused.is_none() && other.denied.is_none() && location::normalize(&other.about) == about
        };
        self.replica.view.read(|state| state.audit_after(0).filter(is_match).last().map(|it| (it.index, it.at)))
    }

    /// Writes a record. Returns false if it already existed.
    async fn write_revocation(
        &self,
        action: &AuditAction,
        access: Access,
        (index, at): (u64, Timestamp),
    ) -> Result<bool, Status> {
        let (tenant, cluster_id) =
            (action.tenant.clone().unwrap_or_default(), self.replica.identity.cluster_id.clone());
        let key = keys::revocation(&tenant, &Digest::of(&encode(&(&access, index, at))));
        let record = encode(&Record { tenant, access, cluster_id, index, at });
        let write = async {
            self.await_adoption().await?;
            self.store.put_new(&key, record.into()).await
        };
        let reason = match timeout(WRITE_TIMEOUT, write).await {
            Ok(Ok(is_new)) => return Ok(is_new),
            Ok(Err(error)) => error.summary(),
            Err(_) => format!("timed out writing {key}"),
        };
        tracing::warn!(error = reason, about = action.about, "failed to record a revocation");
        Err(client::failing_persistently(format!(
            "the revocation is in effect, but restoring a backup would undo it; repeat the command when the object \
             storage is available: {reason}"
        )))
    }
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("a record consists of strings and numbers")
}

/// All revocations that are recorded in a storage.
pub(crate) struct Revocations(Vec<Record>);

impl Revocations {
    pub(crate) async fn read(store: &Store) -> Result<Self, Error> {
        let keys: Vec<String> = store.list(keys::REVOCATIONS).await?.into_iter().map(|object| object.key).collect();
        let records = stream::iter(keys).map(|key| read_record(store, key));
        records.buffered(CONCURRENT_READS).try_collect().await.map(Self)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the commands that repeat the revocations which `state` lacks.
    ///
    /// `origin` is the cluster and the log index at which the state was copied, if they are known.
    pub(crate) fn missing_from(&self, state: &State, origin: Option<(&str, u64)>) -> Vec<Command> {
        let mut commands = Vec::new();
        for command in self.0.iter().filter_map(|record| record.command(state, origin)) {
            if !commands.contains(&command) {
                commands.push(command);
            }
        }
        commands
    }
}

async fn read_record(store: &Store, key: String) -> Result<Record, Error> {
    let bytes = store.get(&key).await?;
    serde_json::from_slice(&bytes).map_err(|source| Error::Corrupt { key, source })
}

impl Record {
    fn command(&self, state: &State, origin: Option<(&str, u64)>) -> Option<Command> {
        let tenant = self.tenant.clone();
        match &self.access {
            Access::Token(id) => {
                let (digest, _) = state.tokens(&self.tenant).find(|(digest, _)| Token::id(digest) == *id)?;
                Some(Command::Tokens(TokenCommand::Revoke { tenant, digest: *digest }))
            }
            Access::Location(url) => {
                let approvals = state.approvals().filter(|(key, _)| key.tenant == tenant && key.url == *url);
                let approved_at = approvals.map(|(_, approval)| approval.at).min()?;
                // A location can be approved again. Log indexes give the exact order, but only within one cluster.
                let is_later = match origin {
                    Some((cluster_id, index)) if cluster_id == self.cluster_id => self.index > index,
                    Some(_) | None => self.at >= approved_at,
                };
                is_later.then(|| Command::Approvals(ApprovalCommand::Revoke { tenant, url: url.clone() }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use scheduling::Stamp;

    use super::*;

    #[test]
    fn location_is_revoked_only_if_it_was_approved_before_the_revocation() {
        let (tenant, url) = (Tenant::default(), "file:///shared".to_owned());
        let approve = ApprovalCommand::Approve { tenant: tenant.clone(), url: url.clone(), by: "cora".to_owned() };
        let mut state = State::default();
        state.apply(Stamp { index: 10, at: Timestamp(100), first_slot: 0 }, Command::Approvals(approve));
        let is_revoked = |cluster_id: &str, index, at| {
            let (tenant, access) = (tenant.clone(), Access::Location(url.clone()));
            let record = Record { tenant, access, cluster_id: cluster_id.to_owned(), index, at: Timestamp(at) };
            record.command(&state, Some(("blue", 10))).is_some()
        };
        assert_eq!([is_revoked("blue", 9, 101), is_revoked("blue", 11, 99)], [false, true], "by log index");
        assert_eq!([is_revoked("green", 11, 99), is_revoked("green", 9, 101)], [false, true], "by time");
    }

    #[tokio::test]
    async fn corrupt_record_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        let key = keys::revocation(&Tenant::default(), &Digest::of(b"id"));
        store.put(&key, "{".into()).await.unwrap();
        assert!(matches!(Revocations::read(&store).await, Err(Error::Corrupt { key: named, .. }) if named == key));
    }
}
