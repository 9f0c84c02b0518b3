//! Checks, builds and tests the web UI in `web/ui`, with the npm packages that the setup script installs.

use std::env;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::process::{Process, program};
use crate::test_counts::TestCounts;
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

/// Runs the browser tests against the `dragnet` binary that the build step produced. A failed test is retried once, as
/// in the other test steps.
pub(crate) fn test(counts: &mut TestCounts) -> Result<()> {
    let dragnet = env::current_exe().context("failed to find the xtask executable")?.with_file_name("dragnet");
    let playwright = npm("test", &["--retries", "1", "--max-failures", "5"])?;
    let playwright = playwright.with_env("DRAGNET", &path(&dragnet)?).with_env("FORCE_COLOR", "0");
    playwright.run_observed(|line| observe(line, counts))
}

fn npm(script: &str, arguments: &[&str]) -> Result<Process> {
    let is_installed = Path::new(DIR).join("node_modules").is_dir();
    ensure!(is_installed, "the npm packages for {DIR} are not installed: run `tools/setup.sh check`");
    Ok(program("npm", &[&["--prefix", DIR, "run", "--silent", script, "--"], arguments].concat()))
}

/// Updates the counts from Playwright's summary, which has lines such as `1 failed` and `20 passed (1.2m)`.
fn observe(line: &str, counts: &mut TestCounts) {
    let mut words = line.split_whitespace();
    match (words.next().and_then(|count| count.parse::<u64>().ok()), words.next()) {
        (Some(count), Some("passed")) => counts.passed += count,
        (Some(count), Some("flaky")) => {
            println!("UNSTABLE: {count} of the browser tests passed only on retry");
            counts.passed += count;
        }
        (Some(count), Some("failed")) => counts.failed += count,
        (Some(count), Some("skipped")) => counts.skipped += count,
        _other => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_the_tests_in_playwrights_summary() {
        let mut counts = TestCounts::default();
        for line in ["  ✓  7 [chromium] › 3 failed files are listed", "  2 failed", "  1 flaky", "  20 passed (1.2m)"]
        {
            observe(line, &mut counts);
        }
        assert_eq!(counts.to_string(), "21 passed, 2 failed, 0 skipped");
    }
}
