//! Records the logins and logouts of web servers, and checks their sessions.

use std::collections::BTreeMap;

use admission::Caller;
use auth::identity::Role;
use protocol::v1;
use scheduling::{AccessCommand, AuditAction, Fact, FactKind, Ledger, exact_name, exact_subject, user_key};
use tonic::Status;
use types::{Tenant, Timestamp};

use super::{START_LOGIN, current_state, parse_user, removals};
use crate::{
    maintenance::access::{
        roles::{self, NO_ROLE},
        wire::{parse_facts, parse_scope},
    },
    node::Node,
    storage::revocations::FACT_LIFETIME_MS,
};

/// Maximum number of used links and ended sessions in the ledger. They take about 50 MiB of memory.
const MAX_LOGIN_FACTS: usize = 200_000;
/// Maximum length of the ID of a link or session, and of a nonce.
const MAX_ID_BYTES: usize = 128;
/// Maximum number of grants in one login.
const MAX_GRANTS: usize = 10_000;
/// Time for which a used link is remembered after its expiry, in case the clock of a web server is behind.
const LINK_MARGIN_MS: u64 = 3_600_000;

/// A user's role in each scope. `None` is the scope of all tenants.
type Grants = BTreeMap<Option<Tenant>, Role>;

/// Records a login, unless the user is removed or another login has used the link.
pub(super) async fn start(
    node: &Node,
    caller: &Caller,
    request: v1::StartLoginRequest,
) -> Result<v1::StartLoginResponse, Status> {
    let (name, grants) = (parse_user(&request.name)?, parse_grants(&request.grants)?);
    check_server(caller)?;
    let (mut state, now) = current_state(node).await?;
    require_ledger(node).await?;
    let link_issued_at = (!request.link_id.is_empty()).then_some(Timestamp(request.link_issued_at_ms));
    let subject = if link_issued_at.is_some() {
        exact_subject(name.as_str())
    } else {
        node.ledger.merge(decisions_for_account(state.access(), name.as_str())).await?;
        state = node.replica.view.clone_state().1;
        user_key(name.as_str()).to_owned()
    };
    let response = standing(state.access(), name.as_str(), &grants, link_issued_at, now);
    if response.removed {
        return Ok(response);
    }
    if link_issued_at.is_some() && !claim_link(node, state.access(), &request, now).await? {
        return Ok(v1::StartLoginResponse { link_used: true, ..response });
    }
    let at = roles::next_time(state.access(), name.as_str(), now);
    let mut facts: Vec<_> =
        grants.iter().map(|(scope, role)| roles::fact(scope.clone(), &subject, Some(*role), at, now)).collect();
    if request.complete && !grants.contains_key(&None) {
        facts.push(roles::fact(None, &subject, None, at, now));
    }
    node.ledger.adapt_subjects(&mut facts).await?;
    let action = login_action(caller, name.as_str(), &grants);
    node.ledger.commit(AccessCommand::Merge { facts }, Some(action)).await?;
    Ok(response)
}

/// Returns the removals and restorations of single names of an account at an identity provider, as facts about its key.
///
/// A name that is removed before its first login is not yet known to be from a provider. A new label must not evade
/// that removal.
fn decisions_for_account(ledger: &Ledger, name: &str) -> Vec<Fact> {
    let key = user_key(name);
    let exact = ledger.user_facts().filter(|fact| fact.kind != FactKind::Role && exact_name(&fact.subject).is_some());
    exact.filter(|fact| fact.user_key() == key).map(|fact| Fact { subject: key.to_owned(), ..fact.clone() }).collect()
}

/// Parses the grants of a login. As in the web server, the highest role that applies to a tenant counts.
fn parse_grants(given: &[v1::UserGrant]) -> Result<Grants, Status> {
    if given.len() > MAX_GRANTS {
        return Err(Status::invalid_argument(format!("a login has at most {MAX_GRANTS} grants")));
    }
    let mut grants = Grants::new();
    for grant in given {
        let role = roles::parse(&grant.role).ok_or_else(invalid_role)?;
        let highest = grants.entry(parse_scope(&grant.tenant)?).or_insert(role);
        *highest = role.max(*highest);
    }
    if let Some(everywhere) = grants.get(&None).copied() {
        grants.values_mut().for_each(|role| *role = everywhere.max(*role));
    }
    Ok(grants)
}

