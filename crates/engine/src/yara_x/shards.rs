//! Divides a large source into shards that YARA-X can check in parallel.
//!
//! A shard is the whole source with the other shards' rules replaced by spaces, so that positions stay the same. It
//! keeps all imports, and the rules that its own depend on.

use std::ops::RangeInclusive;

use rules::StatementKind;
use types::{Engine, RulesetSource};

/// A smaller source compiles in a fraction of a second. The copies of a larger one would take too much memory.
const SOURCE_BYTES: RangeInclusive<usize> = 128 << 10..=16 << 20;
const SHARDS: usize = 8;

/// Returns the shards of `text`, or `None` if it must be checked as a whole.
pub(super) fn split(text: &str) -> Option<Vec<String>> {
    if !SOURCE_BYTES.contains(&text.len()) {
        return None;
    }
    let source = RulesetSource { namespace: String::new(), text: text.to_owned() };
    let mut units = rules::split_for(Engine::YaraX, vec![source]).units;
    let statements = rules::statements(text).into_iter();
    let rules: Vec<_> =
        statements.filter(|it| matches!(it.kind, StatementKind::Rule { .. })).map(|it| it.range).collect();
    if units.len() < SHARDS || units.len() != rules.len() {
        return None;
    }
    units.sort_by_key(|unit| unit.ranges.last().copied());
    let mut blank = text.as_bytes().to_vec();
    for rule in rules {
        blank[rule].iter_mut().filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
    }
    // Such a comment between rules would apply to the next rule that remains.
    if str::from_utf8(&blank).ok()?.contains("suppress:") {
        return None;
    }
    let shards = units.chunks(units.len().div_ceil(SHARDS)).map(|units| {
        let mut ranges: Vec<_> = units.iter().flat_map(|unit| &unit.ranges).collect();
        ranges.sort_unstable();
        let (mut shard, mut done) = (blank.clone(), 0);
        for &(start, end) in ranges {
            let new = done.max(start as usize)..done.max(end as usize);
            done = new.end;
            shard[new.clone()].copy_from_slice(&text.as_bytes()[new]);
        }
        String::from_utf8(shard).ok()
    });
    shards.collect()
}
