//! `dragnet hunt`: lists and watches hunts.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    time::Duration,
};

use anyhow::{Result, bail};
use clap::Subcommand;
use client::{
    RuleFailures,
    datasets::{self, CheckDelay, DatasetCheck},
    eta::{EtaEstimator, HuntEta, outdated_workers},
    names::{self, key_name},
    reads::{describe_hold, waiting_reason},
    receipt::{Receipt, is_caught_up, state_name},
};
use futures::StreamExt as _;
use protocol::v1;
use serde::Serialize;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};
use types::{ArchiveTotals, Name};

use super::{Context, rescan};
use crate::{
    parse,
    render::{
        Align, HuntBars, Out, Progress, Speed, Table, archives, awaited_datasets, bytes, count, elapsed, one_line,
        percent, plural,
    },
    signals::Interrupt,
};

/// The message for an empty list of hunts.
pub(super) const NO_HUNTS: &str =
    "no hunts yet; add a corpus with `dragnet corpus add` and a ruleset with `dragnet rules push`";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List hunts, one per ruleset and corpus
    List(List),
    /// Show live progress until Ctrl-C or until the hunts have caught up
    Watch(Watch),
    /// Rescan files that already have a result, for example after fixing an error
    #[command(alias = "again")]
    Rescan(rescan::Rescan),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A hunt is one ruleset running over one corpus. After it has caught up, it scans new files as they arrive.

Examples:
  dragnet hunt list
  dragnet hunt list --all        include superseded versions
  dragnet hunt list --json | jq 'select(.pending_files > 0)'")]
pub struct List {
    /// Include hunts of superseded ruleset versions
    #[arg(long)]
    all: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  dragnet hunt watch                                        all hunts
  dragnet hunt watch webshells miners                       the hunts of two rulesets
  dragnet hunt watch --until-caught-up --timeout 10m        for scripts: exit with 0 when done")]
pub struct Watch {
    /// Rulesets to watch [default: all]
    rulesets: Vec<Name>,
    /// Exit with code 0 as soon as every file has an outcome with the current datasets, or with code 1 if only rules
    /// that need approval remain
    #[arg(long)]
    until_caught_up: bool,
    /// Exit with code 1 if the hunts have not caught up after this time
    #[arg(long, value_name = "DURATION", value_parser = parse::positive_duration)]
    timeout: Option<Duration>,
}

/// A hunt as `--json` prints it.
#[derive(Debug, Serialize)]
struct Row<'a> {
    #[serde(flatten)]
    receipt: Receipt<'a>,
    units_new: u32,
    units_carried: u32,
    /// The pending files that running jobs have already scanned.
    uncommitted_files: u64,
    uncommitted_bytes: u64,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    awaited_datasets: &'a [String],
    #[serde(flatten)]
    eta: Option<HuntEta>,
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::List(args) => list(&args, ctx).await,
        Command::Watch(args) => watch(args, ctx).await,
        Command::Rescan(args) => rescan::run(&args, ctx).await,
    }
}

