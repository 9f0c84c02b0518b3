//! `dragnet feeds`: keeps rulesets up to date with git repositories and URLs.

mod add;
mod download;
mod held;
pub(super) mod local;
mod poll;
pub(super) mod public;
mod show;

use anyhow::Result;
use clap::Subcommand;
use client::names::has_name;
use protocol::v1::RulesetState;
use serde_json::json;
use types::Name;

use super::{Context, rules::close_command};
use crate::render::{one_line, shell_quote};

/// Number of digits of a revision that tables and messages show.
const SHORT_REVISION_CHARS: usize = 12;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Make a ruleset follow a public feed, a git repository or a URL, or replace a feed's settings
    Add(Box<add::Args>),
    /// List feeds and their states
    #[command(after_help = "Examples:\n  dragnet feeds list\n  dragnet feeds list --json | jq -r .state")]
    List,
    /// Show a feed's settings, what it read and skipped, and why an update was not applied
    #[command(after_help = "Example:\n  dragnet feeds show public")]
    Show {
        /// Name of the ruleset
        name: Name,
    },
    /// Check a feed for an update now
    #[command(after_help = "\
Also checks a held or rejected revision again. Exits with 1 unless the ruleset then has the newest revision.

Example:
  dragnet feeds poll public")]
    Poll {
        /// Name of the ruleset
        name: Name,
    },
    /// Show the changes in an update that is held for review
    #[command(after_help = "\
Prints a unified diff from the ruleset's current version to the held revision. `dragnet feeds show` lists the rules \
that caused the hold, and the files that they matched or would lose.

Example:
  dragnet feeds diff public | less")]
    Diff {
        /// Name of the ruleset
        name: Name,
    },
    /// Apply an update that is held for review
    Accept(held::Accept),
    /// Allow the cluster to contact a feed's source (admins only)
    #[command(after_help = "\
A feed can reach internal addresses, so review it with `dragnet feeds show` first. The command fails if the feed's \
source has changed.

Example:
  dragnet feeds approve public 'https://git.example.com/rules.git#main:yara'")]
    Approve {
        /// Name of the ruleset
        name: Name,
        /// The source that `dragnet feeds show` prints
        source: String,
    },
    /// Stop updating a ruleset; its current version keeps running
    #[command(alias = "delete")]
    #[command(after_help = "Example:\n  dragnet feeds remove public")]
    Remove {
        /// Name of the ruleset
        name: Name,
    },
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Add(args) => Box::pin(add::run(*args, ctx)).await,
        Command::List => show::list(ctx).await,
        Command::Show { name } => show::one(&name, ctx).await,
        Command::Poll { name } => poll::run(&name, ctx).await,
        Command::Diff { name } => Box::pin(held::diff(&name, ctx)).await,
        Command::Accept(args) => Box::pin(held::accept(args, ctx)).await,
        Command::Approve { name, source } => approve(&name, &source, ctx).await,
        Command::Remove { name } => remove(&name, ctx).await,
    }
}

/// Abbreviates a commit ID or a SHA-256.
pub(super) fn short_revision(revision: &str) -> String {
    one_line(revision.get(..SHORT_REVISION_CHARS).unwrap_or(revision))
}

async fn approve(name: &Name, source: &str, ctx: &mut Context) -> Result<()> {
    let feed = ctx.cluster.approve_feed(name, source).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&show::to_json(&feed));
    }
    ctx.out.line(format!("approved {} for ruleset {name}", one_line(&feed.source)))
}

fn approve_command(name: &Name, source: &str) -> String {
    format!("dragnet feeds approve {name} {}", shell_quote(source).unwrap_or_else(|| "SOURCE".to_owned()))
}

async fn remove(name: &Name, ctx: &mut Context) -> Result<()> {
    let removed = ctx.cluster.delete_feed(name).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "ruleset": name, "removed": removed }));
    }
    if !removed {
        return ctx.out.line(format!("{name} has no feed; nothing changed"));
    }
    let rulesets = ctx.cluster.rulesets().await?;
    let Some(ruleset) = rulesets.iter().find(|ruleset| has_name(ruleset.key.as_ref(), name.as_str())) else {
        // The feed never delivered rules.
        return ctx.out.line(format!("removed the feed of {name}"));
    };
    let effect = if ruleset.state() == RulesetState::Active {
        "the ruleset keeps running, and its findings stay open"
    } else {
        "the ruleset and its findings are unchanged"
    };
    ctx.out.line(format!("removed the feed of {name}; {effect}"))?;
    let command = close_command(name, ctx.cluster.tenant());
    ctx.out.line(format!("to retire it and close its untouched findings: {command}"))
}
