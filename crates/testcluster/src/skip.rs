//! Records skipped tests in a file, because the test harness hides the output of passing tests.

use std::fmt::Display;
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::Path;

use anyhow::{Context, Result};

use crate::checkout::{Checkout, must_not_skip};

/// File in the checkout with one line per skipped test: name, tab, reason. `cargo xtask verify` prints and counts the
/// skipped tests.
const SKIPPED: &str = "target/skipped.txt";

/// Records that `test` is skipped, and why.
///
/// # Panics
/// In CI, where no test may be skipped.
pub fn skip(test: &str, reason: impl Display) {
    let reason = format!("{reason:#}");
    assert!(!must_not_skip(), "{test} cannot run: {reason}");
    eprintln!("skipped: {test}: {reason}");
    if let Err(error) =
        Checkout::find().and_then(|checkout| append(&checkout.repository().join(SKIPPED), test, &reason))
    {
        eprintln!("failed to record the skipped test: {error:#}");
    }
}

/// Appends a line for a skipped test to the file at `path`. Uses a single write, so that lines from concurrent test
/// binaries do not interleave.
fn append(path: &Path, test: &str, reason: &str) -> Result<()> {
    let line = format!("{test}\t{}\n", reason.split_whitespace().collect::<Vec<_>>().join(" "));
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir).with_context(|| format!("failed to create {}", dir.display()))?;
    }
    let file = OpenOptions::new().create(true).append(true).open(path);
    let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
    written.with_context(|| format!("failed to write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn concurrent_appends_do_not_interleave() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("not/yet/there.txt");
        thread::scope(|scope| {
            for number in 0..8 {
                let path = &path;
                scope.spawn(move || {
                    for _ in 0..50 {
                        append(path, &format!("test_{number}"), "helm is not built:\n  run `make setup`").unwrap();
                    }
                });
            }
        });
        let text = fs::read_to_string(path).unwrap();
        assert_eq!(text.lines().count(), 400);
        for line in text.lines() {
            let (name, reason) = line.split_once('\t').unwrap();
            assert!(name.len() == 6 && name.starts_with("test_"), "{line}");
            assert_eq!(reason, "helm is not built: run `make setup`");
        }
    }
}
