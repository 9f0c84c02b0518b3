//! `dragnet user remove` and `dragnet user restore`. A failure for one name does not skip the others.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use protocol::v1;
use serde_json::json;
use types::{Name, Tenant};

use super::{Users, names};
use crate::{
    commands::Context,
    render::{one_line, plural},
    report::{AlreadyReported, format_error, notify},
};

pub(super) async fn remove(users: &Users, force: bool, ctx: &mut Context) -> Result<()> {
    let tenant = users.scope.tenant(ctx);
    let listed = ctx.cluster.users(tenant.as_ref()).await?;
    let mut outcomes = Vec::new();
    for name in names::resolve(&users.names, &listed, force)? {
        outcomes.push(remove_one(&name, tenant.as_ref(), ctx).await);
    }
    finish(outcomes, ctx)
}

async fn remove_one(name: &Name, tenant: Option<&Tenant>, ctx: &mut Context) -> Result<()> {
    let response = ctx.cluster.remove_user(tenant, name).await?;
    let v1::RemoveUserResponse { tokens_ended, keeps_role_in_all_tenants, missing_cells } = &response;
    if ctx.out.is_json() {
        ctx.out.value(&json!({
            "name": name.as_str(), "tokens_ended": tokens_ended, "missing_cells": missing_cells,
            "keeps_role_in_all_tenants": keeps_role_in_all_tenants
        }))?;
    } else {
        let tokens = plural((*tokens_ended).into(), "token");
        ctx.out.line(format!("removed {name} from {}, and ended {tokens}", scope_text(tenant)))?;
    }
    let remaining = remaining_access(name, &response);
    ensure!(remaining.is_empty(), "{}", remaining.join("\n"));
    Ok(())
}

/// Describes the access that a user still has after a removal.
fn remaining_access(name: &Name, response: &v1::RemoveUserResponse) -> Vec<String> {
    let role = response.keeps_role_in_all_tenants.then(|| {
        format!(
            "{name} still has a role for all tenants; to end it, an admin of all tenants must run \
             `dragnet user remove {name}`"
        )
    });
    let cells = lagging_cells(&response.missing_cells).map(|cells| format!("{name} may still have access in {cells}"));
    role.into_iter().chain(cells).collect()
}

pub(super) async fn restore(users: &Users, force: bool, ctx: &mut Context) -> Result<()> {
    let tenant = users.scope.tenant(ctx);
    let listed = ctx.cluster.users(tenant.as_ref()).await?;
    let mut outcomes = Vec::new();
    for name in names::resolve(&users.names, &listed, force)? {
        outcomes.push(restore_one(&name, tenant.as_ref(), &listed.users, ctx).await);
    }
    finish(outcomes, ctx)
}

async fn restore_one(name: &Name, tenant: Option<&Tenant>, listed: &[v1::KnownUser], ctx: &mut Context) -> Result<()> {
    let (mut was_removed, mut missing_cells) = (false, BTreeSet::new());
    for scope in scopes_to_restore(name, tenant, listed) {
        let response = ctx.cluster.restore_user(scope.as_ref(), name).await?;
        was_removed |= response.was_removed;
        missing_cells.extend(response.missing_cells);
    }
    if ctx.out.is_json() {
        ctx.out.value(&json!({ "name": name.as_str(), "was_removed": was_removed, "missing_cells": missing_cells }))?;
    } else if was_removed {
        ctx.out.line(format!("restored {name} in {}; earlier sessions and tokens stay invalid", scope_text(tenant)))?;
    } else {
        ctx.out.line(format!("{name} was not removed from {}", scope_text(tenant)))?;
    }
    if let Some(cells) = lagging_cells(&Vec::from_iter(missing_cells)) {
        bail!("{name} may still be removed in {cells}");
    }
    Ok(())
}

/// Returns the scopes in which to restore a user, in order. A removal from one tenant is separate from one from all
/// tenants, so without `tenant`, each must be undone.
fn scopes_to_restore(name: &Name, tenant: Option<&Tenant>, listed: &[v1::KnownUser]) -> Vec<Option<Tenant>> {
    if tenant.is_some() {
        return vec![tenant.cloned()];
    }
    let removals = listed.iter().filter(|user| user.name == name.as_str() && user.removed_at_ms > 0);
    let tenants = removals.filter_map(|user| user.tenant.parse::<Tenant>().ok());
    std::iter::once(None).chain(tenants.map(Some)).collect()
}

fn scope_text(tenant: Option<&Tenant>) -> String {
    tenant.map_or_else(|| "all tenants that you administer".to_owned(), |tenant| format!("tenant {tenant}"))
}

/// Describes the cells that missed a change, or returns `None` if there are none.
fn lagging_cells(cells: &[String]) -> Option<String> {
    let names = one_line(&cells.join(", "));
    (!cells.is_empty()).then(|| format!("cells that did not respond ({names}); they catch up once they are reachable"))
}

/// Prints the errors among `outcomes`, after the output, and fails if there are any.
fn finish(outcomes: Vec<Result<()>>, ctx: &mut Context) -> Result<()> {
    let flushed = ctx.out.flush();
    let errors: Vec<_> = outcomes.into_iter().filter_map(Result::err).collect();
    for error in &errors {
        notify(format_error(error).trim_end());
    }
    if errors.is_empty() { flushed } else { Err(AlreadyReported.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_removal_names_the_remaining_access() {
        let ada: Name = "ada".parse().unwrap();
        assert_eq!(remaining_access(&ada, &v1::RemoveUserResponse::default()), [""; 0]);
        let missing_cells = vec!["a".to_owned(), "b".to_owned()];
        let response = v1::RemoveUserResponse { tokens_ended: 0, keeps_role_in_all_tenants: true, missing_cells };
        let expected = [
            "ada still has a role for all tenants; to end it, an admin of all tenants must run \
             `dragnet user remove ada`",
            "ada may still have access in cells that did not respond (a, b); they catch up once they are reachable",
        ];
        assert_eq!(remaining_access(&ada, &response), expected);
    }

    #[test]
    fn restoring_everywhere_also_undoes_removals_from_single_tenants() {
        let user = |(name, tenant, removed_at_ms): (&str, &str, u64)| v1::KnownUser {
            name: name.to_owned(),
            tenant: tenant.to_owned(),
            removed_at_ms,
            ..v1::KnownUser::default()
        };
        let listed = [("ada", "", 1), ("ada", "blue", 0), ("ada", "red", 1), ("bob", "green", 1)].map(user);
        let (ada, red): (Name, Tenant) = ("ada".parse().unwrap(), "red".parse().unwrap());
        assert_eq!(scopes_to_restore(&ada, None, &listed), [None, Some(red.clone())]);
        assert_eq!(scopes_to_restore(&ada, Some(&red), &listed), [Some(red.clone())]);
    }
}
