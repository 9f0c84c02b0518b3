//! `dragnet sql`: runs SELECT queries over the cluster's current state.
//!
//! ```text
//!  query ──► database: which tables and columns? ──► member: a frozen view of these ──► database ──► print
//! ```
//!
//! A member sends the tables, and SQLite runs the query locally. Followers are tried first. A query that reads
//! `findings` goes to the leader, because such reads are audited and only the leader writes the audit log.

mod command;
mod database;
mod member;
mod names;
mod print;
mod shell;

use std::{ops::ControlFlow, sync::Arc};

use anyhow::{Context as _, Result, bail};
use protocol::v1::{self, read_tables_response::Part};

use super::{Context, findings};
use crate::{
    render::plural,
    report::{UsageError, notify},
    signals::Interrupt,
};
use command::Command;
use database::Database;
pub(super) use member::Members;
use print::Format;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The tables are tenants, corpora, segments, rulesets, versions, hunts, leases, sessions, exceptions, members and \
findings; .tables lists their columns, and .help the other commands. A query sees a consistent snapshot, and the \
output shows its Raft log index. Any SQLite SELECT works. Without a query, a shell opens, or queries that end with a \
semicolon are read from standard input.

Examples:
  dragnet sql .tables
  dragnet sql 'select corpus, ruleset, pending_files from hunts where pending_files > 0'
  dragnet sql 'select rule, count(*) as files from findings group by rule order by files desc limit 10'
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
}

/// Options that apply to every query.
struct Options {
    format: Format,
    all_tenants: bool,
}

pub async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { query, csv, all_tenants } = args;
    let format = match (csv, ctx.out.is_json()) {
        (true, true) => return Err(UsageError("choose one of --csv and --json".to_owned()).into()),
        (true, false) => Format::Csv,
        (false, true) => Format::Json,
        (false, false) => Format::Table,
    };
    let options = Options { format, all_tenants };
    match query {
        Some(query) => execute(&query, &options, None, ctx).await.map(drop),
        None => shell::run(&options, ctx).await,
    }
}

/// Runs a command or a query. `Break` ends the shell.
async fn execute(
    text: &str,
    options: &Options,
    interrupt: Option<Arc<Interrupt>>,
    ctx: &mut Context,
) -> Result<ControlFlow<()>> {
    match Command::parse(text)? {
        Command::Query => run_query(text, options, interrupt, ctx).await?,
        Command::Tables => print::tables(&tables(options, ctx).await?, &mut ctx.out)?,
        Command::Schema(name) => print::schema(&tables(options, ctx).await?, name, &mut ctx.out)?,
        Command::Help => print::help(options.format, &mut ctx.out)?,
        Command::Quit => return Ok(ControlFlow::Break(())),
    }
    Ok(ControlFlow::Continue(()))
}

async fn tables(options: &Options, ctx: &Context) -> Result<Vec<v1::Table>> {
    let members = Members::find(&ctx.cluster).await?;
    let (head, _) = members.read(request_without_rows(&members, options, ctx)).await?;
    Ok(database::tables(head.tables))
}

fn request_without_rows(members: &Members, options: &Options, ctx: &Context) -> v1::ReadTablesRequest {
    let tenant = if options.all_tenants { String::new() } else { ctx.cluster.tenant().to_string() };
    v1::ReadTablesRequest { tenant, from_index: members.log_index, ..v1::ReadTablesRequest::default() }
}

async fn run_query(query: &str, options: &Options, interrupt: Option<Arc<Interrupt>>, ctx: &mut Context) -> Result<()> {
    let members = Members::find(&ctx.cluster).await?;
    let schema_request = request_without_rows(&members, options, ctx);
    let (head, _) = members.read(schema_request.clone()).await?;
    let mut database = Database::new(database::tables(head.tables))?;
    let reads = database.reads(query)?;
    let (mut log_index, mut skipped) = (head.log_index, findings::SkippedObjects::default());
    let tables = reads.member_tables();
    if !tables.is_empty() || reads.has("findings") {
        let request = v1::ReadTablesRequest { tables, findings: reads.has("findings"), ..schema_request };
        log_index = load_tables(&mut database, &reads, &members, request, &mut skipped, ctx).await?;
    }
    if let Some(interrupt) = interrupt {
        database.stop_at(interrupt)?;
    }
    let rows = print::rows(&mut database, query, options.format, &mut ctx.out);
    if let Some(interrupted) = database.interrupted() {
        return Err(interrupted.into());
    }
    let rows = rows?;
    let snapshot = format!("log index {log_index}");
    match options.format {
        Format::Table => ctx.out.line(format!("\n{}, {snapshot}", plural(rows, "row")))?,
        Format::Json | Format::Csv => {
            ctx.out.flush()?;
            notify(format!("note: {snapshot}"));
        }
    }
    skipped.check()
}

/// Loads the tables that the query reads. Returns the log index of the snapshot.
async fn load_tables(
    database: &mut Database,
    reads: &database::Reads,
    members: &Members,
    request: v1::ReadTablesRequest,
    skipped: &mut findings::SkippedObjects,
    ctx: &Context,
) -> Result<u64> {
    let tenant = request.tenant.clone();
    let (head, mut parts) = members.read(request).await?;
    // Drain the stream first, because fetching findings would exceed the member's timeout.
    let mut findings_objects = Vec::new();
    loop {
        match member::next_part(&mut parts).await? {
            Part::Rows(rows) => database.insert(rows)?,
            Part::Findings(object) => findings_objects.push(object),
            Part::End(v1::TablesEnd {}) => break,
            Part::Tables(_) => bail!("the member's answer is not valid"),
        }
    }
    let mut objects = findings::ObjectReader::new(&ctx.cluster);
    for object in findings_objects {
        let rows = skipped.fetch(&object, &mut objects).await;
        database.insert_findings(&rows.context("findings cannot be read")?, &object.gone, reads)?;
    }
    if reads.has_column("exceptions", "name") {
        names::fill(database, &ctx.cluster, &head.storage_url, tenant).await?;
    }
    Ok(head.log_index)
}
