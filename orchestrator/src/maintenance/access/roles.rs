//! Records the role that each user last had, and limits the user's API tokens to it.

use std::collections::BTreeSet;

use auth::{certificate::CertificateInfo, identity::Role};
use scheduling::{Fact, FactKind, Ledger, State, Token, exact_subject, user_key};
use types::{Tenant, Timestamp};

use crate::storage::revocations::{DAY_MS, FACT_LIFETIME_MS};

/// The name of the role of a user who has none.
pub(crate) const NO_ROLE: &str = "none";

/// Parses the role of a person. Returns `None` for any other text.
pub(crate) fn parse(role: &str) -> Option<Role> {
    role.parse().ok().filter(|role: &Role| role.is_person())
}

/// Returns the name of a role, or [`NO_ROLE`].
pub(crate) fn name_of(role: Option<Role>) -> &'static str {
    role.map_or(NO_ROLE, Role::as_str)
}

/// Returns the fact that `user` had `role` at the time `at`. Unless the name is from an identity provider, pass its
/// [`exact_subject`].
pub(crate) fn fact(tenant: Option<Tenant>, user: &str, role: Option<Role>, at: Timestamp, now: Timestamp) -> Fact {
    // Round the expiry up to a day, so that a certificate in constant use changes the ledger only once a day.
    let expires_at = Some(Timestamp(now.plus_ms(FACT_LIFETIME_MS).0.next_multiple_of(DAY_MS)));
    let (subject, detail) = (user_key(user).to_owned(), name_of(role).to_owned());
    Fact { kind: FactKind::Role, tenant, subject, at, expires_at, detail }
}

/// Returns the fact that the holder of a certificate had its role when it was issued.
pub(crate) fn of_certificate(certificate: &CertificateInfo, now: Timestamp) -> Fact {
    let issued_at = Timestamp(u64::try_from(certificate.issued_at.as_millisecond()).unwrap_or_default());
    let identity = &certificate.identity;
    fact(identity.tenant.clone(), &exact_subject(identity.name.as_str()), Some(identity.role), issued_at.min(now), now)
}

/// Returns `now`, or the first later time at which a role replaces all recorded roles of `user`.
pub(crate) fn next_time(ledger: &Ledger, user: &str, now: Timestamp) -> Timestamp {
    let own = recorded(ledger).filter(|fact| fact.is_about(user));
    own.map(|fact| fact.at.plus_ms(1)).fold(now, Timestamp::max)
}

/// Drops the roles of users who have neither a token nor a recorded role, and so nothing to limit. Keeps other facts.
pub(crate) fn of_known_users(state: &State, mut facts: Vec<Fact>) -> Vec<Fact> {
    if !facts.is_empty() {
        let owners = state.tenants().into_iter().flat_map(|tenant| state.tokens(tenant));
        let mut known: BTreeSet<&str> = owners.map(|(_, token)| user_key(&token.owner)).collect();
        known.extend(recorded(state.access()).map(Fact::user_key));
        facts.retain(|fact| fact.kind != FactKind::Role || known.contains(fact.user_key()));
    }
    facts
}

fn recorded(ledger: &Ledger) -> impl Iterator<Item = &Fact> {
    ledger.user_facts().filter(|fact| fact.kind == FactKind::Role)
}

/// Returns the highest role that the tokens of `user` may have in `tenant`, or `None` if they are suspended.
pub(crate) fn limit(ledger: &Ledger, tenant: &Tenant, user: &str) -> Option<Role> {
    ledger.last_role(tenant, user).map_or(Some(Role::Admin), parse)
}

/// Returns the role with which a token acts, or `None` if it is suspended.
pub(crate) fn of_token(ledger: &Ledger, tenant: &Tenant, token: &Token) -> Option<Role> {
    let (own, limit) = (parse(token.role.as_str())?, limit(ledger, tenant, &token.owner)?);
    // An ingest-only or verdict-only token can do nothing with a lower role.
    (!(token.ingest_only || token.verdict_only) || own <= limit).then_some(own.min(limit))
}

#[cfg(test)]
mod tests {
    use Role::{Admin, Analyst, Viewer};
    use scheduling::{AccessCommand, Command, Stamp};

    use super::*;

    const NOW: Timestamp = Timestamp(1_000);

    fn state_with(facts: Vec<Fact>) -> State {
        let mut state = State::default();
        state.apply(Stamp { index: 1, at: NOW, first_slot: 0 }, Command::Access(AccessCommand::Merge { facts }));
        state
    }

    #[test]
    fn token_has_at_most_the_last_role_of_its_owner() {
        let roles_after = |last: Option<Option<Role>>| {
            let state = state_with(last.map(|role| fact(None, "ada", role, NOW, NOW)).into_iter().collect());
            [false, true].map(|ingest_only| {
                let (name, owner, role) = ("export".to_owned(), "ada".to_owned(), "analyst".parse().unwrap());
                let token =
                    Token { name, owner, role, created_at: NOW, expires_at: NOW, ingest_only, verdict_only: false };
                of_token(state.access(), &Tenant::default(), &token)
            })
        };
        assert_eq!(roles_after(None), [Some(Analyst); 2]);
        assert_eq!(roles_after(Some(Some(Admin))), [Some(Analyst); 2]);
        assert_eq!(roles_after(Some(Some(Viewer))), [Some(Viewer), None]);
        assert_eq!(roles_after(Some(None)), [None; 2]);
    }

    #[test]
    fn role_that_is_seen_again_changes_the_ledger_once_a_day() {
        let seen_at = |now| fact(None, "ada", Some(Admin), NOW, now);
        let state = state_with(vec![seen_at(NOW)]);
        let would_change = |after_ms| state.access().would_change(&seen_at(NOW.plus_ms(after_ms)));
        assert_eq!([would_change(60_000), would_change(DAY_MS)], [false, true]);
        assert_eq!(["ada", "bob"].map(|user| next_time(state.access(), user, NOW)), [NOW.plus_ms(1), NOW]);
    }

    #[test]
    fn roles_of_unknown_users_are_dropped() {
        let role_of = |user| fact(None, user, Some(Viewer), NOW, NOW);
        let state = state_with(vec![role_of("ada")]);
        assert_eq!(of_known_users(&state, vec![role_of("ada"), role_of("bob")]), [role_of("ada")]);
    }
}
