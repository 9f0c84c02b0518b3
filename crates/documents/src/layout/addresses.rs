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
        // The number of pieces, and the length of the word, when it last was a value.
        let (mut value_pieces, mut value_bytes) = (0, word.len());
        for (upper, lower) in fragments[first..].iter().zip(&fragments[first + 1..]).take(MAX_CELL_LINES) {
            let rest = lower.text.split(' ').next().unwrap_or_default();
            let is_next_line = upper.precedes(lower) && lower.left < upper.left + upper.size;
            let is_full = fills_column(upper) && upper.overlaps(lower);
            if !is_next_line {
                break;
            }
            let evidence = continues(&word, rest, is_full);
            if evidence.is_none() && !is_middle(&word, &lower.text) {
                break;
            }
            word.push_str(rest);
            pieces.push(rest.len());
            if let Some(evidence) = evidence {
                is_certain &= evidence == Evidence::Certain;
                (value_pieces, value_bytes) = (pieces.len(), word.len());
            }
            if rest.len() < lower.text.len() {
                break;
            }
        }
        pieces.truncate(value_pieces);
        word.truncate(value_bytes);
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

    let is_open = has_open_end(start) || (!start.is_empty() && OPEN_STARTS.iter().any(|open| rest.starts_with(open)));
    let is_full = is_full && start.len() >= MIN_BROKEN_BYTES;
    let joined = [start, rest].concat();
    if !(is_open || is_full) || rest.contains("//") || !joined.contains('.') || kind(&joined).is_none() {
        return None;
    }
    let is_heading = rest.starts_with(char::is_uppercase) && rest.chars().all(|c| c.is_alphabetic() || c == ':');
    let is_path = rest.len() > "n/a".len() && rest.contains(|c: char| !c.is_alphabetic());
    match (kind(start), kind(rest)) {
        _ if is_heading => None,
        (Some(Url), None | Some(FileName)) if start.ends_with('-') && rest.contains('/') => Some(Evidence::Certain),
        (Some(Url), None) if is_path && is_full => Some(Evidence::Certain),
        (Some(Url), None | Some(FileName)) => (is_full || is_path).then_some(Evidence::Doubtful),
        (None | Some(Domain | FileName), None | Some(Domain | Url | FileName)) if is_open => Some(Evidence::Certain),
        (None, None) => Some(Evidence::Certain),
        (None, Some(Domain | Url | FileName)) if !start.contains(char::is_uppercase) => Some(Evidence::Doubtful),
        (Some(Domain), None) if rest.bytes().all(|byte| byte.is_ascii_lowercase()) => Some(Evidence::Doubtful),
        _ => None,
    }
}

/// Returns whether `line` may continue `start`, although they form a value only with a later line.
fn is_middle(start: &str, line: &str) -> bool {
    let is_part = |text: &str| has_open_end(text) && text.contains(char::is_alphanumeric) && !text.contains(' ');
    is_part(start) && is_part(line) && kind(start).is_none() && kind(&[start, line].concat()).is_none()
}

fn has_open_end(word: &str) -> bool {
    OPEN_ENDS.iter().any(|end| word.len() > end.len() && word.ends_with(end))
}

/// Returns the kind of indicator that a word is.
fn kind(word: &str) -> Option<IndicatorKind> {
    let found = indicators::read(word.as_bytes(), Limits::DEFAULT).ok()?.indicators;
    found.iter().find(|indicator| indicator.role != IndicatorRole::Embedded).map(|indicator| indicator.kind)
}
