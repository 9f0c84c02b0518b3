//! Selects the hashes to look up from the indicators in a pasted report or a saved list.

use indicators::{Limits, ReadError, Reading};
use protocol::look_up::MAX_HASHES;
use types::FileHash;

use crate::{Error, Result, hints::hash_problem};

/// Maximum size of a text that is looked up in one request.
pub const MAX_TEXT_BYTES: usize = 4 << 20;

/// Reads a text of at most 4 MiB, and returns the 1 to 10,000 hashes to look up.
pub fn extract_hashes(text: &str) -> Result<(Vec<FileHash>, Reading)> {
    let refuse = |error: ReadError| {
        Error::InvalidInput(format!("failed to read the text: {error}, or pass it to `dragnet lookup --file`"))
    };
    let limits = Limits { bytes: MAX_TEXT_BYTES, hashes: MAX_HASHES, ..Limits::DEFAULT };
    let reading = indicators::read(text.as_bytes(), limits).map_err(refuse)?;
    let hashes = hashes_in_text(text, &reading)?;
    if hashes.len() > MAX_HASHES {
        return Err(refuse(ReadError::TooManyHashes { limit: MAX_HASHES }));
    }
    Ok((hashes, reading))
}

/// Like [`hashes_of`], but also says what is wrong with a `text` that is one damaged or shortened hash.
pub fn hashes_in_text(text: &str, reading: &Reading) -> Result<Vec<FileHash>> {
    hashes_of(reading).map_err(|error| match hash_problem(text) {
        Some(problem) => Error::InvalidInput(format!("found no hash; {problem}")),
        None => error,
    })
}

/// Returns the hashes to look up. If there are none, fails with a message that says what was found instead.
pub fn hashes_of(reading: &Reading) -> Result<Vec<FileHash>> {
    let hashes = reading.hashes();
    if !hashes.is_empty() {
        return Ok(hashes);
    }
    let mut parts = vec!["found no hash; expected 32, 40 or 64 hex digits for MD5, SHA-1 or SHA-256".to_owned()];
    let left_out = reading.left_out();
    parts.extend(left_out.iter().map(|values| format!("left out {values}")));
    if left_out.iter().any(|values| values.is_searchable()) {
        parts.push("to search for those, use a report (`dragnet report add`)".to_owned());
    }
    parts.extend_from_slice(&reading.warnings);
    Err(Error::InvalidInput(parts.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> String {
        extract_hashes(text).unwrap_err().to_string()
    }

    #[test]
    fn text_beyond_the_limits_is_refused() {
        let list = |start: &str, lines: usize| {
            (0..lines).map(|line| format!("{start}{line:032x}")).collect::<Vec<_>>().join("\n")
        };
        assert_eq!(extract_hashes(&list("", MAX_HASHES)).unwrap().0.len(), MAX_HASHES);
        for start in ["", "# "] {
            assert!(error(&list(start, MAX_HASHES + 1)).contains("more than 10,000 hashes; split it"), "{start}");
        }
        assert!(error(&" ".repeat(MAX_TEXT_BYTES + 1)).contains("exceeds 4 MiB"));
    }

    #[test]
    fn damaged_hash_is_refused_with_its_problem() {
        assert!(error("31dfee7bc580…").contains("shortened hash"));
        assert!(error(&"a".repeat(63)).contains("has 63 digits"));
        assert!(error(&format!("{}g", "a".repeat(63))).contains("'g' is not a hex digit"));
    }

    #[test]
    fn text_without_hashes_is_refused_with_what_it_has() {
        let expected = "found no hash; expected 32, 40 or 64 hex digits for MD5, SHA-1 or SHA-256; left out 1 domain \
            (a.example); to search for those, use a report (`dragnet report add`)";
        assert_eq!(error("a[.]example"), expected);
    }
}
