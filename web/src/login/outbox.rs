//! Sends logouts, used login links and users' roles to the cluster's access ledger.
//!
//! Facts wait here while the cluster is unreachable, or runs a release without a ledger.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use jiff::Timestamp;
use protocol::v1;
use scheduling::user_key;
use types::{Lock as _, Name};

use super::{Grant, key::SealId};
use crate::{AppState, Time};

const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of facts in one request.
const MAX_BATCH: usize = 1000;
/// Maximum number of waiting facts. Each takes about 300 bytes.
const MAX_FACTS: usize = 100_000;
/// Time for which a logout or a used link is kept after it has expired, in case clocks differ.
const LOGIN_MARGIN_MS: u64 = 3600 * 1000;
/// Time for which a role is kept, which exceeds the longest lifetime of a token.
const ROLE_LIFETIME_MS: u64 = 367 * 24 * 3600 * 1000;

/// The facts that the cluster has yet to confirm, by kind, tenant and subject.
#[derive(Default)]
pub(super) struct Outbox(Mutex<BTreeMap<(String, String, String), v1::AccessFact>>);

/// Returns the fact that the session or link `id` cannot be used any more.
pub(super) fn login_fact(id: SealId, expires_at: Timestamp) -> v1::AccessFact {
    v1::AccessFact {
        kind: "login".to_owned(),
        subject: hex::encode(id),
        at_ms: Time(Timestamp::now()).as_ms(),
        expires_at_ms: Time(expires_at).as_ms() + LOGIN_MARGIN_MS,
        ..Default::default()
    }
}

/// Returns the facts that `user` has `grants`. If `is_complete`, the user has no other role.
pub(super) fn role_facts(user: &Name, grants: &[Grant], is_complete: bool, at_ms: u64) -> Vec<v1::AccessFact> {
    let has_others = !is_complete || grants.iter().any(|grant| grant.tenant.is_none());
    let elsewhere = (!has_others).then(|| v1::UserGrant { tenant: String::new(), role: "none".to_owned() });
    let fact = |v1::UserGrant { tenant, role }| v1::AccessFact {
        kind: "role".to_owned(),
        tenant,
        subject: user_key(user.as_str()).to_owned(),
        at_ms,
        expires_at_ms: Time(Timestamp::now()).as_ms() + ROLE_LIFETIME_MS,
        detail: role,
    };
    grants.iter().map(v1::UserGrant::from).chain(elsewhere).map(fact).collect()
}

/// Sends facts to the cluster, and returns whether it has recorded them.
///
/// Roles matter only to users with tokens. Those of unknown users are dropped, so that strangers with an account at the
/// provider cannot fill the ledger.
pub(super) async fn send(state: &AppState, facts: Vec<v1::AccessFact>) -> bool {
    let request = v1::RecordAccessRequest { facts, only_known_users: true };
    match state.clusters.own().record_access(request).await {
        Ok(response) => response.is_some(),
        Err(error) => {
            tracing::debug!(error = telemetry::chain(&error), "failed to record logouts and roles");
            false
        }
    }
}

impl Outbox {
    /// Queues facts. Each replaces a waiting fact about the same subject.
    pub(super) fn push(&self, facts: impl IntoIterator<Item = v1::AccessFact>) {
        let mut waiting = self.0.locked();
        for fact in facts {
            if waiting.len() >= MAX_FACTS {
                tracing::warn!("too many logouts and roles are waiting for the cluster; dropping the newest");
                return;
            }
            waiting.insert((fact.kind.clone(), fact.tenant.clone(), fact.subject.clone()), fact);
        }
    }

    /// Sends the queued facts until the future is dropped.
    pub(super) async fn send_loop(&self, state: &AppState) {
        loop {
            // Kinds are sent separately, because a ledger that is full of logins still accepts roles.
            for kind in ["role", "login"] {
                let batch = self.batch(kind, Time(Timestamp::now()).as_ms());
                if !batch.is_empty() && send(state, batch.clone()).await {
                    self.confirm(batch);
                }
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Drops the expired facts, and returns the next ones to send.
    fn batch(&self, kind: &str, now_ms: u64) -> Vec<v1::AccessFact> {
        let mut waiting = self.0.locked();
        waiting.retain(|_, fact| fact.expires_at_ms > now_ms);
        waiting.values().filter(|fact| fact.kind == kind).take(MAX_BATCH).cloned().collect()
    }

    /// Removes the facts that were sent, unless they have been replaced since.
    fn confirm(&self, batch: Vec<v1::AccessFact>) {
        let mut waiting = self.0.locked();
        for fact in batch {
            let key = (fact.kind.clone(), fact.tenant.clone(), fact.subject.clone());
            if waiting.get(&key) == Some(&fact) {
                waiting.remove(&key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UserRole;

    fn facts(tenant: Option<&str>, role: UserRole, is_complete: bool) -> Vec<v1::AccessFact> {
        let grant = Grant { tenant: tenant.map(|name| name.parse().unwrap()), role };
        role_facts(&"oncall-3f2a9c81d07e".parse().unwrap(), &[grant], is_complete, 7)
    }

    fn describe(facts: &[v1::AccessFact]) -> Vec<String> {
        facts.iter().map(|fact| format!("{}/{}={}", fact.tenant, fact.subject, fact.detail)).collect()
    }

    #[test]
    fn complete_grants_withdraw_all_other_roles() {
        let red = "red/3f2a9c81d07e=viewer";
        assert_eq!(describe(&facts(Some("red"), UserRole::Viewer, false)), [red]);
        assert_eq!(describe(&facts(Some("red"), UserRole::Viewer, true)), [red, "/3f2a9c81d07e=none"]);
        assert_eq!(describe(&facts(None, UserRole::Admin, true)), ["/3f2a9c81d07e=admin"]);
    }

    #[test]
    fn fact_waits_until_it_is_confirmed_or_expires() {
        let outbox = Outbox::default();
        outbox.push(facts(None, UserRole::Admin, true));
        outbox.push([login_fact([1; 12], Timestamp::UNIX_EPOCH)]);
        let sent = outbox.batch("role", 0);
        outbox.push(facts(None, UserRole::Viewer, true));
        outbox.confirm(sent);
        assert_eq!(describe(&outbox.batch("role", 0)), ["/3f2a9c81d07e=viewer"]);
        outbox.confirm(outbox.batch("role", 0));
        assert!(outbox.batch("role", 0).is_empty());
        assert_eq!([LOGIN_MARGIN_MS - 1, LOGIN_MARGIN_MS].map(|now| outbox.batch("login", now).len()), [1, 0]);
    }
}