/// Decides whether removals prevent a login, and when its session starts.
fn standing(
    ledger: &Ledger,
    name: &str,
    grants: &Grants,
    link_issued_at: Option<Timestamp>,
    now: Timestamp,
) -> v1::StartLoginResponse {
    let removals = removals(ledger, name);
    let ends_link = |&(scope, at): &(Option<&Tenant>, Timestamp)| {
        link_issued_at.is_some_and(|issued_at| issued_at <= at)
            && (scope.is_none() || grants.contains_key(&scope.cloned()))
    };
    let has_lost_all_grants = !grants.is_empty() && grants.keys().all(|scope| ledger.is_removed(scope.as_ref(), name));
    let current = removals.iter().filter(|(scope, _)| ledger.is_removed(*scope, name));
    v1::StartLoginResponse {
        started_at_ms: removals.iter().map(|(_, at)| at.plus_ms(1)).fold(now, Timestamp::max).0,
        link_used: false,
        removed: ledger.is_removed(None, name) || has_lost_all_grants || removals.iter().any(ends_link),
        removed_tenants: current.filter_map(|(scope, _)| scope.map(ToString::to_string)).collect(),
    }
}

/// Marks a link as used. Returns false if a login with another nonce has used it.
async fn claim_link(
    node: &Node,
    ledger: &Ledger,
    request: &v1::StartLoginRequest,
    now: Timestamp,
) -> Result<bool, Status> {
    let v1::StartLoginRequest { link_id, nonce, link_expires_at_ms, .. } = request;
    if nonce.is_empty() {
        return Err(Status::invalid_argument("a login with a link needs a nonce"));
    }
    if ledger.get(FactKind::Login, None, link_id).is_none() {
        check_capacity(ledger, 1, now)?;
        let expires_at = Timestamp(*link_expires_at_ms).max(now).plus_ms(LINK_MARGIN_MS);
        let fact = login_fact(link_id.clone(), nonce.clone(), Some(expires_at), now)?;
        node.ledger.commit(AccessCommand::ClaimLink { fact }, None).await?;
    }
    let is_own = |ledger: &Ledger| ledger.get(FactKind::Login, None, link_id).is_some_and(|it| it.detail == *nonce);
    Ok(node.replica.view.read(|state| is_own(state.access())))
}

/// Returns the audit record of a login. It belongs to a tenant only if all grants are for that tenant.
fn login_action(caller: &Caller, name: &str, grants: &Grants) -> AuditAction {
    let describe = |(scope, role): (&Option<Tenant>, &Role)| match scope {
        Some(tenant) => format!("{role} in {tenant}"),
        None => format!("{role} in all tenants"),
    };
    let roles = grants.iter().map(describe).collect::<Vec<_>>().join(", ");
    let change = if roles.is_empty() { "has no role".to_owned() } else { format!("logged in as {roles}") };
    let tenant = grants.keys().next().filter(|_| grants.len() == 1).cloned().flatten();
    AuditAction { tenant, ..caller.audit_action(START_LOGIN).about_cluster(name).with_change(change) }
}

/// Reports whether a session has ended. While the cluster has no ledger, none has.
pub(super) async fn check(
    node: &Node,
    caller: &Caller,
    request: &v1::CheckLoginRequest,
) -> Result<v1::CheckLoginResponse, Status> {
    let name = parse_user(&request.name)?;
    check_server(caller)?;
    node.replica.ensure_leader().await?;
    Ok(node.replica.view.read(|state| {
        let ledger = state.access();
        let mut scopes = removals(ledger, name.as_str());
        scopes.retain(|(scope, at)| at.0 >= request.started_at_ms || ledger.is_removed(*scope, name.as_str()));
        let has_logged_out = ledger.get(FactKind::Login, None, &request.session_id).is_some();
        v1::CheckLoginResponse {
            ended: has_logged_out || scopes.iter().any(|(scope, _)| scope.is_none()),
            removed_tenants: scopes.iter().filter_map(|(scope, _)| scope.map(ToString::to_string)).collect(),
        }
    }))
}

