//! An HTTP proxy that gives a local S3 server the delays and faults of a cloud bucket.
//!
//! Requests are forwarded unchanged, so their signatures stay valid. Each connection has its own thread and its own
//! connection to the server. Bodies need a `Content-Length`; chunked encoding and `100 Continue` are not supported.

mod connection;
mod http;
#[cfg(test)]
mod tests;

use std::f64::consts::TAU;
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use testkit::Rng;

use crate::s3_server;

/// Standard deviation of the logarithm of the time to first byte. The p99 is then 3.2 times the median.
const SIGMA: f64 = 0.5;
const SEED: u64 = 1;
/// The rate of one response from a cloud bucket.
const CLOUD_BYTES_PER_SECOND: u32 = 80_000_000;
/// With the default backlog of 128, a burst of connections would wait 1 s for a retransmission.
const BACKLOG: i32 = 4096;

/// The delays that the proxy adds to each request. The default adds none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delays {
    /// Median of the log-normal time to first byte.
    pub median: Duration,
    /// Rate limit of each response.
    pub bytes_per_second: Option<u32>,
}

impl Delays {
    /// Returns the delays of a cloud bucket: the given median time to first byte, and 80 MB/s per response.
    #[must_use]
    pub fn cloud(median: Duration) -> Self {
        Self { median, bytes_per_second: Some(CLOUD_BYTES_PER_SECOND) }
    }

    /// Draws a time to first byte, using the Box-Muller transform.
    fn first_byte(self, rng: &mut Rng) -> Duration {
        let mut uniform = || (f64::from(rng.below_u32(u32::MAX)) + 1.0) / f64::from(u32::MAX);
        let normal = (-2.0 * uniform().ln()).sqrt() * (TAU * uniform()).cos();
        self.median.mul_f64((SIGMA * normal).exp())
    }
}

/// A fault to inject into one request.
pub enum Fault {
    /// Responds with 503 and the error code `SlowDown`.
    SlowDown,
    /// Responds with 429.
    TooManyRequests,
    /// Closes the connection without a response.
    Disconnect,
    /// Closes the connection after half of the response's body.
    Truncate,
    /// Calls the function after half of the response's body, and then sends the rest.
    Pause(Box<dyn FnOnce() + Send>),
}

/// The S3 operation of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    Get,
    Head,
    List,
    Put,
    Other,
}

/// A request that the proxy has received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub kind: RequestKind,
    /// The percent-encoded path, such as `/bucket/key`, without the query.
    pub path: String,
}

/// The traffic of a period, including requests that failed or were cancelled.
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    pub requests: Vec<Request>,
    /// Total size of the response bodies that were forwarded.
    pub bytes: u64,
    /// Highest number of requests in progress at once.
    pub peak_concurrency: usize,
}

impl Traffic {
    /// Returns the number of requests of one kind whose path starts with `prefix`.
    #[must_use]
    pub fn count(&self, kind: RequestKind, prefix: &str) -> usize {
        self.requests.iter().filter(|request| request.kind == kind && request.path.starts_with(prefix)).count()
    }
}

type ChooseFault = Box<dyn FnMut(&Request) -> Option<Fault> + Send>;

/// The settings and counters that all connections share.
struct State {
    delays: Delays,
    choose_fault: ChooseFault,
    rng: Rng,
    traffic: Traffic,
    in_progress: usize,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A proxy on loopback in front of an [`S3Server`](crate::S3Server). It stops when dropped.
pub struct S3Proxy {
    address: String,
    listener: Arc<TcpListener>,
    state: Arc<Mutex<State>>,
    acceptor: Option<JoinHandle<()>>,
}

impl S3Proxy {
    /// Starts a proxy for the server at the address `server`, without delays or faults.
    ///
    /// Raises this process's limit on open files, because each connection takes two.
    pub fn start(server: &str) -> Result<Self> {
        let server: SocketAddr = server.parse().with_context(|| format!("{server} is not a socket address"))?;
        let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).context("failed to raise the file limit")?;
        let listener = Arc::new(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("failed to listen")?);
        rustix::net::listen(&*listener, BACKLOG).context("failed to set the backlog")?;
        let address = listener.local_addr().context("failed to listen")?.to_string();
        let state = Arc::new(Mutex::new(State {
            delays: Delays::default(),
            choose_fault: Box::new(|_| None),
            rng: Rng::new(SEED),
            traffic: Traffic::default(),
            in_progress: 0,
        }));
        let acceptor = thread::spawn({
            let (listener, state) = (Arc::clone(&listener), Arc::clone(&state));
            move || accept(&listener, server, &state)
        });
        Ok(Self { address, listener, state, acceptor: Some(acceptor) })
    }

    /// Returns the address on which the proxy listens.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the environment variables with which a program reaches the server through the proxy.
    #[must_use]
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        s3_server::environment(&self.address)
    }

    /// Sets the delays of later requests, and restarts the seeded sequence of their times to first byte.
    pub fn set_delays(&self, delays: Delays) {
        let mut state = lock(&self.state);
        state.delays = delays;
        state.rng = Rng::new(SEED);
    }

    /// Sets the function that chooses the fault of each later request. It must not block or call the proxy.
    pub fn set_faults(&self, choose: impl FnMut(&Request) -> Option<Fault> + Send + 'static) {
        lock(&self.state).choose_fault = Box::new(choose);
    }

    /// Returns the traffic since the previous call.
    pub fn take_traffic(&self) -> Traffic {
        std::mem::take(&mut lock(&self.state).traffic)
    }
}

impl Drop for S3Proxy {
    fn drop(&mut self) {
        // This makes `accept` fail.
        if rustix::net::shutdown(&*self.listener, rustix::net::Shutdown::Both).is_ok()
            && let Some(acceptor) = self.acceptor.take()
        {
            _ = acceptor.join(); // a panic has already been printed
        }
    }
}

/// Serves connections until the listener is shut down, and then closes them.
fn accept(listener: &TcpListener, server: SocketAddr, state: &Mutex<State>) {
    thread::scope(|scope| {
        let mut clients: Vec<Weak<TcpStream>> = Vec::new();
        for client in listener.incoming().map_while(Result::ok).map(Arc::new) {
            clients.retain(|client| client.strong_count() > 0);
            clients.push(Arc::downgrade(&client));
            // An error closes the connection, which the client reports.
            scope.spawn(move || drop(connection::serve(&client, server, state)));
        }
        for client in clients.iter().filter_map(Weak::upgrade) {
            _ = client.shutdown(Shutdown::Both); // the client may have closed it
        }
    });
}
