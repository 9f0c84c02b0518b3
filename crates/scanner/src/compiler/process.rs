//! Starts a compiler process, and exchanges one request and one response with it.
//!
//! Both are streamed, so that one process decodes while the other encodes, and neither buffers a whole message.

use std::{
    io::{self, BufReader, BufWriter, PipeReader, PipeWriter, Read as _, Write},
    os::unix::process::ExitStatusExt as _,
    path::Path,
    sync::mpsc::{RecvTimeoutError, sync_channel},
    thread,
    time::Duration,
};

use serde::{Serialize, de::DeserializeOwned};

use super::{Error, Limits, MAX_RESPONSE_BYTES, SUBCOMMAND};
use crate::child::{Child, KillSwitch, THIS_PROGRAM};

pub(super) const BUFFER_BYTES: usize = 64 << 10;
/// Capacity of each pipe. It holds several buffers, so that the writer need not wait for every read.
const PIPE_BYTES: usize = 4 * BUFFER_BYTES;

/// The result of an operation, or the reason why the process could not enter its sandbox.
pub(super) type Response<A> = Result<A, String>;

/// A compiler process that waits for its request. Dropping it kills the process.
pub(crate) struct Process {
    child: KillOnDrop,
    input: PipeWriter,
    output: PipeReader,
    limits: Option<Limits>,
    /// Whether the process is reaped in the background. Only a server lives long enough for that.
    was_spare: bool,
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        self.0.kill();
        let _ = self.0.wait(); // only avoids a zombie
    }
}

/// Kills a process when dropped, also while another thread is blocked in [`Process::call`].
pub(super) struct CancelOnDrop(KillSwitch);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.kill();
    }
}

impl Process {
    /// Starts a process without waiting for it to load. The kernel kills it when the calling thread exits.
    pub(crate) fn start(operation: &str, limits: Option<Limits>) -> Result<Self, Error> {
        Self::start_program(THIS_PROGRAM.as_ref(), operation, limits)
    }

    /// Like [`Self::start`], but runs `program` instead of this program.
    pub(super) fn start_program(program: &Path, operation: &str, limits: Option<Limits>) -> Result<Self, Error> {
        let mut arguments = vec![SUBCOMMAND.to_owned(), operation.to_owned()];
        arguments.extend(limits.map(|limits| limits.memory_bytes.to_string()));
        let ((child_input, input), (output, child_output)) = (pipe()?, pipe()?);
        let stdio = [Some(child_input.into()), Some(child_output.into()), None];
        let child = Child::spawn(program, "dragnet", &arguments, stdio).map_err(Error::Start)?;
        Ok(Self { child: KillOnDrop(child), input, output, limits, was_spare: false })
    }

    pub(super) fn cancel_on_drop(&self) -> CancelOnDrop {
        CancelOnDrop(self.child.0.kill_switch())
    }

    /// Sends a spare process the arguments that it was started without. Returns `None` if it has exited.
    pub(super) fn assign(mut self, operation: &str, limits: Limits) -> Option<Self> {
        let line = format!("{operation} {}\n", limits.memory_bytes);
        self.input.write_all(line.as_bytes()).ok()?;
        Some(Self { limits: Some(limits), was_spare: true, ..self })
    }

