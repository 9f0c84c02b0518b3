//! `dragnet sql`: runs SELECT queries over the cluster's current state.

mod command;
mod print;
mod shell;
mod terms;

use std::{
    ops::ControlFlow,
    sync::{Arc, OnceLock},
};

use anyhow::Result;
use client::{hints::Term, site::check_missing_cells};
use sql::{Query, Scope};

use self::{command::Command, print::Format};
use super::{Context, hints};
use crate::{
    dirs,
    render::{one_line, plural},
    report::{UsageError, notify},
    signals::Interrupt,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The tables are tenants, corpora, segments, rulesets, versions, hunts, leases, sessions, exceptions, members, \
findings and partly_scanned; .tables lists their columns, and .help lists the commands. A query sees a consistent \
snapshot, and the output shows its Raft log index; partly_scanned is read just after it. Any SQLite SELECT works. \
Without a query, a shell opens, or queries that end with a semicolon are read from standard input.

Through a router, --all-tenants reads one snapshot per tenant, and IDs are unique only within a tenant. If a cell does \
not respond, the rows of the other cells are printed and the exit code is 1.

Examples:
  dragnet sql .tables
  dragnet sql 'select corpus, ruleset, pending_files from hunts where pending_files > 0'
  dragnet sql 'select rule, count(*) as n from findings group by rule order by n desc limit 10'
  dragnet sql --csv 'select * from exceptions' > exceptions.csv
  dragnet sql --json 'select worker, count(*) as jobs from leases group by worker'")]
pub struct Args {
    /// A SELECT statement; omit it to open an interactive shell
    query: Option<String>,
    /// Print CSV, with text cells escaped so that spreadsheets do not evaluate them
    #[arg(long)]
    csv: bool,
    /// Query all tenants instead of only --tenant
    #[arg(long)]
    all_tenants: bool,
    /// Do not read or update the local index that speeds up conditions on findings
    #[arg(long)]
    no_cache: bool,
}

/// Options that apply to every query.
struct Options {
    format: Format,
    scope: Scope,
    no_cache: bool,
}

pub async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { query, csv, all_tenants, no_cache } = args;
    let format = match (csv, ctx.out.is_json()) {
        (true, true) => return Err(UsageError("choose one of --csv and --json".to_owned()).into()),
        (true, false) => Format::Csv,
        (false, true) => Format::Json,
        (false, false) => Format::Table,
    };
    let options = Options { format, scope: if all_tenants { Scope::AllTenants } else { Scope::Tenant }, no_cache };
    match query {
        Some(query) => execute(&query, &options, None, ctx).await.map(drop),
        None => shell::run(&options, ctx).await,
    }
}

/// Runs a dot command or an SQL query. Returns `Break` if the shell should exit.
async fn execute(
    text: &str,
    options: &Options,
    interrupt: Option<Arc<Interrupt>>,
    ctx: &mut Context,
) -> Result<ControlFlow<()>> {
    match Command::parse(text)? {
        Command::Query => run_query(text, options, interrupt, ctx).await?,
        Command::Tables => print::tables(&sql::tables(&ctx.cluster, options.scope).await?, &mut ctx.out)?,
        Command::Schema(name) => print::schema(&sql::tables(&ctx.cluster, options.scope).await?, name, &mut ctx.out)?,
        Command::Help => print::help(options.format, &mut ctx.out)?,
        Command::Quit => return Ok(ControlFlow::Break(())),
    }
    Ok(ControlFlow::Continue(()))
}

async fn run_query(text: &str, options: &Options, interrupt: Option<Arc<Interrupt>>, ctx: &mut Context) -> Result<()> {
    let mut query = Query::load(&ctx.cluster, options.scope, text, dirs::outlines(options.no_cache)).await?;
    if let Some(reason) = &query.missing_names {
        notify(format!("warning: some files in the exceptions table have no name: {}", one_line(reason)));
    }
    // SQLite has to poll for signals, because the query blocks the only thread.
    let received = Arc::new(OnceLock::new());
    if let Some(interrupt) = interrupt {
        let received = Arc::clone(&received);
        query.stop_when(move || interrupt.try_recv().is_some_and(|signal| received.set(signal).is_ok()))?;
    }
    let rows = print::rows(&query, options.format, &mut ctx.out);
    if let Some(&interrupted) = received.get() {
        return Err(interrupted.into());
    }
    let rows = rows?;
    let mut terms = terms::of(text);
    // A count of nothing is still a row. Checking a value's form takes no request, and names belong to one tenant.
    if rows > 0 || !matches!(options.scope, Scope::Tenant) {
        terms.retain(|term| matches!(term, Term::Sha256(_) | Term::FindingId(_) | Term::OneOf { .. }));
    }
    if !terms.is_empty() {
        ctx.out.flush()?;
        hints::print(&ctx.cluster, &terms).await;
    }
    let snapshot = query.log_index.map_or("one snapshot per tenant".to_owned(), |index| format!("log index {index}"));
    match options.format {
        Format::Table => ctx.out.line(format!("\n{}, {snapshot}", plural(rows, "row")))?,
        Format::Json | Format::Csv => {
            ctx.out.flush()?;
            notify(format!("note: {snapshot}"));
        }
    }
    check_missing_cells(query.missing_cells)?;
    Ok(query.skipped.check()?)
}
