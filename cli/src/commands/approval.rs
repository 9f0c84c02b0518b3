//! `dragnet approval`: the locations in which analysts may add corpora.

use std::{
    path::{self, Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use clap::Subcommand;
use client::site::require_all_cells;
use protocol::{Rpc, client::Error as CallError, v1};
use serde_json::json;
use tonic::Code;

use super::{Context, corpus};
use crate::render::{Align, Table, one_line, utc};

/// Request timeout. It leaves time for an election, and for the leader to ask each member which release it runs.
const TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Allow analysts to add corpora in a directory or bucket prefix, and below it
    #[command(after_help = "\
Requires the curator or admin role. The approval lasts until it is revoked. Suspended corpora in the location resume.
A curator's corpus also approves its location, for as long as the corpus exists.

Examples:
  dragnet approval add /srv/samples
  dragnet approval add s3://samples/2026 --tenant red")]
    Add {
        /// A directory, or a URL that begins with file://, s3://, gs:// or az://
        #[arg(value_name = "PATH|URL")]
        location: PathBuf,
    },
    /// List approved locations and the analysts' corpora in them
    #[command(after_help = "Examples:\n  dragnet approval list\n  dragnet approval list --json | jq -r .url")]
    List,
    /// Withdraw the approval of a location
    #[command(aliases = ["remove", "delete"])]
    #[command(after_help = "\
Requires the curator or admin role. Analysts' corpora outside all remaining approvals are suspended: they are \
no longer listed or scanned, and their findings remain. Curators' corpora are not affected.

Example:
  dragnet approval revoke /srv/samples")]
    Revoke {
        /// The location as `dragnet approval list` shows it, or its path
        #[arg(value_name = "PATH|URL")]
        location: PathBuf,
    },
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Add { location } => add(&location, ctx).await,
        Command::List => list(ctx).await,
        Command::Revoke { location } => revoke(&location, ctx).await,
    }
}

async fn add(location: &Path, ctx: &mut Context) -> Result<()> {
    let url = resolve_url(location)?;
    let request = v1::ApproveRequest { tenant: ctx.cluster.tenant().to_string(), url: url.clone() };
    let response = call(ctx, request).await;
    let v1::ApproveResponse { resumed } = response.context("failed to approve the location")?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "url": url, "approved": true, "resumed": resumed }));
    }
    ctx.out.line(format!("{} is approved for analysts of tenant {}", one_line(&url), ctx.cluster.tenant()))?;
    if !resumed.is_empty() {
        ctx.out.line(format!("resumed corpora: {}", resumed.join(", ")))?;
    }
    Ok(())
}

async fn revoke(location: &Path, ctx: &mut Context) -> Result<()> {
    // Look for an approval of the path exactly as written before resolving the path. Since it was approved, the
    // directory may have been deleted or replaced by a symbolic link.
    let literal_url = match location.to_str().filter(|text| text.contains("://")) {
        Some(url) => url.to_owned(),
        None => corpus::file_url(&path::absolute(location).context("invalid location")?)?,
    };
    let is_literal = |approval: &v1::Approval| approval.url.trim_end_matches('/') == literal_url.trim_end_matches('/');
    let url = match fetch_approvals(ctx).await?.iter().any(is_literal) {
        true => literal_url,
        false => resolve_url(location).unwrap_or(literal_url),
    };
    let request = v1::RevokeRequest { tenant: ctx.cluster.tenant().to_string(), url: url.clone() };
    let response = call(ctx, request).await;
    let v1::RevokeResponse { suspended, still_within } = response.context("failed to revoke the approval")?;
    let still_within = Some(still_within).filter(|url| !url.is_empty());
    if ctx.out.is_json() {
        let row = json!({ "url": url, "revoked": true, "suspended": suspended, "still_within": still_within });
        return ctx.out.value(&row);
    }
    ctx.out.line(format!("revoked the approval of {}", one_line(&url)))?;
    if let Some(outer) = still_within {
        ctx.out.line(format!("analysts can still use the location, because {} is approved", one_line(&outer)))?;
    }
    report_suspended(&suspended, ctx)
}

/// Prints which corpora were suspended and how to resume them. Prints nothing if `corpora` is empty.
pub(super) fn report_suspended(corpora: &[String], ctx: &mut Context) -> Result<()> {
    if corpora.is_empty() {
        return Ok(());
    }
    ctx.out.line(format!("suspended corpora of analysts: {}; `dragnet approval add` resumes them", corpora.join(", ")))
}

async fn list(ctx: &mut Context) -> Result<()> {
    let approvals = fetch_approvals(ctx).await?;
    if ctx.out.is_json() {
        return approvals.iter().try_for_each(|approval| {
            let v1::Approval { tenant, url, approved_by, approved_at_ms, corpus, used_by } = approval;
            ctx.out.value(&json!({
                "tenant": tenant, "url": url, "approved_by": approved_by, "approved_at_ms": approved_at_ms,
                "corpus": Some(corpus).filter(|name| !name.is_empty()), "used_by": used_by
            }))
        });
    }
    if approvals.is_empty() {
        return ctx.out.line("no approved locations; a curator can add one: dragnet approval add /srv/samples");
    }
    let mut table =
        Table::new(&["location", "approved by", "since", "ends with corpus", "used by"].map(|it| (it, Align::Left)));
    let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    for v1::Approval { tenant: _, url, approved_by, approved_at_ms, corpus, used_by } in approvals {
        let (url, by) = (one_line(&url), one_line(&approved_by));
        table.row([url, by, utc(approved_at_ms), or_dash(corpus), or_dash(used_by.join(", "))]);
    }
    ctx.out.line(table)
}

async fn fetch_approvals(ctx: &Context) -> Result<Vec<v1::Approval>> {
    let request = v1::ListApprovalsRequest { tenant: ctx.cluster.tenant().to_string() };
    let response = call(ctx, request).await;
    Ok(response.context("failed to list approvals")?.approvals)
}

/// Returns the URL that `dragnet corpus add` would use for the location.
fn resolve_url(location: &Path) -> Result<String> {
    corpus::bucket_url(location).map_or_else(|| corpus::file_url(&corpus::resolve_dir(location)?), Ok)
}

/// Sends a request of the `Approvals` service to the leader.
async fn call<R: Rpc>(ctx: &Context, request: R) -> Result<R::Response> {
    match ctx.cluster.send(TIMEOUT, request).await {
        Err(CallError::Rejected(status)) if status.code() == Code::Unimplemented => {
            bail!("the leader runs a release that does not support approvals; upgrade every orchestrator first")
        }
        response => Ok(require_all_cells(response?)?),
    }
}
