//! `dragnet report add`: reads a report, applies the user's choices, and starts its search.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use reports::{LIMITS, NewReport, ReportDraft, ReportIndicator};
use scanner::document;
use tokio::task::spawn_blocking;
use types::Name;

use super::show;
use crate::{
    commands::Context,
    render::{Align, Table, one_line, plural},
    report::{UsageError, notify},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reads the hashes, domains, IP addresses, URLs, file names and YARA rules in text, CSV, XLSX, PDF, HTML, e-mail, STIX 2 \
or MISP JSON, up to 10,000 in total. Indicators that would match everywhere are left out, and listed.

Each indicator is seen, not seen or unknown. Hashes and file names are looked up, also in deleted files. Text and YARA \
rules share one pass over the files, which obeys the read budget. The report sends no alerts until you activate it. \
Adding the same report again searches only the files that have arrived since.

Exits with 4 if the answer is unknown for any indicator, and otherwise with 0.

Examples:
  dragnet report add advisory.pdf
  dragnet report add advisory.pdf --dry-run
  dragnet report add iocs.csv --include 10.20.0.5 --exclude cdn.example.com
  cat iocs.txt | dragnet report add - --json | jq -r '.host.name // empty'")]
pub struct Args {
    /// The report, or - for standard input
    file: PathBuf,
    /// Title [default: the document's title, or the file's name]
    #[arg(long, value_name = "TEXT")]
    title: Option<String>,
    /// Hunt for this indicator, although it is left out by default. May be repeated
    #[arg(long, value_name = "VALUE")]
    include: Vec<String>,
    /// Leave out this indicator, or the YARA rule of this name. May be repeated
    #[arg(long, value_name = "VALUE")]
    exclude: Vec<String>,
    /// Search only this corpus. May be repeated [default: all corpora]
    #[arg(long = "corpus", value_name = "NAME")]
    corpora: Vec<Name>,
    /// Only list the indicators, and those that would be left out
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    output: show::Args,
}

pub(super) async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { file, title, include, exclude, corpora, dry_run, output } = args;
    let mut draft = spawn_blocking(move || read(&file)).await??;
    choose(&mut draft.indicators, &include, None)?;
    choose(&mut draft.indicators, &exclude, Some("left out with --exclude"))?;
    draft.title = title.unwrap_or(draft.title);
    if dry_run {
        return print_draft(&draft, ctx);
    }
    let ReportDraft { title, format, indicators, notes } = draft;
    if !indicators.iter().any(ReportIndicator::is_hunted) {
        show::notify_excluded(&indicators);
    }
    let prepared = spawn_blocking(move || reports::prepare(NewReport { title, indicators, notes, corpora })).await??;
    let report = reports::create(&ctx.cluster, prepared).await?;
    notify(format!("{}: {} from {format}", report.name, plural(report.indicators.into(), "indicator")));
    show::run(&report.name, output, ctx).await
}

fn read(path: &Path) -> Result<ReportDraft> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let document = match is_stdin {
        true => document::read_from(&name, io::stdin(), LIMITS)?,
        false => {
            document::read_from(&name, File::open(path).with_context(|| format!("failed to open {name}"))?, LIMITS)?
        }
    };
    let file_name = path.file_name().filter(|_| !is_stdin).map(|name| name.to_string_lossy());
    ReportDraft::new(&document, file_name.as_deref()).with_context(|| format!("failed to read {name}"))
}

/// Sets the reason for leaving out each of the indicators that `values` name, also in defanged form.
fn choose(all: &mut [ReportIndicator], values: &[String], excluded: Option<&str>) -> Result<()> {
    for value in values {
        let wanted = indicators::refang(value).to_lowercase();
        let mut named = all.iter_mut().filter(|it| it.name().to_lowercase() == wanted).peekable();
        if named.peek().is_none() {
            return Err(UsageError(format!("the report has no indicator {value:?}; --dry-run lists them")).into());
        }
        named.for_each(|indicator| indicator.excluded = excluded.map(str::to_owned));
    }
    Ok(())
}

fn print_draft(draft: &ReportDraft, ctx: &mut Context) -> Result<()> {
    if ctx.out.is_json() {
        return ctx.out.object(draft);
    }
    let mut table = Table::new(&["kind", "indicator", "label", "left out"].map(|name| (name, Align::Left)));
    for indicator in &draft.indicators {
        let excluded = indicator.excluded.as_deref().unwrap_or_default();
        table.row([indicator.kind.name(), indicator.name(), &indicator.label, excluded].map(one_line));
    }
    ctx.out.line(table)?;
    ctx.out.flush()?;
    draft.notes.iter().for_each(|note| notify(format!("note: {}", one_line(note))));
    Ok(())
}
