//! `dragnet cluster share`: tenants' fair-share weights and job quotas.

use anyhow::{Result, bail};
use protocol::v1;
use serde::Serialize;
use types::Tenant;

use super::{REQUEST_TIMEOUT, call_leader};
use crate::{
    commands::Context,
    render::{Align, Table, count},
    report::notify,
};

const DEFAULT_WEIGHT: u32 = 100;

/// One tenant, as `--json` prints it.
#[derive(Debug, Serialize)]
struct Row<'a> {
    tenant: &'a str,
    weight: u32,
    /// Maximum number of concurrently scanned segments.
    most_jobs: Option<u32>,
    /// Number of segments being scanned now.
    jobs: u64,
}

/// Applies the given weight and quota, then prints the tenant's share. Prints all shares if no tenant is given.
pub(super) async fn run(
    ctx: &mut Context,
    tenant: Option<Tenant>,
    weight: Option<u32>,
    max_jobs: Option<u32>,
) -> Result<()> {
    let mut shares = fetch_shares(ctx).await?;
    if let Some(tenant) = tenant {
        let name = tenant.to_string();
        let existing = shares.into_iter().find(|share| share.tenant == name);
        let is_change = weight.is_some() || max_jobs.is_some();
        if existing.is_none() && !is_change {
            bail!("tenant {name} has no corpora and no configured share");
        }
        let mut share = existing.unwrap_or(v1::Share { tenant: name, weight: DEFAULT_WEIGHT, most_jobs: 0, jobs: 0 });
        share.weight = weight.unwrap_or(share.weight);
        share.most_jobs = max_jobs.unwrap_or(share.most_jobs);
        if is_change {
            set(ctx, share.clone()).await?;
        }
        shares = vec![share];
    }
    show(ctx, &shares)
}

async fn fetch_shares(ctx: &Context) -> Result<Vec<v1::Share>> {
    Ok(call_leader(ctx, "list the tenants' shares", REQUEST_TIMEOUT, v1::ListSharesRequest {}).await?.shares)
}

async fn set(ctx: &Context, share: v1::Share) -> Result<()> {
    let operation = format!("change the share of tenant {}", share.tenant);
    let request = v1::SetShareRequest { share: Some(share.clone()) };
    let response = call_leader(ctx, &operation, REQUEST_TIMEOUT, request).await?;
    if response.tenant_is_empty {
        notify(format!("note: tenant {} has no corpora or rulesets yet; check the name", share.tenant));
    }
    Ok(())
}

fn show(ctx: &mut Context, shares: &[v1::Share]) -> Result<()> {
    let rows = shares.iter().map(|share| Row {
        tenant: &share.tenant,
        weight: share.weight,
        most_jobs: Some(share.most_jobs).filter(|max| *max > 0),
        jobs: share.jobs,
    });
    if ctx.out.is_json() {
        return rows.into_iter().try_for_each(|row| ctx.out.object(&row));
    }
    let right = Align::Right;
    let mut table = Table::new(&[("tenant", Align::Left), ("weight", right), ("jobs", right), ("max jobs", right)]);
    for Row { tenant, weight, most_jobs, jobs } in rows {
        let max = most_jobs.map_or("-".to_owned(), |max| count(u64::from(max)));
        table.row([tenant.to_owned(), weight.to_string(), count(jobs), max]);
    }
    ctx.out.line(table)
}
