//! Checks and runs the Spark module and the schemathesis test, with the Python tools that the setup script installs.

use std::env;

use anyhow::{Context, Result, ensure};

use crate::process::{Process, program};
use crate::workspace::{cache, path};

const SPARK: &str = "examples/spark";
const SCHEMATHESIS: &str = "web/tests/schemathesis";
const VALIDATORS: &str = "crates/formats/tests/validators";
const MOTO: &str = "dragnet/tests/moto";
const E2E: &str = "e2e";
const FAMILIES: &str = "bench/families";
const TABLES: &str = "bench/tables";
const GUIDES: &str = "dragnet/tests/guides";
const SITE: &str = "tools/site";

/// The directories with Python code.
const SOURCES: [&str; 9] = [SPARK, SCHEMATHESIS, VALIDATORS, MOTO, E2E, FAMILIES, TABLES, GUIDES, SITE];

/// Runs ruff on all Python code, and mypy on the Spark module, the benchmarks' scripts and the test runners.
///
/// Also runs the unit tests of the script that writes the benchmark tables, because they need no build.
pub(crate) fn check() -> Result<()> {
    ruff(&["format", "--check"])?;
    ruff(&["check"])?;
    let mypy_cache = path(&cache()?.join("tools/python/mypy-cache"))?;
    let sources =
        [format!("{SPARK}/dragnet_spark.py"), format!("{SCHEMATHESIS}/run.py"), format!("{FAMILIES}/fetch.py")];
    let options = ["--strict", "--cache-dir", &mypy_cache];
    let files = sources.each_ref().map(String::as_str);
    tool("mypy", &[options.as_slice(), files.as_slice(), [TABLES, GUIDES].as_slice()].concat())?.run()?;
    tool("pytest", &["--quiet", "-p", "no:cacheprovider", TABLES])?.with_env("PYTHONDONTWRITEBYTECODE", "1").run()
}

/// Applies ruff's fixes and formatting.
pub(crate) fn fix() -> Result<()> {
    ruff(&["check", "--fix-only"])?;
    ruff(&["format"])
}

fn ruff(command: &[&str]) -> Result<()> {
    tool("ruff", &[command, ["--no-cache"].as_slice(), SOURCES.as_slice()].concat())?.run()
}

/// Runs the Spark module's tests with PySpark and the `dragnet` binary that the build step produced.
pub(crate) fn test() -> Result<()> {
    let pytest = tool("pytest", &["--quiet", SPARK])?;
    with_programs(pytest, "python")?.run()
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
