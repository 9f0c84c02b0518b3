//! `dragnet host`: lists hosts with their findings and their coverage.

use anyhow::Result;
use clap::Subcommand;
use client::hosts::{Host, HostDetail, HostFiles, HostList, HostStatus};
use reports::{SightingQuery, Sightings};
use serde_json::json;

use super::{Context, file::sightings};
use crate::{
    render::{
        Align, Out, Styled, Table, Tone, count,
        coverage::{EXIT_UNKNOWN, describe_skipped, warn},
        one_line, plural, shell_quote, utc,
    },
    report::{CheckFailed, notify},
};

const NO_PATTERN: &str =
    "no corpus has a host pattern; set one with `dragnet corpus set NAME --host-pattern '{host}/'`";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the hosts with their findings and coverage, most urgent first
    #[command(after_help = "\
A corpus's --host-pattern says which part of a path names the host. Exits with 4 if there is no host, if a corpus \
is not fully listed, or if a host is incomplete.

Examples:
  dragnet corpus set fleet --host-pattern 'collections/*/{host}/'
  dragnet host list
  dragnet host list --json | jq -r '.host | select(.findings.open > 0) | .name'")]
    List {
        /// List only hosts whose name contains this text, ignoring case
        #[arg(long, value_name = "TEXT")]
        contains: Option<String>,
    },
    /// Show a host's findings, the hits of reports, and which of its files were not scanned
    #[command(after_help = "\
Exits with 4 if the host is unknown or incomplete.

Examples:
  dragnet host show WS-01
  dragnet findings --host WS-01")]
    Show {
        /// The host's name, as `dragnet host list` prints it
        name: String,
    },
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    let only = if let Command::Show { name } = &command { Some(name.as_str()) } else { None };
    let mut survey = ctx.cluster.survey_hosts(only, false).await?;
    ctx.cluster.add_host_reports(&mut survey).await;
    let findings = ctx.cluster.findings_by_host(&survey).await?;
    match command {
        Command::List { contains } => {
            print_list(&survey.list(&findings, &contains.unwrap_or_default(), usize::MAX), &mut ctx.out)
        }
        Command::Show { name } => {
            let detail = survey.detail(&findings);
            let hits = if ctx.out.is_json() || detail.host.reports.is_empty() {
                Sightings { items: Vec::new(), total: 0, notes: detail.report_notes.clone() }
            } else {
                reports::sightings(&ctx.cluster, &SightingQuery::Host(name)).await?
            };
            print_detail(&detail, &hits, &mut ctx.out)
        }
    }
}

fn print_list(list: &HostList, out: &mut Out) -> Result<()> {
    let HostList {
        items,
        total,
        files_without_host,
        findings_without_host,
        corpora_without_pattern,
        has_patterns,
        gaps,
        report_notes,
    } = list;
    if out.is_json() {
        items.iter().try_for_each(|host| out.value(&json!({ "host": host })))?;
        let summary = json!({
            "hosts": total, "files_without_host": files_without_host, "findings_without_host": findings_without_host,
            "corpora_without_pattern": corpora_without_pattern, "has_patterns": has_patterns, "gaps": gaps,
            "report_notes": report_notes
        });
        out.value(&json!({ "summary": summary }))?;
    } else if *has_patterns {
        if !items.is_empty() {
            out.styled(table(items))?;
        }
        out.flush()?;
        notify(one_line(&gaps.summarize(headline(list), None)));
        sightings::print_notes(report_notes);
        note_other_corpora(corpora_without_pattern);
    }
    warn(gaps);
    let incomplete = items.iter().filter(|host| host.status == HostStatus::Incomplete).count() as u64;
    match (has_patterns, total, incomplete) {
        (false, ..) => unknown(NO_PATTERN.to_owned()),
        (true, 0, _) => unknown("no host was found; `dragnet corpus show NAME` prints the host pattern".to_owned()),
        (true, _, 0) if gaps.open_gaps().next().is_some() => unknown("the list of hosts may be incomplete".to_owned()),
        (true, _, 0) => Ok(()),
        (true, ..) => {
            unknown(format!("incomplete for {}; `dragnet host show NAME` says why", plural(incomplete, "host")))
        }
    }
}

fn headline(list: &HostList) -> String {
    let open = list.items.iter().filter(|host| host.status == HostStatus::OpenFindings).count() as u64;
    let mut line = format!("{}, {} with open findings", plural(list.total, "host"), count(open));
    let affected = list.items.iter().filter(|host| host.is_affected()).count() as u64;
    if affected > 0 {
        line += &format!(", {} affected according to reports", count(affected));
    }
    if list.files_without_host + list.findings_without_host > 0 {
        let (files, findings) =
            (plural(list.files_without_host, "file"), plural(list.findings_without_host, "finding"));
        line += &format!("; {files} and {findings} without a host");
    }
    line
}

