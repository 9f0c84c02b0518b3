//! `dragnet token`: manages access tokens for the HTTP API.

use std::time::Duration;

use anyhow::Result;
use auth::identity::Role;
use clap::{
    Subcommand,
    builder::{PossibleValuesParser, TypedValueParser},
};
use client::tokens::{Token, TokenSecret};
use protocol::{INGEST_ROLE, VERDICT_ROLE};
use serde_json::{Value, json};
use types::Timestamp;

use super::Context;
use crate::{
    parse::USER_ROLES,
    render::{Align, Table, eprint_line, one_line, utc},
};

/// Remaining validity below which `token list` warns: 14 days.
const EXPIRY_WARNING_MS: u64 = 14 * 24 * 60 * 60 * 1000;

/// The value of `--role`.
#[derive(Clone, Copy, Debug)]
pub enum TokenRole {
    Ingest,
    Verdict,
    User(Role),
}

fn token_role() -> impl TypedValueParser<Value = TokenRole> {
    PossibleValuesParser::new([INGEST_ROLE, VERDICT_ROLE].into_iter().chain(USER_ROLES)).try_map(|name: String| {
        match name.as_str() {
            INGEST_ROLE => Ok(TokenRole::Ingest),
            VERDICT_ROLE => Ok(TokenRole::Verdict),
            name => name.parse::<Role>().map(TokenRole::User),
        }
    })
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a token for one tenant, and print it once
    #[command(after_help = "\
Only the token goes to standard output. It cannot be shown again, because the cluster stores only its SHA-256.

A token with the role ingest can only send events and upload files, and one with the role verdict can only get \
verdicts. Analysts and higher roles can create them. No token has more rights than its owner had at their last login.

Examples:
  dragnet token create 'nightly export' --role analyst --expires 30d > token.txt
  dragnet token create 'bucket events' --role ingest --expires 365d
  dragnet token create dashboard --role viewer --json | jq -r .secret")]
    Create {
        /// A description of the token's purpose
        name: String,
        /// The token's role, which cannot be higher than yours [default: your role]
        #[arg(long, value_parser = token_role())]
        role: Option<TokenRole>,
        /// Time until the token expires, at most 366d
        #[arg(long, value_name = "DURATION", default_value = "90d", value_parser = types::parse::positive_duration)]
        expires: Duration,
    },
    /// List your tokens. Admins see all of the tenant's tokens
    #[command(after_help = "Examples:\n  dragnet token list\n  dragnet token list --json | jq -r .id")]
    List,
    /// Revoke a token
    #[command(aliases = ["remove", "delete"])]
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

async fn create(name: &str, role: Option<TokenRole>, lifetime: Duration, ctx: &mut Context) -> Result<()> {
    let (secret, token) = match role {
        Some(TokenRole::Ingest) => ctx.cluster.create_ingest_token(name, lifetime).await?,
        Some(TokenRole::Verdict) => ctx.cluster.create_verdict_token(name, lifetime).await?,
        Some(TokenRole::User(role)) => ctx.cluster.create_token(name, Some(role), lifetime).await?,
        None => ctx.cluster.create_token(name, None, lifetime).await?,
    };
    if ctx.out.is_json() {
        let mut object = to_json(&token);
        object["secret"] = secret.expose().into();
        return ctx.out.value(&object);
    }
    let Token { id, tenant, expires_at, .. } = &token;
    let (role, expiry) = (role_text(&token), utc(expires_at.0));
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
    let now = Timestamp(service::clock::unix_millis());
    for token in tokens {
        let (role, expiry) = (role_text(&token), expiry_text(token.expires_at, now));
        table.row([token.id, one_line(&token.name), one_line(&token.owner), role, utc(token.created_at.0), expiry]);
    }
    ctx.out.line(table)
}

/// Formats a token's role, and the limit that its owner's last role puts on it.
fn role_text(token: &Token) -> String {
    let limited = token.ingest_only.then_some(INGEST_ROLE).or(token.verdict_only.then_some(VERDICT_ROLE));
    let role = limited.unwrap_or(token.role.as_str());
    match token.effective_role {
        Some(effective) if effective == token.role => role.to_owned(),
        Some(effective) if limited.is_none() => format!("{role} (limited to {effective})"),
        Some(_) | None => format!("{role} (suspended)"),
    }
}

fn expiry_text(expires_at: Timestamp, now: Timestamp) -> String {
    let note = match expires_at.0.saturating_sub(now.0) {
        0 => " (expired)",
        1..=EXPIRY_WARNING_MS => " (expires soon)",
        _ => "",
    };
    format!("{}{note}", utc(expires_at.0))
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
    let Token { tenant, id, name, owner, role, created_at, expires_at, ingest_only, verdict_only, effective_role } =
        token;
    json!({
        "tenant": tenant.to_string(), "id": id, "name": name, "owner": owner, "role": role.as_str(),
        "created_at_ms": created_at.0, "expires_at_ms": expires_at.0, "ingest_only": ingest_only,
        "verdict_only": verdict_only,
        "effective_role": effective_role.map(Role::as_str)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn analyst_token(ingest_only: bool, effective_role: Option<Role>) -> Token {
        Token {
            tenant: types::Tenant::default(),
            id: "3fa85f6457174562".to_owned(),
            name: "sender".to_owned(),
            owner: "ada".to_owned(),
            role: Role::Analyst,
            created_at: Timestamp(1),
            expires_at: Timestamp(2),
            ingest_only,
            verdict_only: false,
            effective_role,
        }
    }

    #[test]
    fn role_shows_what_the_token_can_do() {
        for (ingest_only, effective_role, expected) in [
            (false, Some(Role::Analyst), "analyst"),
            (false, Some(Role::Viewer), "analyst (limited to viewer)"),
            (false, None, "analyst (suspended)"),
            (true, Some(Role::Analyst), "ingest"),
            (true, Some(Role::Viewer), "ingest (suspended)"),
        ] {
            assert_eq!(role_text(&analyst_token(ingest_only, effective_role)), expected);
        }
    }

    #[test]
    fn ingest_token_is_an_analyst_token_in_json() {
        let expected = json!({
            "tenant": "default", "id": "3fa85f6457174562", "name": "sender", "owner": "ada", "role": "analyst",
            "created_at_ms": 1, "expires_at_ms": 2, "ingest_only": true, "verdict_only": false, "effective_role": null
        });
        assert_eq!(to_json(&analyst_token(true, None)), expected);
    }

    #[test]
    fn expiry_is_flagged_for_the_last_14_days() {
        let expires_at = Timestamp(EXPIRY_WARNING_MS + 1_000);
        let text = |now| expiry_text(expires_at, Timestamp(now));
        assert_eq!(text(999), "1970-01-15 00:00:01Z");
        assert_eq!(text(1_000), "1970-01-15 00:00:01Z (expires soon)");
        assert_eq!(text(u64::MAX), "1970-01-15 00:00:01Z (expired)");
    }
}
