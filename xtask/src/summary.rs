//! Reports how many tests passed, and which were slow, flaky, failed or could not run on this machine.
//!
//! Rust's test harness counts a test that skips itself as passed, and hides its output. Each skipped test therefore
//! writes its name to a file, which this module reads.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};

use crate::process::Process;
use crate::seed::Seed;
use crate::steps::Run;

/// File with one line per skipped test: name, tab, reason. Written by `testkit::skip`.
const SKIPPED: &str = "target/skipped.txt";

/// The number of tests that are listed as the slowest.
const SLOWEST: usize = 20;

/// Runs each test command with the run's seed, even after a failure, and prints the totals.
///
/// `repeat` returns the command that repeats a failure, given the package and the test.
pub(crate) fn run(commands: Vec<Process>, repeat: fn(Seed, &str, &str) -> String, run: &mut Run) -> Result<()> {
    fs::create_dir_all("target").and_then(|()| fs::write(SKIPPED, "")).context("failed to clear the skipped tests")?;
    let (mut passed, mut outcome, mut tests) = (0, Ok(()), BTreeMap::new());
    for command in commands {
        let command = run.seed.apply(command.with_env("DRAGNET_TEST_RUNNER", "xtask"));
        outcome = outcome.and(command.run_observed(|line| {
            passed += passed_in(line).unwrap_or(0);
            record(line, &mut tests);
        }));
    }
    print_slowest(&tests);
    run.notes.extend(notes(&tests, run.seed, repeat));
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

/// The attempts of tests, by package and test name.
type Tests = BTreeMap<(String, String), Attempts>;

#[derive(Debug, Default)]
struct Attempts {
    seconds: f64,
    has_passed: bool,
    has_failed: bool,
}

/// Records a status line of cargo-nextest, such as `TRY 2 PASS [ 1.5s] (7/9) package::target test`.
fn record(line: &str, tests: &mut Tests) -> Option<()> {
    let (status, rest) = line.split_once(" [")?;
    let (seconds, rest) = rest.split_once("s] (")?;
    let (binary, test) = rest.split_once(") ")?.1.split_once(' ')?;
    let (seconds, package) = (seconds.trim().parse().ok()?, binary.split("::").next()?);
    let attempts = tests.entry((package.to_owned(), test.to_owned())).or_default();
    attempts.seconds = attempts.seconds.max(seconds);
    match status.split_whitespace().find(|word| *word != "TRY" && !word.starts_with(|c: char| c.is_ascii_digit()))? {
        "PASS" | "LEAK" | "FLAKY" => attempts.has_passed = true,
        "SLOW" => {}
        _failure => attempts.has_failed = true,
    }
    Some(())
}

fn print_slowest(tests: &Tests) {
    let mut slowest: Vec<_> = tests.iter().collect();
    slowest.sort_by(|(_, one), (_, other)| other.seconds.total_cmp(&one.seconds));
    if slowest.len() > SLOWEST {
        println!("\nThe slowest tests:");
        for ((package, test), attempts) in &slowest[..SLOWEST] {
            println!("{:>7.1} s  {package} {test}", attempts.seconds);
        }
    }
}

/// Returns a line for each test that failed at least once, with the command that repeats it.
fn notes(tests: &Tests, seed: Seed, repeat: fn(Seed, &str, &str) -> String) -> impl Iterator<Item = String> {
    tests.iter().filter(|(_, attempts)| attempts.has_failed).map(move |((package, test), attempts)| {
        let verdict = if attempts.has_passed { "FLAKY" } else { "FAILED" };
        format!("{verdict}: {}", repeat(seed, package, test))
    })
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
    fn failed_and_flaky_tests_get_the_command_that_repeats_them() {
        let output = "
        PASS [   0.010s] (1/4) types quick
        SLOW [> 60.000s] (───) dragnet::commands slow
  TRY 1 FAIL [   2.000s] (───) dragnet::commands web::flaky
  TRY 2 PASS [   1.000s] (2/4) dragnet::commands web::flaky
        FAIL [  31.500s] (3/4) scheduling model
        SLOW [  70.000s] (4/4) dragnet::commands slow
   FLAKY 2/2 [   1.000s] (2/4) dragnet::commands web::flaky";
        let mut tests = Tests::new();
        output.lines().for_each(|line| _ = record(line, &mut tests));
        let expected = [
            "FLAKY: DRAGNET_SEED=9 cargo xtask test dragnet web::flaky",
            "FAILED: DRAGNET_SEED=9 cargo xtask test scheduling model",
        ];
        assert_eq!(notes(&tests, Seed(9), crate::test_package::command).collect::<Vec<_>>(), expected);
        assert_eq!(tests.values().map(|attempts| attempts.seconds).collect::<Vec<_>>(), [70.0, 2.0, 31.5, 0.01]);
    }

    #[test]
    fn retried_test_counts_as_skipped_once() {
        let skipped = by_name("b::second\tnot root\na::first\tno helm\nb::second\tnot root\n");
        assert_eq!(skipped.into_iter().collect::<Vec<_>>(), [("a::first", "no helm"), ("b::second", "not root")]);
    }
}