async fn list(args: &List, ctx: &mut Context) -> Result<()> {
    let hunts = ctx.cluster.hunts(args.all).await?;
    let (status, rulesets) = (ctx.cluster.leader_status().await?, ctx.cluster.rulesets().await?);
    let estimator = EtaEstimator::new(ctx.cluster.tenant().0.as_str(), &status, &rulesets);
    if ctx.out.is_json() {
        return hunts.iter().try_for_each(|hunt| ctx.out.object(&Row { eta: estimator.estimate(hunt), ..row(hunt)? }));
    }
    if hunts.is_empty() {
        return ctx.out.line(NO_HUNTS);
    }
    let (left, right) = (Align::Left, Align::Right);
    let mut table = Table::new(&[
        ("ruleset", left),
        ("version", right),
        ("corpus", left),
        ("state", left),
        ("done", right),
        ("files", right),
        ("size", right),
        ("matched", right),
        ("findings", right),
        ("exceptions", right),
        ("rules", left),
        ("eta", left),
    ]);
    for hunt in &hunts {
        let Row { receipt, units_new, units_carried, .. } = row(hunt)?;
        // A file can be both pending and unchecked.
        let checked = receipt.stored_files.saturating_sub(receipt.dataset_check.unchecked_files);
        table.row([
            receipt.ruleset.to_owned(),
            receipt.version.to_string(),
            receipt.corpus.to_owned(),
            state(hunt),
            percent(Progress::from_hunt(hunt).files_done.min(checked), receipt.stored_files),
            count(receipt.stored_files),
            bytes(receipt.stored_bytes),
            count(receipt.outcomes.matched),
            count(receipt.findings),
            count(receipt.exceptions()),
            describe_new_rules(units_new, units_carried).to_owned(),
            estimator.estimate(hunt).map_or("-".to_owned(), |eta| eta.text()),
        ]);
    }
    ctx.out.styled(table)?;
    for hunt in &hunts {
        let (ruleset, corpus) = (key_name(hunt.ruleset.as_ref()), key_name(hunt.corpus.as_ref()));
        if let Some(failure) = estimator.estimate(hunt).and_then(|eta| retry_text(&eta)) {
            ctx.out.line(format!("{ruleset} in {corpus}: {failure}"))?;
        }
        if let Some(failures) = RuleFailures::from_proto(hunt.gaps.as_ref()) {
            ctx.out
                .line(format!("{ruleset} in {corpus}: {}: dragnet receipt {ruleset} --exceptions", failures.text()))?;
        }
        if let Some(totals) = hunt.archives.clone().map(ArchiveTotals::from).filter(|totals| totals.incomplete > 0) {
            let (files, problems) = (plural(totals.incomplete, "archive"), archives::problems(&totals));
            let hint = format!("dragnet receipt {ruleset} --exceptions");
            ctx.out.line(format!("{ruleset} in {corpus}: {files} not fully scanned ({problems}): {hint}"))?;
        }
        let unchecked = DatasetCheck::from_hunt(hunt).unchecked_files;
        if unchecked > 0 {
            ctx.out.line(format!("{ruleset} in {corpus}: {}", datasets::unchecked_files(unchecked)))?;
        }
    }
    notices(&hunts).iter().try_for_each(|line| ctx.out.line(line))
}

/// Returns the lines of [`waits`], and one for each hunt with results of an earlier release.
fn notices(hunts: &[v1::Hunt]) -> Vec<String> {
    let mut lines = waits(hunts);
    for hunt in hunts {
        let ruleset = key_name(hunt.ruleset.as_ref());
        let corpus = key_name(hunt.corpus.as_ref());
        if let Some(assumed) = DatasetCheck::from_hunt(hunt).describe_assumed(ruleset, corpus) {
            lines.push(format!("{ruleset} in {corpus}: {assumed}"));
        }
    }
    lines
}

/// Returns a line for each dataset, estimate or approval that the hunts wait for.
fn waits(hunts: &[v1::Hunt]) -> Vec<String> {
    let hold = |hunt: &v1::Hunt| {
        let command = if hunt.held_rules().is_some() { "approve" } else { "estimate" };
        Some(format!(
            "{}; see `dragnet rules {command} {}`",
            one_line(&describe_hold(hunt)?),
            key_name(hunt.ruleset.as_ref())
        ))
    };
    let overdue = hunts.iter().filter(|hunt| has_overdue_listing(hunt));
    let overdue: BTreeSet<_> =
        overdue.map(|hunt| client::findings::incomplete::overdue_listing(key_name(hunt.corpus.as_ref()))).collect();
    let datasets = awaited_datasets::lines(hunts).into_iter().chain(awaited_datasets::delayed_checks(hunts));
    datasets.chain(hunts.iter().filter_map(hold)).chain(overdue).collect()
}

/// Returns whether the hunt's listing is overdue. A failed listing is shown as such instead.
fn has_overdue_listing(hunt: &v1::Hunt) -> bool {
    hunt.listing_overdue_since_ms.is_some() && hunt.listing_error.is_empty()
}

