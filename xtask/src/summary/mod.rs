//! Reports how many tests passed, and which were slow, flaky, failed or could not run on this machine.
//!
//! Rust's test harness counts a test that skips itself as passed, and hides its output. Each skipped test therefore
//! writes its name to a file, which this module reads.

mod output;

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};

pub(crate) use self::output::Test;
use self::output::{Attempts, Results};
use crate::process::Process;
use crate::seed::Seed;
use crate::steps::Run;

/// File with one line per skipped test: name, tab, reason. Written by `testkit::skip`.
const SKIPPED: &str = "target/skipped.txt";

/// The number of tests that are listed as the slowest.
const SLOWEST: usize = 20;

/// Returns the shell command that repeats a test.
type Repeat = fn(Seed, &Test) -> String;

/// Runs all commands with the run's seed, even after a failure, and prints the totals.
pub(crate) fn run(commands: Vec<Process>, repeat: Repeat, run: &mut Run) -> Result<()> {
    fs::create_dir_all("target").and_then(|()| fs::write(SKIPPED, "")).context("failed to clear the skipped tests")?;
    let (mut passed, mut outcome, mut tests) = (0, Ok(()), BTreeMap::new());
    for command in commands {
        let mut results = Results::default();
        let command = run.seed.apply(command.with_env("DRAGNET_TEST_RUNNER", "xtask"));
        let exit = command.run_observed(|line| results.read_line(line));
        passed += results.passed;
        tests.extend(results.tests);
        outcome = outcome.and(exit);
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

fn print_slowest(tests: &BTreeMap<Test, Attempts>) {
    let mut slowest: Vec<_> = tests.iter().filter_map(|(test, attempts)| Some((attempts.seconds?, test))).collect();
    slowest.sort_by(|(one, _), (other, _)| other.total_cmp(one));
    if slowest.len() > SLOWEST {
        println!("\nThe slowest tests:");
        for (seconds, Test { package, name }) in &slowest[..SLOWEST] {
            println!("{seconds:>7.1} s  {package} {name}");
        }
    }
}

/// Returns a note for each test that failed at least once, with its message and the command that repeats it.
fn notes(tests: &BTreeMap<Test, Attempts>, seed: Seed, repeat: Repeat) -> impl Iterator<Item = String> {
    tests.iter().filter_map(move |(test, attempts)| {
        let message = attempts.failure.as_ref()?.join("\n     ");
        let verdict = if attempts.has_passed { "FLAKY" } else { "FAILED" };
        let title = format!("{verdict}: {} {}", test.package, test.name);
        Some(format!("{title}\n     {message}\n   to repeat: {}", repeat(seed, test)))
    })
}

/// Maps test names to reasons. A test that was retried counts once.
fn by_name(text: &str) -> BTreeMap<&str, &str> {
    text.lines().map(|line| line.split_once('\t').unwrap_or((line, "no reason given"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notes_of(results: &Results) -> String {
        notes(&results.tests, Seed(9), crate::test_package::command).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn failed_and_flaky_tests_get_the_command_that_repeats_them() {
        let output = "
        PASS [   0.010s] (1/4) types quick
        SLOW [> 60.000s] (───) dragnet::commands slow
  TRY 1 FAIL [   2.000s] (───) dragnet::commands web::flaky
    test web::flaky ... FAILED
    thread 'web::flaky' (12) panicked at web.rs:1:2:
    no page
    note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
    thread 'main' (13) panicked at server.rs:3:4:
  TRY 2 PASS [   1.000s] (2/4) dragnet::commands web::flaky
     TIMEOUT [  31.500s] (3/4) scheduling model
        SLOW [  70.000s] (4/4) dragnet::commands slow
   FLAKY 2/2 [   1.000s] (2/4) dragnet::commands web::flaky
   Doc-tests statsd_filter
test src/lib.rs - (line 3) ... FAILED
---- src/lib.rs - (line 3) stdout ----
error[E0425]: cannot find value `x` in this scope";
        let mut results = Results::default();
        output.lines().for_each(|line| results.read_line(line));
        let expected = "\
FLAKY: dragnet web::flaky
     panicked at web.rs:1:2:
     no page
   to repeat: DRAGNET_SEED=9 make xtask ARGS='test dragnet web::flaky --exact'
FAILED: scheduling model
     TIMEOUT after 31.5 s
   to repeat: DRAGNET_SEED=9 make xtask ARGS='test scheduling model --exact'
FAILED: statsd-filter src/lib.rs - (line 3)
     error[E0425]: cannot find value `x` in this scope
   to repeat: DRAGNET_SEED=9 make xtask ARGS='test statsd-filter src/lib.rs --doc'";
        assert_eq!(notes_of(&results), expected);
        let seconds: Vec<_> = results.tests.values().filter_map(|attempts| attempts.seconds).collect();
        assert_eq!(seconds, [70.0, 2.0, 31.5, 0.01]);
    }

    #[test]
    fn retried_test_counts_as_skipped_once() {
        let skipped = by_name("b::second\tnot root\na::first\tno helm\nb::second\tnot root\n");
        assert_eq!(skipped.into_iter().collect::<Vec<_>>(), [("a::first", "no helm"), ("b::second", "not root")]);
    }
}
