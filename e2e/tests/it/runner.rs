//! Runs the end-to-end tests and reports results in the `cargo test` format.
//!
//! ```text
//! cluster 1:  tests that can share a cluster, several at a time ─► any remaining tests
//! cluster 2:  tests that need a whole cluster, one at a time    ─► any remaining tests
//! ```
//!
//! Tests run concurrently because they spend most of their time waiting. With `KUBECONFIG` set, there is only one
//! cluster. With `--deadline`, a test starts only if it is likely to end in time, and the deadline stops those that
//! still run. Both are reported as not run.

#![expect(clippy::disallowed_types, reason = "a real cluster does not use tokio's clock")]

use std::collections::{BTreeSet, VecDeque};
use std::env;
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use serde_json::json;
use testcluster::{Checkout, Installation, TimeLimit, must_not_skip};

use crate::context::{Skip, TestContext};
use crate::setup;

/// An end-to-end test.
pub(crate) struct Scenario {
    /// The test's name, which states the expected behavior.
    pub(crate) name: &'static str,
    /// Time limit for the whole test on an idle machine. It also caps every wait in the test.
    pub(crate) timeout: Duration,
    pub(crate) cluster: ClusterUse,
    pub(crate) run: fn(&mut TestContext) -> Result<()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClusterUse {
    /// Any cluster, shared with other tests.
    Shared,
    /// Exclusive use of any cluster, because the test reinstalls or kills the operator, or needs the whole CPU.
    Exclusive,
    /// Exclusive use of a local cluster, to crash or partition nodes or to use images that are not in a registry.
    ExclusiveLocal,
}

/// Maximum number of failed tests to retry. More failures than this are unlikely to be flakiness.
const MAX_RETRIED_TESTS: usize = 5;

/// Number of concurrent tests on the first cluster. The second runs one at a time. More would starve Raft members of CPU
/// on a 2-core machine.
const CONCURRENCY: usize = 2;

/// Upper estimates for starting a cluster and installing Dragnet, and for diagnostics and cleanup after a test.
const START_TIME: Duration = Duration::from_secs(180);
const CLEANUP_TIME: Duration = Duration::from_secs(30);

/// The longest time that a test is expected to take. Longer timeouts allow for rare work, such as building a release.
const MAX_EXPECTED_TIME: Duration = Duration::from_secs(600);

impl Scenario {
    fn expected_time(&self) -> Duration {
        self.timeout.min(MAX_EXPECTED_TIME) + CLEANUP_TIME
    }
}

fn number(argument: Option<String>) -> u64 {
    argument.and_then(|text| text.parse().ok()).expect("a deadline or seed should be a number")
}

#[derive(Debug)]
enum Outcome {
    Passed,
    Failed(anyhow::Error),
    Skipped(String),
}

/// The supported subset of the test harness's arguments.
#[derive(Debug, Default)]
struct HarnessArgs {
    list: bool,
    run_ignored: bool,
    group: Option<String>,
    filters: Vec<String>,
    skip: Vec<String>,
    shuffle_seed: Option<u64>,
    deadline: TimeLimit,
}

impl HarnessArgs {
    fn from_arguments(mut arguments: impl Iterator<Item = String>) -> Self {
        let mut args = Self::default();
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--list" => args.list = true,
                "--ignored" | "--include-ignored" => args.run_ignored = true,
                "--group" => args.group = arguments.next(),
                "--skip" => args.skip.extend(arguments.next()),
                "--shuffle-seed" => args.shuffle_seed = Some(number(arguments.next())),
                "--deadline" => args.deadline = TimeLimit::at_unix_time(number(arguments.next())),
                "--test-threads" | "--format" | "--color" => drop(arguments.next()),
                other if other.starts_with('-') => {} // ignore `--nocapture` and similar flags
                _filter => args.filters.push(argument),
            }
        }
        args
    }

    fn selects(&self, name: &str) -> bool {
        let is_included = self.filters.is_empty() || self.filters.iter().any(|filter| name.contains(filter.as_str()));
        is_included && !self.skip.iter().any(|filter| name.contains(filter.as_str()))
    }
}

