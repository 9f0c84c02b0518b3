//! `cargo xtask verify`: runs the steps one at a time and prints a summary.
//!
//! A failed step does not stop the others, so one run reports all failures. The required steps come first and always
//! run. With a deadline, the optional ones share the remaining time: `plan` chooses among them, using the estimates of
//! `cost`. Step durations are printed and saved to `target/verify.json`.

#![expect(clippy::disallowed_types, reason = "steps take real time")]

mod cost;
mod plan;

use std::fmt::Write as _;
use std::fs;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use serde::Serialize;

use crate::process::program;
use crate::seed::Seed;
use crate::steps::{Run, Step};

const REPORT: &str = "target/verify.json";
/// A copy of the summary, which `.ci/run` repeats.
const SUMMARY: &str = "target/verify.txt";

/// The number of commits whose changes move steps to the front.
const LATEST_COMMITS: &str = "20";

/// The result of a step.
#[derive(Debug, Serialize)]
struct StepResult {
    step: String,
    seconds: f64,
    passed: bool,
}

/// Runs the selected steps, or all of them. `deadline` is in seconds since the Unix epoch.
pub(crate) fn run(selected: &[Step], deadline: Option<u64>) -> Result<()> {
    let steps = Step::value_variants().iter().copied().filter(|step| selected.is_empty() || selected.contains(step));
    let (required, mut optional): (Vec<Step>, Vec<Step>) = steps.partition(|step| step.is_required());
    let mut run = Run::new(deadline);
    let mut results: Vec<StepResult> = required.into_iter().map(|step| run_step(step, &mut run)).collect();
    if let Some(deadline) = deadline {
        plan::order(&mut optional, &changed_paths(), run.seed);
        results.extend(run_until(deadline, &mut optional, &mut run));
    } else {
        results.extend(optional.drain(..).map(|step| run_step(step, &mut run)));
    }
    let summary = summary(&results, &run.notes, &optional, run.seed);
    print!("\n{summary}");
    save(&results, &summary)?;
    ensure!(results.iter().all(|result| result.passed), "verify failed");
    Ok(())
}

/// Runs the steps that can end before the deadline, and leaves the others in `pending`.
fn run_until(deadline: u64, pending: &mut Vec<Step>, run: &mut Run) -> Vec<StepResult> {
    let mut results = Vec::new();
    loop {
        let end = SystemTime::UNIX_EPOCH + Duration::from_secs(deadline);
        let (left, machine) = (end.duration_since(SystemTime::now()).unwrap_or_default(), cost::Machine::measure());
        let Some(step) = plan::next(pending, left, &machine) else { return results };
        let (estimate, left) = (machine.estimate(&[step]).as_secs(), left.as_secs());
        eprintln!("\n== {step} should take {estimate} s of the remaining {left} s (slowness {:.2})", machine.slowness);
        pending.retain(|other| *other != step);
        results.push(run_step(step, run));
    }
}

/// Returns the paths that the latest commits changed. Without them, only the order of the steps differs.
fn changed_paths() -> Vec<String> {
    let log = program("git", &["log", "--max-count", LATEST_COMMITS, "--name-only", "--format="]).output();
    String::from_utf8_lossy(&log.unwrap_or_default()).lines().map(str::to_owned).collect()
}

fn run_step(step: Step, run: &mut Run) -> StepResult {
    eprintln!("\n== {step}");
    let started = Instant::now();
    let outcome = step.run(run);
    if let Err(error) = &outcome {
        eprintln!("== {step} FAILED: {error:#}");
    }
    StepResult { step: step.to_string(), seconds: started.elapsed().as_secs_f64(), passed: outcome.is_ok() }
}

fn summary(results: &[StepResult], notes: &[String], not_run: &[Step], seed: Seed) -> String {
    let mut text = String::new();
    for StepResult { step, seconds, passed } in results {
        _ = writeln!(text, "== {step:<12} {seconds:>7.1} s{}", if *passed { "" } else { "  FAILED" });
    }
    _ = writeln!(text, "== all steps    {:>7.1} s", results.iter().map(|result| result.seconds).sum::<f64>());
    for failed in results.iter().filter(|result| !result.passed) {
        _ = writeln!(text, "== to repeat the step: {}", seed.command(&format!("verify build {}", failed.step)));
    }
    for note in notes {
        _ = writeln!(text, "== {note}");
    }
    for step in not_run {
        _ = writeln!(text, "== not run before the deadline: {step}");
    }
    text
}

fn save(results: &[StepResult], summary: &str) -> Result<()> {
    fs::create_dir_all("target").context("failed to create the target directory")?;
    let text = serde_json::to_string_pretty(results).context("failed to serialize the report")?;
    fs::write(REPORT, text + "\n").with_context(|| format!("failed to write {REPORT}"))?;
    fs::write(SUMMARY, summary).with_context(|| format!("failed to write {SUMMARY}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_ends_with_the_failures_and_the_steps_that_did_not_run() {
        let result = |step: &str, passed| StepResult { step: step.to_owned(), seconds: 2.0, passed };
        let results = [result("clippy", true), result("fuzz", false)];
        let expected = "\
== clippy           2.0 s
== fuzz             2.0 s  FAILED
== all steps        4.0 s
== to repeat the step: DRAGNET_SEED=7 make xtask ARGS='verify build fuzz'
== a note
== not run before the deadline: spark
== not run before the deadline: faults
";
        assert_eq!(summary(&results, &["a note".to_owned()], &[Step::Spark, Step::Faults], Seed(7)), expected);
    }
}
