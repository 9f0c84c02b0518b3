//! Lists the users that a cluster knows of. There are no accounts, so the list comes from the access ledger, the owners
//! of tokens and the recent audit records.

use std::collections::{BTreeMap, BTreeSet};

use auth::{identity::Role, user_name};
use protocol::{WITH_TOKEN, v1};
use scheduling::{FactKind, Ledger, State, exact_name, exact_subject, user_key};
use types::{Tenant, Timestamp};

use super::{RESERVED_NAMES, START_LOGIN};
use crate::{
    maintenance::access::roles::{self, NO_ROLE},
    storage::audited_revocations::BY,
};

/// Returns one item for each user and scope, sorted by name and tenant.
///
/// If `tenant` is set, returns its users, the users who have a role for all tenants, and the removals from all tenants
/// of the former.
pub(super) fn list(state: &State, tenant: Option<&Tenant>, now: Timestamp) -> Vec<v1::KnownUser> {
    let mut directory = Directory { provider_keys: state.access().provider_keys(), users: BTreeMap::new() };
    directory.add_ledger(state.access());
    directory.add_tokens(state, now);
    directory.add_audit_records(state);
    let mut users = Vec::new();
    for (subject, user) in directory.users.iter().filter(|(subject, _)| !RESERVED_NAMES.contains(&subject.as_str())) {
        let exact = exact_name(subject);
        let name = exact.or(user.name.as_deref()).unwrap_or(subject);
        for scope in user.listed_scopes(state.access(), name, tenant) {
            users.push(v1::KnownUser {
                exact_name: exact.is_some(),
                ..user.to_wire(state.access(), name, scope.as_ref())
            });
        }
    }
    users.sort_by(|a, b| (&a.name, &a.tenant).cmp(&(&b.name, &b.tenant)));
    users
}

/// Returns the sorted names of the users who can triage the findings of `tenant`. Users whose role is unknown, such as
/// local accounts, are included.
pub(super) fn assignees(state: &State, tenant: &Tenant, now: Timestamp) -> Vec<String> {
    let can_triage = |user: &v1::KnownUser| {
        user.removed_at_ms == 0
            && (user.role.is_empty() || roles::parse(&user.role).is_some_and(|role| role >= Role::Analyst))
    };
    let mut names: Vec<_> = list(state, Some(tenant), now).into_iter().filter(can_triage).map(|it| it.name).collect();
    names.dedup();
    names
}

struct Directory<'a> {
    /// See [`Ledger::provider_keys`].
    provider_keys: BTreeSet<&'a str>,
    /// Users by their subject. See [`Ledger::subject_of`].
    users: BTreeMap<String, User>,
}

#[derive(Default)]
struct User {
    /// The latest name, if it differs from the key.
    name: Option<String>,
    /// The scopes in which the user is known.
    scopes: BTreeSet<Option<Tenant>>,
    /// The role of the user's last call in each scope.
    audited_roles: BTreeMap<Option<Tenant>, Role>,
    tokens: BTreeMap<Tenant, u32>,
    /// Whether the user is a local account, which has access to all tenants without a role.
    is_account: bool,
}

impl Directory<'_> {
    fn user(&mut self, name: &str) -> &mut User {
        let key = user_key(name);
        let subject = if self.provider_keys.contains(key) { key.to_owned() } else { exact_subject(name) };
        let user = self.users.entry(subject).or_default();
        if name != key {
            user.name = Some(name.to_owned());
        }
        user
    }

    fn add_ledger(&mut self, ledger: &Ledger) {
        for fact in ledger.user_facts() {
            let name = fact.detail.split_once(BY).map(|(name, _)| name).or_else(|| exact_name(&fact.subject));
            let name = name.unwrap_or(&fact.subject);
            self.user(name).scopes.insert(fact.tenant.clone());
        }
    }

    /// Counts only the tokens that this cell serves, because a router adds up the counts of all cells.
    fn add_tokens(&mut self, state: &State, now: Timestamp) {
        for tenant in state.tenants().into_iter().filter(|tenant| state.check_read(tenant).is_ok()) {
            for (digest, token) in state.tokens(tenant) {
                if !token.is_expired(now) && !state.is_token_dead(tenant, digest, token) {
                    let user = self.user(&token.owner);
                    user.scopes.insert(Some(tenant.clone()));
                    *user.tokens.entry(tenant.clone()).or_default() += 1;
                }
            }
        }
    }

    fn add_audit_records(&mut self, state: &State) {
        for action in state.audit_after(0).map(|record| &record.action) {
            if action.call == START_LOGIN {
                self.user(&action.about);
            } else if let Some(identity) = admission::audited_identity(&action.caller) {
                // The identity of a token has the token's tenant and role, and the name that its owner had at the time.
                if identity.role.is_person() && !action.caller.contains(WITH_TOKEN) {
                    let user = self.user(identity.name.as_str());
                    user.scopes.insert(identity.tenant.clone());
                    user.audited_roles.insert(identity.tenant, identity.role);
                }
            } else if let Some(account) = action.caller.split(" via ").next().and_then(|it| it.strip_prefix("account "))
            {
                let user = self.user(user_name::of_account(account).as_str());
                user.scopes.insert(None);
                user.is_account = true;
            }
        }
    }
}

