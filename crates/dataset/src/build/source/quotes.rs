//! Validates CSV quoting against RFC 4180.
//!
//! The CSV parser accepts unbalanced quotes. After a missing quote it silently merges the following rows into one
//! value, often with the right number of columns. This module checks the bytes before the parser sees them. It also
//! limits the row size, because the parser buffers a whole row.

use std::io::{self, Read};

use crate::build::RowError;

/// A reader that fails with a [`RowError`] on invalid CSV quoting. It fails while the CSV parser is still on the row
/// where the invalid value starts, so the error is attributed to that row.
pub(super) struct QuoteValidator<R> {
    inner: R,
    /// The field separator.
    separator: u8,
    state: State,
    /// The last byte of the previous read.
    last: u8,
    /// Size of the current row so far. An escaped quote counts as one byte.
    row_bytes: usize,
    max_row_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Outside,
    Inside,
    /// The previous byte was a quote inside a quoted value. The next byte determines whether that quote closes the
    /// value or starts an escaped quote.
    Quote,
    Invalid,
}

impl<R> QuoteValidator<R> {
    pub(super) fn new(inner: R, separator: u8, max_row_bytes: usize) -> Self {
        Self { inner, separator, state: State::Outside, last: b'\n', row_bytes: 0, max_row_bytes }
    }

    fn count(&mut self, bytes: &[u8]) {
        let end = if self.state == State::Outside { memchr::memrchr2(b'\r', b'\n', bytes) } else { None };
        self.row_bytes = end.map_or(self.row_bytes + bytes.len(), |end| bytes.len() - end - 1);
    }

    /// Returns the length of the valid prefix of `bytes`.
    fn check(&mut self, bytes: &[u8]) -> usize {
        let mut at = 0;
        // Fast path: many files have no quotes, and `contains` is several times faster than the loop.
        if self.state == State::Outside && !bytes.contains(&b'"') {
            self.count(bytes);
            at = bytes.len();
        }
        while at < bytes.len() {
            if self.state == State::Quote {
                self.state = match bytes[at] {
                    b'"' => State::Inside,
                    b'\r' | b'\n' => State::Outside,
                    byte if byte == self.separator => State::Outside,
                    _ => State::Invalid,
                };
                match self.state {
                    State::Invalid => return at,
                    State::Outside => self.count(&bytes[at..=at]),
                    State::Inside | State::Quote => {}
                }
                at += 1;
                continue;
            }
            let Some(quote) = bytes[at..].iter().position(|byte| *byte == b'"') else {
                self.count(&bytes[at..]);
                break;
            };
            let quote = at + quote;
            self.count(&bytes[at..=quote]);
            let before = if quote == 0 { self.last } else { bytes[quote - 1] };
            if self.state == State::Inside {
                self.state = State::Quote;
            } else if matches!(before, b'\r' | b'\n') || before == self.separator {
                self.state = State::Inside; // a quote opens a value only at the start of a field
            }
            at = quote + 1;
        }
        self.last = bytes.last().copied().unwrap_or(self.last);
        bytes.len()
    }
}

impl<R: Read> Read for QuoteValidator<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.state == State::Invalid {
            return Err(io::Error::other(RowError::TextAfterQuote));
        }
        let read = self.inner.read(buffer)?;
        if read == 0 && self.state == State::Inside {
            return Err(io::Error::other(RowError::UnclosedQuote));
        }
        match self.check(&buffer[..read]) {
            _ if self.row_bytes > self.max_row_bytes => {
                Err(io::Error::other(RowError::RowTooLong { limit: self.max_row_bytes }))
            }
            0 if read > 0 => Err(io::Error::other(RowError::TextAfterQuote)),
            valid => Ok(valid),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `text` through the validator, and returns the output and the error. Asserts that every read size gives the
    /// same result.
    fn read(text: &str) -> (String, String) {
        let all: Vec<_> = (1..=text.len()).map(|read_size| read_by(read_size, text)).collect();
        assert!(all.iter().all(|one| *one == all[0]), "{all:?}");
        all[0].clone()
    }

    fn read_by(read_size: usize, text: &str) -> (String, String) {
        read_rows(usize::MAX, read_size, text)
    }

    fn read_rows(limit: usize, read_size: usize, text: &str) -> (String, String) {
        let (mut quotes, mut out, mut buffer) =
            (QuoteValidator::new(text.as_bytes(), b',', limit), Vec::new(), vec![0; read_size]);
        let end = loop {
            match quotes.read(&mut buffer) {
                Ok(0) => break String::new(),
                Ok(read) => out.extend(&buffer[..read]),
                Err(error) => break error.to_string(),
            }
        };
        (String::from_utf8(out).unwrap(), end)
    }

    #[test]
    fn passes_valid_quoting_through() {
        for text in [
            "a,b\n1,2",
            "\"a\",\"b\"\r\n\"1\",\"2\"\r\n",
            "a,\"x\"\"y\"\"\"\n\"\",\"\"\"\"",
            "a,\"x,\n\"\n",
            "2\" wide,b \"x\" c\n",
        ] {
            assert_eq!(read(text), (text.to_owned(), String::new()));
        }
    }

    #[test]
    fn limits_row_size_but_not_row_count() {
        let end = |text: &str| {
            let ends: Vec<_> = (1..=text.len()).map(|read_size| read_rows(8, read_size, text).1).collect();
            assert!(ends.iter().all(|end| *end == ends[0]), "{text:?}: {ends:?}");
            ends[0].clone()
        };
        for short in ["a,b\n1,2\r\n", "a,\"\n\n\"\n", "\"\"\"\",\"\"\"\"\n", "12345678\n", "1234567\"\n"] {
            assert_eq!(end(&short.repeat(5)), "", "{short:?}");
        }
        let too_long = RowError::RowTooLong { limit: 8 }.to_string();
        for long in ["a,b\n1,\"2\n3,4\n5,6\n7,8\n", "a,b\n123456789", "a,b\n1,2,3,4,5,6", "\"a\",\"b\",\"c\""] {
            assert_eq!(end(long), too_long, "{long:?}");
        }
    }

    #[test]
    fn detects_a_missing_quote() {
        for (valid, rest, expected) in [
            ("a,\"1\"\nb,\"oops\nc,\"", "3\"\nd,\"4\"\n", RowError::TextAfterQuote),
            ("a,\"x \"", "y\" z\"\n", RowError::TextAfterQuote),
            ("a,\"1\nb,2\n", "", RowError::UnclosedQuote),
            ("a,\"", "", RowError::UnclosedQuote),
            ("a,\"\"\"", "", RowError::UnclosedQuote),
        ] {
            assert_eq!(read(&format!("{valid}{rest}")), (valid.to_owned(), expected.to_string()));
        }
    }
}
