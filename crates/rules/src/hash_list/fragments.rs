//! Recognizes the hashes whose lines in a list are damaged.

use std::collections::{BTreeSet, HashSet};

use indicators::Reading;

/// Number of hex digits that identify a hash. Among 200,000 hashes and as many fragments, a coincidence has a
/// probability below 0.1%.
const DIGITS: usize = 12;

/// The first and last digits of the hex strings in lists that were not read as hashes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HashFragments(pub(crate) BTreeSet<u64>);

impl HashFragments {
    /// Ignores comments, and hashes that were read in any role: a hash that is revoked or commented out was removed.
    pub(super) fn of(text: &str, reading: &Reading) -> Self {
        let hashes = reading.indicators.iter().filter(|indicator| indicator.kind.is_hash());
        let read: HashSet<_> = hashes.map(|hash| hash.value.as_str()).collect();
        let lines = text.lines().filter(|line| !["#", ";", "//"].iter().any(|it| line.trim_start().starts_with(it)));
        let runs = lines.flat_map(|line| line.split(|c: char| !c.is_ascii_hexdigit()));
        let unread = runs.filter(|run| run.len() >= DIGITS && !read.contains(run.to_ascii_lowercase().as_str()));
        Self(unread.flat_map(ends).collect())
    }

    /// Returns whether `rule` is the name of a listed hash that starts or ends like one of the fragments.
    pub fn resembles(&self, rule: &str) -> bool {
        rule.split_once('_').is_some_and(|(_, hash)| ends(hash).any(|end| self.0.contains(&end)))
    }
}

fn ends(hex: &str) -> impl Iterator<Item = u64> {
    let ends = [hex.get(..DIGITS), hex.len().checked_sub(DIGITS).and_then(|start| hex.get(start..))];
    ends.into_iter().filter_map(|digits| u64::from_str_radix(digits?, 16).ok())
}
