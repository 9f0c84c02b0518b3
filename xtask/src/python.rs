//! Checks and runs the Spark module and the schemathesis test, with the Python tools that the setup script installs.

use std::env;

use anyhow::{Context, Result, ensure};

use crate::process::{Process, program};
use crate::test_counts::TestCounts;
use crate::workspace::{cache, path};

const SPARK: &str = "examples/spark";
const SCHEMATHESIS: &str = "web/tests/schemathesis";
const VALIDATORS: &str = "crates/formats/tests/validators";
const MOTO: &str = "dragnet/tests/moto";
const E2E: &str = "e2e/tests";

/// Runs ruff on all Python code, and mypy on the Spark module and the schemathesis runner.
pub(crate) fn check() -> Result<()> {
    tool("ruff", &["format", "--check", "--no-cache", SPARK, SCHEMATHESIS, VALIDATORS, MOTO, E2E])?.run()?;
    tool("ruff", &["check", "--no-cache", SPARK, SCHEMATHESIS, VALIDATORS, MOTO, E2E])?.run()?;
    let mypy_cache = path(&cache()?.join("tools/python/mypy-cache"))?;
    let sources = [format!("{SPARK}/dragnet_spark.py"), format!("{SCHEMATHESIS}/run.py")];
    tool("mypy", &["--strict", "--cache-dir", &mypy_cache, &sources[0], &sources[1]])?.run()
}

/// Applies ruff's fixes and formatting.
pub(crate) fn fix() -> Result<()> {
    tool("ruff", &["check", "--fix-only", "--no-cache", SPARK, SCHEMATHESIS, VALIDATORS, MOTO, E2E])?.run()?;
    tool("ruff", &["format", "--no-cache", SPARK, SCHEMATHESIS, VALIDATORS, MOTO, E2E])?.run()
}

/// Runs the Spark module's tests with PySpark and the `dragnet` binary that the build step produced.
pub(crate) fn test(counts: &mut TestCounts) -> Result<()> {
    let pytest = tool("pytest", &["--quiet", SPARK])?;
    with_programs(pytest, "python")?.run_observed(|line| observe(line, counts))
}

/// Runs schemathesis against the `dragnet` binary that the build step produced.
pub(crate) fn schemathesis() -> Result<()> {
    let python = cache()?.join("tools/schemathesis/bin/python");
    ensure!(python.is_file(), "schemathesis is not installed: run `tools/setup.sh`");
    with_programs(program(&path(&python)?, &[&format!("{SCHEMATHESIS}/run.py")]), "schemathesis")?.run()
}

/// Adds Dragnet's binaries and the `bin` directory of the virtual environment `venv` to the `PATH` of `process`.
fn with_programs(process: Process, venv: &str) -> Result<Process> {
    let programs = env::current_exe().context("failed to find the xtask executable")?.with_file_name("");
    let tools = cache()?.join("tools").join(venv).join("bin");
    let search_path = format!("{}:{}:{}", path(&programs)?, path(&tools)?, env::var("PATH").unwrap_or_default());
    Ok(process.with_env("PATH", &search_path).with_env("PYTHONDONTWRITEBYTECODE", "1"))
}

fn tool(name: &str, arguments: &[&str]) -> Result<Process> {
    let tool = cache()?.join("tools/python/bin").join(name);
    ensure!(tool.is_file(), "{name} is not installed: run `tools/setup.sh check`");
    Ok(program(&path(&tool)?, arguments))
}

/// Updates the counts from one line of pytest's summary. The summary lists each failure as `FAILED name - reason`, and
/// ends with totals such as `1 failed, 2 passed in 3.00s`.
fn observe(line: &str, counts: &mut TestCounts) {
    if let Some(failure) = line.strip_prefix("FAILED ").or_else(|| line.strip_prefix("ERROR ")) {
        counts.failures.insert(failure.to_owned());
    }
    let Some((totals, _duration)) = line.split_once(" in ") else { return };
    for (count, outcome) in totals.split(", ").filter_map(|total| total.split_once(' ')) {
        match (count.parse::<u64>(), outcome) {
            (Ok(count), "passed") => counts.passed += count,
            (Ok(count), "failed" | "error" | "errors") => counts.failed += count,
            (Ok(count), "skipped") => counts.skipped += count,
            _other => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_the_tests_in_pytests_summary() {
        let mut counts = TestCounts::default();
        observe("tests/test_builds.py:40: in test_digest", &mut counts);
        observe("FAILED tests/test_builds.py::test_digest - assert 1 in [2]", &mut counts);
        observe("1 failed, 40 passed, 3 warnings, 2 errors in 61.20s (0:01:01)", &mut counts);
        assert_eq!(counts.to_string(), "40 passed, 3 failed, 0 skipped");
        assert_eq!(counts.failures, ["tests/test_builds.py::test_digest - assert 1 in [2]".to_owned()].into());
    }
}
