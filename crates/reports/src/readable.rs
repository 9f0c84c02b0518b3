//! Extracts the readable strings from a few hundred bytes of binary data, such as a part of a registry hive.

/// The replacement for data that is not shown.
pub(crate) const GAP: char = '·';
/// Minimum number of letters and digits in a string. Fewer often occur by chance.
const MIN_ALPHANUMERICS: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    Utf8,
    Utf16,
}

/// The end of some bytes at which they touch a match.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Edge {
    Start,
    End,
}

impl Encoding {
    pub(crate) fn decode(self, bytes: &[u8]) -> String {
        match self {
            Self::Utf8 => String::from_utf8_lossy(bytes).into_owned(),
            Self::Utf16 => String::from_utf16_lossy(&units(bytes).collect::<Vec<_>>()),
        }
    }

    /// Returns the readable text at the start of `bytes`, and its length in those bytes.
    fn leading_text(self, bytes: &[u8]) -> (String, usize) {
        let is_printable = |it: &char| printable(*it) != GAP;
        match self {
            Self::Utf8 => {
                let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
                let text: String = valid.chars().take_while(is_printable).collect();
                let length = text.len();
                (text, length)
            }
            Self::Utf16 => {
                // Most pairs of bytes are East Asian letters, so only the alphabets from Latin to Arabic count.
                let alphabetic = units(bytes).take_while(|unit| matches!(*unit, 0..=0x17f | 0x370..=0x6ff));
                let text: String =
                    alphabetic.filter_map(|unit| char::from_u32(unit.into())).take_while(is_printable).collect();
                let length = 2 * text.chars().count();
                (text, length)
            }
        }
    }
}

fn units(bytes: &[u8]) -> impl Iterator<Item = u16> {
    bytes.as_chunks::<2>().0.iter().copied().map(u16::from_le_bytes)
}

/// Returns the strings of both encodings in `bytes`, with a [`GAP`] for each other byte.
///
/// ASCII text that continues an `adjacent` match in its encoding is kept at any length.
pub(crate) fn strings(bytes: &[u8], adjacent: Option<(Edge, Encoding)>) -> String {
    let (mut shown, mut at) = (String::new(), 0);
    while at < bytes.len() {
        let found = [Encoding::Utf16, Encoding::Utf8].into_iter().find_map(|encoding| {
            let (text, length) = encoding.leading_text(&bytes[at..]);
            let is_adjacent = (at == 0 && adjacent == Some((Edge::Start, encoding)))
                || (at + length == bytes.len() && adjacent == Some((Edge::End, encoding)));
            let is_long = text.chars().filter(|it| it.is_alphanumeric()).count() >= MIN_ALPHANUMERICS;
            (is_long || (is_adjacent && length > 0 && text.is_ascii())).then_some((text, length))
        });
        let (text, length) = found.unwrap_or_else(|| (GAP.to_string(), 1));
        shown += &text;
        at += length;
    }
    shown
}

/// Replaces consecutive gaps with one.
pub(crate) fn join_gaps(text: &str) -> String {
    let mut characters: Vec<_> = text.chars().collect();
    characters.dedup_by(|a, b| *a == GAP && *b == GAP);
    characters.into_iter().collect()
}

pub(crate) fn printable(character: char) -> char {
    // Invisible characters, such as those that reverse the text, have a `\u` escape.
    let is_invisible = character.is_control() || character.escape_debug().len() > 2;
    if is_invisible || character == char::REPLACEMENT_CHARACTER { GAP } else { character }
}
