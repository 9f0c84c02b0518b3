//! Serves one client: a single request, or a session whose replies are numbered and may be out of order.

use std::{
    io::{self, BufRead as _, BufReader, BufWriter, ErrorKind, Read},
    os::fd::OwnedFd,
    sync::{
        Arc, Mutex,
        mpsc::{Receiver, Sender, SyncSender, channel, sync_channel},
    },
    thread,
    time::Duration,
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::{Errno, retry_on_intr},
    net::{
        SendFlags, Shutdown, send, shutdown,
        sockopt::{Timeout, set_socket_timeout},
    },
};
use tokio::time::Instant;
use types::{Cause, Lock as _};

use crate::{
    POLL_INTERVAL, Server, Verdict,
    request::{Command, StreamError, read_command, read_stream},
    slot::Job,
};

/// Maximum number of a session's requests whose replies have not been sent. Further requests are not read.
const MAX_UNANSWERED: usize = 256;
const BUFFER_BYTES: usize = 128 << 10;
/// The time for which input is discarded after the last reply. Most clients read an error only after sending a whole
/// stream, and would fail earlier if the socket were closed.
const LINGER_TIME: Duration = Duration::from_secs(5);

/// The means to answer one request.
pub(crate) struct Reply {
    socket: Arc<OwnedFd>,
    sender: Sender<String>,
    /// The request's number, in a session.
    number: Option<u64>,
    terminator: u8,
}

impl Reply {
    /// Returns whether the client is known to have gone. Closing only its sending half does not count.
    pub(crate) fn is_abandoned(&self) -> bool {
        poll(&mut [PollFd::new(&self.socket, PollFlags::empty())], Some(&Timespec::default())) == Ok(1)
    }

    pub(crate) fn send_verdict(self, verdict: &Verdict) {
        let text = verdict.reply(self.number.is_some());
        self.send(&text);
    }

    fn send(self, text: &str) {
        let prefix = self.number.map(|number| format!("{number}: ")).unwrap_or_default();
        // Fails only if the client has gone.
        let _ = self.sender.send(format!("{prefix}{text}{}", char::from(self.terminator)));
    }
}

pub(crate) fn serve(server: &Server, socket: &Arc<OwnedFd>, queue: &SyncSender<Job>) -> io::Result<()> {
    set_socket_timeout(socket, Timeout::Recv, Some(POLL_INTERVAL))?;
    set_socket_timeout(socket, Timeout::Send, Some(server.config.client_timeout))?;
    let answered = &Mutex::new(0);
    let mut input =
        BufReader::with_capacity(BUFFER_BYTES, Input { socket, since: Instant::now(), limit: POLL_INTERVAL });
    thread::scope(|scope| -> io::Result<()> {
        let ((replies, to_write), (unanswered, to_release)) = (channel(), sync_channel(MAX_UNANSWERED));
        thread::Builder::new().spawn_scoped(scope, move || write_replies(socket, to_write, &to_release, answered))?;
        Requests { server, input: &mut input, queue, replies, unanswered, answered }.read_all()
    })?;
    shutdown(socket, Shutdown::Write)?;
    input.get_mut().allow(if server.is_stopping() { POLL_INTERVAL } else { LINGER_TIME });
    io::copy(&mut input, &mut io::sink()).map(drop)
}

fn write_replies(socket: &OwnedFd, replies: Receiver<String>, unanswered: &Receiver<()>, answered: &Mutex<u64>) {
    for reply in replies {
        // A blocking send is short only if it timed out.
        if retry_on_intr(|| send(socket, reply.as_bytes(), SendFlags::NOSIGNAL)) != Ok(reply.len()) {
            let _ = shutdown(socket, Shutdown::Both); // ends the reading thread, unless the socket has failed anyway
            return;
        }
        *answered.locked() += u64::from(unanswered.recv().is_ok());
    }
}

/// The reading half of a connection.
struct Requests<'r, 's> {
    server: &'r Server,
    input: &'r mut BufReader<Input<'s>>,
    queue: &'r SyncSender<Job>,
    replies: Sender<String>,
    /// Holds one item for each request until its reply has been written.
    unanswered: SyncSender<()>,
    answered: &'r Mutex<u64>,
}

