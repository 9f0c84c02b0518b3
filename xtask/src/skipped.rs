//! Reports tests that could not run on this machine.
//!
//! Rust's test harness counts such a test as passed and hides its output. Each skipped test therefore writes its name
//! to a file, which this module reads.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;

use anyhow::{Context, Result};

/// File with one line per skipped test: name, tab, reason. Written by `testcluster::skip`.
const FILE: &str = "target/skipped.txt";

/// Deletes the list of skipped tests from an earlier run.
pub(crate) fn clear() -> Result<()> {
    match fs::remove_file(FILE) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("failed to remove {FILE}"))
        }
        _gone => Ok(()),
    }
}

/// Prints each skipped test with its reason and returns their number.
pub(crate) fn report() -> Result<u64> {
    let text = match fs::read_to_string(FILE) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        read => read.with_context(|| format!("failed to read {FILE}"))?,
    };
    let skipped = by_name(&text);
    for (name, reason) in &skipped {
        println!("SKIPPED: {name}: {reason}");
    }
    Ok(skipped.len() as u64)
}

/// Maps test names to reasons. A test that was retried counts once.
fn by_name(text: &str) -> BTreeMap<&str, &str> {
    text.lines().map(|line| line.split_once('\t').unwrap_or((line, "no reason given"))).collect()
}

#[cfg(test)]
mod tests {
    use super::by_name;

    #[test]
    fn retried_test_counts_as_skipped_once() {
        let skipped = by_name("b::second\tnot root\na::first\tno helm\nb::second\tnot root\n");
        assert_eq!(skipped.into_iter().collect::<Vec<_>>(), [("a::first", "no helm"), ("b::second", "not root")]);
    }
}
