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

/// Runs ruff on all Python code, and mypy on the Spark module, the schemathesis runner and the download script.
pub(crate) fn check() -> Result<()> {
    tool("ruff", &["format", "--check", "--no-cache", SPARK, SCHEMATHESIS, VALIDATORS, MOTO, E2E, FAMILIES])?.run()?;
    tool("ruff", &["check", "--no-cache", SPARK, SCHEMATHESIS, VALIDATORS, MOTO, E2E, FAMILIES])?.run()?;
    let mypy_cache = path(&cache()?.join("tools/python/mypy-cache"))?;
    let sources =
        [format!("{SPARK}/dragnet_spark.py"), format!("{SCHEMATHESIS}/run.py"), format!("{FAMILIES}/fetch.py")];
    tool("mypy", &["--strict", "--cache-dir", &mypy_cache, &sources[0], &sources[1], &sources[2]])?.run()
}

/// Applies ruff's fixes and formatting.
pub(crate) fn fix() -> Result<()> {
    tool("ruff", &["check", "--fix-only", "--no-cache", SPARK, SCHEMATHESIS, VALIDATORS, MOTO, E2E, FAMILIES])?
        .run()?;
    tool("ruff", &["format", "--no-cache", SPARK, SCHEMATHESIS, VALIDATORS, MOTO, E2E, FAMILIES])?.run()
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