/// Runs the selected tests of the named groups.
pub(crate) fn run(groups: &[(&str, &[Scenario])]) -> ExitCode {
    let args = HarnessArgs::from_arguments(env::args().skip(1));
    let groups = groups.iter().filter(|(name, _)| args.group.as_deref().is_none_or(|group| group == *name));
    let all: Vec<&Scenario> = groups.flat_map(|(_, scenarios)| *scenarios).collect();
    assert!(!all.is_empty(), "unknown group {:?}", args.group);
    if args.list {
        for scenario in all {
            println!("{}: test", scenario.name);
        }
        return ExitCode::SUCCESS;
    }
    let mut selected: Vec<&Scenario> = all.iter().copied().filter(|scenario| args.selects(scenario.name)).collect();
    if let Some(seed) = args.shuffle_seed {
        selected.sort_by_key(|scenario| BuildHasherDefault::<DefaultHasher>::new().hash_one((seed, scenario.name)));
    }
    assert_eq!(
        all.iter().map(|scenario| scenario.name).collect::<BTreeSet<_>>().len(),
        all.len(),
        "duplicate test name"
    );
    println!("\nrunning {} tests", selected.len());
    let started = Instant::now();
    let mut results = if args.run_ignored {
        run_all(&selected, args.deadline)
    } else {
        let ignore = |scenario| finish(scenario, Outcome::Skipped("run by `make e2e`".to_owned()), Duration::ZERO);
        selected.iter().copied().map(ignore).collect()
    };
    retry_failures(&mut results, args.deadline);
    for scenario in selected.iter().filter(|scenario| !results.iter().any(|result| result.0.name == scenario.name)) {
        println!("not run before the deadline: {}", scenario.name);
    }
    report(all.len() - selected.len(), &results, started.elapsed())
}

/// A test, its result and its duration.
type TestResult<'a> = (&'a Scenario, Outcome, Duration);

/// Runs a few failed tests again on new clusters. A busy machine occasionally misses a deadline, but a bug fails again.
fn retry_failures(results: &mut Vec<TestResult<'_>>, deadline: TimeLimit) {
    let has_failed = |result: &TestResult<'_>| matches!(result.1, Outcome::Failed(_));
    let failed: Vec<_> = results.iter().filter(|result| has_failed(result)).map(|result| result.0).collect();
    if failed.len() > MAX_RETRIED_TESTS {
        return;
    }
    // A test that has no time for its retry keeps its failure.
    for result in run_all(&failed, deadline) {
        results.retain(|earlier| earlier.0.name != result.0.name);
        if !has_failed(&result) {
            println!("FLAKY: {} passed on retry", result.0.name);
        }
        results.push(result);
    }
}

/// Runs the tests that can end before the deadline. The others have no result.
fn run_all<'a>(selected: &[&'a Scenario], deadline: TimeLimit) -> Vec<TestResult<'a>> {
    let fits = |scenario: &&Scenario| deadline.allows(START_TIME + scenario.expected_time());
    let selected: Vec<_> = selected.iter().copied().filter(fits).collect();
    if selected.is_empty() {
        return Vec::new();
    }
    let (shared, exclusive): (VecDeque<&Scenario>, VecDeque<&Scenario>) =
        selected.iter().partition(|scenario| scenario.cluster == ClusterUse::Shared);
    let clusters = if setup::is_external() || shared.is_empty() || exclusive.is_empty() { 1 } else { 2 };
    let queues = Queues {
        shared: Mutex::new(shared),
        exclusive: Mutex::new(exclusive),
        clusters: AtomicUsize::new(clusters),
        deadline,
        retry_time: Mutex::default(),
    };
    thread::scope(|scope| {
        let queues = &queues;
        let threads: Vec<_> =
            (1..=clusters).map(|number| scope.spawn(move || run_on_cluster(number, queues))).collect();
        threads.into_iter().flat_map(|handle| handle.join().expect("test panics should be caught")).collect()
    })
}

/// Tests that have not started yet.
struct Queues<'a> {
    shared: Mutex<VecDeque<&'a Scenario>>,
    exclusive: Mutex<VecDeque<&'a Scenario>>,
    /// Number of clusters that have started or may still start.
    clusters: AtomicUsize,
    deadline: TimeLimit,
    /// The time that must remain for retrying the tests that have failed.
    retry_time: Mutex<Duration>,
}

