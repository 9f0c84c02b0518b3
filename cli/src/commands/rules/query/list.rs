//! `dragnet rules query list`: lists the tenant's queries.

use anyhow::Result;
use client::queries::{Query, QueryState};

use crate::{
    commands::Context,
    render::{Align, Table, count, one_line, percent, utc},
};

pub(super) async fn run(ctx: &mut Context) -> Result<()> {
    let queries = ctx.cluster.queries().await?;
    if ctx.out.is_json() {
        return queries.iter().try_for_each(|query| ctx.out.object(query));
    }
    if queries.is_empty() {
        return ctx.out.line("no queries; to start one: dragnet rules query FILE");
    }
    let (left, right) = (Align::Left, Align::Right);
    let mut table = Table::new(&[
        ("query", left),
        ("state", left),
        ("answer", left),
        ("matched files", right),
        ("searched", right),
        ("rules", right),
        ("started by", left),
        ("expires", left),
    ]);
    for Query { name, state, verdict, counts, rules, created_by, expires_at_ms, .. } in queries {
        table.row([
            name.to_string(),
            state.as_str().to_owned(),
            verdict.text().to_owned(),
            count(counts.matched_files),
            percent(counts.searched_files(), counts.files),
            count(rules.into()),
            one_line(&created_by),
            if state == QueryState::Running { "7 days after it ends".to_owned() } else { utc(expires_at_ms) },
        ]);
    }
    ctx.out.styled(table)
}
