//! Reads the results of tests from the output of cargo-nextest, and those of documentation examples from rustdoc's.

use std::collections::BTreeMap;

/// Limits on the message of a failure. The whole of it is in the output above the summary.
const MESSAGE_LINES: usize = 6;
const LINE_CHARS: usize = 400;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Test {
    pub(crate) package: String,
    pub(crate) name: String,
}

#[derive(Debug, Default)]
pub(super) struct Attempts {
    /// The longest duration. Only cargo-nextest reports it.
    pub(super) seconds: Option<f64>,
    pub(super) has_passed: bool,
    /// The lines of the last failure's message.
    pub(super) failure: Option<Vec<String>>,
}

/// The results in the output of one command.
#[derive(Debug, Default)]
pub(super) struct Results {
    pub(super) passed: usize,
    pub(super) tests: BTreeMap<Test, Attempts>,
    /// The package whose documentation examples are running. cargo-nextest names it for each test instead.
    package: Option<String>,
    /// The failed test whose output is being printed.
    current: Option<Test>,
    is_in_message: bool,
}

impl Results {
    pub(super) fn read_line(&mut self, line: &str) {
        self.passed += passed_in(line).unwrap_or(0);
        if self.read_nextest_status(line).or_else(|| self.read_harness_status(line)).is_some() {
            self.is_in_message = false;
        } else {
            self.read_message(line.trim());
        }
    }

    /// Reads a line such as `TRY 2 PASS [ 1.5s] (7/9) package::target test`.
    fn read_nextest_status(&mut self, line: &str) -> Option<()> {
        let (status, rest) = line.split_once(" [")?;
        let (seconds, rest) = rest.split_once("s] (")?;
        let (binary, name) = rest.split_once(") ")?.1.split_once(' ')?;
        let seconds: f64 = seconds.trim().parse().ok()?;
        let status = status.split_whitespace().find(|word| *word != "TRY" && word.starts_with(char::is_alphabetic))?;
        let test = Test { package: binary.split("::").next()?.to_owned(), name: name.to_owned() };
        let attempts = self.tests.entry(test.clone()).or_default();
        attempts.seconds = Some(seconds.max(attempts.seconds.unwrap_or(0.0)));
        self.current = None;
        match status {
            "PASS" | "LEAK" | "FLAKY" => attempts.has_passed = true,
            "SLOW" => {}
            // A test that times out or gets a signal has no other message.
            failure => {
                attempts.failure.get_or_insert_with(|| vec![format!("{failure} after {seconds} s")]);
                self.current = Some(test);
            }
        }
        Some(())
    }

    fn read_harness_status(&mut self, line: &str) -> Option<()> {
        let between = |start, end| line.strip_prefix(start)?.strip_suffix(end);
        if let Some(library) = line.strip_prefix("   Doc-tests ") {
            self.package = Some(library.replace('_', "-"));
        } else if let Some(name) = between("test ", " ... FAILED") {
            self.fail(name.trim_end_matches(" - should panic"), "see its output above".to_owned());
        } else {
            let name = between("---- ", " stdout ----")?.to_owned();
            self.current = Some(Test { package: self.package.clone()?, name });
        }
        Some(())
    }

    fn fail(&mut self, name: &str, message: String) {
        let Some(package) = self.package.clone() else { return };
        self.tests.entry(Test { package, name: name.to_owned() }).or_default().failure = Some(vec![message]);
    }

    /// Keeps the last panic or error of the current test. A property test also panics while it shrinks its input.
    fn read_message(&mut self, line: &str) -> Option<()> {
        let test = self.current.as_ref()?;
        let message = self.tests.get_mut(test)?.failure.as_mut()?;
        let has_panic = message.first().is_some_and(|first| first.starts_with("panicked"));
        // The log of a server that the test started may follow its panic, with panics and errors of its own.
        let panic = line.find("panicked at ").filter(|_| !has_panic || line.contains(&format!("'{}'", test.name)));
        let error = ["Error: ", "error["].iter().any(|start| !has_panic && line.starts_with(start)).then_some(0);
        let start = panic.or(error);
        if start.is_some() {
            message.clear();
            self.is_in_message = true;
        }
        self.is_in_message &= !(line.is_empty() || line.starts_with("note: run with") || line == "stack backtrace:");
        if self.is_in_message && message.len() < MESSAGE_LINES {
            message.push(line[start.unwrap_or(0)..].chars().take(LINE_CHARS).collect());
        }
        Some(())
    }
}

/// Returns the number of passed tests in a summary line.
fn passed_in(line: &str) -> Option<usize> {
    let summary = line.strip_prefix("test result:").or_else(|| line.trim_start().strip_prefix("Summary ["))?;
    summary.split_once(" passed")?.0.rsplit(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_summaries_of_rustdoc_and_nextest() {
        assert_eq!(passed_in("test result: ok. 10 passed; 0 failed; 1 ignored; finished in 0.25s"), Some(10));
        assert_eq!(passed_in("     Summary [  9.102s] 14 tests run: 13 passed (1 flaky), 1 failed"), Some(13));
        assert_eq!(passed_in("the log says that 3 passed"), None);
    }
}