fn status_text(host: &Host) -> String {
    if host.is_affected() { "affected" } else { host.status.text() }.to_owned()
}

fn table(hosts: &[Host]) -> Table {
    let (left, right) = (Align::Left, Align::Right);
    let mut table = Table::new(&[
        ("host", left),
        ("status", left),
        ("severity", left),
        ("open", right),
        ("findings", right),
        ("files", right),
        ("pending", right),
        ("unscanned", right),
        ("first matched", left),
    ]);
    for host in hosts {
        let Host { name, files, findings, .. } = host;
        table.row([
            name.clone(),
            status_text(host),
            findings.severity_level.map_or_else(String::new, |level| level.to_string()),
            count(findings.open),
            count(findings.total),
            count(files.total),
            count(files.pending),
            count(files.unscanned),
            findings.first_matched.map_or_else(String::new, |time| utc(time.0)),
        ]);
    }
    table
}

fn print_detail(detail: &HostDetail, hits: &Sightings, out: &mut Out) -> Result<()> {
    let host = &detail.host;
    if out.is_json() {
        out.object(detail)?;
    } else {
        describe(detail).into_iter().try_for_each(|line| out.styled(line))?;
        for line in describe_skipped(&host.skipped) {
            out.line(line)?;
        }
        sightings::print(hits, out)?;
        if let Some(name) = shell_quote(&host.name).filter(|_| host.findings.total > 0) {
            notify(format!("`dragnet findings --gone --host={name}` lists the findings"));
        }
        note_other_corpora(&detail.corpora_without_pattern);
    }
    warn(&detail.gaps);
    match host.status {
        HostStatus::Unknown | HostStatus::Incomplete if host.is_affected() => {
            unknown(format!("host {} is affected, and its findings may be incomplete", host.name))
        }
        HostStatus::Unknown if !detail.has_patterns => unknown(NO_PATTERN.to_owned()),
        HostStatus::Unknown => unknown(format!("host {} is unknown; `dragnet host list` prints the names", host.name)),
        HostStatus::Incomplete => unknown(format!("it is unknown whether host {} is clean", host.name)),
        HostStatus::OpenFindings | HostStatus::NoOpenFindings | HostStatus::Clean => Ok(()),
    }
}

fn describe(detail: &HostDetail) -> Vec<Styled> {
    let Host { name, corpora, files, findings, reasons, causes, reports, .. } = &detail.host;
    let HostFiles { total, scanned, pending, unscanned } = *files;
    let severity = findings.severity_level.map_or_else(String::new, |level| format!(", up to {level}"));
    let [total, scanned, pending, unscanned] = [total, scanned, pending, unscanned].map(count);
    let mut rows = vec![("host", name.clone()), ("status", status_text(&detail.host))];
    rows.extend(reports.iter().map(|it| ("report", format!("{}: {} ({})", it.grade.name(), it.title, it.name))));
    rows.extend((!corpora.is_empty()).then(|| ("corpora", corpora.join(", "))));
    rows.push(("findings", format!("{} open of {}{severity}", count(findings.open), count(findings.total))));
    rows.extend(findings.first_matched.map(|time| ("first matched", utc(time.0))));
    rows.push(("files", format!("{total}: {scanned} scanned, {pending} pending, {unscanned} unscanned")));
    rows.extend((!causes.is_empty()).then(|| ("causes", causes.join(", "))));
    rows.extend(reasons.iter().map(|reason| ("incomplete", reason.clone())));
    rows.extend(
        detail.gaps.iter().filter(|gap| !reasons.contains(&gap.message)).map(|gap| ("note", gap.message.clone())),
    );
    rows.extend(
        detail
            .unscanned_files
            .iter()
            .map(|file| ("unscanned", format!("{}  {}", file.causes.first().unwrap_or(&file.reason), file.path))),
    );
    let omitted = files.unscanned.saturating_sub(detail.unscanned_files.len() as u64);
    rows.extend((omitted > 0).then(|| ("unscanned", format!("and {} more", count(omitted)))));
    let line = |(label, value): (&str, String)| {
        let tone = if label == "status" { Tone::of_state(&value) } else { None };
        Styled::from(format!("{label:<14} ")).then(Styled::new(one_line(&value), tone))
    };
    rows.into_iter().map(line).collect()
}

fn note_other_corpora(corpora: &[String]) {
    if !corpora.is_empty() {
        notify(format!("note: corpora without a host pattern are not counted: {}", corpora.join(", ")));
    }
}

fn unknown(message: String) -> Result<()> {
    Err(CheckFailed { exit_code: EXIT_UNKNOWN, message }.into())
}
