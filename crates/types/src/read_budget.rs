//! Limits and estimates for the data that a ruleset version reads from a corpus's existing files.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::parse;

/// Maximum number of held and deferred rules in a hunt. Every job lists them, at about 100 bytes each.
pub const MAX_WITHHELD_RULES: usize = 2_000;

/// The most that the new rules of one ruleset version may read from one corpus without approval.
///
/// It is written as a size, such as `500GiB`, or as a share of the corpus's bytes, such as `2%`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub enum ReadBudget {
    Bytes(u64),
    /// Thousandths of a percent.
    Share(u32),
}

/// The [`ReadBudget::Share`] of a whole corpus.
const WHOLE: u32 = 100_000;

impl ReadBudget {
    /// Returns the budget in bytes, for a corpus of `corpus_bytes`.
    pub fn bytes_of(self, corpus_bytes: u64) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Share(share) => {
                u64::try_from(u128::from(corpus_bytes) * u128::from(share) / u128::from(WHOLE)).unwrap_or(u64::MAX)
            }
        }
    }

    /// Parses a setting. `none` and the empty string mean that there is no budget.
    pub fn parse_setting(text: &str) -> Result<Option<Self>, String> {
        if matches!(text.trim(), "" | "none") { Ok(None) } else { text.parse().map(Some) }
    }
}

impl FromStr for ReadBudget {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let budget = match text.trim().strip_suffix('%') {
            // A number of kilobytes is a number in thousandths.
            Some(percent) => parse::size(&format!("{percent}KB"))
                .ok()
                .and_then(|share| u32::try_from(share).ok())
                .filter(|share| *share <= WHOLE)
                .map(Self::Share),
            // Kubernetes writes `Gi` for `GiB`.
            None if text.ends_with('i') => parse::size(&format!("{text}B")).ok().map(Self::Bytes),
            None => parse::size(text).ok().map(Self::Bytes),
        };
        budget.ok_or_else(|| "a read budget is a size such as 500GiB, a share from 0% to 100%, or none".to_owned())
    }
}

impl fmt::Display for ReadBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNITS: [(&str, u64); 8] = [
            ("TiB", 1 << 40),
            ("TB", 1_000_000_000_000),
            ("GiB", 1 << 30),
            ("GB", 1_000_000_000),
            ("MiB", 1 << 20),
            ("MB", 1_000_000),
            ("KiB", 1 << 10),
            ("KB", 1_000),
        ];
        match *self {
            Self::Share(share) => write!(f, "{}%", f64::from(share) / 1_000.0),
            Self::Bytes(bytes) => {
                let exact = UNITS.into_iter().find(|(_, unit)| bytes > 0 && bytes.is_multiple_of(*unit));
                let (name, unit) = exact.unwrap_or(("B", 1));
                write!(f, "{}{name}", bytes / unit)
            }
        }
    }
}

/// The data that a hunt is expected to read from its corpus.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ReadEstimate {
    pub bytes: u64,
    /// Number of files to open, or of requests to a bucket.
    pub requests: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budgets_round_trip_as_text() {
        for text in ["0B", "1001B", "500GiB", "2TB", "0%", "0.125%", "2%", "100%"] {
            assert_eq!(text.parse::<ReadBudget>().unwrap().to_string(), text);
        }
        assert_eq!(ReadBudget::parse_setting(" 2.5 %").unwrap().unwrap().bytes_of(1_000), 25);
        assert_eq!(ReadBudget::parse_setting("none"), Ok(None));
        assert_eq!("2Ki".parse(), Ok(ReadBudget::Bytes(2_048)));
        for text in ["%", "101%", "-1%", "1G%", "0.0001%", "much", "1e9"] {
            assert!(ReadBudget::parse_setting(text).unwrap_err().contains("500GiB"), "{text}");
        }
    }
}
