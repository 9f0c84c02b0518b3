//! Discards the rest of failed streams until their clients disconnect.
//!
//! If a write fails, Nextcloud reconnects without reading the error, and sends only the rest of the file, which may be
//! clean. The socket therefore stays open without a timeout. It needs no thread or temporary file of its own.

use std::{
    collections::VecDeque,
    os::fd::OwnedFd,
    sync::{
        Arc,
        mpsc::{Receiver, TryRecvError},
    },
};

use rustix::{
    event::{PollFd, PollFlags, poll},
    io::Errno,
    net::{RecvFlags, recv},
};

use crate::{BUFFER_BYTES, POLL_INTERVAL};

/// Maximum number of sockets: 4 times the default limit on connections. A further one replaces the oldest.
pub(crate) const MAX_SOCKETS: usize = 512;

/// Drains the sockets from `added`, until that channel is closed.
pub(crate) fn run(added: &Receiver<Arc<OwnedFd>>) {
    let (mut sockets, mut buffer) = (VecDeque::<Arc<OwnedFd>>::new(), vec![0; BUFFER_BYTES]);
    loop {
        match added.try_recv() {
            Ok(socket) => sockets.push_back(socket),
            Err(TryRecvError::Empty) if sockets.is_empty() => sockets.extend(added.recv().ok()),
            Err(TryRecvError::Empty) => wait_for_input(&sockets),
            Err(TryRecvError::Disconnected) => return,
        }
        sockets.retain(|socket| discard_input(socket, &mut buffer));
        if sockets.len() > MAX_SOCKETS {
            sockets.pop_front();
        }
    }
}

fn wait_for_input(sockets: &VecDeque<Arc<OwnedFd>>) {
    let mut polled: Vec<_> = sockets.iter().map(|socket| PollFd::new(socket, PollFlags::IN)).collect();
    // An error only ends the wait early.
    let _ = poll(&mut polled, POLL_INTERVAL.try_into().ok().as_ref());
}

/// Reads once without blocking. Returns whether the client may send more.
fn discard_input(socket: &OwnedFd, buffer: &mut [u8]) -> bool {
    match recv(socket, buffer, RecvFlags::DONTWAIT) {
        Ok((_, length)) => length > 0,
        Err(error) => matches!(error, Errno::AGAIN | Errno::INTR),
    }
}
