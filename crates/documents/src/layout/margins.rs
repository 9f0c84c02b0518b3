//! Removes running headers and footers, which would interrupt lists and YARA rules.

use std::collections::{BTreeMap, BTreeSet};

use super::Fragment;

/// Maximum number of numbers in a row that are tried as its page number.
const MAX_NUMBERS: usize = 4;

/// The baseline and the text of a row.
type Key = (u64, String);

/// Keeps only the first of the rows that a third of the pages repeat in a margin. Inside a rule, it moves to the end.
pub(super) fn without_repeats(rows: Vec<Fragment>) -> Vec<Fragment> {
    let enough = (rows.last().map_or(0, |row| row.page) / 3).max(2);
    let mut counts = BTreeMap::<Key, usize>::new();
    for key in rows.iter().flat_map(keys) {
        *counts.entry(key).or_default() += 1;
    }
    let (mut kept, mut moved, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    let (mut is_in_rule, mut has_condition) = (false, false);
    for row in rows {
        let Some(key) = keys(&row).into_iter().find(|key| counts[key] >= enough) else {
            if ["rule ", "private rule ", "global rule "].iter().any(|start| row.text.starts_with(start)) {
                (is_in_rule, has_condition) = (true, false);
            }
            has_condition |= row.text.contains("condition");
            is_in_rule &= !(has_condition && row.text.ends_with('}'));
            kept.push(row);
            continue;
        };
        match (seen.insert(key), is_in_rule) {
            (true, true) => moved.push(row),
            (true, false) => kept.push(row),
            (false, _) => {}
        }
    }
    kept.append(&mut moved);
    kept
}

/// Returns the forms in which other pages may repeat a row: as it is, and with each number relative to the page's.
fn keys(row: &Fragment) -> Vec<Key> {
    // Rules repeat their own lines, which reach into the margin of a full page.
    let is_code = row.text.contains(['$', '{', '}']) || row.text.ends_with(':') || row.text.ends_with(" of them");
    if !row.is_in_margin || is_code {
        return Vec::new();
    }
    let words: Vec<_> = row.text.split([' ', '\t']).collect();
    let relative = words.iter().enumerate().filter_map(|(at, &word)| {
        // Browsers print `3/12`.
        let (number, total) = word.split_once('/').unwrap_or((word, ""));
        let offset = usize::from(number.parse::<u16>().ok()?).wrapping_sub(row.page);
        Some(format!("{}\n{offset}/{total}\n{}", words[..at].join(" "), words[at + 1..].join(" ")))
    });
    relative.take(MAX_NUMBERS).chain([row.text.clone()]).map(|text| (row.top.round().to_bits(), text)).collect()
}
