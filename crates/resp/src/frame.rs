//! Finds the boundaries of RESP2 and RESP3 replies in a byte stream, without buffering them.

/// An error that makes the rest of a reply stream unreadable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("unknown reply type {0:#04x}")]
    Type(u8),
    #[error("invalid length in a reply")]
    Length,
    #[error("missing CRLF in a reply")]
    Terminator,
}

/// The end of a complete reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameEnd {
    /// Number of bytes of the latest input that belong to the reply.
    pub consumed: usize,
    /// Whether the reply is a RESP3 push message, which answers no request.
    pub is_push: bool,
}

/// An incremental scanner for reply boundaries.
///
/// It reads each byte at most once and skips the contents of bulk strings. It counts outstanding elements instead of
/// keeping a stack, so its memory is constant at any nesting depth. Attributes belong to the reply that follows them.
/// Streamed strings and aggregates (`$?`, `*?`), which Redis never sends, are errors.
#[derive(Clone, Debug, Default)]
pub struct Framer {
    state: State,
    /// Number of elements of the current reply that have not started yet.
    outstanding: u64,
    /// The type byte of the current reply. `None` between replies, and while reading the attributes that precede a
    /// reply.
    kind: Option<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// Before the type byte of an element.
    #[default]
    Type,
    /// Inside a single-line element such as `+OK`.
    Line,
    /// Inside the length of a string or aggregate. `value` is `None` before the first digit.
    Length { kind: u8, value: Option<u64> },
    /// Before the line feed that follows a length.
    LengthEnd { kind: u8, length: u64 },
    /// Inside a string.
    Payload { remaining: u64 },
    /// Before fixed bytes that end an element.
    Suffix(&'static [u8]),
}

impl Framer {
    /// Scans the next bytes of the stream, up to the end of the current reply.
    ///
    /// Returns `None` if all of `input` belongs to a reply that is still incomplete. Pass each byte only once. The
    /// stream cannot be resumed after an error.
    pub fn advance(&mut self, input: &[u8]) -> Result<Option<FrameEnd>, FrameError> {
        let mut consumed = 0;
        while consumed < input.len() {
            consumed += self.step(&input[consumed..])?;
            if self.is_between_replies() {
                return Ok(Some(FrameEnd { consumed, is_push: self.kind.take() == Some(b'>') }));
            }
        }
        Ok(None)
    }

    /// Returns `true` unless the scanner is in the middle of a reply.
    pub fn is_between_replies(&self) -> bool {
        self.outstanding == 0 && self.state == State::Type
    }

    /// Consumes at least one byte of `input`, and returns the number of bytes consumed. `input` must not be empty.
    fn step(&mut self, input: &[u8]) -> Result<usize, FrameError> {
        let byte = input[0];
        let (state, consumed) = match self.state {
            State::Type => (self.start_element(byte)?, 1),
            State::Line => match input.iter().position(|byte| *byte == b'\r') {
                Some(end) => (State::Suffix(b"\n"), end + 1),
                None => (State::Line, input.len()),
            },
            State::Length { kind, value } => (continue_length(kind, value, byte)?, 1),
            State::LengthEnd { kind, length } if byte == b'\n' => (self.start_contents(kind, length)?, 1),
            State::Payload { remaining } => match usize::try_from(remaining) {
                Ok(remaining) if remaining <= input.len() => (State::Suffix(b"\r\n"), remaining),
                _ => (State::Payload { remaining: remaining - input.len() as u64 }, input.len()),
            },
            State::Suffix([last]) if byte == *last => (State::Type, 1),
            State::Suffix([next, rest @ ..]) if byte == *next => (State::Suffix(rest), 1),
            State::LengthEnd { .. } | State::Suffix(_) => return Err(FrameError::Terminator),
        };
        self.state = state;
        Ok(consumed)
    }

    fn start_element(&mut self, kind: u8) -> Result<State, FrameError> {
        self.outstanding = self.outstanding.max(1);
        // An attribute precedes an element and does not count as one.
        if kind != b'|' {
            self.outstanding -= 1;
            if self.outstanding == 0 {
                self.kind.get_or_insert(kind);
            }
        }
        match kind {
            b'+' | b'-' | b':' | b'_' | b'#' | b',' | b'(' => Ok(State::Line),
            b'$' | b'=' | b'!' | b'*' | b'~' | b'>' | b'%' | b'|' => Ok(State::Length { kind, value: None }),
            other => Err(FrameError::Type(other)),
        }
    }

