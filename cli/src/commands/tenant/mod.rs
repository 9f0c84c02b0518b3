//! `dragnet tenant`: lists, moves, pins and resets the tenants of a site, and restricts their corpora.

mod list;
mod moves;
mod restrict;
mod row;

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, bail};
use clap::Subcommand;
use protocol::{Rpc, client::Error as CallError, v1};
use serde_json::json;
use tonic::Code;
use types::{Name, Tenant};

use super::Context;

/// Request timeout. It leaves time for the router to wait for a cell that does not respond.
const TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the site's cells, tenants and tenant moves
    #[command(after_help = "\
Examples:
  dragnet tenant list
  dragnet tenant list --json | jq -r '.tenant.name // empty'")]
    List,
    /// Move a tenant to another cell while it stays in use
    #[command(after_help = "\
Requires an admin of all tenants. The site's controller carries out the move, so it continues if this command is \
interrupted. Run the command again to follow the move, change its limits, or release its hold.

Examples:
  dragnet tenant move red --to b
  dragnet tenant move red --to b --hold --rate 10MB
  dragnet tenant move red --abort")]
    Move(moves::Args),
    /// Keep a tenant on one cell, and move it there if necessary
    #[command(after_help = "\
Requires an admin of all tenants. A pinned tenant is never moved automatically. A tenant that does not exist yet is \
created on the cell.

Example:
  dragnet tenant pin red b")]
    Pin {
        /// Name of the tenant
        name: Tenant,
        /// The cell, as `dragnet tenant list` shows it
        cell: Name,
    },
    /// Remove a tenant's pin. The tenant stays where it is
    #[command(after_help = "Example:\n  dragnet tenant unpin red")]
    Unpin {
        /// Name of the tenant
        name: Tenant,
    },
    /// Replace a lost tenant with an empty one
    #[command(after_help = "\
Requires an admin of all tenants. A tenant is lost if no cell has its state, for example because its cell was restored \
from a backup that predates the tenant. Use this command only if no backup has the tenant: afterwards, a restored copy \
is discarded. It refuses to change a tenant that is not lost.

Example:
  dragnet tenant reset red")]
    Reset {
        /// Name of the tenant
        name: Tenant,
    },
    /// Restrict a tenant's corpora to the given directories or bucket prefixes
    #[command(after_help = "\
Requires an admin of all tenants. Connect to a cluster, or to the tenant's cell. The list replaces the previous one. \
Corpora outside it are suspended, and their findings remain. In a site, `allowed_prefixes` in the site file overrides \
this command.

Examples:
  dragnet tenant restrict red s3://samples/red /srv/samples/red
  dragnet tenant restrict red --anywhere")]
    Restrict {
        /// Name of the tenant
        name: Tenant,
        /// Directories, or URLs that begin with file://, s3://, gs:// or az://
        #[arg(value_name = "PREFIX", required_unless_present = "anywhere")]
        prefixes: Vec<PathBuf>,
        /// Remove the restriction
        #[arg(long, conflicts_with = "prefixes")]
        anywhere: bool,
    },
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::List => list::run(ctx).await,
        Command::Move(args) => moves::run(args, ctx).await,
        Command::Pin { name, cell } => pin(&name, Some(&cell), ctx).await,
        Command::Unpin { name } => pin(&name, None, ctx).await,
        Command::Reset { name } => reset(&name, ctx).await,
        Command::Restrict { name, prefixes, anywhere } => {
            restrict::run(&name, (!anywhere).then_some(prefixes.as_slice()), ctx).await
        }
    }
}

async fn pin(tenant: &Tenant, cell: Option<&Name>, ctx: &mut Context) -> Result<()> {
    let request =
        v1::PinTenantRequest { tenant: tenant.to_string(), cell: cell.map(ToString::to_string).unwrap_or_default() };
    let response = call(ctx, request).await;
    response.with_context(|| format!("failed to change the pin of tenant {tenant}"))?;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "tenant": tenant, "pinned_to": cell }));
    }
    let Some(cell) = cell else { return ctx.out.line(format!("tenant {tenant} is not pinned")) };
    ctx.out.line(format!("tenant {tenant} is pinned to cell {cell}"))?;
    if fetch_tenant(ctx, tenant).await.is_ok_and(|placed| placed.cell != cell.as_str()) {
        ctx.out.line(format!("it is moving there; follow it with: dragnet tenant move {tenant} --to {cell}"))?;
    }
    Ok(())
}

async fn reset(tenant: &Tenant, ctx: &mut Context) -> Result<()> {
    let request = v1::ResetTenantRequest { tenant: tenant.to_string() };
    let response = call(ctx, request).await;
    let cell = response.with_context(|| format!("failed to reset tenant {tenant}"))?.cell;
    if ctx.out.is_json() {
        return ctx.out.value(&json!({ "tenant": tenant, "cell": cell }));
    }
    ctx.out.line(format!("tenant {tenant} is now empty on cell {cell}; add its corpora and rules again"))
}

async fn fetch_tenants(ctx: &Context, tenant: String) -> Result<v1::ListTenantsResponse> {
    let request = v1::ListTenantsRequest { tenant };
    let response = call(ctx, request).await;
    response.context("failed to list the site's tenants")
}

async fn fetch_tenant(ctx: &Context, tenant: &Tenant) -> Result<v1::PlacedTenant> {
    let mut listed = fetch_tenants(ctx, tenant.to_string()).await?;
    listed.tenants.pop().with_context(|| format!("the site has no tenant {tenant}"))
}

/// Sends a request of the `Site` service to the router.
async fn call<R: Rpc>(ctx: &Context, request: R) -> Result<R::Response> {
    match ctx.cluster.leader().send(TIMEOUT, request).await {
        Err(CallError::Rejected(status)) if status.code() == Code::Unimplemented => bail!(
            "this is a cluster or cell, not a router; set --cluster to a router's address, or start a site with \
             `dragnet up --cells 2`"
        ),
        response => Ok(response?.into_inner()),
    }
}
