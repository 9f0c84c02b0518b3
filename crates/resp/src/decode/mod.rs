//! Decodes requests from a byte stream: arrays of bulk strings, or inline commands.

use crate::{Error, inline, parse_integer};

/// Maximum length of an unterminated header line or inline command, as in Redis.
const MAX_LINE: usize = 64 * 1024;

/// Request limits for unauthenticated clients, as in Redis.
const MAX_UNAUTHENTICATED_ARGUMENTS: usize = 10;
const MAX_UNAUTHENTICATED_BULK: usize = 16 * 1024;

/// Size limits for one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Whether the client has authenticated. If not, it is limited to 10 arguments of 16 KiB each.
    pub authenticated: bool,
    /// Maximum number of arguments, including the command name.
    pub arguments: usize,
    /// Maximum size of one argument in bytes.
    pub bulk: usize,
}

/// Byte range of an argument within its request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    pub(crate) start: usize,
    pub(crate) end: usize,
}

/// An incremental request decoder.
///
/// It remembers its progress in an incomplete request, so a long request that arrives in small pieces is parsed only
/// once. The decoder allocates nothing based on the lengths that a request declares. It uses 16 bytes for each argument
/// that has arrived.
#[derive(Debug, Default)]
pub struct Decoder {
    /// Number of arguments still to read. Set once the array header is read.
    remaining: Option<usize>,
    /// Offset to resume from, relative to the start of the request.
    offset: usize,
    /// Length of the argument that starts at `offset`. Set once the argument's header is read.
    bulk: Option<usize>,
    spans: Vec<Span>,
    /// The unquoted arguments of an inline command.
    inline_bytes: Vec<u8>,
}

/// The result of decoding.
#[derive(Debug)]
pub enum Decoded<'a> {
    /// The request is incomplete. Append more bytes to the same input and call again.
    Incomplete,
    /// An empty line or array, which gets no reply.
    Empty { consumed: usize },
    /// A complete request. The next one starts at offset `consumed`.
    Request { request: Request<'a>, consumed: usize },
}

/// The arguments of one request, starting with the command name. A decoded request is never empty, but the result of
/// `from` may be.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    bytes: &'a [u8],
    spans: &'a [Span],
}

impl<'a> Request<'a> {
    pub fn name(&self) -> &'a [u8] {
        self.get(0).unwrap_or_default()
    }

    #[expect(clippy::len_without_is_empty, reason = "a request without arguments is Decoded::Empty")]
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    pub fn get(&self, index: usize) -> Option<&'a [u8]> {
        self.spans.get(index).map(|span| &self.bytes[span.start..span.end])
    }

    /// Returns all arguments, including the command name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &'a [u8]> + Clone + use<'a> {
        let bytes = self.bytes;
        self.spans.iter().map(move |span| &bytes[span.start..span.end])
    }

    /// Returns the arguments from `index` onward, or none if `index` is out of range.
    pub fn from(&self, index: usize) -> Request<'a> {
        Request { bytes: self.bytes, spans: self.spans.get(index..).unwrap_or_default() }
    }
}

impl Decoder {
    /// Decodes the request at the start of `input`. The stream cannot be resumed after an error.
    pub fn decode<'a>(&'a mut self, input: &'a [u8], limits: &Limits) -> Result<Decoded<'a>, Error> {
        if self.remaining.is_none() {
            match input.first() {
                None => return Ok(Decoded::Incomplete),
                Some(b'*') => {}
                Some(_inline) => return self.decode_inline(input),
            }
            let Some((header, next)) = read_line(input, 0, Error::ArrayHeaderTooLong)? else {
                return Ok(Decoded::Incomplete);
            };
            let length = parse_integer(&header[1..]).ok_or(Error::ArrayLength)?;
            let Ok(length) = usize::try_from(length) else { return Ok(Decoded::Empty { consumed: next }) };
            if length > limits.arguments {
                return Err(Error::ArrayLength);
            }
            if length > MAX_UNAUTHENTICATED_ARGUMENTS && !limits.authenticated {
                return Err(Error::UnauthenticatedArrayLength);
            }
            if length == 0 {
                return Ok(Decoded::Empty { consumed: next });
            }
            self.spans.clear();
            (self.remaining, self.offset) = (Some(length), next);
        }
        if !self.read_arguments(input, limits)? {
            return Ok(Decoded::Incomplete);
        }
        self.remaining = None;
        let request = Request { bytes: input, spans: &self.spans };
        Ok(Decoded::Request { request, consumed: self.offset })
    }