/// Records logouts, used links and roles.
pub(super) async fn record(node: &Node, caller: &Caller, request: v1::RecordAccessRequest) -> Result<(), Status> {
    let reported = parse_facts(request.facts)?;
    if reported.is_empty() {
        return Ok(());
    }
    check_server(caller)?;
    let (state, now) = current_state(node).await?;
    let mut facts = reported.into_iter().map(|fact| accept(fact, now)).collect::<Result<Vec<_>, _>>()?;
    if request.only_known_users {
        facts = roles::of_known_users(&state, facts);
    }
    // A link keeps the nonce of the login that used it.
    facts.retain(|it| it.kind != FactKind::Login || state.access().get(it.kind, None, &it.subject).is_none());
    if facts.is_empty() {
        return Ok(());
    }
    require_ledger(node).await?;
    check_capacity(state.access(), facts.iter().filter(|fact| fact.kind == FactKind::Login).count(), now)?;
    node.ledger.adapt_subjects(&mut facts).await?;
    node.ledger.merge(facts).await
}

/// Checks a fact that a web server or a router has reported, and limits its times.
fn accept(fact: Fact, now: Timestamp) -> Result<Fact, Status> {
    match fact.kind {
        FactKind::Login => login_fact(fact.subject, fact.detail, fact.expires_at, now),
        FactKind::Role => {
            let (user, role) = (parse_user(&fact.subject)?, roles::parse(&fact.detail));
            if role.is_none() && fact.detail != NO_ROLE {
                return Err(invalid_role());
            }
            // Web servers report the keys of accounts at identity providers, and routers the names in certificates.
            let name = user.as_str();
            let subject = if user_key(name) == name { name.to_owned() } else { exact_subject(name) };
            Ok(roles::fact(fact.tenant, &subject, role, fact.at.min(now), now))
        }
        FactKind::Removed | FactKind::Restored | FactKind::Token | FactKind::Location => {
            Err(Status::invalid_argument("this call records only facts of the kinds login and role"))
        }
    }
}

fn login_fact(id: String, nonce: String, expires_at: Option<Timestamp>, now: Timestamp) -> Result<Fact, Status> {
    if id.is_empty() || id.len().max(nonce.len()) > MAX_ID_BYTES {
        return Err(Status::invalid_argument(format!(
            "a link or session needs an ID, and its ID and nonce have at most {MAX_ID_BYTES} bytes each"
        )));
    }
    let latest = now.plus_ms(FACT_LIFETIME_MS);
    let expires_at = Some(expires_at.map_or(latest, |at| at.min(latest)));
    Ok(Fact { kind: FactKind::Login, tenant: None, subject: id, at: now, expires_at, detail: nonce })
}

fn check_capacity(ledger: &Ledger, added: usize, now: Timestamp) -> Result<(), Status> {
    let held = ledger.facts().filter(|fact| fact.kind == FactKind::Login && !fact.is_expired(now));
    if added > 0 && held.count() + added > MAX_LOGIN_FACTS {
        return Err(Status::resource_exhausted(format!(
            "the cluster remembers at most {MAX_LOGIN_FACTS} logouts and used links; try again when some have expired"
        )));
    }
    Ok(())
}

/// Rejects a server that is limited to one tenant, because logins apply to all tenants.
fn check_server(caller: &Caller) -> Result<(), Status> {
    match caller.tenant() {
        Some(_) => Err(Status::permission_denied("this call requires the role router for all tenants")),
        None => Ok(()),
    }
}

/// Fails like a release without this service, so that the web server falls back to its own list.
async fn require_ledger(node: &Node) -> Result<(), Status> {
    if node.ledger.is_available().await {
        return Ok(());
    }
    Err(Status::unimplemented("logins are not recorded while a member may run an older release"))
}

fn invalid_role() -> Status {
    Status::invalid_argument("a user's role must be viewer, analyst, curator or admin")
}
