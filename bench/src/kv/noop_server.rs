//! A no-op server that measures the baseline latency of the machine and the client.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use anyhow::{Context, Result, anyhow};
use rustix::buffer::spare_capacity;
use rustix::event::{Timespec, epoll};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};

use super::data::VALUE_BYTES;
use super::load::REQUEST_BYTES;
use crate::machine::{pinned_to, server_cores};

/// The epoll token of the listening socket.
const LISTENER: u64 = u64::MAX;
/// Interval between checks of the stop flag.
const STOP_POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };

/// A thread, pinned to the server cores, that replies to every request with the same value.
pub(crate) struct NoopServer {
    pub(crate) address: SocketAddr,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Result<()>>,
}

struct Connection {
    stream: TcpStream,
    /// Number of bytes received of an incomplete request.
    partial_bytes: usize,
}

impl NoopServer {
    pub(crate) fn start() -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("failed to listen")?;
        let address = listener.local_addr().context("failed to listen")?;
        let stop = Arc::new(AtomicBool::new(false));
        let stop_flag = Arc::clone(&stop);
        let spawned = pinned_to(&server_cores()?, || {
            thread::Builder::new().name("floor".to_owned()).spawn(move || serve(&listener, &stop_flag))
        })?;
        Ok(Self { address, stop, thread: spawned.context("failed to start a thread")? })
    }

    pub(crate) fn stop(self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow!("the no-op server thread panicked"))?
    }
}

fn serve(listener: &TcpListener, stop: &AtomicBool) -> Result<()> {
    let value = [format!("${VALUE_BYTES}\r\n").as_bytes(), &[b'a'; VALUE_BYTES], b"\r\n"].concat();
    let epoll = epoll::create(epoll::CreateFlags::CLOEXEC).context("failed to create an epoll instance")?;
    let watch = |fd: &dyn std::os::fd::AsFd, number| {
        epoll::add(&epoll, fd.as_fd(), epoll::EventData::new_u64(number), epoll::EventFlags::IN)
            .context("failed to register a connection with epoll")
    };
    watch(listener, LISTENER)?;
    let (mut connections, mut last) = (BTreeMap::new(), 0);
    let mut events = Vec::with_capacity(64);
    let mut received = Vec::with_capacity(64 << 10);
    while !stop.load(Ordering::Relaxed) {
        events.clear();
        match epoll::wait(&epoll, spare_capacity(&mut events), Some(&STOP_POLL_INTERVAL)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error).context("failed to wait for requests"),
        }
        for event in &events {
            let number = event.data.u64();
            if number == LISTENER {
                let (stream, _) = listener.accept().context("failed to accept a connection")?;
                stream.set_nodelay(true).context("failed to set up a connection")?;
                last += 1;
                watch(&stream, last)?;
                connections.insert(last, Connection { stream, partial_bytes: 0 });
                continue;
            }
            let Some(connection) = connections.get_mut(&number) else { continue };
            received.clear();
            match recv(&connection.stream, spare_capacity(&mut received), RecvFlags::DONTWAIT) {
                Ok((_, 0)) | Err(Errno::CONNRESET) => drop(connections.remove(&number)),
                Ok(_) => {
                    connection.partial_bytes += received.len();
                    let replies = value.repeat(connection.partial_bytes / REQUEST_BYTES);
                    connection.partial_bytes %= REQUEST_BYTES;
                    (&connection.stream).write_all(&replies).context("failed to send replies")?;
                }
                Err(Errno::AGAIN | Errno::INTR) => {}
                Err(error) => return Err(error).context("failed to receive requests"),
            }
        }
    }
    Ok(())
}
