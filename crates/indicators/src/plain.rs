//! Recognises plain lists of hashes, which are the only ones that release 0.4 could read.
//!
//! They decide the namespaces in a feed's ZIP archive, and with them the IDs of findings. The definition must therefore
//! stay the same when the reader learns other formats.

use crate::{
    IndicatorRole,
    collector::Item,
    hashes, hint, line,
    table::{DELIMITERS, Table},
};

/// Number of lines with hashes that make a list plain, whatever its other lines hold.
const ENOUGH_LINES: usize = 10;

/// Returns whether `text` has hashes under a header that locates them, in half of its lines, or in 10 lines.
///
/// `text` must be [normalized](crate::normalize).
pub fn is_plain_list(text: &str) -> bool {
    let records = || text.lines().filter(|it| is_record(it));
    let mut with_hash = records().filter(|it| hashes::has_any(it));
    if let Some((_, table)) = Table::detect(text) {
        return with_hash.any(|row| table.layout.has_hash_columns() || row.split(DELIMITERS).any(is_hash_type));
    }
    if text.contains('\0') || with_hash.next().is_none() {
        return false;
    }
    let hash_lines = records().filter(|it| has_hex_word(it)).take(ENOUGH_LINES).count();
    hash_lines == ENOUGH_LINES || 2 * hash_lines >= records().count()
}

/// Returns `false` for a comment, a line without words, and a heading such as `SHA256:`.
fn is_record(text: &str) -> bool {
    let has_words = text.contains(char::is_alphanumeric);
    has_words && line::comment(text).is_none() && hint::hash_rank(text).is_none() && !line::is_tool_text(text)
}

fn is_hash_type(name: &str) -> bool {
    hint::hash_rank(name).is_some() || matches!(hint::normalize(name).as_str(), "file" | "malwaresample")
}

/// Returns whether `text` has a hash, or a word that is like one.
fn has_hex_word(text: &str) -> bool {
    hashes::find(text, false).iter().any(|it| !matches!(it.item, Item::Value { role: IndicatorRole::Embedded, .. }))
}
