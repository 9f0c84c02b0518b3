//! `cargo xtask verify`: runs the steps in order and prints a summary.
//!
//! A failed step does not stop the others, so one run reports all failures. Step durations are printed and saved to
//! `target/verify.json`.
//!
//! The Kubernetes tests leave part of the CPU idle, so lints and other steps without timeouts run beside them at the
//! lowest priority. Other tests do not: the clusters generate load for as long as a test lasts, so anything that slows
//! them down also adds work.

#![expect(clippy::disallowed_types, reason = "steps take real time")]

use std::fs;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use serde::Serialize;

use crate::steps::Step;
use crate::test_counts::TestCounts;

const REPORT: &str = "target/verify.json";

/// The result of a step.
#[derive(Debug, Serialize)]
struct StepResult {
    step: String,
    seconds: f64,
    passed: bool,
    #[serde(skip)]
    counts: TestCounts,
}

pub(crate) fn run(selected: &[Step]) -> Result<()> {
    let steps: Vec<Step> =
        Step::value_variants().iter().copied().filter(|step| selected.is_empty() || selected.contains(step)).collect();
    let started = Instant::now();
    let (foreground, background) = split(steps);
    let mut results = Vec::new();
    for step in foreground {
        match step {
            Step::Kubernetes => results.extend(run_with_background(step, &background)),
            step => results.push(run_step(step)),
        }
    }
    summarize(&results, started.elapsed().as_secs_f64())?;
    let failures: Vec<&str> = results.iter().filter(|step| !step.passed).map(|step| step.step.as_str()).collect();
    if !failures.is_empty() {
        bail!("verify failed in: {}", failures.join(", "));
    }
    eprintln!("\n== verify: passed");
    Ok(())
}

/// Returns the steps to run in order, and those to run beside the Kubernetes tests.
fn split(steps: Vec<Step>) -> (Vec<Step>, Vec<Step>) {
    let has_kubernetes = steps.contains(&Step::Kubernetes);
    steps.into_iter().partition(|step| !(has_kubernetes && step.can_run_in_background()))
}

fn run_with_background(step: Step, background: &[Step]) -> Vec<StepResult> {
    thread::scope(|scope| {
        let others = scope.spawn(|| {
            // On Linux this applies to the calling thread and the processes that it starts.
            if let Err(error) = rustix::process::nice(19) {
                eprintln!("failed to lower the priority of the background steps: {error}");
            }
            background.iter().copied().map(run_step).collect::<Vec<_>>()
        });
        let mut results = vec![run_step(step)];
        results.extend(others.join().expect("a step does not panic"));
        results
    })
}

fn run_step(step: Step) -> StepResult {
    eprintln!("\n== {step}");
    let (started, mut counts) = (Instant::now(), TestCounts::default());
    let outcome = step.run(&mut counts);
    if let Err(error) = &outcome {
        eprintln!("== {step} FAILED: {error:#}");
    }
    StepResult { step: step.to_string(), seconds: started.elapsed().as_secs_f64(), passed: outcome.is_ok(), counts }
}

fn summarize(results: &[StepResult], seconds: f64) -> Result<()> {
    let mut sum = TestCounts::default();
    println!();
    for StepResult { step, seconds, passed, counts } in results {
        println!("== {step:<10} {seconds:>7.1} s{}", if *passed { "" } else { "  FAILED" });
        sum.include(counts);
    }
    println!("== all steps  {seconds:>7.1} s");
    if sum != TestCounts::default() {
        // Repeat the failures here in case only the end of the log is kept.
        for message in results.iter().flat_map(|step| step.counts.failure_messages()) {
            println!("failed: {message}");
        }
        println!("\n{sum}");
    }
    fs::create_dir_all("target").context("failed to create the target directory")?;
    let text = serde_json::to_string_pretty(results).context("failed to serialize the report")?;
    fs::write(REPORT, text + "\n").with_context(|| format!("failed to write {REPORT}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_run_in_the_background_only_beside_kubernetes() {
        let with_kubernetes = split(vec![Step::Clippy, Step::System, Step::Kubernetes, Step::FuzzBuild, Step::Fuzz]);
        assert_eq!(with_kubernetes.0, [Step::System, Step::Kubernetes, Step::Fuzz]);
        assert_eq!(with_kubernetes.1, [Step::Clippy, Step::FuzzBuild]);
        assert_eq!(split(vec![Step::Clippy, Step::System]), (vec![Step::Clippy, Step::System], Vec::new()));
    }
}
