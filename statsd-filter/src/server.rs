//! Runs the process: opens sockets, starts threads, reloads on SIGHUP and shuts down on SIGTERM.

use std::io::{self, PipeWriter};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, JoinHandle};

use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal};
use telemetry::chain;
use tracing::{info, warn};

use crate::config::{self, Config, Listen, Settings, StaticConfig};
use crate::http::Http;
use crate::listener::{self, Listener};
use crate::metrics::{Counters, Metrics};
use crate::resolver::{Resolver, resolve};
use crate::shared::{ActiveConfig, Destination, ResolveTrigger, Shared};
use crate::worker::{self, Worker};

/// Stack size per thread, reduced from the default 2 MiB, which would go mostly unused. It is still 20 times what the
/// arrays for one batch of datagrams need.
const STACK_BYTES: usize = 256 << 10;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Config(#[from] config::Error),
    #[error(transparent)]
    Listen(#[from] listener::Error),
    #[error("failed to serve metrics on {address}")]
    Metrics { address: SocketAddr, source: io::Error },
    #[error("failed to block signals")]
    Signals(#[source] Errno),
    #[error("failed to start a thread")]
    Start(#[source] io::Error),
    #[error("worker thread failed")]
    Worker(#[from] worker::Error),
    #[error("metrics server failed")]
    Http(#[source] io::Error),
    #[error("a thread panicked")]
    Panicked,
}

/// A server whose sockets are open.
#[derive(Debug)]
pub struct Server {
    settings: Settings,
    fixed: StaticConfig,
    /// The bound addresses, with port 0 replaced by the assigned port.
    listen: Vec<Listen>,
    listeners: Vec<Listener>,
    metrics_listener: Option<TcpListener>,
    metrics: Arc<Metrics>,
    shared: Arc<Shared>,
    signals: SigSet,
}

enum Event {
    Signal(Signal),
    ThreadEnded,
}

/// Blocks the signals that the server handles, and returns them.
///
/// Call this before any thread starts, including the log's. Threads inherit the mask, so only the signal thread
/// receives them.
pub fn block_signals() -> Result<SigSet, Error> {
    let signals: SigSet = [Signal::SIGHUP, Signal::SIGTERM, Signal::SIGINT].into_iter().collect();
    signals.thread_block().map_err(Error::Signals)?;
    Ok(signals)
}

impl Server {
    /// Opens the sockets. `signals` is the result of [`block_signals`].
    pub fn bind(settings: Settings, config: Config, signals: SigSet) -> Result<Self, Error> {
        let Config { fixed, target, policy, pack } = config;
        let (mut listen, mut listeners) = (Vec::new(), Vec::new());
        for address in &fixed.listen {
            let (address, opened) = Listener::bind(address, fixed.multi_thread, fixed.receive_buffer_bytes)?;
            info!(address = %address, threads = opened.len(), "listening");
            listen.push(address);
            listeners.extend(opened);
        }
        let metrics_listener = fixed.metrics_listen.map(bind_metrics).transpose()?;
        let destination = first_destination(&target, &listen)?;
        info!(agent = %target, rules = policy.rules.len(), dry_run = policy.dry_run, "forwarding");
        let workers = listeners.iter().map(|_| Arc::<Counters>::default()).collect();
        let metrics = Arc::new(Metrics { workers, ..Metrics::default() });
        let shared = Arc::new(Shared::new(ActiveConfig { policy: Arc::new(policy), pack, target, destination }));
        Ok(Self { settings, fixed, listen, listeners, metrics_listener, metrics, shared, signals })
    }

    /// Runs until SIGTERM or SIGINT, then forwards the datagrams already received. Returns an error if a thread exits
    /// early.
    pub fn run(mut self) -> Result<(), Error> {
        let (events, event_receiver) = mpsc::channel();
        let (stop_reader, stop) = io::pipe().map_err(Error::Start)?;
        let mut threads = Vec::new();
        for (listener, counters) in self.listeners.drain(..).zip(&self.metrics.workers) {
            let (shared, counters) = (self.shared.clone(), counters.clone());
            let stop = stop_reader.try_clone().map_err(Error::Start)?;
            let worker = Worker { listener, shared, counters, stop };
            threads.push(start("worker", &events, move || worker.run().map_err(Error::from))?);
        }
        if let Some(listener) = self.metrics_listener.take() {
            let (shared, metrics) = (self.shared.clone(), self.metrics.clone());
            let http = Http { listener, shared, metrics, stop: stop_reader };
            threads.push(start("metrics", &events, move || http.run().map_err(Error::Http))?);
        }
        let (shared, metrics) = (self.shared.clone(), self.metrics.clone());
        let resolver = Resolver { shared, metrics, listen: self.listen.clone(), interval: self.fixed.resolve_interval };
        threads.push(start("resolver", &events, move || {
            resolver.run();
            Ok(())
        })?);
        watch_signals(self.signals, events)?;
        self.handle_events(&event_receiver);
        self.shut_down(threads, stop)
    }

    /// Handles events until the server must shut down.
    fn handle_events(&self, events: &Receiver<Event>) {
        while let Ok(event) = events.recv() {
            match event {
                Event::Signal(Signal::SIGHUP) => self.reload(),
                Event::Signal(signal) => {
                    info!(signal = signal.as_str(), "stopping");
                    return;
                }
                Event::ThreadEnded => return,
            }
        }
    }

    fn reload(&self) {
        match self.try_reload() {
            Ok(rules) => {
                self.metrics.reloads.applied.fetch_add(1, Ordering::Relaxed);
                info!(rules, "configuration applied");
            }
            Err(reason) => {
                self.metrics.reloads.refused.fetch_add(1, Ordering::Relaxed);
                warn!(%reason, "configuration rejected; keeping the previous one");
            }
        }
    }

    fn try_reload(&self) -> Result<usize, String> {
        let Config { fixed, target, policy, pack } = Config::load(&self.settings).map_err(|error| chain(&error))?;
        if fixed != self.fixed {
            let name = fixed.first_difference(&self.fixed);
            return Err(format!("{name} cannot change while sockets are open; restart to apply it"));
        }
        let before = self.shared.current();
        let destination = match resolve(&target, before.destination.as_ref(), ResolveTrigger::None, &self.listen) {
            Ok(destination) => Some(destination),
            Err(error) if target != before.target => {
                return Err(format!("failed to resolve the target {target}: {error}"));
            }
            Err(_lookup_failed) => before.destination,
        };
        let rules = policy.rules.len();
        self.shared.replace(ActiveConfig { policy: Arc::new(policy), pack, target, destination });
        Ok(rules)
    }

    fn shut_down(self, threads: Vec<JoinHandle<Result<(), Error>>>, stop: PipeWriter) -> Result<(), Error> {
        self.shared.stop();
        drop(stop); // wakes every thread that polls
        let outcomes: Vec<_> =
            threads.into_iter().map(|thread| thread.join().unwrap_or(Err(Error::Panicked))).collect();
        outcomes.into_iter().collect()
    }
}

fn bind_metrics(address: SocketAddr) -> Result<TcpListener, Error> {
    let metrics_error = |source| Error::Metrics { address, source };
    let listener = telemetry::bind_any(address, TcpListener::bind).map_err(metrics_error)?;
    let address = listener.local_addr().map_err(metrics_error)?;
    info!(%address, "metrics");
    Ok(listener)
}

/// Resolves the metrics agent's address at startup. A failed lookup is not fatal, because the agent may start later. An
/// address that would cause a forwarding loop is fatal.
fn first_destination(target: &config::Target, listen: &[Listen]) -> Result<Option<Destination>, Error> {
    match resolve(target, None, ResolveTrigger::None, listen) {
        Ok(destination) => Ok(Some(destination)),
        Err(error) => match error.downcast::<config::Error>() {
            Ok(loop_error) => Err(Error::Config(*loop_error)),
            Err(error) => {
                warn!(agent = %target, %error, "failed to resolve the target; will retry");
                Ok(None)
            }
        },
    }
}

/// Starts a thread that sends `Event::ThreadEnded` when it exits, even by panic.
fn start<F>(name: &str, events: &Sender<Event>, work: F) -> Result<JoinHandle<Result<(), Error>>, Error>
where
    F: FnOnce() -> Result<(), Error> + Send + 'static,
{
    struct ExitGuard(Sender<Event>);
    impl Drop for ExitGuard {
        fn drop(&mut self) {
            let _closed_at_shutdown = self.0.send(Event::ThreadEnded);
        }
    }
    let guard = ExitGuard(events.clone());
    let named = thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES);
    let started = named.spawn(move || {
        let _guard = guard;
        work()
    });
    started.map_err(Error::Start)
}

/// Starts the signal thread. It is never joined and runs until the process exits.
fn watch_signals(signals: SigSet, events: Sender<Event>) -> Result<(), Error> {
    let named = thread::Builder::new().name("signals".to_owned()).stack_size(STACK_BYTES);
    let watching = named.spawn(move || {
        while let Ok(signal) = signals.wait() {
            if events.send(Event::Signal(signal)).is_err() {
                return;
            }
        }
    });
    watching.map(drop).map_err(Error::Start)
}
