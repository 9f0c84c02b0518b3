//! `dragnet dataset announce`, `pin`, `unpin` and `rollback`.

use anyhow::Result;
use dataset::{AnnounceOutcome, Announced, Rollback, VersionId};
use serde_json::json;

use super::{list::describe_key_loss, now, open};
use crate::{commands::Context, render::Styled, report::notify};

#[derive(Debug, clap::Args)]
pub struct VersionArgs {
    /// Dataset URL: file:///absolute/path or s3://bucket/path
    url: String,
    /// Version, as shown by `dragnet dataset list`
    version: VersionId,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Announces the previous version again. Servers that still have it switch without a download. The rolled-back version \
is never selected automatically again; pin it to serve it anyway.

Example:
  dragnet dataset rollback file:///srv/datasets/packages --reason 'half of the packages are missing'")]
pub struct RollbackArgs {
    /// Dataset URL: file:///absolute/path or s3://bucket/path
    url: String,
    /// Reason why the announced version is bad; it is recorded with the rollback
    #[arg(long, value_name = "TEXT", default_value = "rolled back by hand")]
    reason: String,
}

pub(super) async fn announce(args: VersionArgs, ctx: &mut Context) -> Result<()> {
    let VersionArgs { url, version } = args;
    let Announced { outcome, confirmed } = open(&url)?.announce(version).await?;
    let is_new = outcome != AnnounceOutcome::Unchanged;
    if ctx.out.is_json() {
        let mut result = json!({ "announced": version, "changed": is_new || confirmed.is_some() });
        if let Some(key_loss) = confirmed {
            result["confirmed"] = json!(key_loss);
        }
        return ctx.out.value(&result);
    }
    ctx.out.line(match confirmed {
        Some(key_loss) => format!(
            "version {version} is announced and confirmed with {}; hunts will recheck earlier files",
            describe_key_loss(key_loss)
        ),
        None if is_new => format!("version {version} is announced"),
        None => format!("version {version} is already announced"),
    })
}

pub(super) async fn pin(args: VersionArgs, ctx: &mut Context) -> Result<()> {
    let VersionArgs { url, version } = args;
    let bad = open(&url)?.pin(version).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "pinned": version, "bad": bad }));
    }
    ctx.out.line(format!("version {version} is pinned and is served regardless of announcements"))?;
    match bad {
        Some(bad) => ctx.out.styled(Styled::message(format!("warning: it is marked bad: {}", bad.reason))),
        None => Ok(()),
    }
}

pub(super) async fn unpin(url: &str, ctx: &mut Context) -> Result<()> {
    let (unpinned, target) = open(url)?.unpin().await?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "unpinned": unpinned, "target": target }));
    }
    ctx.out.line(match target {
        Some(target) => format!("version {unpinned} is no longer pinned; {target} is announced and served"),
        None => format!("version {unpinned} is no longer pinned, and nothing is announced"),
    })
}

pub(super) async fn rollback(args: RollbackArgs, ctx: &mut Context) -> Result<()> {
    let RollbackArgs { url, reason } = args;
    let Rollback { bad, announced, key_loss } = open(&url)?.rollback(&reason, now()).await?;
    if let Some(key_loss) = key_loss {
        notify(format!(
            "warning: version {announced} is unconfirmed, because it has {}; roll back again, or confirm it with \
             `dragnet dataset announce`",
            describe_key_loss(key_loss)
        ));
    }
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "bad": bad, "reason": reason, "announced": announced, "key_loss": key_loss }));
    }
    ctx.out.line(format!("version {bad} is marked bad: {reason}"))?;
    ctx.out.line(format!("version {announced} is announced"))
}
