//! Sums the results of all test binaries in a run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Counts read from lines such as `test result: ok. 3 passed; 0 failed; 1 ignored; 0 measured; ...`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TestCounts {
    pub(crate) passed: u64,
    pub(crate) failed: u64,
    pub(crate) skipped: u64,
    /// Names of the failed tests. The set is smaller than `failed` if tests in different crates share a name.
    pub(crate) failures: BTreeSet<String>,
    /// One-line failure reasons, by test name. A reason is known only if the test printed it directly after its result
    /// line.
    reasons: BTreeMap<String, String>,
    /// The test that the previous output line reported as failed. The next line may give the reason for the failure.
    last_failed: Option<String>,
    /// Number of test binaries that started but printed no summary, because they were killed or are still running.
    unreported: u64,
}

impl TestCounts {
    /// Updates the counts from one line of test output. Ignores unrelated lines.
    pub(crate) fn observe(&mut self, line: &str) {
        let line = line.trim_start();
        if let Some(name) = self.last_failed.take()
            && !line.is_empty()
            && !line.starts_with("test ")
        {
            self.reasons.insert(name, line.trim_end().to_owned());
        }
        if let Some(report) = line.strip_prefix("test result: ") {
            self.unreported = self.unreported.saturating_sub(1);
            self.add(report);
        } else if let Some(rest) = line.strip_prefix("running ") {
            let number = rest.strip_suffix(" tests").or_else(|| rest.strip_suffix(" test"));
            self.unreported += u64::from(number.is_some_and(|number| number.parse::<u64>().is_ok()));
        } else if let Some((name, _time)) = line.strip_prefix("test ").and_then(|rest| rest.split_once(" ... FAILED")) {
            let name = name.trim_end_matches(" - should panic");
            self.failures.insert(name.to_owned());
            self.last_failed = Some(name.to_owned());
        }
    }

    /// Returns the names of the failed tests, each with its reason if known.
    pub(crate) fn failure_messages(&self) -> impl Iterator<Item = String> {
        self.failures.iter().map(|name| match self.reasons.get(name) {
            Some(reason) => format!("{name}: {reason}"),
            None => name.clone(),
        })
    }

    /// Returns whether every test binary printed its summary, which means that `failures` is complete.
    pub(crate) fn is_complete(&self) -> bool {
        self.unreported == 0
    }

    /// Records that all failed tests passed on retry.
    pub(crate) fn mark_retries_passed(&mut self) {
        self.passed += std::mem::take(&mut self.failed);
        self.failures.clear();
    }

    /// Reclassifies `number` passed tests as skipped.
    pub(crate) fn skip(&mut self, number: u64) {
        let number = number.min(self.passed);
        self.passed -= number;
        self.skipped += number;
    }

    /// Adds the counts of another run.
    pub(crate) fn include(&mut self, other: &Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
    }

    fn add(&mut self, report: &str) {
        for part in report.split([';', '.']) {
            let Some((count, what)) = part.trim().split_once(' ') else { continue };
            let Ok(count) = count.parse::<u64>() else { continue };
            match what {
                "passed" => self.passed += count,
                "failed" => self.failed += count,
                "ignored" => self.skipped += count,
                _other => {} // "measured", "filtered out" and the duration
            }
        }
    }
}

impl fmt::Display for TestCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_the_results_of_all_binaries() {
        let mut counts = TestCounts::default();
        counts
            .observe("test result: ok. 10 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.25s");
        counts.observe("test scheduling::passes ... ok");
        counts.observe(
            "test result: FAILED. 2 passed; 3 failed; 0 ignored; 0 measured; 7 filtered out; finished in 12.00s",
        );

        assert_eq!((counts.passed, counts.failed, counts.skipped), (12, 3, 1));
        assert_eq!(counts.to_string(), "12 passed, 3 failed, 1 skipped");
    }

    #[test]
    fn successful_retry_counts_as_passed() {
        let mut counts = TestCounts::default();
        counts.observe("test life::a_server_ends ... FAILED");
        counts.observe(
            "test result: FAILED. 2 passed; 1 failed; 0 ignored; 0 measured; 7 filtered out; finished in 12.00s",
        );
        counts.mark_retries_passed();
        let mut sum = TestCounts { skipped: 1, ..TestCounts::default() };
        sum.include(&counts);
        assert_eq!(sum.to_string(), "3 passed, 0 failed, 1 skipped");
    }

    #[test]
    fn records_names_of_failed_tests() {
        let mut counts = TestCounts::default();
        counts.observe("test life::a_server_starts ... ok");
        counts.observe("test life::a_server_ends ... FAILED");
        counts.observe("test life::a_lie_is_refused - should panic ... FAILED");
        counts.observe("test a_node_is_lost ... FAILED (84.1 s)");
        let names = ["a_node_is_lost", "life::a_lie_is_refused", "life::a_server_ends"];
        assert_eq!(counts.failures, names.map(str::to_owned).into());
    }

    #[test]
    fn failure_includes_the_next_line_as_its_reason() {
        let mut counts = TestCounts::default();
        counts.observe("test a_node_is_lost ... FAILED (84.1 s)");
        counts.observe("in vain waited until a leader is there");
        counts.observe("a second line of the reason");
        counts.observe("test life::a_server_ends ... FAILED");
        counts.observe("test life::a_server_starts ... ok");
        let failure_messages: Vec<String> = counts.failure_messages().collect();
        assert_eq!(failure_messages, ["a_node_is_lost: in vain waited until a leader is there", "life::a_server_ends"]);
    }

    #[test]
    fn detects_a_binary_without_a_summary() {
        let mut counts = TestCounts::default();
        counts.observe("running 12 tests");
        assert!(!counts.is_complete());
        counts.observe("running away was no option");
        counts
            .observe("test result: ok. 12 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.25s");
        assert!(counts.is_complete());
    }
}