    /// Returns `true` unless the decoder is in the middle of a request.
    pub fn is_between_requests(&self) -> bool {
        self.remaining.is_none()
    }

    /// Returns the command name of the incomplete request in `input`, if the name has arrived.
    pub fn incomplete_name<'a>(&self, input: &'a [u8]) -> Option<&'a [u8]> {
        self.remaining.and(self.spans.first()).and_then(|span| input.get(span.start..span.end))
    }

    /// Discards any incomplete request and frees the buffers, which a long request may have grown.
    pub fn reset(&mut self) {
        *self = Self::default();
    }

    /// Returns the heap memory held, in bytes.
    pub fn memory(&self) -> usize {
        self.spans.capacity() * size_of::<Span>() + self.inline_bytes.capacity()
    }

    /// Reads the available arguments and returns whether all have arrived.
    fn read_arguments(&mut self, input: &[u8], limits: &Limits) -> Result<bool, Error> {
        let mut remaining = self.remaining.unwrap_or(0);
        while remaining > 0 {
            let length = match self.bulk {
                Some(length) => length,
                None => {
                    let Some((header, next)) = read_line(input, self.offset, Error::BulkHeaderTooLong)? else { break };
                    let length = bulk_length(header, limits)?;
                    (self.bulk, self.offset) = (Some(length), next);
                    length
                }
            };
            let end = self.offset + length;
            if input.len() < end + 2 {
                break;
            }
            self.spans.push(Span { start: self.offset, end });
            (self.bulk, self.offset) = (None, end + 2); // like Redis, skip the CRLF without checking it
            remaining -= 1;
        }
        self.remaining = Some(remaining);
        Ok(remaining == 0)
    }

    fn decode_inline<'a>(&'a mut self, input: &'a [u8]) -> Result<Decoded<'a>, Error> {
        // Redis stops searching for the newline at a NUL byte and keeps waiting for input. Do the same.
        let Some(end) = input.iter().position(|byte| matches!(byte, b'\n' | 0)).filter(|end| input[*end] == b'\n')
        else {
            return if input.len() > MAX_LINE { Err(Error::InlineTooLong) } else { Ok(Decoded::Incomplete) };
        };
        let line = input[..end].strip_suffix(b"\r").unwrap_or(&input[..end]);
        self.spans.clear();
        self.inline_bytes.clear();
        inline::split(line, &mut self.inline_bytes, &mut self.spans)?;
        let consumed = end + 1;
        if self.spans.is_empty() {
            return Ok(Decoded::Empty { consumed });
        }
        Ok(Decoded::Request { request: Request { bytes: &self.inline_bytes, spans: &self.spans }, consumed })
    }
}

/// Returns the line that starts at `at`, without its terminator, and the offset of the next line.
fn read_line(input: &[u8], at: usize, too_long: Error) -> Result<Option<(&[u8], usize)>, Error> {
    let rest = &input[at..];
    let Some(length) = rest.iter().position(|byte| matches!(byte, b'\r' | 0)).filter(|end| rest[*end] == b'\r') else {
        return if rest.len() > MAX_LINE { Err(too_long) } else { Ok(None) };
    };
    if rest.len() < length + 2 {
        return Ok(None);
    }
    Ok(Some((&rest[..length], at + length + 2)))
}

fn bulk_length(header: &[u8], limits: &Limits) -> Result<usize, Error> {
    let length = match header {
        [b'$', length @ ..] => parse_integer(length),
        [other, ..] => return Err(Error::NotABulk(*other)),
        [] => return Err(Error::NotABulk(b'\r')), // Redis reports the line terminator
    };
    let length = length.and_then(|length| usize::try_from(length).ok()).ok_or(Error::BulkLength)?;
    if length > limits.bulk {
        return Err(Error::BulkLength);
    }
    if length > MAX_UNAUTHENTICATED_BULK && !limits.authenticated {
        return Err(Error::UnauthenticatedBulkLength);
    }
    Ok(length)
}

#[cfg(test)]
mod tests;
