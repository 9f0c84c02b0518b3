//! Completes the file names that have spaces, brackets or East Asian letters, at which `values` ends a word.
//!
//! Only a name that ends its line, cell or quotation has a known extent. If its first words may instead be a label, as
//! in `Dropper a.exe`, both readings are kept.

use crate::{
    IndicatorKind, IndicatorRole,
    collector::{Found, Item},
    hashes,
    hint::{self, Hint},
    names::DottedName,
    prose,
    refang::Refanged,
};

const QUOTES: [char; 6] = ['"', '“', '”', '`', '「', '」'];
/// Characters that separate a name from other text.
const PUNCTUATION: [char; 12] = [':', '*', '?', '<', '>', '=', ',', ';', '：', '，', '、', '。'];

/// The treatment of the end of a name, which was found as a name by itself.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shorter {
    Dropped,
    Doubted,
    Kept,
}

/// Returns `found`, which must be in order, with the whole names of `source`.
pub(crate) fn complete(source: &Refanged, hint: Hint, found: Vec<Found>) -> Vec<Found> {
    let text = &*source.text;
    let (mut all, mut found) = (Vec::<Found>::new(), found.into_iter().peekable());
    for field in text.split(|it: char| it == '|' || it.is_control() || QUOTES.contains(&it)).map(str::trim) {
        let start = field.as_ptr().addr() - text.as_ptr().addr();
        let (end, first) = (start + field.len(), all.len());
        while let Some(next) = found.next_if(|it| it.range.start < end) {
            all.push(next);
        }
        let tail = match &all[first..] {
            [] => "",
            [Found { range, item: Item::Value { kind: IndicatorKind::FileName, value, .. } }] if range.end == end => {
                value.as_str()
            }
            _ => continue,
        };
        let last_word = field.rsplit([' ', '/', '\\']).next().unwrap_or_default();
        if !DottedName::new(last_word).is_some_and(|it| it.is_file_name()) {
            continue;
        }
        let is_quoted = text[..start].ends_with(QUOTES) && text[end..].starts_with(QUOTES);
        let whole = if field.contains(['/', '\\']) { path(field) } else { bare_name(field, tail, hint, is_quoted) };
        let Some((whole, shorter)) = whole else { continue };
        let name = whole.rsplit(['/', '\\']).next().unwrap_or_default();
        if name.len() <= tail.len()
            || name.starts_with(' ')
            || name.contains(PUNCTUATION)
            || DottedName::new(name).is_none()
        {
            continue;
        }
        // Several spaces rather separate columns.
        let shorter = if name.contains("  ") { Shorter::Kept } else { shorter };
        match shorter {
            Shorter::Dropped => all.truncate(first),
            Shorter::Doubted => all[first..].iter_mut().for_each(|it| it.item.mark_as_prose()),
            Shorter::Kept => {}
        }
        let range = end - whole.len()..end;
        let item =
            Item::value(IndicatorKind::FileName, name.to_owned(), IndicatorRole::Listed, source.is_changed(&range));
        // The first words stay the label of a shorter reading that is kept.
        let range = all.get(first).filter(|_| shorter == Shorter::Kept).map_or(range, |it| it.range.clone());
        all.push(Found { range, item });
        if shorter == Shorter::Doubted {
            all[first..].reverse();
        }
    }
    all.extend(found);
    all
}

/// Returns the path at the end of `field`, unless it is a part of a sentence or a command.
fn path(field: &str) -> Option<(&str, Shorter)> {
    let slash = field.find(['/', '\\'])?;
    let (label, path) = field.split_at(field[..slash].rfind(' ').map_or(0, |space| space + 1));
    let is_unix = path.starts_with(['/', '~', '$']) && path[1..].contains('/');
    let is_path = (is_unix || path.contains('\\')) && !path.contains(" /") && prose::count_words(label) < 3;
    // The path may end at a space, as a directory, a program or a registry key.
    is_path.then_some((path, Shorter::Doubted))
}

/// Returns the name in a field without a directory. `tail` is the name that was found at its end, or empty.
fn bare_name<'a>(field: &'a str, tail: &str, hint: Hint, is_quoted: bool) -> Option<(&'a str, Shorter)> {
    let mut name = field;
    while let Some((_, rest)) = name.split_once(' ').filter(|(word, _)| is_prefix(word)) {
        name = rest;
    }
    let shorter = match name.rsplit_once(' ') {
        None if tail.is_empty() => Shorter::Dropped,
        None if !name.contains(prose::is_east_asian) => return None,
        None if tail.split('.').next()?.contains(char::is_alphabetic) => Shorter::Doubted,
        None => Shorter::Dropped,
        Some(_) if hint == Hint::FileName || is_quoted => Shorter::Doubted,
        Some((words, _)) if hint == Hint::None && !words.split(' ').any(is_unlike_title) => Shorter::Kept,
        Some(_) => return None,
    };
    Some((name, shorter))
}

/// Returns whether a word at the start of a row is a bullet, a number in a list, a hash or the name of a field.
fn is_prefix(word: &str) -> bool {
    !word.contains(char::is_alphanumeric)
        || word.ends_with(':')
        || word.strip_suffix(['.', ')']).is_some_and(|number| number.parse::<u8>().is_ok())
        || hashes::has_any(word)
        || hint::hash_rank(word).is_some()
        || ["o", "file", "filename", "name", "path"].iter().any(|name| word.eq_ignore_ascii_case(name))
}

fn is_unlike_title(word: &str) -> bool {
    word.is_empty() || word.starts_with(char::is_lowercase) || hashes::has_any(word)
}
