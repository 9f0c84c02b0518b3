//! Checks, builds and tests the web UI in `web/ui`, with the npm packages that the setup script installs.

use std::env;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::process::{Process, program};
use crate::workspace::path;

const DIR: &str = "web/ui";
/// Directory in which [`check`] builds a fresh UI bundle to compare with the committed one. Building in place would
/// make cargo recompile the web server, which embeds the bundle.
const FRESH_BUNDLE: &str = "target/ui";

/// Runs Prettier, ESLint and tsc, and checks that the API types and the committed bundle are current.
pub(crate) fn check() -> Result<()> {
    npm("check", &[])?.run()?;
    let fresh = path(&std::path::absolute(FRESH_BUNDLE).context("failed to find the working directory")?)?;
    npm("build", &["--outDir", &fresh, "--emptyOutDir"])?.run()?;
    let compare = program("diff", &["--recursive", "--brief", &fresh, &format!("{DIR}/dist")]);
    compare.run().context("the committed bundle is outdated: run `cargo xtask fix`")
}

/// Formats the sources, and regenerates the API types and the bundle.
pub(crate) fn fix() -> Result<()> {
    ["types", "format", "build"].into_iter().try_for_each(|script| npm(script, &[])?.run())
}

/// Runs the browser tests against the `dragnet` binary that the build step produced. A failed test is retried once.
pub(crate) fn test() -> Result<()> {
    let dragnet = env::current_exe().context("failed to find the xtask executable")?.with_file_name("dragnet");
    let playwright = npm("test", &["--retries", "1", "--max-failures", "5"])?;
    playwright.with_env("DRAGNET", &path(&dragnet)?).run()
}

fn npm(script: &str, arguments: &[&str]) -> Result<Process> {
    let is_installed = Path::new(DIR).join("node_modules").is_dir();
    ensure!(is_installed, "the npm packages for {DIR} are not installed: run `tools/setup.sh check`");
    Ok(program("npm", &[&["--prefix", DIR, "run", "--silent", script, "--"], arguments].concat()))
}
