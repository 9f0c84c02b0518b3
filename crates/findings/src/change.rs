//! Compares the findings of one rule in two versions of a file.

use types::lifecycle::Change;

use crate::{Finding, Match};

/// Returns how `new` differs from its predecessor.
///
/// Matches count as equal only if all of their bytes are known, so a rule without strings never has equal matches in
/// other content.
pub fn compare(old: &Finding, new: &Finding) -> Change {
    let member = |row: &Finding| row.member.as_ref().map(|member| member.sha256);
    let is_same_member = member(old) == member(new);
    if is_same_member && old.sha256 == new.sha256 {
        Change::SameContent
    } else if (is_same_member && new.member.is_some()) || have_same_matches(old, new) {
        Change::SameMatches
    } else {
        Change::Other
    }
}

fn have_same_matches(old: &Finding, new: &Finding) -> bool {
    is_complete(old) && is_complete(new) && old.matches.iter().map(identity).eq(new.matches.iter().map(identity))
}

fn is_complete(row: &Finding) -> bool {
    let has_all_bytes = |found: &Match| found.data.len() as u64 == found.length;
    !row.matches.is_empty() && !row.matches_truncated && row.matches.iter().all(has_all_bytes)
}

/// Returns a match without its XOR key, which older findings lack.
fn identity(found: &Match) -> (&str, u64, &[u8]) {
    (&found.pattern, found.offset, &found.data)
}
