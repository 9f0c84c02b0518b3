//! `cargo xtask verify`: runs the steps in order and prints a summary.
//!
//! A failed step does not stop the others, so one run reports all failures. A step that mostly waits runs concurrently
//! with later ones. Step durations are printed and saved to `target/verify.json`.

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
    let results = thread::scope(|scope| {
        let (mut results, mut concurrent) = (Vec::new(), Vec::new());
        for (number, step) in (1..).zip(steps.iter().copied()) {
            eprintln!("\n== {number}/{} {step}", steps.len());
            match step.is_concurrent() {
                true => concurrent.push(scope.spawn(move || run_step(step))),
                false => results.push(run_step(step)),
            }
        }
        results.extend(concurrent.into_iter().map(|step| step.join().expect("a step does not panic")));
        results
    });
    summarize(&results, started.elapsed().as_secs_f64())?;
    let failures: Vec<&str> = results.iter().filter(|step| !step.passed).map(|step| step.step.as_str()).collect();
    if !failures.is_empty() {
        bail!("verify failed in: {}", failures.join(", "));
    }
    eprintln!("\n== verify: passed");
    Ok(())
}

fn run_step(step: Step) -> StepResult {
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
