//! Accepts connections and distributes them to the event loops.

use std::{
    io::{self, Write},
    net::SocketAddr,
    os::fd::AsRawFd,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use mio::{
    Events, Interest, Poll, Token, Waker,
    net::{TcpListener, TcpStream},
};
use socket2::{SockRef, TcpKeepalive};

use super::{Mailbox, Message};
use crate::{metrics::Stats, shared::Shared};

const LISTENER: Token = Token(0);
const STOP: Token = Token(1);
/// Listen backlog, sized for a burst of reconnecting clients.
const BACKLOG: i32 = 1024;
/// Delay before retrying a failed accept, such as when the process is out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// TCP keepalive time, as in Redis. Dead peers are detected within about 10 minutes.
const KEEPALIVE: Duration = Duration::from_secs(300);
const TOO_MANY: &[u8] = b"-ERR max number of clients reached\r\n";

/// The bound Redis port.
pub struct Acceptor {
    listener: TcpListener,
    address: SocketAddr,
    poll: Poll,
    handle: AcceptorHandle,
}

/// Stops an acceptor from another thread.
#[derive(Clone)]
pub struct AcceptorHandle {
    waker: Arc<Waker>,
    stopped: Arc<AtomicBool>,
}

impl AcceptorHandle {
    /// Signals the acceptor to stop. The port is released when its thread exits.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        let _ = self.waker.wake(); // fails only if the thread has already exited
    }
}

impl Acceptor {
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        let mut listener = TcpListener::from_std(telemetry::bind_any(address, listen)?);
        let address = listener.local_addr()?;
        let poll = Poll::new()?;
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
        let waker = Arc::new(Waker::new(poll.registry(), STOP)?);
        let handle = AcceptorHandle { waker, stopped: Arc::new(AtomicBool::new(false)) };
        Ok(Self { listener, address, poll, handle })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn handle(&self) -> AcceptorHandle {
        self.handle.clone()
    }

    /// Accepts connections until stopped, and assigns them to the event loops in turn. `stats` must be the calling
    /// thread's statistics.
    pub fn run(mut self, shared: &Shared, stats: &Stats, loops: &[Arc<Mailbox>]) -> io::Result<()> {
        let mut events = Events::with_capacity(8);
        let mut next = 0;
        let mut pause = None;
        loop {
            match self.poll.poll(&mut events, pause.take()) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                other => other?,
            }
            if self.handle.stopped.load(Ordering::Acquire) {
                return Ok(());
            }
            loop {
                match self.listener.accept() {
                    Ok((stream, peer)) => {
                        stats.connections.add(1);
                        self.dispatch(stream, peer, shared, stats, &loops[next % loops.len()])?;
                        next = next.wrapping_add(1);
                    }
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(error) => {
                        shared.events.accept_failed(&error);
                        pause = Some(ACCEPT_RETRY_DELAY); // polling is edge-triggered, so queued connections raise no new event
                        break;
                    }
                }
            }
        }
    }

    fn dispatch(
        &self,
        mut stream: TcpStream,
        peer: SocketAddr,
        shared: &Shared,
        stats: &Stats,
        to: &Mailbox,
    ) -> io::Result<()> {
        let max = u64::try_from(shared.settings.max_connections).unwrap_or(u64::MAX);
        if shared.metrics.open.load(Ordering::Relaxed) >= max {
            stats.rejected.add(1);
            shared.events.too_many_connections(peer);
            if !shared.client_auth.has_tls() {
                let _ = stream.write(TOO_MANY); // best effort; the send buffer is empty, so this does not block
            }
            return Ok(());
        }
        let socket = SockRef::from(&stream);
        let local = socket.local_addr().ok().and_then(|local| local.as_socket());
        // These fail only if the peer has disconnected, which the event loop detects.
        let _ = socket.set_tcp_nodelay(true);
        let _ = socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE / 3));
        let local = canonical(local.unwrap_or(self.address));
        if let Some(Err(rejected)) = shared.client_auth.accounts().map(|accounts| accounts.authenticate(peer, local)) {
            stats.rejected.add(1);
            tracing::debug!(%peer, %rejected, "connection rejected");
            if !shared.client_auth.has_tls() {
                // Redis in protected mode uses the same error code. The send buffer is empty, so this does not block.
                let _ = stream.write(format!("-DENIED {rejected}\r\n").as_bytes());
            }
            return Ok(());
        }
        let client = shared.clients.connect(canonical(peer), local, stream.as_raw_fd());
        shared.metrics.open.fetch_add(1, Ordering::Relaxed);
        to.send(Message::Connected { stream, client })
    }
}

fn listen(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    let socket = socket2::Socket::new(socket2::Domain::for_address(address), socket2::Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Converts an IPv4-mapped address from a dual-stack socket, such as `::ffff:10.0.0.1`, to plain IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_mapped_addresses_become_ipv4() {
        let canonicalize = |address: &str| canonical(address.parse().unwrap()).to_string();
        assert_eq!(canonicalize("[::ffff:10.0.0.1]:6379"), "10.0.0.1:6379");
        assert_eq!(canonicalize("[fd00::1]:6379"), "[fd00::1]:6379");
    }
}
