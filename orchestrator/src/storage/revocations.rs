//! Records revoked API tokens, approved locations and releases in object storage, so that a restore revives none.
//!
//! A revocation is committed first, so that it takes effect even if the storage is down. It is acknowledged only once
//! its record is written. Records are never changed or deleted. A restore also reads the stored access ledgers and the
//! audit archive.

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use protocol::client;
use scheduling::{
    ApprovalCommand, AuditAction, AuditRecord, Command, Fact, FactKind, State, Token, TokenCommand, VerdictCommand,
    location,
};
use serde::{Deserialize, Serialize};
use store::{Store, keys};
use tokio::time::timeout;
use tonic::Status;
use types::{CorpusKey, Digest, Name, Tenant, Timestamp};

use super::{Storage, audited_revocations::Audited, ledger};

/// Timeout for writing a record. Shorter than the client's timeout, so that the client receives the error.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(4);
pub(super) const CONCURRENT_READS: usize = 16;
pub(crate) const DAY_MS: u64 = 24 * 3_600_000;
/// Time for which the access ledger keeps a fact that affects tokens. It exceeds the maximum lifetime of a token.
pub(crate) const FACT_LIFETIME_MS: u64 = 367 * DAY_MS;
/// The audited call that revokes an API token.
pub(crate) const REVOKE_TOKEN: &str = "Tokens/RevokeToken";
/// The audited call that revokes the approval of a location.
pub(crate) const REVOKE_LOCATION: &str = "Approvals/Revoke";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Storage(#[from] store::Error),
    #[error(
        "the object {key} is corrupt; restore it from a copy of the storage. Deleting it can undo logouts, lowered \
         roles, removals of users and revocations; if you must, check `dragnet user list`, `dragnet token list` and \
         `dragnet approval list` afterwards, and replace the web server's key to end all sessions"
    )]
    Corrupt { key: String, source: serde_json::Error },
}

impl Error {
    /// Returns a short message that includes the cause.
    pub(crate) fn summary(&self) -> String {
        match self {
            Self::Storage(error) => error.summary(),
            Self::Corrupt { .. } => self.to_string(),
        }
    }
}

/// The access that was revoked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Access {
    /// The ID of an API token, or of a [release](Self::release).
    Token(String),
    /// The normalized URL of an approved location.
    Location(String),
}

impl Access {
    /// Identifies the release of a file. Dragnet 0.5 cannot restore if a record has an unknown variant, so this is a
    /// token ID that no token has.
    pub(crate) fn release(corpus: &Name, sha256: Digest) -> Self {
        Self::Token(format!("release/{corpus}/{sha256}"))
    }

    fn as_release(&self) -> Option<(Name, Digest)> {
        let Self::Token(id) = self else { return None };
        let (corpus, sha256) = id.strip_prefix("release/")?.split_once('/')?;
        Some((corpus.parse().ok()?, sha256.parse().ok()?))
    }

    /// Returns the access ledger's fact that this access was revoked at the time `at`.
    pub(crate) fn to_fact(&self, tenant: Tenant, at: Timestamp) -> Fact {
        let (kind, subject, expires_at) = match self {
            Self::Token(id) => (FactKind::Token, id, Some(at.plus_ms(FACT_LIFETIME_MS))),
            Self::Location(url) => (FactKind::Location, url, None),
        };
        Fact { kind, tenant: Some(tenant), subject: subject.clone(), at, expires_at, detail: String::new() }
    }
}

/// The stored record of one revocation.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) tenant: Tenant,
    pub(super) access: Access,
    /// The cluster whose log has the revocation at `index`.
    pub(super) cluster_id: String,
    pub(super) index: u64,
    pub(super) at: Timestamp,
}

impl Storage {
    /// Records a revocation that has just been committed with the audit record `action`.
    pub(crate) async fn record_revocation(&self, action: &AuditAction, access: Access) -> Result<(), Status> {
        // The audit record is omitted if a member may run a release that cannot store it.
        let position = self.replica.view.read(|state| find(state, action)).unwrap_or_else(|| {
            let (index, state) = self.replica.view.clone_state();
            (index, state.now())
        });
        self.write_revocation(action, access, position).await.map(drop)
    }

    /// Handles a repeated request for access that no longer exists. Returns true if an earlier request had revoked the
    /// access without recording that, and the record is now written.
    pub(crate) async fn finish_revocation(&self, action: &AuditAction, access: Access) -> Result<bool, Status> {
        let Some(position) = self.replica.view.read(|state| find(state, action)) else { return Ok(false) };
        self.write_revocation(action, access, position).await
    }

