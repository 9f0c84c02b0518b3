//! Stores access facts, and answers queries about users.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use types::{Digest, Tenant, Timestamp};

use super::{AccessCommand, Fact, FactKey, FactKind, exact_subject, user_key};

/// A set of access facts, at most one for each kind, tenant and subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    #[serde(serialize_with = "serialize_facts", deserialize_with = "deserialize_facts")]
    facts: BTreeMap<FactKey, Fact>,
    is_imported: bool,
}

impl Ledger {
    /// Returns the facts, sorted by kind, tenant and subject. They may have expired.
    pub fn facts(&self) -> impl Iterator<Item = &Fact> {
        self.facts.values()
    }

    /// Returns the fact for exactly this scope. It may have expired.
    ///
    /// For a user, `subject` is the name, and the result is the newer of the facts about its key and its exact subject.
    pub fn get(&self, kind: FactKind, tenant: Option<&Tenant>, subject: &str) -> Option<&Fact> {
        let exact = (kind <= FactKind::Role).then(|| (kind, tenant.cloned(), exact_subject(subject)));
        let keys = exact.into_iter().chain([kind.key(tenant, subject)]);
        keys.filter_map(|key| self.facts.get(&key)).max_by_key(|&fact| fact.precedence())
    }

    /// Returns the facts about users: removals, their undoing, and roles.
    pub fn user_facts(&self) -> impl Iterator<Item = &Fact> {
        self.facts().take_while(|fact| fact.kind <= FactKind::Role)
    }

    /// Returns the keys of the accounts at identity providers. Only their logins record a role under a key, but release
    /// 0.4 did so for every name.
    pub fn provider_keys(&self) -> BTreeSet<&str> {
        self.user_facts().filter(|fact| fact.kind == FactKind::Role).map(|fact| fact.subject.as_str()).collect()
    }

    /// Returns the subject that identifies a user: the key of an account at an identity provider, and otherwise the
    /// exact subject. Runs in O(facts about users).
    pub fn subject_of(&self, name: &str) -> String {
        let key = user_key(name);
        if self.provider_keys().contains(key) { key.to_owned() } else { exact_subject(name) }
    }

    /// Returns whether merging `fact` would change the ledger, provided that it has not expired.
    pub fn would_change(&self, fact: &Fact) -> bool {
        self.facts.get(&fact.key()).is_none_or(|old| old.merged(fact) != *old)
    }

    /// Returns whether any fact has expired. The next command drops it, even a merge of no facts.
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.facts().any(|fact| fact.is_expired(now))
    }

    /// Returns a digest of the facts, for comparing the ledgers of cells. Runs in O(facts).
    pub fn digest(&self) -> Digest {
        let facts: Vec<_> = self.facts().collect();
        Digest::of(&rmp_serde::to_vec(&facts).expect("facts can be encoded in memory"))
    }

    /// Returns whether [`AccessCommand::MarkImported`] has been applied.
    pub fn is_imported(&self) -> bool {
        self.is_imported
    }

    /// Returns whether a user is removed in exactly this scope: one tenant, or all tenants for `None`.
    pub fn is_removed(&self, tenant: Option<&Tenant>, name: &str) -> bool {
        let at = |kind| self.get(kind, tenant, name).map(|fact| fact.at);
        at(FactKind::Removed).is_some_and(|removed_at| Some(removed_at) >= at(FactKind::Restored))
    }

    /// Returns the role that a user last had in a tenant, which may be `none`. Returns `None` if it is unknown.
    ///
    /// This is the newer of the roles for the tenant and for all tenants. In a tie, it is the former.
    pub fn last_role(&self, tenant: &Tenant, name: &str) -> Option<&str> {
        let roles = [None, Some(tenant)].into_iter().filter_map(|scope| self.get(FactKind::Role, scope, name));
        roles.max_by_key(|fact| (fact.at, fact.tenant.is_some())).map(|fact| fact.detail.as_str())
    }

    pub(crate) fn is_default(&self) -> bool {
        self.facts.is_empty() && !self.is_imported
    }

    pub(crate) fn apply(&mut self, command: AccessCommand, now: Timestamp) {
        self.facts.retain(|_, fact| !fact.is_expired(now));
        match command {
            AccessCommand::Merge { facts } => {
                facts.into_iter().filter(|fact| !fact.is_expired(now)).for_each(|fact| self.merge(fact));
            }
            AccessCommand::ClaimLink { fact } => {
                if !fact.is_expired(now) && !self.facts.contains_key(&fact.key()) {
                    self.merge(fact);
                }
            }
            AccessCommand::MarkImported => self.is_imported = true,
        }
    }

    /// Sets the times of later facts back to `to`, so that new facts can replace them. Expiry times stay.
    ///
    /// The facts about one subject stay 1 ms apart, because their order decides whether a user is removed, and which
    /// role is the last.
    pub(crate) fn rewind(&mut self, to: Timestamp) {
        let mut times: BTreeMap<String, BTreeSet<Timestamp>> = BTreeMap::new();
        for fact in self.facts().filter(|fact| fact.at >= to) {
            times.entry(fact.subject.clone()).or_default().insert(fact.at);
        }
        for fact in self.facts.values_mut().filter(|fact| fact.at >= to) {
            fact.at = to.plus_ms(times[&fact.subject].range(..fact.at).count() as u64);
        }
    }

    fn merge(&mut self, fact: Fact) {
        let key = fact.key();
        let merged = match self.facts.get(&key) {
            Some(old) => old.merged(&fact),
            None => Fact { subject: key.2.clone(), ..fact },
        };
        self.facts.insert(key, merged);
    }
}

/// Serializes the facts as a list, since each contains its key.
fn serialize_facts<S: Serializer>(facts: &BTreeMap<FactKey, Fact>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(facts.values())
}

fn deserialize_facts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<FactKey, Fact>, D::Error> {
    Ok(Vec::<Fact>::deserialize(deserializer)?.into_iter().map(|fact| (fact.key(), fact)).collect())
}
