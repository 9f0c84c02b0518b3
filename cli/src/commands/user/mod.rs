//! `dragnet user`: lists users, and removes and restores their access.

mod change;
mod names;

use anyhow::Result;
use clap::Subcommand;
use client::site::check_missing_cells;
use protocol::v1;
use serde_json::{Value, json};
use types::Tenant;

use super::Context;
use crate::render::{Align, Table, count, utc};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the users of all tenants that you administer
    #[command(after_help = "\
Lists everyone who has logged in, owns a token, appears in recent audit records or was removed. The role is the last \
one that the cluster has seen.

Examples:
  dragnet user list
  dragnet user list --this-tenant --tenant red --json | jq -r .name")]
    List(Scope),
    /// End a user's sessions and tokens, and reject their logins and certificates
    #[command(alias = "delete")]
    #[command(after_help = "\
Covers all tenants that you administer, and takes effect on all servers within seconds. A person has one name for each \
way of logging in, such as OpenID Connect and a certificate, so pass all of them. Also withdraw their access in your \
identity provider and in Kubernetes.

Exits with code 1 if some access remains.

Examples:
  dragnet user remove ada ada-example.com-3f2a9c81d07e
  dragnet user remove ada --this-tenant --tenant red")]
    Remove {
        #[command(flatten)]
        users: Users,
        /// Also remove names that the cluster has not seen, to block them in advance
        #[arg(long)]
        force: bool,
    },
    /// Let a removed user log in again
    #[command(after_help = "\
Covers all tenants that you administer. Certificates that have not expired work again. Sessions, login links and \
tokens from before the removal stay invalid.

Example:
  dragnet user restore ada")]
    Restore {
        #[command(flatten)]
        users: Users,
        /// Also restore names that `dragnet user list` does not show
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, clap::Args)]
pub struct Users {
    /// Names as `dragnet user list` shows them
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    scope: Scope,
}

#[derive(Debug, clap::Args)]
pub struct Scope {
    /// Cover only the selected tenant. Without this option, --tenant has no effect
    #[arg(long)]
    this_tenant: bool,
}

impl Scope {
    /// Returns the tenant to cover, or `None` for all that the caller administers.
    fn tenant(&self, ctx: &Context) -> Option<Tenant> {
        self.this_tenant.then(|| ctx.cluster.tenant().clone())
    }
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::List(scope) => list(&scope, ctx).await,
        Command::Remove { users, force } => Box::pin(change::remove(&users, force, ctx)).await,
        Command::Restore { users, force } => Box::pin(change::restore(&users, force, ctx)).await,
    }
}

async fn list(scope: &Scope, ctx: &mut Context) -> Result<()> {
    let v1::ListUsersResponse { users, missing_cells } = ctx.cluster.users(scope.tenant(ctx).as_ref()).await?;
    if ctx.out.is_json() {
        users.iter().try_for_each(|user| ctx.out.value(&to_json(user)))?;
    } else if !users.is_empty() {
        let (left, right) = (Align::Left, Align::Right);
        let mut table =
            Table::new(&[("name", left), ("tenant", left), ("role", left), ("tokens", right), ("removed", left)]);
        for user in &users {
            table.row(row(user));
        }
        ctx.out.line(table)?;
    } else if missing_cells.is_empty() {
        ctx.out.line("no users are known yet")?;
    }
    Ok(check_missing_cells(missing_cells)?)
}

fn row(user: &v1::KnownUser) -> [String; 5] {
    let v1::KnownUser { name, tenant, role, tokens, removed_at_ms, removed_by, .. } = user;
    let removed = if *removed_at_ms == 0 { "-".to_owned() } else { format!("{} by {removed_by}", utc(*removed_at_ms)) };
    let (tenant, role) = (non_empty(tenant).unwrap_or("(all)"), non_empty(role).unwrap_or("-"));
    [name.clone(), tenant.to_owned(), role.to_owned(), count((*tokens).into()), removed]
}

fn to_json(user: &v1::KnownUser) -> Value {
    let v1::KnownUser { name, tenant, role, tokens, removed_at_ms, removed_by, .. } = user;
    json!({
        "name": name, "tenant": non_empty(tenant), "role": non_empty(role), "tokens": tokens,
        "removed_at_ms": (*removed_at_ms > 0).then_some(removed_at_ms), "removed_by": non_empty(removed_by)
    })
}

fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_fields_are_placeholders_in_text_and_null_in_json() {
        let mut user = v1::KnownUser { name: "ada".to_owned(), tokens: 2, ..v1::KnownUser::default() };
        assert_eq!(row(&user), ["ada", "(all)", "-", "2", "-"]);
        let expected = json!({
            "name": "ada", "tenant": null, "role": null, "tokens": 2, "removed_at_ms": null, "removed_by": null
        });
        assert_eq!(to_json(&user), expected);
        (user.tenant, user.role) = ("red".to_owned(), "viewer".to_owned());
        (user.removed_at_ms, user.removed_by) = (1_000, "bob".to_owned());
        assert_eq!(row(&user), ["ada", "red", "viewer", "2", "1970-01-01 00:00:01Z by bob"]);
    }
}
