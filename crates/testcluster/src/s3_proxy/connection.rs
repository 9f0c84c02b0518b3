//! Relays the requests of one client connection, with their delays and faults.

#![expect(clippy::disallowed_types, reason = "the proxy delays in real time")]

use std::io::{self, BufReader, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::http::{Head, SMALL_BODY_BYTES, Socket, forward};
use super::{Fault, RequestKind, State, lock};

/// A rate-limited body is sent in chunks of this size, which take 13 ms at 80 MB/s.
const CHUNK_BYTES: usize = 1 << 20;
/// The rate limit skips shorter pauses, because each would cost a context switch.
const MIN_PAUSE: Duration = Duration::from_millis(1);
const SERVER_TIMEOUT: Duration = Duration::from_secs(60);

struct Connection<'c> {
    client: Socket<'c>,
    server: Socket<'c>,
    state: &'c Mutex<State>,
}

/// The treatment of one request.
struct Plan {
    kind: RequestKind,
    first_byte: Duration,
    bytes_per_second: Option<u32>,
    fault: Option<Fault>,
}

/// Relays requests until either side closes its connection, or a fault does.
pub(super) fn serve(client: &TcpStream, server: SocketAddr, state: &Mutex<State>) -> io::Result<()> {
    let server = TcpStream::connect(server)?;
    server.set_read_timeout(Some(SERVER_TIMEOUT))?;
    server.set_nodelay(true)?;
    client.set_nodelay(true)?;
    let mut connection = Connection { client: BufReader::new(client), server: BufReader::new(&server), state };
    loop {
        let head = Head::read(&mut connection.client)?;
        let plan = begin(&mut lock(state), &head);
        let result = connection.exchange(head, plan);
        lock(state).in_progress -= 1;
        result?;
    }
}

/// Counts a request, and chooses its delay and fault.
fn begin(state: &mut State, head: &Head) -> Plan {
    let request = head.to_request();
    let plan = Plan {
        kind: request.kind,
        first_byte: state.delays.first_byte(&mut state.rng),
        bytes_per_second: state.delays.bytes_per_second,
        fault: (state.choose_fault)(&request),
    };
    state.in_progress += 1;
    state.traffic.peak_concurrency = state.traffic.peak_concurrency.max(state.in_progress);
    state.traffic.requests.push(request);
    plan
}

impl Connection<'_> {
    fn exchange(&mut self, request: Head, plan: Plan) -> io::Result<()> {
        let Plan { kind, first_byte, bytes_per_second: rate, fault } = plan;
        sleep(first_byte);
        match fault {
            Some(Fault::SlowDown) => self.reject(&request, kind, "503 Service Unavailable", "SlowDown"),
            Some(Fault::TooManyRequests) => self.reject(&request, kind, "429 Too Many Requests", "TooManyRequests"),
            Some(Fault::Disconnect) => Err(ErrorKind::ConnectionAborted.into()),
            Some(Fault::Truncate) => {
                let (head, bytes) = self.call_server(request, kind)?;
                self.respond(head, bytes / 2, rate)?;
                Err(ErrorKind::ConnectionAborted.into())
            }
            Some(Fault::Pause(hook)) => {
                let (head, bytes) = self.call_server(request, kind)?;
                self.respond(head, bytes / 2, rate)?;
                hook();
                self.respond(String::new(), bytes - bytes / 2, rate)
            }
            None => {
                let (head, bytes) = self.call_server(request, kind)?;
                self.respond(head, bytes, rate)
            }
        }
    }

    /// Forwards a request. Returns the head of the response, and the size of its unread body.
    fn call_server(&mut self, request: Head, kind: RequestKind) -> io::Result<(String, usize)> {
        forward(request.text, &mut self.client, self.server.get_ref(), request.content_length)?;
        let response = Head::read(&mut self.server)?;
        let bytes = response.response_bytes(kind);
        Ok((response.text, bytes))
    }

    /// Sends `head` and the server's next `bytes` bytes to the client.
    fn respond(&mut self, mut head: String, bytes: usize, bytes_per_second: Option<u32>) -> io::Result<()> {
        let (started, mut sent) = (Instant::now(), 0);
        loop {
            // The first chunk is small, so that the rate limit does not delay the head.
            let chunk = (bytes - sent).min(if sent == 0 { SMALL_BODY_BYTES } else { CHUNK_BYTES });
            sent += chunk;
            let due = bytes_per_second.map_or(Duration::ZERO, |rate| Duration::from_secs(sent as u64) / rate);
            let pause = due.saturating_sub(started.elapsed());
            if pause >= MIN_PAUSE {
                sleep(pause);
            }
            lock(self.state).traffic.bytes += chunk as u64;
            forward(std::mem::take(&mut head), &mut self.server, self.client.get_ref(), chunk)?;
            if sent == bytes {
                return Ok(());
            }
        }
    }

    /// Responds with an S3 error instead of calling the server.
    fn reject(&mut self, request: &Head, kind: RequestKind, status: &str, code: &str) -> io::Result<()> {
        io::copy(&mut self.client.by_ref().take(request.content_length as u64), &mut io::sink())?;
        let error = format!("<Error><Code>{code}</Code><Message>Please reduce your request rate.</Message></Error>");
        let (length, body) = (error.len(), if kind == RequestKind::Head { "" } else { &error });
        let response =
            format!("HTTP/1.1 {status}\r\nContent-Type: application/xml\r\nContent-Length: {length}\r\n\r\n{body}");
        self.client.get_mut().write_all(response.as_bytes())
    }
}
