//! Runs one conversation against both servers and compares their replies.

use std::fmt;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use super::generate::{Conversation, Request};
use super::intended;
use super::releases::Release;
use crate::wire::Reply;

/// Timeout for a server to reply and close after the last request.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The ports of the two servers, and the release of Redis or Valkey.
#[derive(Clone, Copy)]
pub(crate) struct Servers {
    pub(crate) redis: u16,
    pub(crate) release: Release,
    pub(crate) ours: u16,
}

/// The first pair of replies that differ unexpectedly.
pub(crate) struct Difference {
    /// Index of the request in the conversation, if known.
    request: Option<usize>,
    redis: String,
    ours: String,
}

impl Difference {
    /// Returns the command name of the request whose replies differ.
    pub(crate) fn command(&self, conversation: &Conversation) -> String {
        let parts = self.request.and_then(|request| conversation.requests[request].parts.first());
        parts.map_or_else(|| "unknown".to_owned(), |name| name.to_ascii_uppercase().escape_ascii().to_string())
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(request) = self.request {
            writeln!(f, "  differs at request {request}")?;
        }
        writeln!(f, "  redis: {}\n  ours:  {}", self.redis, self.ours)
    }
}

/// Marker between the requests with a known number of replies and the `unpredictable` ones.
const MARKER: &[u8] = b"*2\r\n$4\r\nECHO\r\n$23\r\neverything was answered\r\n";
const MARKER_REPLY: &[u8] = b"$23\r\neverything was answered\r\n";

/// Placeholder for the rest of a reply that timed out.
const TIMED_OUT: &[u8] = b"<timed out>";

/// Sends the conversation to both servers. Returns the number of intended differences, or the first unintended one.
pub(crate) fn exchange(conversation: &Conversation, servers: Servers) -> Result<u64, Difference> {
    let Servers { redis, release, ours } = servers;
    let (redis, ours) = thread::scope(|scope| {
        let redis = scope.spawn(|| send_conversation(redis, conversation));
        let ours = send_conversation(ours, conversation);
        (redis.join().expect("the thread does not panic"), ours)
    });
    if redis == ours { Ok(0) } else { compare(&conversation.requests, release, &redis, &ours) }
}

/// Sends the conversation and returns all output until the server closes. Shuts down the write side at the end, so that
/// an incomplete request does not cause a wait.
fn send_conversation(port: u16, conversation: &Conversation) -> Vec<u8> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("the server accepts connections");
    stream.set_nodelay(true).expect("the socket option can be set");
    stream.set_read_timeout(Some(TIMEOUT)).expect("the socket option can be set");
    let mut reading = stream.try_clone().expect("the socket can be cloned");
    let (marker_sender, marker_received) = mpsc::channel();
    thread::scope(|scope| {
        // Read concurrently, because a server may stop reading until its replies are consumed.
        let responses = scope.spawn(move || {
            let mut received = Vec::new();
            loop {
                let mut buffer = [0; 65_536];
                match reading.read(&mut buffer) {
                    Ok(0) => break,
                    Ok(count) => received.extend(&buffer[..count]),
                    // The server closed with unread input.
                    Err(error) if error.kind() == ErrorKind::ConnectionReset => break,
                    Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                    Err(_timed_out) => {
                        received.extend(TIMED_OUT);
                        break;
                    }
                }
                if received.ends_with(MARKER_REPLY) {
                    marker_sender.send(()).ok();
                }
            }
            received
        });
        let bytes: Vec<u8> =
            conversation.requests.iter().flat_map(|request| &request.bytes).chain(MARKER).copied().collect();
        let mut from = 0;
        for cut in conversation.cuts.iter().copied().filter(|cut| *cut < bytes.len()).chain([bytes.len()]) {
            stream.write_all(&bytes[from..cut]).ok(); // if the server has closed, compare its output so far
            from = cut;
        }
        marker_received.recv().ok(); // fails if the reader finished without seeing the marker
        let unpredictable: Vec<u8> =
            conversation.unpredictable.iter().flat_map(|request| &request.bytes).copied().collect();
        stream.write_all(&unpredictable).ok();
        stream.shutdown(Shutdown::Write).ok();
        responses.join().expect("the thread does not panic")
    })
}

fn compare(requests: &[Request], release: Release, redis: &[u8], ours: &[u8]) -> Result<u64, Difference> {
    let (redis_replies, our_replies) = (replies(redis), replies(ours));
    // Reply n belongs to the nth request that expects a reply.
    let answered = requests.iter().enumerate().filter(|(_, request)| request.expects_reply);
    let owners: Vec<usize> = answered.map(|(number, _)| number).collect();
    let mut count = 0;
    for at in 0..redis_replies.len().max(our_replies.len()) {
        let pair = (redis_replies.get(at), our_replies.get(at));
        if pair.0 == pair.1 {
            continue;
        }
        let request = owners.get(at).copied();
        if let (Some(redis), Some(ours)) = pair {
            let is_intended =
                request.is_some_and(|request| intended::reason(&requests[request], redis, ours).is_some());
            if is_intended || release.explains(redis, ours) {
                count += 1;
                continue;
            }
        }
        let shown = |reply: Option<&Reply>| reply.map_or("(closed)".to_owned(), |reply| shorten(&format!("{reply}")));
        return Err(Difference { request, redis: shown(pair.0), ours: shown(pair.1) });
    }
    Ok(count)
}

/// Splits output into replies. Unparsable trailing bytes become one line, so that they are compared too.
fn replies(mut bytes: &[u8]) -> Vec<Reply> {
    let mut replies = Vec::new();
    while !bytes.is_empty() {
        let Some((reply, length)) = Reply::parse(bytes) else {
            replies.push(Reply::Line(b'?', bytes.to_vec()));
            break;
        };
        replies.push(reply);
        bytes = &bytes[length..];
    }
    replies
}

fn shorten(text: &str) -> String {
    match text.char_indices().nth(600) {
        Some((end, _)) => format!("{}... ({} bytes)", &text[..end], text.len()),
        None => text.to_owned(),
    }
}
