//! `dragnet token`: manages access tokens for the HTTP API.

use std::time::Duration;

use anyhow::Result;
use auth::identity::Role;
use clap::{
    Subcommand,
    builder::{PossibleValuesParser, TypedValueParser as _},
};
use client::tokens::{Token, TokenSecret};
use serde_json::{Value, json};

use super::Context;
use crate::render::{Align, Table, eprint_line, one_line, utc};

const ROLES: [&str; 4] = ["viewer", "analyst", "curator", "admin"];

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a token for one tenant, and print it once
    #[command(after_help = "\
Only the token goes to standard output. It cannot be shown again, because the cluster stores only its SHA-256.

Examples:
  dragnet token create 'nightly export' --role analyst --expires 30d > token.txt
  dragnet token create dashboard --role viewer --json | jq -r .secret")]
    Create {
        /// A description of the token's purpose
        name: String,
        /// The token's role, which cannot be higher than yours [default: your role]
        #[arg(long, value_parser = PossibleValuesParser::new(ROLES).try_map(|role| role.parse::<Role>()))]
        role: Option<Role>,
        /// Time until the token expires, at most 366d
        #[arg(long, value_name = "DURATION", default_value = "90d", value_parser = types::parse::positive_duration)]
        expires: Duration,
    },
    /// List your tokens. Admins see all of the tenant's tokens
    #[command(after_help = "Examples:\n  dragnet token list\n  dragnet token list --json | jq -r .id")]
    List,
    /// Revoke a token
    #[command(after_help = "\
An admin can revoke any token of the tenant. Web servers reject the token within 2 seconds.

Example:
  dragnet token revoke 3fa85f6457174562")]
    Revoke {
        /// The ID that `dragnet token list` shows, or the token itself
        id: String,
    },
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Create { name, role, expires } => create(&name, role, expires, ctx).await,
        Command::List => list(ctx).await,
        Command::Revoke { id } => revoke(id, ctx).await,
    }
}

async fn create(name: &str, role: Option<Role>, lifetime: Duration, ctx: &mut Context) -> Result<()> {
    let (secret, token) = ctx.cluster.create_token(name, role, lifetime).await?;
    if ctx.out.is_json() {
        let mut object = to_json(&token);
        object["secret"] = secret.expose().into();
        return ctx.out.value(&object);
    }
    let Token { id, role, tenant, expires_at, .. } = token;
    let expiry = utc(expires_at.0);
    eprint_line(format!("created token {id} ({role} of tenant {tenant}, until {expiry}); it is shown only once"));
    ctx.out.line(secret.expose())
}

async fn list(ctx: &mut Context) -> Result<()> {
    let tokens = ctx.cluster.tokens().await?;
    if ctx.out.is_json() {
        return tokens.iter().try_for_each(|token| ctx.out.value(&to_json(token)));
    }
    if tokens.is_empty() {
        return ctx.out.line("no tokens; create one with `dragnet token create NAME`");
    }
    let mut table = Table::new(&["id", "name", "owner", "role", "created", "expires"].map(|it| (it, Align::Left)));
    for Token { tenant: _, id, name, owner, role, created_at, expires_at } in tokens {
        table.row([id, one_line(&name), one_line(&owner), role.to_string(), utc(created_at.0), utc(expires_at.0)]);
    }
    ctx.out.line(table)
}

async fn revoke(id_or_secret: String, ctx: &mut Context) -> Result<()> {
    let id = id_or_secret.parse::<TokenSecret>().map_or(id_or_secret, |secret| secret.id());
    ctx.cluster.revoke_token(&id).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "id": id, "revoked": true }));
    }
    ctx.out.line(format!("revoked token {id}"))
}

fn to_json(token: &Token) -> Value {
    let Token { tenant, id, name, owner, role, created_at, expires_at } = token;
    json!({
        "tenant": tenant.to_string(), "id": id, "name": name, "owner": owner, "role": role.as_str(),
        "created_at_ms": created_at.0, "expires_at_ms": expires_at.0
    })
}