/// Formats a hunt's last error. It is too long for a column, so it is printed below the table.
fn retry_text(eta: &HuntEta) -> Option<String> {
    let (segments, error) = (plural(eta.retrying_segments, "segment"), one_line(eta.last_error.as_deref()?));
    Some(format!("{segments} will be retried; last error: {error}"))
}

/// Returns the state to display for a hunt. A failed corpus listing takes precedence over "running" and "caught up",
/// because the hunt may be missing files.
pub(super) fn state(hunt: &v1::Hunt) -> String {
    match (hunt.state(), hunt.listing_error.is_empty()) {
        (v1::HuntState::Running | v1::HuntState::CaughtUp, false) => "listing failed".to_owned(),
        _ if hunt.awaits_approval() => "held".to_owned(),
        (state, _) if DatasetCheck::from_hunt(hunt).delay.is_some_and(CheckDelay::needs_attention) => {
            format!("{}, needs attention", state_name(state).replace('_', " "))
        }
        (state, _) if has_overdue_listing(hunt) => format!("{}, listing overdue", state_name(state).replace('_', " ")),
        (state, _) => state_name(state).replace('_', " "),
    }
}

/// Describes which rules of a version are new. It gives no numbers, because a unit can have several rules.
fn describe_new_rules(units_new: u32, units_carried: u32) -> &'static str {
    match (units_new, units_carried) {
        (0, 0) => "-",
        (0, _) => "none new",
        (_, 0) => "all new",
        _ => "some new",
    }
}

fn row(hunt: &v1::Hunt) -> Result<Row<'_>> {
    let units = hunt.version.as_ref().map(|version| (version.units_new, version.units_carried));
    let (units_new, units_carried) = units.unwrap_or_default();
    Ok(Row {
        receipt: Receipt::from_hunt(hunt)?,
        units_new,
        units_carried,
        uncommitted_files: hunt.uncommitted_files,
        uncommitted_bytes: hunt.uncommitted_bytes,
        awaited_datasets: &hunt.awaited_datasets,
        eta: None,
    })
}

async fn watch(args: Watch, ctx: &mut Context) -> Result<()> {
    let Watch { rulesets, until_caught_up, timeout } = args;
    let names: BTreeSet<&str> = rulesets.iter().map(Name::as_str).collect();
    let started = Instant::now();
    let deadline = timeout.map(|timeout| started + timeout);
    let mut view = View::new(ctx, started);
    let interrupt = Interrupt::listen()?;
    let mut watch = pin!(ctx.cluster.watch_hunts().changes());
    let mut tick = interval(Duration::from_secs(1));
    tick.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut hunts: Option<Vec<v1::Hunt>> = None;
    let mut failing: BTreeMap<String, String> = BTreeMap::new();
    let mut printed: Vec<String> = Vec::new();
    loop {
        tokio::select! {
            Some(update) = watch.next() => {
                let selected = select_hunts(update?, &names)?;
                let failing_now = failing_listings(&selected);
                let is_new = |(corpus, error): &(&String, &String)| failing.get(*corpus) != Some(*error);
                for (corpus, error) in failing_now.iter().filter(is_new) {
                    view.print(&format!("listing corpus {corpus} failed: {error}"), &mut ctx.out)?;
                }
                failing = failing_now;
                let notices = notices(&selected);
                for line in notices.iter().filter(|line| !printed.contains(line)) {
                    view.print(line, &mut ctx.out)?;
                }
                printed = notices;
                if view.wants_each_change() {
                    view.show(&selected, &mut ctx.out)?;
                }
                let done = until_caught_up && selected.iter().all(is_caught_up);
                let is_idle = |hunt: &v1::Hunt| is_caught_up(hunt) || hunt.awaits_approval();
                if until_caught_up && !done && selected.iter().all(is_idle) {
                    view.clear();
                    bail!("only held rules remain: {}", waits(&selected).join("; "));
                }
                hunts = Some(selected);
                if done {
                    break;
                }
            }
            interrupted = interrupt.recv() => return Err(interrupted.into()), // clears the progress bars
            _ = tick.tick() => if let Some(hunts) = &hunts {
                view.show(hunts, &mut ctx.out)?;
            },
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                view.clear();
                let Some(hunts) = &hunts else {
                    bail!("no response from the cluster within {}", elapsed(started.elapsed()));
                };
                match timeout_message(hunts, started.elapsed()) {
                    Some(text) => bail!(text),
                    None => break,
                }
            }
        }
    }
    view.show(hunts.as_deref().unwrap_or_default(), &mut ctx.out)?;
    view.clear();
    if ctx.out.is_json() {
        return Ok(());
    }
    let hunts = hunts.unwrap_or_default();
    let done = Progress::sum(&hunts);
    ctx.out.line(format!(
        "{} caught up: {}, {}",
        plural(hunts.len() as u64, "hunt"),
        plural(done.files, "result"),
        elapsed(started.elapsed())
    ))
}