    /// Sends `request`, and blocks until the process has responded. Then ends the process. The time limit starts now.
    pub(crate) fn call<Q: Serialize, A: DeserializeOwned>(self, request: &Q) -> Result<A, Error> {
        let Self { mut child, input, output, limits, was_spare } = self;
        let time_limit = limits.map(|limits| limits.time);
        let max_bytes = limits.map_or(MAX_RESPONSE_BYTES, |limits| limits.response_bytes);
        let exchange = || (send(input, request), receive::<A>(output, max_bytes));
        let (sent, response) = with_timeout(&mut child.0, time_limit, exchange)?;
        let invalid = match response {
            Ok(response) => {
                child.0.kill();
                if was_spare {
                    // The kernel takes milliseconds to free the memory. If no thread starts, this one waits for that.
                    drop(thread::Builder::new().spawn(move || drop(child)));
                }
                return response.map_err(|reason| Error::Refused { reason });
            }
            Err(error) => error,
        };
        // The time limit no longer applies, so a process that closed its output and kept running must not be awaited.
        // One that is exiting keeps its status.
        child.0.kill();
        let status = child.0.wait().map_err(Error::Io)?;
        // A failed write means that the process has exited. Its status has the reason.
        match sent {
            Err(error @ Error::Encode(_)) => Err(error),
            _ if status.success() => Err(invalid),
            // Ctrl-C reaches both processes.
            _ if status.signal() == Some(2) => Err(Error::Refused { reason: "it was interrupted".to_owned() }),
            _ => Err(Error::Crashed { status: status.to_string() }),
        }
    }
}

fn pipe() -> Result<(PipeReader, PipeWriter), Error> {
    let (reader, writer) = io::pipe().map_err(Error::Start)?;
    let _ = rustix::pipe::fcntl_setpipe_size(&writer, PIPE_BYTES); // a smaller pipe is only slower
    Ok((reader, writer))
}

/// Writes a message. Fields are named, because an artifact leaves out those that have their default value.
pub(super) fn send(pipe: impl Write, message: &impl Serialize) -> Result<(), Error> {
    let mut pipe = BufWriter::with_capacity(BUFFER_BYTES, pipe);
    match rmp_serde::encode::write_named(&mut pipe, message) {
        Ok(()) => pipe.flush().map_err(Error::Io),
        Err(rmp_serde::encode::Error::InvalidValueWrite(error)) => Err(Error::Io(io::Error::other(error))),
        Err(error) => Err(Error::Encode(error)),
    }
}

/// Decodes a response. If it is invalid, reads the output to its end, so that the process can exit.
fn receive<A: DeserializeOwned>(output: PipeReader, max_bytes: u64) -> Result<Response<A>, Error> {
    let mut output = BufReader::with_capacity(BUFFER_BYTES, output.take(max_bytes));
    let response: Result<Response<A>, _> = rmp_serde::from_read(&mut output);
    if response.is_err() {
        io::copy(&mut output, &mut io::sink()).map_err(Error::Io)?;
    }
    response.map_err(Error::Decode)
}

/// Runs `exchange`. If that takes longer than `limit`, ends it by killing `child`.
fn with_timeout<T>(child: &mut Child, limit: Option<Duration>, exchange: impl FnOnce() -> T) -> Result<T, Error> {
    let Some(limit) = limit else { return Ok(exchange()) };
    let (running, finished) = sync_channel::<()>(0);
    let watch = move || {
        let is_late = finished.recv_timeout(limit) == Err(RecvTimeoutError::Timeout);
        if is_late {
            child.kill();
        }
        is_late
    };
    thread::scope(|scope| {
        let watchdog = scope.spawn(watch);
        let result = exchange();
        drop(running);
        if watchdog.join().unwrap_or(true) { Err(Error::TimedOut { limit }) } else { Ok(result) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transfer<A: DeserializeOwned>(message: Response<Vec<String>>) -> Result<Response<A>, Error> {
        let (reader, writer) = pipe().unwrap();
        let sender = thread::spawn(move || send(writer, &message));
        let received = receive(reader, MAX_RESPONSE_BYTES);
        sender.join().unwrap().unwrap();
        received
    }

    #[test]
    fn large_response_is_read_to_its_end_even_if_it_is_invalid() {
        let texts = vec!["x".repeat(PIPE_BYTES); 8];
        assert_eq!(transfer::<Vec<String>>(Ok(texts.clone())).unwrap(), Ok(texts.clone()));
        assert!(matches!(transfer::<Vec<bool>>(Ok(texts)), Err(Error::Decode(_))));
    }

    #[test]
    fn refusal_is_a_response_of_any_type() {
        assert_eq!(transfer::<bool>(Err("no seccomp".to_owned())).unwrap(), Err("no seccomp".to_owned()));
    }
}
