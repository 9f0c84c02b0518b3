//! A minimal HTTP server for `GET /metrics` and `GET /healthz`, used because an HTTP library would be larger than the
//! filter itself.
//!
//! It serves one connection at a time, which is enough for scrapes that are seconds apart.

use std::io::{self, PipeReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tracing::debug;

use crate::metrics::Metrics;
use crate::shared::Shared;

/// Timeout for each read or write. A stalled client blocks other clients for this long.
const IO_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of the request line and headers. The rest is not read.
const MAX_REQUEST_BYTES: usize = 4096;

pub(crate) struct Http {
    pub(crate) listener: TcpListener,
    pub(crate) shared: Arc<Shared>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) stop: PipeReader,
}

impl Http {
    /// Runs until the process stops.
    pub(crate) fn run(self) -> io::Result<()> {
        self.listener.set_nonblocking(true)?;
        while !self.shared.is_stopping() {
            let mut watched = [
                PollFd::new(self.listener.as_fd(), PollFlags::POLLIN),
                PollFd::new(self.stop.as_fd(), PollFlags::POLLIN),
            ];
            let _interrupted_is_fine = poll(&mut watched, PollTimeout::NONE);
            if let Err(error) = self.listener.accept().and_then(|(stream, _)| self.serve(stream)) {
                debug!(%error, "HTTP request failed");
            }
        }
        Ok(())
    }

    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(IO_TIMEOUT))?;
        stream.set_write_timeout(Some(IO_TIMEOUT))?;
        let mut buffer = [0; MAX_REQUEST_BYTES];
        let request = read_head(&mut stream, &mut buffer)?;
        let (status, body) = match path(request) {
            Some(b"/metrics") => ("200 OK", self.metrics.render(&self.shared.current().policy.rules)),
            Some(b"/healthz") => ("200 OK", "ok\n".to_owned()),
            Some(_) => ("404 Not Found", "not found; the endpoints are /metrics and /healthz\n".to_owned()),
            None => ("400 Bad Request", "only GET is supported\n".to_owned()),
        };
        let head = format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
            body.len()
        );
        stream.write_all(head.as_bytes())?;
        stream.write_all(body.as_bytes())
    }
}

/// Reads until the end of the headers or until `buffer` is full.
fn read_head<'a>(stream: &mut impl Read, buffer: &'a mut [u8]) -> io::Result<&'a [u8]> {
    let mut length = 0;
    while length < buffer.len() && !buffer[..length].windows(4).any(|end| end == b"\r\n\r\n") {
        match stream.read(&mut buffer[length..])? {
            0 => break,
            read => length += read,
        }
    }
    Ok(&buffer[..length])
}

/// Returns the path from a request such as `GET /path?query HTTP/1.1`.
fn path(request: &[u8]) -> Option<&[u8]> {
    let target = request.strip_prefix(b"GET ")?.split(|byte| *byte == b' ').next()?;
    target.split(|byte| *byte == b'?').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_excludes_the_query() {
        assert_eq!(path(b"GET /metrics?x=1 HTTP/1.1\r\n\r\n"), Some(&b"/metrics"[..]));
        assert_eq!(path(b"POST /metrics HTTP/1.1\r\n\r\n"), None);
        assert_eq!(path(b""), None);
    }

    #[test]
    fn request_head_is_bounded() {
        let mut endless = io::repeat(b'x');
        assert_eq!(read_head(&mut endless, &mut [0; 100]).unwrap().len(), 100);
    }
}