/// Returns the corpora whose last listing failed, with the error.
fn failing_listings(hunts: &[v1::Hunt]) -> BTreeMap<String, String> {
    let failing = hunts.iter().filter(|hunt| !hunt.listing_error.is_empty());
    failing.map(|hunt| (key_name(hunt.corpus.as_ref()).to_owned(), one_line(&hunt.listing_error))).collect()
}

/// Returns the error message for a timeout, or `None` if all hunts have caught up.
fn timeout_message(hunts: &[v1::Hunt], waited: Duration) -> Option<String> {
    let remaining = hunts.iter().filter(|hunt| !is_caught_up(hunt)).count() as u64;
    let have = if remaining == 1 { "has" } else { "have" };
    let mut text = format!("{} {have} not caught up within {}", plural(remaining, "hunt"), elapsed(waited));
    for (corpus, error) in failing_listings(hunts) {
        text.push_str(&format!("; listing corpus {corpus} failed: {error}"));
    }
    if let Some(hunt) = hunts.iter().find(|hunt| hunt.needs_newer_workers) {
        text.push_str(&format!("; {}", outdated_workers(hunt)));
    }
    let unchecked = hunts.iter().map(|hunt| DatasetCheck::from_hunt(hunt).unchecked_files).max();
    if let Some(files) = unchecked.filter(|files| *files > 0) {
        text.push_str(&format!("; {}", datasets::unchecked_files(files)));
    }
    for line in waits(hunts) {
        text.push_str(&format!("; {line}"));
    }
    (remaining > 0).then_some(text)
}

/// Returns the requested hunts that can make progress. Fails if there are none, because watching zero hunts would look
/// like a success.
fn select_hunts(hunts: Vec<v1::Hunt>, names: &BTreeSet<&str>) -> Result<Vec<v1::Hunt>> {
    let is_live = |hunt: &v1::Hunt| matches!(hunt.state(), v1::HuntState::Running | v1::HuntState::CaughtUp);
    for name in names {
        let states = || hunts.iter().filter(|hunt| names::has_name(hunt.ruleset.as_ref(), name));
        match states().find(|hunt| is_live(hunt)).or(states().next()).map(v1::Hunt::state) {
            None => bail!("there is no hunt of {name}; `dragnet hunt list` shows all hunts"),
            Some(v1::HuntState::Paused) => bail!("{name} is paused; to resume it: dragnet rules resume {name}"),
            Some(v1::HuntState::Retired) => bail!("{name} is retired; push it again to reactivate it"),
            Some(v1::HuntState::Unspecified | v1::HuntState::Superseded) => bail!("{name} has no active hunt"),
            Some(v1::HuntState::Running | v1::HuntState::CaughtUp) => {}
        }
    }
    let is_selected = |hunt: &v1::Hunt| names.is_empty() || names.contains(key_name(hunt.ruleset.as_ref()));
    let selected: Vec<_> = hunts.into_iter().filter(|hunt| is_live(hunt) && is_selected(hunt)).collect();
    if selected.is_empty() {
        bail!("there is nothing to watch: no hunt is active");
    }
    Ok(selected)
}

