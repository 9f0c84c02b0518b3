//! Messages from other threads to an event loop.

use std::{
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use mio::{Waker, net::TcpStream};
use tokio::time::Instant;
use types::Lock as _;

use super::pool::JobResult;
use crate::clients::Client;

pub enum Message {
    /// A new connection.
    Connected { stream: TcpStream, client: Arc<Client> },
    /// A connection returning from the read pool.
    JobFinished(JobResult),
    /// Finish in-flight requests, accept no more, and exit by the deadline.
    Drain { deadline: Instant },
}

/// The message queue of one event loop.
///
/// Messages carry new connections and completed jobs from the read pool. `--max-connections` limits both, so the queue
/// needs no bound of its own.
pub struct Mailbox {
    messages: Mutex<Vec<Message>>,
    waker: Waker,
    /// Whether a wakeup is already pending. Saves a system call per message in a burst.
    woken: AtomicBool,
}

impl Mailbox {
    pub(super) fn new(waker: Waker) -> Self {
        Self { messages: Mutex::new(Vec::new()), waker, woken: AtomicBool::new(false) }
    }

    pub fn send(&self, message: Message) -> io::Result<()> {
        self.messages.locked().push(message);
        self.wake()
    }

    /// Wakes the loop without a message, for example after a version switch.
    pub fn wake(&self) -> io::Result<()> {
        match self.woken.swap(true, Ordering::AcqRel) {
            true => Ok(()),
            false => self.waker.wake(),
        }
    }

    pub(super) fn take(&self, into: &mut Vec<Message>) {
        // Clear the flag first, so that any later send wakes the loop again.
        self.woken.store(false, Ordering::Release);
        into.append(&mut self.messages.locked());
    }
}