    fn start_contents(&mut self, kind: u8, length: u64) -> Result<State, FrameError> {
        let elements = match kind {
            b'$' | b'=' | b'!' if length == 0 => return Ok(State::Suffix(b"\r\n")),
            b'$' | b'=' | b'!' => return Ok(State::Payload { remaining: length }),
            b'%' | b'|' => length.checked_mul(2),
            _ => Some(length),
        };
        self.outstanding = elements.and_then(|count| count.checked_add(self.outstanding)).ok_or(FrameError::Length)?;
        Ok(State::Type)
    }
}

fn continue_length(kind: u8, value: Option<u64>, byte: u8) -> Result<State, FrameError> {
    match (byte, value) {
        (b'0'..=b'9', _) => {
            let value = value.unwrap_or(0).checked_mul(10).and_then(|tens| tens.checked_add((byte - b'0').into()));
            Ok(State::Length { kind, value: Some(value.ok_or(FrameError::Length)?) })
        }
        (b'\r', Some(length)) => Ok(State::LengthEnd { kind, length }),
        // RESP2 encodes null as `$-1` or `*-1`.
        (b'-', None) if matches!(kind, b'$' | b'*') => Ok(State::Suffix(b"1\r\n")),
        _ => Err(FrameError::Length),
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    /// Returns each complete reply's end offset and whether it is a push message, reading `step` bytes at a time.
    fn ends(stream: &[u8], step: usize) -> Result<Vec<(usize, bool)>, FrameError> {
        let (mut framer, mut ends, mut offset) = (Framer::default(), Vec::new(), 0);
        for mut chunk in stream.chunks(step) {
            while let Some(FrameEnd { consumed, is_push }) = framer.advance(chunk)? {
                (offset, chunk) = (offset + consumed, &chunk[consumed..]);
                ends.push((offset, is_push));
            }
            offset += chunk.len();
        }
        Ok(ends)
    }

    fn with_header(kind: char, length: usize, contents: &[u8]) -> Vec<u8> {
        [format!("{kind}{length}\r\n").as_bytes(), contents].concat()
    }

    fn element() -> impl Strategy<Value = Vec<u8>> {
        let lines = ["+OK", "+", "-ERR no", ":-1", "_", "#t", ",1.5", "(12", "$-1", "*-1"];
        let line = prop::sample::select(lines.to_vec()).prop_map(|line| format!("{line}\r\n").into_bytes());
        let contents = prop::collection::vec(prop::sample::select(b"\r\n$*>1a".to_vec()), 0..14);
        let string = (prop::sample::select(vec!['$', '=', '!']), contents)
            .prop_map(|(kind, bytes)| [with_header(kind, bytes.len(), &bytes), b"\r\n".to_vec()].concat());
        prop_oneof![line, string].prop_recursive(4, 24, 4, |inner| {
            let kinds = prop::sample::select(vec!['*', '~', '%', '|']);
            (kinds, prop::collection::vec(inner.clone(), 0..5), inner).prop_map(|(kind, items, next)| {
                let pairs = items.len() / 2;
                match kind {
                    '%' => with_header(kind, pairs, &items[..pairs * 2].concat()),
                    '|' => [with_header(kind, pairs, &items[..pairs * 2].concat()), next].concat(),
                    _ => with_header(kind, items.len(), &items.concat()),
                }
            })
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn finds_every_boundary_at_any_chunk_size(
            replies in prop::collection::vec((element(), any::<bool>()), 0..6),
            step in 1usize..40,
        ) {
            let (mut stream, mut expected) = (Vec::new(), Vec::new());
            for (element, is_push) in replies {
                stream.extend(if is_push { with_header('>', 1, &element) } else { element });
                expected.push((stream.len(), is_push));
            }
            prop_assert_eq!(ends(&stream, step), Ok(expected));
        }
    }

    #[test]
    fn push_message_may_have_attributes() {
        let stream = b"|1\r\n+a\r\n*1\r\n+b\r\n>1\r\n+c\r\n";
        assert_eq!(ends(stream, 1), Ok(vec![(stream.len(), true)]));
    }

    #[test]
    fn deep_nesting_needs_no_stack() {
        let stream = "*1\r\n".repeat(200_000) + ":1\r\n";
        assert_eq!(ends(stream.as_bytes(), 4096), Ok(vec![(stream.len(), false)]));
    }

    #[test]
    fn rejects_malformed_replies() {
        for (stream, error) in [
            ("HTTP/1.1 400", FrameError::Type(b'H')),
            ("$?\r\n", FrameError::Length),
            ("$\r\n", FrameError::Length),
            ("%-1\r\n", FrameError::Length),
            ("$18446744073709551616\r\n", FrameError::Length),
            ("*2\r\n*18446744073709551615\r\n", FrameError::Length),
            ("$1\r\nab\r\n", FrameError::Terminator),
            ("+a\rb", FrameError::Terminator),
        ] {
            assert_eq!(ends(stream.as_bytes(), 3), Err(error), "{stream:?}");
        }
    }
}
