//! Reports how many tests passed, and which could not run on this machine.
//!
//! Rust's test harness counts a test that skips itself as passed, and hides its output. Each skipped test therefore
//! writes its name to a file, which this module reads.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};

use crate::process::Process;

/// File with one line per skipped test: name, tab, reason. Written by `testkit::skip`.
const SKIPPED: &str = "target/skipped.txt";

/// Runs each test command, even after a failure, and prints the totals.
pub(crate) fn run(commands: Vec<Process>) -> Result<()> {
    fs::create_dir_all("target").and_then(|()| fs::write(SKIPPED, "")).context("failed to clear the skipped tests")?;
    let (mut passed, mut outcome) = (0, Ok(()));
    for command in commands {
        let command = command.with_env("DRAGNET_TEST_RUNNER", "xtask");
        outcome = outcome.and(command.run_observed(|line| passed += passed_in(line).unwrap_or(0)));
    }
    let text = fs::read_to_string(SKIPPED).with_context(|| format!("failed to read {SKIPPED}"))?;
    let skipped = by_name(&text);
    for (name, reason) in &skipped {
        println!("SKIPPED: {name}: {reason}");
    }
    outcome?;
    ensure!(passed > skipped.len(), "no test ran");
    println!("\n{} passed, 0 failed, {} skipped", passed - skipped.len(), skipped.len());
    Ok(())
}

/// Returns the number of passed tests in a summary line of `cargo test` or cargo-nextest.
fn passed_in(line: &str) -> Option<usize> {
    let summary = line.strip_prefix("test result:").or_else(|| line.trim_start().strip_prefix("Summary ["))?;
    summary.split_once(" passed")?.0.rsplit(' ').next()?.parse().ok()
}

/// Maps test names to reasons. A test that was retried counts once.
fn by_name(text: &str) -> BTreeMap<&str, &str> {
    text.lines().map(|line| line.split_once('\t').unwrap_or((line, "no reason given"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_summaries_of_both_runners() {
        assert_eq!(passed_in("test result: ok. 10 passed; 0 failed; 1 ignored; finished in 0.25s"), Some(10));
        assert_eq!(passed_in("     Summary [  9.102s] 14 tests run: 13 passed (1 flaky), 1 failed"), Some(13));
        assert_eq!(passed_in("the log says that 3 passed"), None);
    }

    #[test]
    fn retried_test_counts_as_skipped_once() {
        let skipped = by_name("b::second\tnot root\na::first\tno helm\nb::second\tnot root\n");
        assert_eq!(skipped.into_iter().collect::<Vec<_>>(), [("a::first", "no helm"), ("b::second", "not root")]);
    }
}
