//! Removes users, and undoes removals.

use admission::Caller;
use protocol::{client, v1};
use scheduling::{AccessCommand, AuditAction, Fact, FactKind, Ledger, exact_name};
use tonic::Status;
use types::{Tenant, Timestamp};

use super::{RESERVED_NAMES, current_state, directory, removals};
use crate::{
    maintenance::access::roles::NO_ROLE,
    node::Node,
    storage::audited_revocations::{BY, NOT_REMOVED, ONLY_THIS_NAME, REMOVE_USER, RESTORE_USER},
};

/// Removes a user from one tenant, or from all tenants if `scope` is `None`.
pub(super) async fn remove(
    node: &Node,
    caller: &Caller,
    scope: Option<&Tenant>,
    name: &str,
) -> Result<v1::RemoveUserResponse, Status> {
    if RESERVED_NAMES.contains(&name) {
        return Err(Status::invalid_argument(format!(
            "{name} is a name that Dragnet itself uses, and cannot be removed"
        )));
    }
    let (state, now) = current_state(node).await?;
    let fact = decision(node, state.access(), FactKind::Removed, caller, scope, name, now).await?;
    if fact.is_about(&caller.user_name()) {
        return Err(Status::invalid_argument("you cannot remove yourself; ask another admin"));
    }
    let mut own = directory::list(&state, None, now);
    own.retain(|user| fact.is_about(&user.name));
    let is_in_scope = |user: &&v1::KnownUser| scope.is_none_or(|tenant| user.tenant == tenant.0.as_str());
    let tokens_ended: u32 = own.iter().filter(is_in_scope).map(|user| user.tokens).sum();
    let keeps_role_in_all_tenants = scope.is_some()
        && own.iter().any(|user| user.tenant.is_empty() && user.removed_at_ms == 0 && user.role != NO_ROLE);

    let change = format!("removed from {}; tokens ended: {tokens_ended}{}", describe(scope), extent(&fact));
    let action = audit_action(caller, REMOVE_USER, scope, name).with_change(change);
    node.ledger.commit(AccessCommand::Merge { facts: vec![fact] }, Some(action)).await?;
    save(node).await?;
    Ok(v1::RemoveUserResponse { tokens_ended, keeps_role_in_all_tenants, missing_cells: Vec::new() })
}

/// Undoes a user's removal from exactly this scope.
pub(super) async fn restore(
    node: &Node,
    caller: &Caller,
    scope: Option<&Tenant>,
    name: &str,
) -> Result<v1::RestoreUserResponse, Status> {
    let (state, now) = current_state(node).await?;
    check_restorable(state.access(), scope, name)?;
    let (was_removed, action) =
        (state.access().is_removed(scope, name), audit_action(caller, RESTORE_USER, scope, name));
    if was_removed {
        let fact = decision(node, state.access(), FactKind::Restored, caller, scope, name, now).await?;
        let action = action.with_change(format!("restored in {}{}", describe(scope), extent(&fact)));
        node.ledger.commit(AccessCommand::Merge { facts: vec![fact] }, Some(action)).await?;
    } else {
        node.audit.record(action.with_change(NOT_REMOVED)).await?;
    }
    save(node).await?;
    Ok(v1::RestoreUserResponse { was_removed, missing_cells: Vec::new() })
}

/// Fails if the user is removed in a different scope, so that restoring this one would change nothing.
fn check_restorable(ledger: &Ledger, scope: Option<&Tenant>, name: &str) -> Result<(), Status> {
    let mut tenants = removals(ledger, name).into_iter().filter_map(|(scope, _)| scope);
    let removed_from = tenants.find(|tenant| ledger.is_removed(Some(*tenant), name));
    match (scope, ledger.is_removed(None, name), removed_from) {
        (Some(_), true, _) => Err(Status::invalid_argument(format!(
            "{name} is removed from all tenants; an admin of all tenants can undo that with \
             `dragnet user restore {name}`"
        ))),
        (None, false, Some(tenant)) => Err(Status::invalid_argument(format!(
            "{name} is removed from tenant {tenant}, not from all tenants; undo that with `dragnet user restore {name} \
             --tenant {tenant} --this-tenant`"
        ))),
        (Some(_), false, _) | (None, true, _) | (None, false, None) => Ok(()),
    }
}

/// Returns a fact of the kind `Removed` or `Restored` that is newer than the opposite decision, even if clocks differ.
async fn decision(
    node: &Node,
    ledger: &Ledger,
    kind: FactKind,
    by: &Caller,
    scope: Option<&Tenant>,
    name: &str,
    now: Timestamp,
) -> Result<Fact, Status> {
    let opposite = if kind == FactKind::Removed { FactKind::Restored } else { FactKind::Removed };
    let at = ledger.get(opposite, scope, name).map_or(now, |fact| now.max(fact.at.plus_ms(1)));
    let (subject, detail) = (ledger.subject_of(name), format!("{name}{BY}{}", by.user_name()));
    let mut fact = Fact { kind, tenant: scope.cloned(), subject, at, expires_at: None, detail };
    node.ledger.adapt_subjects(std::slice::from_mut(&mut fact)).await?;
    Ok(fact)
}

/// Returns the end of a decision's audit record, from which a restore can rebuild its subject.
fn extent(decision: &Fact) -> &'static str {
    exact_name(&decision.subject).map_or("", |_| ONLY_THIS_NAME)
}

async fn save(node: &Node) -> Result<(), Status> {
    let _ = Box::pin(node.storage.await_adoption()).await; // on failure, the write reports the error
    node.ledger.save().await.map_err(|reason| {
        client::failing_persistently(format!(
            "the change is in effect, but restoring a backup would undo it; repeat the command when the object storage \
             is available: {reason}"
        ))
    })
}

fn audit_action(caller: &Caller, call: &str, scope: Option<&Tenant>, name: &str) -> AuditAction {
    AuditAction { tenant: scope.cloned(), ..caller.audit_action(call).about_cluster(name) }
}

fn describe(scope: Option<&Tenant>) -> String {
    scope.map_or_else(|| "all tenants".to_owned(), |tenant| format!("tenant {tenant}"))
}
