//! Measures the CPU time that archive detection adds when none of the scanned files is an archive.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use rustix::process::{WaitOptions, getpid, set_child_subreaper, wait};

use crate::generate;
use crate::measure::exited_children;
use crate::report::{Better, Row, median};
use crate::scan::command_inputs::{Input, InputKind};
use crate::scan::many::Options;
use crate::scan::whole_command::{Cache, Side, WholeCommand, run_timed};
use crate::scan::{SEED, SMALL_FILE_BYTES, SMALL_FILES};

const MAX_SLOWDOWN: f64 = 1.02;
/// CPU time after which no new round starts, provided that the minimum number of rounds has run.
///
/// The budget is large because detecting a 2% difference takes many rounds.
const CPU_BUDGET_SECONDS: f64 = 25.0;

pub(super) fn run(commands: &WholeCommand, options: &Options, dir: &Path) -> Result<Vec<Row>> {
    let small = dir.join("small");
    generate::files(&small, SMALL_FILES, SMALL_FILE_BYTES, SEED)?;
    let mut rows = vec![commands.pinned(|| compare(commands, "20,000 files of 4 KiB", &small, options.rounds))?];
    if let Some(input) = Input::create(InputKind::Programs, options, dir)? {
        rows.push(commands.pinned(|| compare(commands, &input.label, &input.path, options.rounds))?);
    }
    Ok(rows)
}

fn compare(commands: &WholeCommand, label: &str, input: &Path, min_rounds: u32) -> Result<Row> {
    println!("\nno archives, {label}");
    let run = |flags: &[&str]| cpu_seconds(commands.command(Side::DragnetScan(Cache::Warm), input)?.args(flags));
    // Warm the rule cache.
    run(&[])?;
    let (mut on, mut off) = (Vec::new(), Vec::new());
    for round in 1.. {
        // Swap the order in every round, so that neither side always runs second.
        let mut sides = [(&mut on, &[][..]), (&mut off, &["--no-archives"][..])];
        if round % 2 == 0 {
            sides.reverse();
        }
        for (seconds, flags) in sides {
            seconds.push(run(flags)?);
        }
        if round >= min_rounds && on.iter().chain(&off).sum::<f64>() >= CPU_BUDGET_SECONDS {
            break;
        }
    }
    println!("  default: {on:.2?} CPU s\n  --no-archives: {off:.2?} CPU s");
    let label = format!("no archives, {label}: dragnet scan against --no-archives");
    let row = Row::against_peer(&label, "CPU s", median(&on), median(&off), Better::Lower);
    Ok(row.with_ratio_at_least(1.0 / MAX_SLOWDOWN))
}

/// Returns the CPU time of a command and all its descendants. This process must have no other children.
fn cpu_seconds(command: &mut Command) -> Result<f64> {
    // A child's CPU time is counted only after the child is reaped. Become a subreaper, so that this process can reap
    // any scanners that the command does not wait for.
    set_child_subreaper(Some(getpid())).context("failed to become a subreaper")?;
    let before = exited_children()?;
    let result = run_timed(command);
    while wait(WaitOptions::empty()).is_ok() {}
    set_child_subreaper(None).context("failed to stop being a subreaper")?;
    result?;
    Ok((exited_children()? - before).seconds())
}
