//! `dragnet report`: answers whether, where and since when the indicators of a threat report were seen.

mod add;
mod dismiss;
mod excerpts;
mod show;

use anyhow::Result;
use client::coverage::Verdict;
use reports::{Extent, Grade, ReportExportFormat, ReportPlace, ReportSummary};
use serde_json::json;
use types::{MEMBER_SEPARATOR, Name};

use super::Context;
use crate::render::{Align, Table, count, one_line, plural, utc};

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Hunt for the indicators in a report, and print the affected hosts
    #[command(alias = "check")]
    Add(add::Args),
    /// List the reports
    #[command(after_help = "Example:\n  dragnet report list --json | jq -r .name")]
    List,
    /// Print a report's current answer
    #[command(after_help = "Exits with 4 if the answer is unknown for any indicator, and otherwise with 0.\n\n\
        Example:\n  dragnet report show report-moth-1a2b3c4d")]
    Show {
        /// Name of the report
        name: Name,
        #[command(flatten)]
        output: show::Args,
    },
    /// Search the files that arrived since a report's last search, and print the answer
    #[command(after_help = "Example:\n  dragnet report refresh report-moth-1a2b3c4d")]
    Refresh {
        /// Name of the report
        name: Name,
        #[command(flatten)]
        output: show::Args,
    },
    /// Write a report's answer with all places as CSV or JSON
    #[command(after_help = "Example:\n  dragnet report export report-moth-1a2b3c4d --format csv > moth.csv")]
    Export {
        /// Name of the report
        name: Name,
        /// File format [default: csv, or json with --json]
        #[arg(long, value_enum)]
        format: Option<Format>,
    },
    /// Mark an indicator, or one of its hits, as harmless
    Dismiss(dismiss::Args),
    /// Keep a report active: check new files, send alerts, and list its findings with all others
    #[command(after_help = "Example:\n  dragnet report activate report-moth-1a2b3c4d")]
    Activate {
        /// Name of the report
        name: Name,
        /// Also alert on possible hits, and list them in the inbox
        #[arg(long)]
        alert_on_possible: bool,
    },
    /// Stop checking new files. The report and its findings stay
    #[command(after_help = "Example:\n  dragnet report deactivate report-moth-1a2b3c4d")]
    Deactivate {
        /// Name of the report
        name: Name,
    },
    /// Remove a report with its findings. Those that are in progress, assigned or have a note stay open
    #[command(alias = "delete", after_help = "Example:\n  dragnet report remove report-moth-1a2b3c4d")]
    Remove {
        /// Name of the report
        name: Name,
    },
}

impl Command {
    pub fn needs_cluster(&self) -> bool {
        !matches!(self, Self::Add(args) if args.dry_run)
    }
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Format {
    Csv,
    Json,
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Add(args) => Box::pin(add::run(args, ctx)).await,
        Command::List => list(ctx).await,
        Command::Show { name, output } => Box::pin(show::run(&name, show::Pass::Current, output, ctx)).await,
        Command::Refresh { name, output } => {
            reports::refresh(&ctx.cluster, &name).await?;
            Box::pin(show::run(&name, show::Pass::Refresh, output, ctx)).await
        }
        Command::Export { name, format } => Box::pin(export(&name, format, ctx)).await,
        Command::Dismiss(args) => Box::pin(dismiss::run(args, ctx)).await,
        Command::Activate { name, alert_on_possible } => {
            let report = Box::pin(reports::activate(&ctx.cluster, &name, alert_on_possible)).await?;
            print_change(&report, "is active: it checks new files and sends alerts", ctx)
        }
        Command::Deactivate { name } => {
            let report = reports::deactivate(&ctx.cluster, &name).await?;
            print_change(&report, "is inactive: it checks no new files", ctx)
        }
        Command::Remove { name } => {
            reports::delete(&ctx.cluster, &name).await?;
            match ctx.out.is_json() {
                true => ctx.out.value(&json!({ "name": name, "removed": true })),
                false => ctx.out.line(format!(
                    "removed {name} and its findings, except those in progress, assigned or with a note"
                )),
            }
        }
    }
}

/// Returns whether an argument names an indicator, in any case and also in defanged form.
fn is_named(indicator: &str, argument: &str) -> bool {
    indicator == argument || indicator.to_lowercase() == indicators::refang(argument).to_lowercase()
}

fn full_path(place: &ReportPlace) -> String {
    [std::slice::from_ref(&place.path), place.member.as_slice()].concat().join(MEMBER_SEPARATOR)
}

fn print_change(report: &ReportSummary, state: &str, ctx: &mut Context) -> Result<()> {
    if ctx.out.is_json() { ctx.out.object(report) } else { ctx.out.line(format!("{} {state}", report.name)) }
}

async fn list(ctx: &mut Context) -> Result<()> {
    let all = reports::list(&ctx.cluster).await?;
    if ctx.out.is_json() {
        return all.iter().try_for_each(|report| ctx.out.object(report));
    }
    if all.is_empty() {
        return ctx.out.line("no reports; to add one: dragnet report add FILE");
    }
    let left = Align::Left;
    let mut table = Table::new(&[
        ("name", left),
        ("state", left),
        ("verdict", left),
        ("indicators", Align::Right),
        ("created", left),
        ("by", left),
        ("title", left),
    ]);
    for report in all {
        let verdict = describe_verdict(&report);
        let ReportSummary { name, title, created_at, created_by, indicators, active, .. } = report;
        let state = if active { "active" } else { "inactive" }.to_owned();
        let (indicators, created) = (count(indicators.into()), utc(created_at.0));
        table.row([name.to_string(), state, verdict, indicators, created, one_line(&created_by), one_line(&title)]);
    }
    ctx.out.styled(table)
}

fn describe_verdict(report: &ReportSummary) -> String {
    match (report.grade, report.affected_hosts) {
        (Some(Grade::Strong), Some(hosts @ 1..)) => format!("{} affected", plural(hosts, "host")),
        (Some(grade @ (Grade::Possible | Grade::Dismissed)), _) => grade.name().to_owned(),
        (Some(Grade::Strong) | None, _) => report.verdict.map_or("-", Verdict::text).to_owned(),
    }
}

async fn export(name: &Name, format: Option<Format>, ctx: &mut Context) -> Result<()> {
    let answer = reports::answer(&ctx.cluster, name, Extent { max_places: 0, is_bounded: false }).await?;
    match format.unwrap_or(if ctx.out.is_json() { Format::Json } else { Format::Csv }) {
        Format::Csv => ctx.out.raw(ReportExportFormat::Csv.render(&answer).as_bytes()),
        Format::Json => ctx.out.json(ReportExportFormat::Json.render(&answer).trim_end()),
    }
}