impl<'a> Queues<'a> {
    /// Returns the next test that can end before the deadline.
    fn pop(&self, queue: &Mutex<VecDeque<&'a Scenario>>) -> Option<&'a Scenario> {
        let retry_time = *self.retry_time.lock().expect("the lock should not be poisoned");
        let mut queue = queue.lock().expect("the lock should not be poisoned");
        queue.retain(|scenario| self.deadline.allows(scenario.expected_time() + retry_time));
        queue.pop_front()
    }

    /// Runs the tests of `queue`, one at a time.
    fn drain(&self, queue: &Mutex<VecDeque<&'a Scenario>>, installation: &Installation) -> Vec<TestResult<'a>> {
        let mut results = Vec::new();
        while let Some(scenario) = self.pop(queue) {
            let Some(result) = run_one(scenario, installation, self.deadline) else { break };
            if matches!(result.1, Outcome::Failed(_)) {
                let mut retry_time = self.retry_time.lock().expect("the lock should not be poisoned");
                *retry_time = (*retry_time).max(START_TIME + scenario.expected_time());
            }
            results.push(result);
        }
        results
    }
}

/// Starts a cluster and runs tests on it. The first cluster starts with the shared tests, and the others with the
/// exclusive ones.
fn run_on_cluster<'a>(number: usize, queues: &Queues<'a>) -> Vec<TestResult<'a>> {
    let start = || setup::start(&Checkout::find()?, number);
    // Retry once, because the tests take far longer without this cluster.
    let started = start().or_else(|error| {
        println!("FLAKY: cluster {number} failed to start: {error:#}");
        start()
    });
    let cause = match started {
        Ok(Ok(installation)) => {
            let (running, finished) = mpsc::channel();
            let results = thread::scope(|scope| {
                let installation = &installation;
                scope.spawn(move || stop_at_deadline(installation, queues.deadline, &finished));
                let results = drain_queues(number, installation, queues);
                drop(running);
                results
            });
            setup::tear_down(&installation);
            return results;
        }
        Ok(Err(reason)) => Ok(reason),
        Err(error) => Err(error.context(format!("cluster {number}"))),
    };
    // This cluster did not start. Report the cause as the result of one test, and leave the other tests to another
    // cluster. If no cluster is left, report it for all remaining tests.
    let is_last = queues.clusters.fetch_sub(1, Ordering::Relaxed) == 1;
    let remaining = std::iter::from_fn(|| queues.pop(&queues.exclusive).or_else(|| queues.pop(&queues.shared)));
    remaining.take(if is_last { usize::MAX } else { 1 }).map(|scenario| not_started(scenario, &cause)).collect()
}

/// Shuts a local cluster down at the deadline, which ends the commands of its tests. Returns early when `finished` closes.
fn stop_at_deadline(installation: &Installation, deadline: TimeLimit, finished: &Receiver<()>) {
    let Some(remaining) = deadline.remaining() else { return };
    if finished.recv_timeout(remaining) == Err(RecvTimeoutError::Timeout)
        && installation.cluster().is_local()
        && let Err(error) = installation.cluster().down()
    {
        eprintln!("failed to shut down the cluster at the deadline: {error:#}");
    }
}

fn drain_queues<'a>(number: usize, installation: &Installation, queues: &Queues<'a>) -> Vec<TestResult<'a>> {
    let exclusive = || queues.drain(&queues.exclusive, installation);
    let first = if number == 1 { Vec::new() } else { exclusive() };
    let shared = run_shared(queues, installation, if number == 1 { CONCURRENCY } else { 1 });
    first.into_iter().chain(shared).chain(exclusive()).collect()
}

fn run_shared<'a>(queues: &Queues<'a>, installation: &Installation, concurrency: usize) -> Vec<TestResult<'a>> {
    let drain = || queues.drain(&queues.shared, installation);
    thread::scope(|scope| {
        let threads: Vec<_> = (0..concurrency).map(|_| scope.spawn(drain)).collect();
        threads.into_iter().flat_map(|handle| handle.join().expect("test panics should be caught")).collect()
    })
}

/// Runs a test. Returns `None` if the deadline stopped it.
fn run_one<'a>(scenario: &'a Scenario, installation: &Installation, deadline: TimeLimit) -> Option<TestResult<'a>> {
    println!("test {} ...", scenario.name);
    let started = Instant::now();
    let outcome = match scenario.cluster {
        // Skip even in CI, because using an external cluster was a deliberate choice.
        ClusterUse::ExclusiveLocal if !installation.cluster().is_local() => {
            Outcome::Skipped("requires a local cluster".to_owned())
        }
        ClusterUse::Shared | ClusterUse::Exclusive | ClusterUse::ExclusiveLocal => {
            execute(scenario, installation, deadline)?
        }
    };
    Some(finish(scenario, outcome, started.elapsed()))
}

