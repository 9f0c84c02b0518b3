//! Reads the heads of HTTP/1.1 messages, and copies their bodies between sockets.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::TcpStream;

use rustix::pipe::{SpliceFlags, fcntl_setpipe_size, pipe, splice};

use super::{Request, RequestKind};

/// Bodies up to this size are sent in one write with their head. Larger ones are spliced.
pub(super) const SMALL_BODY_BYTES: usize = 64 << 10;
const PIPE_BYTES: usize = 256 << 10;

pub(super) type Socket<'s> = BufReader<&'s TcpStream>;

/// The first line and the headers of a message.
pub(super) struct Head {
    pub(super) text: String,
    pub(super) content_length: usize,
}

impl Head {
    pub(super) fn read(from: &mut Socket<'_>) -> io::Result<Self> {
        let (mut text, mut content_length) = (String::with_capacity(1024), 0);
        while !text.ends_with("\r\n\r\n") {
            let start = text.len();
            if from.read_line(&mut text)? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            let Some((name, value)) = text[start..].split_once(':') else { continue };
            if name.eq_ignore_ascii_case("content-length") {
                content_length = value.trim().parse().map_err(io::Error::other)?;
            } else if name.eq_ignore_ascii_case("transfer-encoding") {
                return Err(ErrorKind::Unsupported.into());
            }
        }
        Ok(Self { text, content_length })
    }

    /// Returns a word of the first line.
    fn word(&self, position: usize) -> &str {
        self.text.split(' ').nth(position).unwrap_or_default()
    }

    pub(super) fn to_request(&self) -> Request {
        let target = self.word(1);
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let kind = match self.word(0) {
            "GET" if query.contains("list-type=") => RequestKind::List,
            "GET" => RequestKind::Get,
            "HEAD" => RequestKind::Head,
            "PUT" => RequestKind::Put,
            _other => RequestKind::Other,
        };
        Request { kind, path: path.to_owned() }
    }

    /// Returns the size of the body that follows this response to a request of the given kind.
    pub(super) fn response_bytes(&self, kind: RequestKind) -> usize {
        if kind == RequestKind::Head || matches!(self.word(1), "204" | "304") { 0 } else { self.content_length }
    }
}

/// Writes `head` to `to`, followed by the next `bytes` bytes of `from`.
pub(super) fn forward(head: String, from: &mut Socket<'_>, mut to: &TcpStream, bytes: usize) -> io::Result<()> {
    let copied = if bytes <= SMALL_BODY_BYTES { bytes } else { from.buffer().len().min(bytes) };
    let mut message = head.into_bytes();
    message.reserve_exact(copied);
    if from.by_ref().take(copied as u64).read_to_end(&mut message)? < copied {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    to.write_all(&message)?;
    if copied < bytes { splice_exact(from.get_ref(), to, bytes - copied) } else { Ok(()) }
}

/// Moves bytes between sockets without copying them.
fn splice_exact(from: &TcpStream, to: &TcpStream, mut bytes: usize) -> io::Result<()> {
    let (reader, writer) = pipe()?;
    _ = fcntl_setpipe_size(&writer, PIPE_BYTES); // a smaller pipe only takes more system calls
    while bytes > 0 {
        let mut in_pipe = splice(from, None, &writer, None, bytes, SpliceFlags::empty())?;
        if in_pipe == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        bytes -= in_pipe;
        while in_pipe > 0 {
            in_pipe -= splice(&reader, None, to, None, in_pipe, SpliceFlags::empty())?;
        }
    }
    Ok(())
}
