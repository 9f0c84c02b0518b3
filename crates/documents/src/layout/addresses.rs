//! Joins the URLs, domains and file names that wrap.
//!
//! These have no fixed length, so the evidence is a break after punctuation, or a word that fills its column.

use std::collections::BTreeMap;

use indicators::{IndicatorKind, IndicatorRole, Limits};

use super::{Fragment, Guesses, MAX_CELL_LINES, move_start};

/// A shorter word is not broken, although it may be the widest in its column.
const MIN_BROKEN_BYTES: usize = 12;
/// Text with which no value ends, or at which programs prefer to break a URL.
const OPEN_ENDS: [&str; 11] = ["-", "_", "=", "?", "&", "%", "[", "[.", "[.]", "[:]", "//"];
const OPEN_STARTS: [&str; 3] = ["[.", ".]", "]"];

/// The evidence that a line continues the word before it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Evidence {
    Certain,
    Doubtful,
}

pub(super) fn join(fragments: &mut [Fragment], guesses: &mut Guesses) {
    let mut margins = BTreeMap::new();
    for fragment in fragments.iter() {
        let margin = margins.entry((fragment.page, fragment.column())).or_insert(fragment.right);
        *margin = fragment.right.max(*margin);
    }
    let fills_column =
        |line: &Fragment| !line.text.contains(' ') && margins[&(line.page, line.column())] - line.right < line.size;
    let mut first = 0;
    while first < fragments.len() {
        let mut word = fragments[first].text.rsplit(' ').next().unwrap_or_default().to_owned();
        let (mut pieces, mut is_certain) = (Vec::new(), true);
        for (upper, lower) in fragments[first..].iter().zip(&fragments[first + 1..]).take(MAX_CELL_LINES) {
            let rest = lower.text.split(' ').next().unwrap_or_default();
            let is_next_line = upper.precedes(lower) && lower.left < upper.left + upper.size;
            let is_full = fills_column(upper) && upper.overlaps(lower);
            let Some(evidence) = is_next_line.then(|| continues(&word, rest, is_full)).flatten() else { break };
            is_certain &= evidence == Evidence::Certain;
            word.push_str(rest);
            pieces.push(rest.len());
            if rest.len() < lower.text.len() {
                break;
            }
        }
        if is_certain {
            pieces.iter().zip(first + 1..).for_each(|(bytes, from)| move_start(fragments, from, *bytes, first));
        } else {
            guesses.entry(fragments[first].page).or_default().push(word);
        }
        first += if is_certain { pieces.len().max(1) } else { pieces.len() + 1 };
    }
}

/// Returns the evidence that `rest`, which starts a line, continues `start`, which ends the line before it.
fn continues(start: &str, rest: &str, is_full: bool) -> Option<Evidence> {
    use IndicatorKind::{Domain, FileName, Url};

    let is_open = OPEN_ENDS.iter().any(|end| start.len() > end.len() && start.ends_with(end))
        || (!start.is_empty() && OPEN_STARTS.iter().any(|open| rest.starts_with(open)));
    let is_full = is_full && start.len() >= MIN_BROKEN_BYTES;
    let joined = [start, rest].concat();
    if !(is_open || is_full) || rest.contains("//") || !joined.contains('.') || kind(&joined).is_none() {
        return None;
    }
    let is_heading = rest.starts_with(char::is_uppercase) && rest.chars().all(|c| c.is_alphabetic() || c == ':');
    let is_path = rest.len() > "n/a".len() && rest.contains(|c: char| !c.is_alphabetic());
    match (kind(start), kind(rest)) {
        _ if is_heading => None,
        (Some(Url), None) if is_path && is_full => Some(Evidence::Certain),
        (Some(Url), None | Some(FileName)) => (is_full || is_path).then_some(Evidence::Doubtful),
        (None | Some(Domain | FileName), None | Some(Domain | Url | FileName)) if is_open => Some(Evidence::Certain),
        (None, None) => Some(Evidence::Certain),
        (None, Some(Domain | Url | FileName)) if !start.contains(char::is_uppercase) => Some(Evidence::Doubtful),
        (Some(Domain), None) if rest.bytes().all(|byte| byte.is_ascii_lowercase()) => Some(Evidence::Doubtful),
        _ => None,
    }
}

/// Returns the kind of indicator that a word is.
fn kind(word: &str) -> Option<IndicatorKind> {
    let found = indicators::read(word.as_bytes(), Limits::DEFAULT).ok()?.indicators;
    found.iter().find(|indicator| indicator.role != IndicatorRole::Embedded).map(|indicator| indicator.kind)
}
