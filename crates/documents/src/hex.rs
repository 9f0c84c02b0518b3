//! Recognizes hashes, the pieces of a hash that spans several lines, and the labels that give a hash's length.

/// The number of digits in a SHA-256, which is the longest hash.
pub(crate) const MAX_DIGITS: usize = 64;

pub(crate) fn is_hash_length(digits: usize) -> bool {
    matches!(digits, 32 | 40 | MAX_DIGITS)
}

pub(crate) fn is_hex(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

pub(crate) fn is_hash(text: &str) -> bool {
    is_hash_length(text.len()) && is_hex(text)
}

/// Returns the ASCII letters and digits at the start of `text`, up to one more than a hash has.
pub(crate) fn first_word(text: &str) -> &str {
    &text[..text.bytes().take(MAX_DIGITS + 1).take_while(u8::is_ascii_alphanumeric).count()]
}

/// Like [`first_word`], for the end of `text`.
pub(crate) fn last_word(text: &str) -> &str {
    &text[text.len() - text.bytes().rev().take(MAX_DIGITS + 1).take_while(u8::is_ascii_alphanumeric).count()..]
}

/// Returns the length of each kind of hash that `text` names.
pub(crate) fn named_lengths(text: &str) -> Vec<usize> {
    let text = text.to_ascii_lowercase().replace(['-', '_', ' '], "");
    let names = [("md5", 32), ("sha1", 40), ("sha2", MAX_DIGITS)];
    names.into_iter().filter(|(name, _)| text.contains(name)).map(|(_, digits)| digits).collect()
}

/// Removes the line breaks from each cell of a row that holds one hash in several lines.
///
/// Two lines of 32 digits are two MD5s, unless the cell before names SHA-256. The reader applies a column's name.
pub(crate) fn join_cells(row: &mut [String]) {
    for column in 0..row.len() {
        if !row[column].contains('\n') {
            continue;
        }
        let joined: String = row[column].split_whitespace().collect();
        let is_labelled = column > 0 && named_lengths(&row[column - 1]) == [joined.len()];
        if is_hash(&joined) && (is_labelled || !row[column].split_whitespace().all(is_hash)) {
            row[column] = joined;
        }
    }
}