/// The output mode of `hunt watch`: progress bars on a terminal, one line per second for each changed hunt, or JSON.
enum View {
    Bars(HuntBars),
    Lines { last_printed: BTreeMap<[String; 2], (v1::Hunt, Speed)>, started: Instant },
    Objects,
}

impl View {
    fn new(ctx: &Context, started: Instant) -> Self {
        match (ctx.out.is_json(), ctx.out.has_bars()) {
            (true, _) => Self::Objects,
            (false, true) => Self::Bars(HuntBars::new()),
            (false, false) => Self::Lines { last_printed: BTreeMap::new(), started },
        }
    }

    fn wants_each_change(&self) -> bool {
        match self {
            Self::Bars(_) | Self::Objects => true,
            Self::Lines { .. } => false,
        }
    }

    fn show(&mut self, hunts: &[v1::Hunt], out: &mut Out) -> Result<()> {
        let now = Instant::now();
        match self {
            Self::Bars(bars) => bars.update(hunts, now),
            Self::Objects => hunts.iter().try_for_each(|hunt| out.object(&row(hunt)?))?,
            Self::Lines { last_printed, started } => {
                for hunt in hunts {
                    // Identify a hunt by its ruleset and corpus names, because IDs change when the tenant moves to
                    // another cell.
                    let names = [&hunt.ruleset, &hunt.corpus].map(|key| key_name(key.as_ref()).to_owned());
                    let (last, speed) = last_printed.entry(names).or_default();
                    speed.sample_hunts(now, std::slice::from_ref(hunt));
                    if last == hunt {
                        continue;
                    }
                    *last = hunt.clone();
                    out.line(progress_line(hunt, speed, now.duration_since(*started)))?;
                }
            }
        }
        out.flush()
    }

    /// Prints a line immediately. Does nothing in JSON mode, because the JSON objects contain the same information.
    fn print(&self, text: &str, out: &mut Out) -> Result<()> {
        match self {
            Self::Bars(bars) => {
                bars.hide();
                out.line(text)?;
            }
            Self::Lines { started, .. } => out.line(format!("[{:>4} s] {text}", started.elapsed().as_secs()))?,
            Self::Objects => {}
        }
        out.flush()
    }

    fn clear(&self) {
        if let Self::Bars(bars) = self {
            bars.clear();
        }
    }
}