impl Requests<'_, '_> {
    fn read_all(mut self) -> io::Result<()> {
        let (mut is_session, mut requests) = (false, 0);
        while self.wait_for_request(requests)? {
            self.input.get_mut().allow(self.server.config.client_timeout);
            let (command, terminator) = read_command(self.input)?;
            match (&command, is_session) {
                (Command::StartSession, false) => is_session = true,
                (Command::EndSession, true) => break,
                _ => {
                    self.unanswered.send(()).map_err(|_| ErrorKind::BrokenPipe)?;
                    requests += 1;
                    let reply = Reply {
                        socket: Arc::clone(self.input.get_ref().socket),
                        sender: self.replies.clone(),
                        number: is_session.then_some(requests),
                        terminator,
                    };
                    if !self.answer(command, reply) || !is_session || !self.server.takes_requests() {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns whether another request has begun. A client does not time out while it waits for one of its `requests`.
    fn wait_for_request(&mut self, requests: u64) -> io::Result<bool> {
        let mut idle_since = Instant::now();
        loop {
            self.input.get_mut().allow(POLL_INTERVAL);
            match self.input.fill_buf() {
                Err(error) if error.kind() == ErrorKind::TimedOut => {}
                received => return Ok(!received?.is_empty()),
            }
            if *self.answered.locked() < requests {
                idle_since = Instant::now();
            }
            if self.server.is_stopping() || idle_since.elapsed() >= self.server.config.client_timeout {
                return Ok(false);
            }
        }
    }

    /// Answers or queues a request. Returns `false` if the start of the next one is unknown.
    fn answer(&mut self, command: Command, reply: Reply) -> bool {
        match command {
            Command::Ping => reply.send("PONG"),
            Command::Version => {
                let rules = self.server.rules().map_or_else(|| "no rules".to_owned(), |rules| rules.version());
                reply.send(&format!("Dragnet {}/{rules}", env!("CARGO_PKG_VERSION")));
            }
            Command::Stream => return self.receive_stream(reply),
            Command::StartSession => return self.refuse(&Verdict::UnknownCommand("IDSESSION".to_owned()), reply),
            Command::EndSession => return self.refuse(&Verdict::UnknownCommand("END".to_owned()), reply),
            Command::Unknown(text) => return self.refuse(&Verdict::UnknownCommand(text), reply),
        }
        true
    }

    fn receive_stream(&mut self, reply: Reply) -> bool {
        let config = &self.server.config;
        let stored = tempfile::tempfile().map_err(StreamError::Write).and_then(|file| {
            let size =
                read_stream(self.input, &mut BufWriter::with_capacity(BUFFER_BYTES, &file), config.max_stream_bytes)?;
            Ok((file, size))
        });
        let verdict = match stored {
            Ok((file, size)) => return self.queue.send(Job { file: file.into(), size, reply }).is_ok(),
            Err(StreamError::TooLong) => Verdict::TooLong,
            Err(StreamError::Incomplete) => {
                Verdict::incomplete(Cause::Unreadable, "the stream ended early or timed out")
            }
            Err(StreamError::Write(error)) => {
                Verdict::incomplete(Cause::Failed, format!("failed to write a temporary file: {error}"))
            }
        };
        self.refuse(&verdict, reply)
    }

    /// Logs and sends a refusal. Returns `false`, because the rest of the request is unread.
    fn refuse(&self, verdict: &Verdict, reply: Reply) -> bool {
        (self.server.config.report)(verdict);
        reply.send_verdict(verdict);
        false
    }
}

/// A socket whose reads share one time limit, so that a client cannot extend it by sending slowly.
struct Input<'s> {
    socket: &'s Arc<OwnedFd>,
    since: Instant,
    limit: Duration,
}

impl Input<'_> {
    fn allow(&mut self, limit: Duration) {
        (self.since, self.limit) = (Instant::now(), limit);
    }
}

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.since.elapsed() < self.limit {
            match rustix::io::read(self.socket, &mut *buffer) {
                Err(Errno::AGAIN | Errno::INTR) => {}
                read => return Ok(read?),
            }
        }
        Err(ErrorKind::TimedOut.into())
    }
}
