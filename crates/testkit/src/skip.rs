//! Reports tests that cannot run on this machine, which the test harness would silently count as passed.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, thread};

/// Records that the current test is skipped, and why. It must be called on the test's own thread, which has its name.
///
/// Appends the name, a tab and the reason to `target/skipped.txt` in the checkout. A runner that subtracts those tests
/// from the passed ones sets `DRAGNET_TEST_RUNNER`. Without it, the skip is also printed.
///
/// # Panics
/// In CI, where no test may be skipped.
#[track_caller]
pub fn skip(reason: impl Display) {
    let reason = format!("{reason:#}").split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(!must_not_skip(), "{} cannot run: {reason}", test_name());
    record(&reason);
}

/// Like [`skip`], for a test that needs `instructions` which this CPU lacks. CI allows it, because no setup helps.
pub fn skip_for_cpu(instructions: &str) {
    record(&format!("the CPU lacks {instructions}"));
}

fn test_name() -> String {
    thread::current().name().unwrap_or("unnamed test").to_owned()
}

fn record(reason: &str) {
    let test = test_name();
    let recorded = target_dir().and_then(|dir| append(&dir, &format!("{test}\t{reason}\n")));
    if env::var_os("DRAGNET_TEST_RUNNER").is_some() {
        recorded.expect("failed to record the skipped test in target/skipped.txt");
    } else {
        // The harness captures `eprintln!`, but not direct writes.
        _ = io::stderr().write_all(format!("SKIPPED: {test}: {reason}\n").as_bytes());
    }
}

/// Returns whether skipping a test is a failure. This is the case in CI, which must have all prerequisites.
pub fn must_not_skip() -> bool {
    env::var_os("CI").is_some_and(|value| !value.is_empty() && value != "false")
}

/// Returns whether this user can create a mount namespace with `unshare -Urm`, and skips the test if not.
pub fn can_mount_or_skip() -> bool {
    let can_mount = Command::new("unshare").args(["-Urm", "true"]).output().is_ok_and(|it| it.status.success());
    if !can_mount {
        skip("this user cannot create a mount namespace (unshare -Urm)");
    }
    can_mount
}

/// Returns `target` in the checkout that contains the package under test.
fn target_dir() -> io::Result<PathBuf> {
    let start = crate::package_path("");
    let root = start.ancestors().find(|dir| dir.join("Cargo.lock").is_file());
    root.map(|root| root.join("target")).ok_or_else(|| io::Error::other("the test does not run in a checkout"))
}

/// Appends a line with a single write, so that the lines of concurrent tests do not interleave.
fn append(dir: &Path, line: &str) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    File::options().create(true).append(true).open(dir.join("skipped.txt"))?.write_all(line.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "started by another test"]
    fn child_process_skips() {
        skip("helm is missing:\n  run `make setup`");
    }

    #[test]
    fn skip_is_recorded_printed_without_a_runner_and_fatal_in_ci() {
        const CHILD: &str = "skip::tests::child_process_skips";
        let checkout = tempfile::tempdir().unwrap();
        fs::write(checkout.path().join("Cargo.lock"), "").unwrap();
        let run = |variable: Option<&str>| {
            let mut command = Command::new(env::current_exe().unwrap());
            command
                .args(["--exact", CHILD, "--ignored", "--test-threads=1"])
                .env("CARGO_MANIFEST_DIR", checkout.path());
            command.env_remove("CI").env_remove("DRAGNET_TEST_RUNNER").envs(variable.map(|name| (name, "true")));
            let output = command.output().unwrap();
            (output.status.success(), String::from_utf8(output.stderr).unwrap())
        };
        assert_eq!(run(None), (true, format!("SKIPPED: {CHILD}: helm is missing: run `make setup`\n")));
        assert_eq!(run(Some("DRAGNET_TEST_RUNNER")), (true, String::new()));
        assert!(!run(Some("CI")).0);
        let recorded = fs::read_to_string(checkout.path().join("target/skipped.txt")).unwrap();
        assert_eq!(recorded, format!("{CHILD}\thelm is missing: run `make setup`\n").repeat(2));
    }
}
