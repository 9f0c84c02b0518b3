//! Reads lines of text from a pipe or a redirected file, in the encodings that Windows tools write.

use std::io::{self, BufRead, Cursor, Read as _};

/// Maximum size of UTF-16 input, which is converted in memory.
const MAX_UTF16_BYTES: u64 = 256 << 20;

/// Returns a reader of `input` as UTF-8 without a byte order mark. Only UTF-16 is read to its end first.
pub(crate) fn utf8<'a>(mut input: impl BufRead + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    const MARK: &[u8] = "\u{feff}".as_bytes();
    let start = input.fill_buf()?;
    if !types::text::is_utf16(start) {
        let mark = if start.starts_with(MARK) { MARK.len() } else { 0 };
        input.consume(mark);
        return Ok(Box::new(input));
    }
    let mut bytes = Vec::new();
    if input.take(MAX_UTF16_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_UTF16_BYTES {
        return Err(io::Error::other(format!("it is UTF-16 and exceeds {} MiB; use UTF-8", MAX_UTF16_BYTES >> 20)));
    }
    Ok(Box::new(Cursor::new(types::text::decode(bytes)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_utf8_and_utf16() {
        let marked = "\u{feff}é\r\nb";
        for saved in
            ["é\r\nb".into(), marked.into(), marked.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()]
        {
            assert_eq!(utf8(&saved[..]).unwrap().lines().map(Result::unwrap).collect::<Vec<_>>(), ["é", "b"]);
        }
    }
}