    /// Records that `access` does not exist now, so that no earlier backup revives it.
    pub(crate) async fn record_absence(&self, action: &AuditAction, access: Access) -> Result<(), Status> {
        let position = {
            let (index, state) = self.replica.view.clone_state();
            (index, state.now())
        };
        self.write_revocation(action, access, position).await.map(drop)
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

/// Returns the log index and time of the last successful call that revoked the same access as `action`.
pub(crate) fn find(state: &State, action: &AuditAction) -> Option<(u64, Timestamp)> {
    // This leaves the ID of a token unchanged.
    let about = location::normalize(&action.about);
    let is_match = |AuditRecord { action: other, refused, .. }: &&AuditRecord| {
        let is_same_call = other.call == action.call && other.tenant == action.tenant;
        is_same_call && refused.is_none() && other.denied.is_none() && location::normalize(&other.about) == about
    };
    state.audit_after(0).filter(is_match).last().map(|it| (it.index, it.at))
}

/// Returns the commands that revoke the tokens and approvals in `state` which the access ledger of `holder` has ended,
/// each with an audit record.
///
/// A revoked location whose time is after `now` is ignored. It comes from a wrong clock, and would undo every approval.
pub(crate) fn required_by_ledger(holder: &State, state: &State, now: Timestamp) -> Vec<(AuditAction, Command)> {
    let audited = |call: &str, tenant: &Tenant, about: &str| AuditAction {
        tenant: Some(tenant.clone()),
        ..AuditAction::automatic(call).about_cluster(about)
    };
    let mut required = Vec::new();
    for tenant in state.tenants() {
        for (digest, token) in state.tokens(tenant) {
            if !token.is_expired(now) && holder.is_token_dead(tenant, digest, token) {
                let command = Command::Tokens(TokenCommand::Revoke { tenant: tenant.clone(), digest: *digest });
                required.push((audited(REVOKE_TOKEN, tenant, &Token::id(digest)), command));
            }
        }
    }
    let revoked = state.approvals().filter(|(key, approval)| {
        let fact = holder.access().get(FactKind::Location, Some(&key.tenant), &key.url);
        fact.is_some_and(|fact| approval.at < fact.at && fact.at <= now)
    });
    for (tenant, url) in revoked.map(|(key, _)| (&key.tenant, &key.url)).collect::<BTreeSet<_>>() {
        let command = Command::Approvals(ApprovalCommand::Revoke { tenant: tenant.clone(), url: url.clone() });
        required.push((audited(REVOKE_LOCATION, tenant, url), command));
    }
    required
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("a record consists of strings and numbers")
}

/// All revocations that are recorded in a storage.
pub(crate) struct Revocations {
    records: Vec<Record>,
    /// The facts of the stored access ledgers, and the audited removals of users and their undoing.
    facts: Vec<Fact>,
}

impl Revocations {
    pub(crate) async fn read(store: &Store) -> Result<Self, Error> {
        let keys: Vec<String> = store.list(keys::REVOCATIONS).await?.into_iter().map(|object| object.key).collect();
        let records = stream::iter(keys).map(|key| read_record(store, key));
        let records = records.buffered(CONCURRENT_READS).try_collect().await?;
        Ok(Self { records, facts: ledger::read(store).await? })
    }

    /// Adds the revocations in the audit log of `state` after the log index `after`. Returns the time of the last audit
    /// record after that index.
    pub(crate) async fn add_audited(
        &mut self,
        store: &Store,
        state: &State,
        cluster_id: &str,
        after: u64,
    ) -> Result<Option<Timestamp>, Error> {
        let Audited { records, facts, last_at } = Box::pin(Audited::read(store, state, cluster_id, after)).await?;
        self.records.extend(records);
        self.facts.extend(facts);
        Ok(last_at)
    }

    pub(crate) fn has_records(&self) -> bool {
        !self.records.is_empty()
    }

    /// Returns everything as facts for the access ledger. Omits the records that a state copied at `origin` includes.
    pub(crate) fn facts(&self, origin: Option<(&str, u64)>) -> Vec<Fact> {
        let is_new =
            |it: &&Record| origin.is_none_or(|(cluster_id, index)| cluster_id != it.cluster_id || it.index > index);
        let records = self.records.iter().filter(is_new).filter(|it| it.access.as_release().is_none());
        let recorded = records.map(|it| it.access.to_fact(it.tenant.clone(), it.at));
        recorded.chain(self.facts.iter().cloned()).filter(|fact| fact.check().is_ok()).collect()
    }

    /// Returns the commands that repeat the revocations which `state` lacks, according to the records and to the access
    /// ledger of `holder`.
    ///
    /// `origin` is the cluster and the log index at which the state was copied, if they are known.
    pub(crate) fn missing_from(
        &self,
        state: &State,
        origin: Option<(&str, u64)>,
        holder: &State,
        now: Timestamp,
    ) -> Vec<Command> {
        let mut commands: Vec<_> = required_by_ledger(holder, state, now).into_iter().map(|(_, it)| it).collect();
        for command in self.records.iter().filter_map(|record| record.command(state, origin)) {
            if !commands.contains(&command) {
                commands.push(command);
            }
        }
        commands
    }

    /// Returns the commands that repeat the withdrawals which `state` lacks. They have the corpus IDs of `state`.
    pub(crate) fn withdrawals(&self, state: &State, origin: Option<(&str, u64)>) -> Vec<Command> {
        self.records.iter().filter_map(|record| record.withdrawal(state, origin)).collect()
    }

    /// Repeats the withdrawals that the deleted corpora of a restored state lack, and returns their number.
    pub(crate) fn withdraw_in_deleted(&self, state: &mut State, origin: Option<(&str, u64)>) -> usize {
        state.withdraw_deleted_releases(|key, sha256, release| {
            let access = Access::release(&key.name, sha256);
            let mut records = self.records.iter();
            records.any(|record| {
                record.tenant == key.tenant && record.access == access && record.is_after(release.at, origin)
            })
        })
    }
}

async fn read_record(store: &Store, key: String) -> Result<Record, Error> {
    let bytes = store.get(&key).await?;
    serde_json::from_slice(&bytes).map_err(|source| Error::Corrupt { key, source })
}

impl Record {
    /// Returns whether the revocation came after a grant in a state that was copied at `origin`.
    fn is_after(&self, granted_at: Timestamp, origin: Option<(&str, u64)>) -> bool {
        // Access can be granted again. Log indexes give the exact order, but only within one cluster.
        match origin {
            Some((cluster_id, index)) if cluster_id == self.cluster_id => self.index > index,
            Some(_) | None => self.at >= granted_at,
        }
    }

    fn withdrawal(&self, state: &State, origin: Option<(&str, u64)>) -> Option<Command> {
        let (name, sha256) = self.access.as_release()?;
        let corpus = state.corpus_id(&CorpusKey { tenant: self.tenant.clone(), name })?;
        let release = state.corpus(corpus)?.verdicts.releases().get(&sha256)?;
        let command = VerdictCommand::Withdraw { sha256 };
        self.is_after(release.at, origin).then_some(Command::Verdicts { corpus, command })
    }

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
                self.is_after(approved_at, origin)
                    .then(|| Command::Approvals(ApprovalCommand::Revoke { tenant, url: url.clone() }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use scheduling::{AccessCommand, Stamp};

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

    #[test]
    fn only_a_later_withdrawal_in_the_same_corpus_is_repeated() {
        use crate::testing::fixtures::{commit, state_with};

        let mut state = state_with(&[("red", 1), ("blue", 1)]);
        let (corpus, sha256) = (types::CorpusId(1), Digest::of(b"file"));
        let mut stored = state.corpus(corpus).unwrap().clone();
        let access = Access::release(&stored.key.name, sha256);
        stored.spec.gating_rulesets.extend([stored.key.name.clone()]);
        commit(&mut state, 100, Command::PutCorpus { key: stored.key, spec: stored.spec });
        let command = VerdictCommand::Release { sha256, by: "ada".to_owned(), reason: "known".to_owned() };
        commit(&mut state, 101, Command::Verdicts { corpus, command });
        let records = [("red", 99), ("blue", 102), ("red", 103)].map(|(tenant, index)| {
            let (tenant, access) = (tenant.parse().unwrap(), access.clone());
            Record { tenant, access, cluster_id: "lost".to_owned(), index, at: Timestamp(0) }
        });
        let revocations = Revocations { records: records.into(), facts: Vec::new() };
        let expected = Command::Verdicts { corpus, command: VerdictCommand::Withdraw { sha256 } };
        assert_eq!(revocations.withdrawals(&state, Some(("lost", 101))), [expected]);
        assert!(revocations.facts(None).is_empty());
    }

    #[test]
    fn ledger_ends_only_approvals_from_before_a_past_revocation() {
        let (tenant, url) = (Tenant::default(), "file:///shared".to_owned());
        let stamp = Stamp { index: 10, at: Timestamp(100), first_slot: 0 };
        let required = |revoked_at| {
            let approve = ApprovalCommand::Approve { tenant: tenant.clone(), url: url.clone(), by: "cora".to_owned() };
            let facts = vec![Access::Location(url.clone()).to_fact(tenant.clone(), Timestamp(revoked_at))];
            let mut state = State::default();
            state.apply(stamp, Command::Approvals(approve));
            state.apply(stamp, Command::Access(AccessCommand::Merge { facts }));
            required_by_ledger(&state, &state, Timestamp(200)).len()
        };
        assert_eq!([100, 101, 200, 201].map(required), [0, 1, 1, 0]);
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
