//! Accounts for the parts of a list that do not become rules.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use indicators::{SkippedReason, SkippedValues};

/// Maximum number of line numbers that are reported for each [`SkipReason`].
const MAX_REPORTED_LINES: usize = 5;

/// The reason why a line of a list, or a part of it, is skipped. Those that suggest a list of hashes come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
pub enum SkipReason {
    #[error("a hash that does not have 32, 40 or 64 hex digits")]
    WrongLength,
    #[error("the hash of an empty file")]
    EmptyFile,
    #[error("a hash that is marked as allowed or revoked")]
    Allowed,
    #[error("a digest of something other than a whole file, such as an imphash")]
    OtherDigest,
    #[error("a hash inside a URL or a file name")]
    InUrl,
    #[error("a hash inside a comment or a description")]
    InDescription,
    #[error("an indicator other than a hash, which only a report searches for")]
    OtherIndicator,
    #[error("no hash")]
    NoHash,
}

/// The lines that are skipped for one reason.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SkippedLines {
    pub count: u64,
    /// The numbers of the first few, starting at 1. Empty for JSON, where `count` is a number of values.
    pub first: Vec<u64>,
}

/// Counts each line once.
#[derive(Default)]
pub(super) struct Tally {
    lines: BTreeSet<u64>,
    /// Number of values whose line is not known.
    others: u64,
}

impl Tally {
    pub(super) fn add(&mut self, line: u64) {
        if line == 0 {
            self.others += 1;
        } else {
            self.lines.insert(line);
        }
    }

    pub(super) fn finish(self) -> SkippedLines {
        let count = self.others.saturating_add(self.lines.len() as u64);
        SkippedLines { count, first: self.lines.into_iter().take(MAX_REPORTED_LINES).collect() }
    }
}

/// Returns the tallies of the values that the reader skipped.
pub(super) fn tallies(skipped: &[SkippedValues]) -> BTreeMap<SkipReason, Tally> {
    let mut tallies = BTreeMap::<_, Tally>::new();
    for SkippedValues { reason, count, examples } in skipped {
        let reason = match reason {
            SkippedReason::WrongLength => SkipReason::WrongLength,
            SkippedReason::OtherDigest => SkipReason::OtherDigest,
            SkippedReason::Unsupported | SkippedReason::IncompleteRule => SkipReason::OtherIndicator,
            SkippedReason::NoIndicator => SkipReason::NoHash,
        };
        let tally = tallies.entry(reason).or_default();
        examples.iter().for_each(|example| tally.add(example.line));
        tally.others = tally.others.saturating_add(count.saturating_sub(examples.len() as u64));
    }
    tallies
}

impl fmt::Display for SkippedLines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { count, first } = self;
        let ending = if *count == 1 { "" } else { "s" };
        if first.is_empty() {
            return write!(f, "{count} value{ending}");
        }
        let numbers: Vec<_> = first.iter().map(ToString::to_string).collect();
        write!(f, "line{ending} {}", numbers.join(", "))?;
        match count - first.len() as u64 {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}