/// Returns the result of a test that could not start: skipped with a reason, or failed with an error.
fn not_started<'a>(scenario: &'a Scenario, cause: &Result<String>) -> TestResult<'a> {
    let outcome = match cause {
        Ok(reason) => skipped(reason),
        Err(error) => Outcome::Failed(anyhow!("{error:#}")),
    };
    finish(scenario, outcome, Duration::ZERO)
}

fn skipped(reason: &str) -> Outcome {
    if must_not_skip() {
        Outcome::Failed(anyhow!("the test cannot run here: {reason}"))
    } else {
        Outcome::Skipped(reason.to_owned())
    }
}

fn finish(scenario: &Scenario, outcome: Outcome, duration: Duration) -> TestResult<'_> {
    match &outcome {
        Outcome::Passed => println!("test {} ... ok ({:.1} s)", scenario.name, duration.as_secs_f64()),
        Outcome::Failed(error) => {
            println!("test {} ... FAILED ({:.1} s)\n{error:#}", scenario.name, duration.as_secs_f64())
        }
        Outcome::Skipped(reason) => println!("test {} ... ignored, skipped: {reason}", scenario.name),
    }
    (scenario, outcome, duration)
}

/// Runs a test and cleans up. Returns `None` if the deadline stopped the test. An earlier failure still counts.
fn execute(scenario: &Scenario, installation: &Installation, deadline: TimeLimit) -> Option<Outcome> {
    let mut ctx = match TestContext::open(installation, scenario.name, scenario.timeout, deadline) {
        Ok(ctx) => ctx,
        Err(_) if deadline.has_passed() => return None,
        Err(error) => return Some(Outcome::Failed(error)),
    };
    // A failed assertion must end only this test.
    let result = catch_unwind(AssertUnwindSafe(|| (scenario.run)(&mut ctx)));
    let result = result.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Err(anyhow!("panicked: {}", text.unwrap_or_default()))
    });
    if deadline.has_passed() {
        return None;
    }
    Some(match result {
        Ok(()) => match ctx.close() {
            Ok(()) => Outcome::Passed,
            Err(_) if deadline.has_passed() => return None,
            Err(error) => Outcome::Failed(error.context("the test passed, but its cleanup failed")),
        },
        Err(error) if error.is::<Skip>() => {
            drop(ctx.close());
            skipped(&error.to_string())
        }
        Err(error) => {
            ctx.print_diagnostics();
            drop(ctx.close());
            Outcome::Failed(error)
        }
    })
}

fn report(filtered: usize, results: &[TestResult<'_>], duration: Duration) -> ExitCode {
    let count = |is: fn(&Outcome) -> bool| results.iter().filter(|(_, outcome, _)| is(outcome)).count();
    let passed = count(|outcome| matches!(outcome, Outcome::Passed));
    let failed = count(|outcome| matches!(outcome, Outcome::Failed(_)));
    let ignored = count(|outcome| matches!(outcome, Outcome::Skipped(_)));
    if let Err(error) = save(results) {
        eprintln!("{error:#}");
    }
    for (scenario, outcome, _) in results {
        if let Outcome::Failed(error) = outcome {
            println!("failed: {}: {error:#}", scenario.name);
            println!("to repeat: cargo xtask test e2e {} --ignored", scenario.name);
        }
    }
    let verdict = if failed == 0 { "ok" } else { "FAILED" };
    println!(
        "\ntest result: {verdict}. {passed} passed; {failed} failed; {ignored} ignored; 0 measured; {filtered} filtered out; \
         finished in {:.2}s\n",
        duration.as_secs_f64()
    );
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Saves each test's result and duration in `target/e2e`.
fn save(results: &[TestResult<'_>]) -> Result<()> {
    let dir = Checkout::find()?.repository().join("target/e2e");
    fs::create_dir_all(&dir).with_context(|| format!("failed to create {}", dir.display()))?;
    let rows: Vec<_> = results
        .iter()
        .map(|(scenario, outcome, duration)| {
            let (outcome, reason) = match outcome {
                Outcome::Passed => ("passed", None),
                Outcome::Failed(error) => ("failed", Some(format!("{error:#}"))),
                Outcome::Skipped(reason) => ("skipped", Some(reason.clone())),
            };
            json!({ "test": scenario.name, "outcome": outcome, "reason": reason, "seconds": duration.as_secs_f64() })
        })
        .collect();
    let text = serde_json::to_string_pretty(&rows).context("failed to encode the report")?;
    fs::write(dir.join("scenarios.json"), text + "\n").context("failed to write the report")
}
