//! `cargo xtask verify`: runs the steps in order and prints a summary.
//!
//! A failed step does not stop the others, so one run reports all failures. Step durations are printed and saved to
//! `target/verify.json`.
//!
//! Some end-to-end tests leave part of the CPU idle, so lints and other steps without timeouts run beside them at the
//! lowest priority. Steps that run tests never overlap, because they would cause each other's timeouts. The Kubernetes
//! tests run alone, because a low priority does not make a process yield to those in other cgroups.

#![expect(clippy::disallowed_types, reason = "steps take real time")]

use std::fs;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use serde::Serialize;

use crate::steps::Step;

const REPORT: &str = "target/verify.json";

/// The result of a step.
#[derive(Debug, Serialize)]
struct StepResult {
    step: String,
    seconds: f64,
    passed: bool,
}

pub(crate) fn run(selected: &[Step]) -> Result<()> {
    let steps: Vec<Step> =
        Step::value_variants().iter().copied().filter(|step| selected.is_empty() || selected.contains(step)).collect();
    let started = Instant::now();
    let Schedule { before, foreground, background, after } = Schedule::new(steps);
    let mut results = run_steps(&before);
    results.extend(run_with_background(&foreground, &background));
    results.extend(run_steps(&after));
    summarize(&results, started.elapsed().as_secs_f64())?;
    let failures: Vec<&str> = results.iter().filter(|step| !step.passed).map(|step| step.step.as_str()).collect();
    if !failures.is_empty() {
        bail!("verify failed in: {}", failures.join(", "));
    }
    eprintln!("\n== verify: passed");
    Ok(())
}

/// The order of the steps. `foreground` and `background` run at the same time.
#[derive(Debug, Default, PartialEq)]
struct Schedule {
    before: Vec<Step>,
    foreground: Vec<Step>,
    background: Vec<Step>,
    after: Vec<Step>,
}

impl Schedule {
    fn new(steps: Vec<Step>) -> Self {
        if !steps.iter().any(|step| step.leaves_cpu_idle()) {
            return Self { before: steps, ..Self::default() };
        }
        let mut schedule = Self::default();
        for step in steps {
            if step.leaves_cpu_idle() {
                schedule.foreground.push(step);
            } else if step.can_run_in_background() {
                schedule.background.push(step);
            } else if schedule.foreground.is_empty() {
                schedule.before.push(step);
            } else {
                schedule.after.push(step);
            }
        }
        schedule
    }
}

fn run_with_background(foreground: &[Step], background: &[Step]) -> Vec<StepResult> {
    thread::scope(|scope| {
        let others = scope.spawn(|| {
            // On Linux, `nice` affects only the calling thread and the processes that it starts.
            if let Err(error) = rustix::process::nice(19) {
                eprintln!("failed to lower the priority of the background steps: {error}");
            }
            run_steps(background)
        });
        let mut results = run_steps(foreground);
        results.extend(others.join().expect("a step does not panic"));
        results
    })
}

fn run_steps(steps: &[Step]) -> Vec<StepResult> {
    steps.iter().copied().map(run_step).collect()
}

fn run_step(step: Step) -> StepResult {
    eprintln!("\n== {step}");
    let started = Instant::now();
    let outcome = step.run();
    if let Err(error) = &outcome {
        eprintln!("== {step} FAILED: {error:#}");
    }
    StepResult { step: step.to_string(), seconds: started.elapsed().as_secs_f64(), passed: outcome.is_ok() }
}

fn summarize(results: &[StepResult], seconds: f64) -> Result<()> {
    println!();
    for StepResult { step, seconds, passed } in results {
        println!("== {step:<10} {seconds:>7.1} s{}", if *passed { "" } else { "  FAILED" });
    }
    println!("== all steps  {seconds:>7.1} s");
    fs::create_dir_all("target").context("failed to create the target directory")?;
    let text = serde_json::to_string_pretty(results).context("failed to serialize the report")?;
    fs::write(REPORT, text + "\n").with_context(|| format!("failed to write {REPORT}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_run_in_the_background_of_end_to_end_tests() {
        let steps = vec![Step::Clippy, Step::Build, Step::System, Step::Kubernetes, Step::FuzzBuild, Step::Fuzz];
        let expected = Schedule {
            before: vec![Step::Build],
            foreground: vec![Step::System],
            background: vec![Step::Clippy, Step::FuzzBuild],
            after: vec![Step::Kubernetes, Step::Fuzz],
        };
        assert_eq!(Schedule::new(steps), expected);
    }

    #[test]
    fn other_steps_run_in_order() {
        let steps = vec![Step::Clippy, Step::Build, Step::Tests];
        assert_eq!(Schedule::new(steps.clone()), Schedule { before: steps, ..Schedule::default() });
    }
}
