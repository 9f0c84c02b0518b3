//! `dragnet tenant list`: the cells and tenants of a site.

use anyhow::Result;
use protocol::v1;
use serde_json::json;

use super::{fetch_tenants, row};
use crate::{
    commands::Context,
    render::{Align, Table, count, one_line},
};

pub(super) async fn run(ctx: &mut Context) -> Result<()> {
    let v1::ListTenantsResponse { cells, tenants } = fetch_tenants(ctx, String::new()).await?;
    if ctx.out.is_json() {
        for v1::SiteCell { name, kind, error } in &cells {
            ctx.out.value(&json!({ "cell": { "name": name, "kind": kind, "error": row::non_empty(error) } }))?;
        }
        return tenants.iter().try_for_each(|placed| {
            ctx.out.value(&json!({ "tenant": {
                "name": placed.tenant, "cell": placed.cell, "epoch": placed.epoch,
                "pinned_to": row::non_empty(&placed.pinned_to), "files": placed.files, "lost": placed.lost,
                "move": placed.r#move.as_ref().map(row::json),
            }}))
        });
    }
    ctx.out.line(cell_table(&cells))?;
    ctx.out.line("")?;
    if tenants.is_empty() {
        return ctx.out.line("no tenants; a tenant is placed on a cell when it first adds a corpus or ruleset");
    }
    ctx.out.line(tenant_table(&tenants))
}

fn cell_table(cells: &[v1::SiteCell]) -> Table {
    let mut table = Table::new(&["cell", "kind", "state"].map(|title| (title, Align::Left)));
    for v1::SiteCell { name, kind, error } in cells {
        let state = if error.is_empty() { "up".to_owned() } else { format!("unavailable: {}", one_line(error)) };
        table.row([name.clone(), kind.clone(), state]);
    }
    table
}

fn tenant_table(tenants: &[v1::PlacedTenant]) -> Table {
    let left = Align::Left;
    let mut table =
        Table::new(&[("tenant", left), ("cell", left), ("files", Align::Right), ("pinned to", left), ("move", left)]);
    for placed in tenants {
        table.row([
            placed.tenant.clone(),
            placed.cell.clone(),
            placed.files.map_or(if placed.lost { "lost" } else { "?" }.to_owned(), count),
            row::non_empty(&placed.pinned_to).unwrap_or("-").to_owned(),
            placed.r#move.as_ref().map_or("-".to_owned(), |it| format!("{} to {}: {}", it.from, it.to, row::text(it))),
        ]);
    }
    table
}
