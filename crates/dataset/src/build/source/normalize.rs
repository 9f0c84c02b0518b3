//! Removes comment lines and the spaces around fields from CSV, so that an RFC 4180 parser can read it.

use std::io::{self, BufRead, Cursor, Read};

use super::dialect::Dialect;

/// A line that starts with this many `#` characters is always a comment.
const BANNER_HASHES: usize = 4;

/// A reader that removes comments and padding from CSV text, according to its [`Dialect`]. The text must start at the
/// header. Quoted fields pass through unchanged.
///
/// A line is a comment if its leading `#` is followed by a space, a quote or the end of the line. A line such as
/// `#fff,white` is a row.
pub(super) struct Normalized<R> {
    inner: R,
    dialect: Dialect,
    state: State,
    output: Cursor<Vec<u8>>,
}

#[derive(Clone, Copy)]
enum State {
    LineStart,
    /// After this many `#` at the start of a line.
    Hashes(usize),
    Comment,
    FieldStart,
    Unquoted,
    Quoted,
    /// The previous byte was a quote inside a quoted field. That quote ends the field unless a second quote follows.
    Quote,
    /// In spaces after a quoted field.
    Closed,
}

impl<R> Normalized<R> {
    pub(super) fn new(inner: R, dialect: Dialect) -> Self {
        Self { inner, dialect, state: State::FieldStart, output: Cursor::default() }
    }
}

impl State {
    /// Consumes `byte`, appends any resulting normalized text to `output`, and returns the next state.
    fn next(self, byte: u8, dialect: Dialect, output: &mut Vec<u8>) -> Self {
        let is_line_end = matches!(byte, b'\r' | b'\n');
        let next = match (self, byte) {
            (Self::Quoted, b'"') => Self::Quote,
            (Self::Quoted, _) | (Self::LineStart | Self::FieldStart | Self::Quote, b'"') => Self::Quoted,
            _ if is_line_end => Self::LineStart,
            (Self::LineStart, b'#') if dialect.has_comments => return Self::Hashes(1),
            (Self::Hashes(count), b'#') if count + 1 < BANNER_HASHES => return Self::Hashes(count + 1),
            (Self::Hashes(_), b'#' | b' ' | b'"') | (Self::Comment, _) => return Self::Comment,
            (Self::Hashes(_), _) if !dialect.has_header => return Self::Comment,
            (Self::Hashes(count), _) => {
                output.resize(output.len() + count, b'#');
                return Self::Unquoted.next(byte, dialect, output);
            }
            _ if byte == dialect.separator => Self::FieldStart,
            (Self::LineStart | Self::FieldStart, b' ') => return Self::FieldStart,
            (Self::Quote | Self::Closed, b' ') => return Self::Closed,
            (Self::Closed, _) => {
                output.push(b' '); // keeps the field invalid
                Self::Unquoted
            }
            (Self::LineStart | Self::FieldStart | Self::Unquoted | Self::Quote, _) => Self::Unquoted,
        };
        output.push(byte);
        next
    }
}

impl<R: BufRead> Read for Normalized<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.dialect.is_padded {
            return self.inner.read(buffer);
        }
        loop {
            let read = self.output.read(buffer)?;
            if read > 0 || buffer.is_empty() {
                return Ok(read);
            }
            let input = self.inner.fill_buf()?;
            if input.is_empty() {
                return Ok(0);
            }
            self.output.set_position(0);
            let output = self.output.get_mut();
            output.clear();
            self.state = input.iter().fold(self.state, |state, byte| state.next(*byte, self.dialect, output));
            let consumed = input.len();
            self.inner.consume(consumed);
        }
    }
}