fn progress_line(hunt: &v1::Hunt, speed: &Speed, elapsed: Duration) -> String {
    let progress = Progress::from_hunt(hunt);
    let state = match (is_caught_up(hunt), hunt.listing_error.is_empty()) {
        (true, true) => state(hunt),
        (_, false) => "listing failed".to_owned(),
        (false, true) if hunt.needs_newer_workers => outdated_workers(hunt).to_owned(),
        (false, true) if !hunt.awaited_datasets.is_empty() => "waiting for a dataset".to_owned(),
        (false, true) if let Some(unchecked) = DatasetCheck::from_hunt(hunt).describe() => one_line(&unchecked),
        (false, true) => waiting_reason(hunt).map_or_else(|| speed.text(), str::to_owned),
    };
    let version =
        hunt.version.as_ref().and_then(|version| version.version.as_ref()).map_or(0, |version| version.number);
    format!(
        "[{:>4} s] {} v{version} in {}: {}  {state}",
        elapsed.as_secs(),
        key_name(hunt.ruleset.as_ref()),
        key_name(hunt.corpus.as_ref()),
        progress.amounts("files")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hunt(ruleset: &str, state: v1::HuntState) -> v1::Hunt {
        let ruleset = Some(v1::Key { tenant: "default".to_owned(), name: ruleset.to_owned() });
        v1::Hunt { ruleset, state: state.into(), ..v1::Hunt::default() }
    }

    #[test]
    fn only_active_hunts_are_watched() {
        let hunts = vec![hunt("a", v1::HuntState::Running), hunt("b", v1::HuntState::Paused)];
        assert_eq!(select_hunts(hunts.clone(), &BTreeSet::new()).unwrap().len(), 1);
        let error_for = |name| select_hunts(hunts.clone(), &BTreeSet::from([name])).unwrap_err().to_string();
        assert_eq!(error_for("b"), "b is paused; to resume it: dragnet rules resume b");
        assert!(error_for("c").contains("no hunt of c"));
        assert!(
            select_hunts(hunts[1..].to_vec(), &BTreeSet::new()).unwrap_err().to_string().contains("nothing to watch")
        );
    }

    #[test]
    fn last_error_is_escaped() {
        let last_error = Some("disk\u{1b}[2J\nfull".to_owned());
        let eta = HuntEta { waits_because: None, done_in_s: None, retrying_segments: 2, last_error };
        assert_eq!(retry_text(&eta).unwrap(), r"2 segments will be retried; last error: disk\x1b[2J\nfull");
    }

    #[test]
    fn caught_up_hunt_says_that_its_listing_is_overdue() {
        let corpus = Some(v1::Key { tenant: "default".to_owned(), name: "mail".to_owned() });
        let overdue = v1::Hunt { corpus, listing_overdue_since_ms: Some(1), ..hunt("a", v1::HuntState::CaughtUp) };
        assert_eq!((state(&overdue).as_str(), is_caught_up(&overdue)), ("caught up, listing overdue", true));
        assert_eq!(
            waits(&[overdue.clone(), overdue]),
            ["the listing of corpus mail is overdue, so new files may be missing"]
        );
    }

    #[test]
    fn timeout_message_counts_hunts_and_listing_errors() {
        let second = Duration::from_secs(12);
        let (done, mut running) = (hunt("a", v1::HuntState::CaughtUp), hunt("b", v1::HuntState::Running));
        assert_eq!(timeout_message(std::slice::from_ref(&done), second), None);
        assert_eq!(timeout_message(&[done, running.clone()], second).unwrap(), "1 hunt has not caught up within 12 s");
        running.corpus = Some(v1::Key { tenant: "default".to_owned(), name: "files".to_owned() });
        running.listing_error = "it is gone".to_owned();
        let text = "2 hunts have not caught up within 12 s; listing corpus files failed: it is gone";
        assert_eq!(timeout_message(&[running.clone(), running.clone()], second).unwrap(), text);
        assert_eq!(state(&running), "listing failed");
    }

    #[test]
    fn hunt_with_unchecked_files_is_not_caught_up_and_says_why() {
        let check = v1::DatasetCheck {
            unchecked_files: 25,
            delay: v1::CheckDelay::KeyLoss.into(),
            delaying_datasets: vec!["nsrl".to_owned()],
            has_assumed_values: true,
        };
        let corpus = Some(v1::Key { tenant: "default".to_owned(), name: "files".to_owned() });
        let hunts = [v1::Hunt { corpus, dataset_check: Some(check), ..hunt("a", v1::HuntState::CaughtUp) }];
        let wait = "corpus files is not checked against its current datasets, because a key loss in dataset nsrl needs \
                    confirmation; see `dragnet corpus show files`";
        let assumed = "a in files: results of an earlier release may rest on other dataset values; to renew them: \
                       dragnet hunt rescan a --corpus files";
        assert_eq!(notices(&hunts), [wait, assumed]);
        assert_eq!(state(&hunts[0]), "caught up, needs attention");
        assert_eq!(
            timeout_message(&hunts, Duration::from_secs(12)).unwrap(),
            format!("1 hunt has not caught up within 12 s; 25 files not checked against the current datasets; {wait}")
        );
    }

    #[test]
    fn timeout_message_names_awaited_datasets() {
        let corpus = Some(v1::Key { tenant: "default".to_owned(), name: "files".to_owned() });
        let waiting =
            v1::Hunt { corpus, awaited_datasets: vec!["known".to_owned()], ..hunt("a", v1::HuntState::Running) };
        let expected = "1 hunt has not caught up within 12 s; corpus files is waiting for dataset known, which is not \
                        served yet; see `dragnet corpus show files`";
        assert_eq!(timeout_message(&[waiting], Duration::from_secs(12)).unwrap(), expected);
    }
}