impl User {
    fn listed_scopes(&self, ledger: &Ledger, name: &str, tenant: Option<&Tenant>) -> Vec<Option<Tenant>> {
        let named = self.scopes.iter().flatten().filter(|own| tenant.is_none_or(|tenant| tenant == *own));
        let mut scopes: Vec<_> = named.cloned().map(Some).collect();
        let role = self.role(ledger, name, None);
        let has_role = role.map_or(self.is_account, |role| role != NO_ROLE);
        let lists_all_tenants = if ledger.is_removed(None, name) {
            let is_visible = tenant.is_none() || has_role || !scopes.is_empty();
            // Items for single tenants would suggest that the user still has access to them.
            scopes.retain(|scope| ledger.is_removed(scope.as_ref(), name));
            is_visible
        } else {
            has_role || (tenant.is_none() && scopes.is_empty())
        };
        scopes.extend((lists_all_tenants && self.scopes.contains(&None)).then_some(None));
        scopes
    }

    fn role<'a>(&self, ledger: &'a Ledger, name: &str, scope: Option<&Tenant>) -> Option<&'a str> {
        let recorded = match scope {
            Some(tenant) => ledger.last_role(tenant, name),
            None => ledger.get(FactKind::Role, None, name).map(|fact| fact.detail.as_str()),
        };
        recorded.or_else(|| self.audited_roles.get(&scope.cloned()).map(|role| role.as_str()))
    }

    fn to_wire(&self, ledger: &Ledger, name: &str, scope: Option<&Tenant>) -> v1::KnownUser {
        let removal = ledger.get(FactKind::Removed, scope, name).filter(|_| ledger.is_removed(scope, name));
        v1::KnownUser {
            name: name.to_owned(),
            tenant: scope.map(ToString::to_string).unwrap_or_default(),
            role: self.role(ledger, name, scope).unwrap_or_default().to_owned(),
            tokens: scope.and_then(|tenant| self.tokens.get(tenant)).copied().unwrap_or_default(),
            removed_at_ms: removal.map_or(0, |fact| fact.at.0),
            removed_by: removal.and_then(|fact| fact.detail.split_once(BY)).map_or("", |(_, by)| by).to_owned(),
            exact_name: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use scheduling::{AccessCommand, AuditAction, Command, Fact, Stamp};

    use super::*;

    const NOW: Timestamp = Timestamp(1_000);

    #[test]
    fn tenant_sees_its_users_and_those_of_all_tenants() {
        let (mut state, stamp) = (State::default(), Stamp { index: 1, at: NOW, first_slot: 0 });
        for caller in [
            "spiffe://d/ns/red/analyst/ada via spiffe://d/router/web",
            "spiffe://d/ns/red/viewer/ada with token 0123456789abcdef via spiffe://d/router/web",
            "spiffe://d/ns/red/viewer/cy",
            "spiffe://d/ns/blue/viewer/di",
            "spiffe://d/admin/root",
            "spiffe://d/admin/operator",
            "spiffe://d/worker/main",
            "account eve via account root",
            "anonymous via spiffe://d/router/web",
        ] {
            state.record(stamp, AuditAction::new(caller.to_owned(), "Scan/ListFindings"), &[]);
        }
        state.record(stamp, AuditAction::automatic(START_LOGIN).about_cluster("bo-0123456789ab"), &[]);
        let role = |tenant: &str, role| roles::fact(tenant.parse().ok(), "old-0123456789ab", role, NOW, NOW);
        let removal = |name: &str| Fact {
            kind: FactKind::Removed,
            subject: name.to_owned(),
            detail: format!("{name} by root"),
            ..role("", None)
        };
        let facts = vec![role("blue", Some(Role::Curator)), role("", None), removal("cy"), removal("di")];
        state.apply(stamp, Command::Access(AccessCommand::Merge { facts }));

        let listed = |tenant: &str| -> Vec<String> {
            let users = list(&state, tenant.parse::<Tenant>().ok().as_ref(), NOW).into_iter();
            users.map(|it| [it.name, it.tenant, it.role, it.removed_by].join(",")).collect()
        };
        assert_eq!(listed("red"), ["ada,red,analyst,", "cy,,,root", "eve,,,", "root,,admin,"]);
        assert_eq!(
            listed(""),
            ["ada,red,analyst,", "bo-0123456789ab,blue,curator,", "cy,,,root", "di,,,root", "eve,,,", "root,,admin,"]
        );
    }

    #[test]
    fn assignees_can_triage_in_the_tenant() {
        let (mut state, stamp) = (State::default(), Stamp { index: 1, at: NOW, first_slot: 0 });
        for caller in [
            "spiffe://d/ns/red/analyst/ada",
            "spiffe://d/ns/red/viewer/bo",
            "spiffe://d/ns/red/curator/cy",
            "spiffe://d/ns/blue/analyst/di",
            "spiffe://d/ns/red/analyst/root",
            "spiffe://d/admin/root",
            "account eve",
        ] {
            state.record(stamp, AuditAction::new(caller.to_owned(), "Scan/ListFindings"), &[]);
        }
        let role = |name, role| roles::fact("red".parse().ok(), name, role, NOW, NOW);
        let removal = Fact { kind: FactKind::Removed, detail: "cy by root".to_owned(), ..role("cy", None) };
        let facts = vec![removal, role("demoted", None)];
        state.apply(stamp, Command::Access(AccessCommand::Merge { facts }));

        let names = |tenant: &str| assignees(&state, &tenant.parse().unwrap(), NOW);
        assert_eq!(names("red"), ["ada", "eve", "root"]);
        assert_eq!(names("blue"), ["di", "eve", "root"]);
    }
}
