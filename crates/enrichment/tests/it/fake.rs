//! A scripted fake server for testing version switches. Redis does not support versions, and a test cannot control
//! exactly when a real kv-server switches.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use resp::{Decoded, Decoder, Limits, Protocol, Reply};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};

/// Receives a request's command and arguments, and writes one reply.
type Script = Box<dyn FnMut(&[&str], &mut Reply<'_>) + Send>;

pub(crate) struct Fake {
    pub(crate) address: SocketAddr,
    script: Arc<Mutex<Script>>,
    /// All commands received so far.
    received: Arc<Mutex<Vec<String>>>,
    hang_up: watch::Sender<()>,
    _serving: JoinSet<()>,
}

impl Fake {
    /// Starts a server that responds according to `script`.
    pub(crate) async fn start(script: impl FnMut(&[&str], &mut Reply<'_>) + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let script: Arc<Mutex<Script>> = Arc::new(Mutex::new(Box::new(script)));
        let received = Arc::new(Mutex::new(Vec::new()));
        let mut serving = JoinSet::new();
        let hang_up = watch::Sender::new(());
        let (shared_script, shared_log, shutdown) = (Arc::clone(&script), Arc::clone(&received), hang_up.clone());
        serving.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (client, _) = listener.accept().await.unwrap();
                connections.spawn(serve(
                    client,
                    Arc::clone(&shared_script),
                    Arc::clone(&shared_log),
                    shutdown.subscribe(),
                ));
            }
        });
        Self { address, script, received, hang_up, _serving: serving }
    }

    /// Starts a server for `packages` that returns the next of `versions` for each version request, and then repeats
    /// the last.
    ///
    /// It has every key except `nobody`. Values contain the most recently reported version.
    pub(crate) async fn with_versions(versions: impl IntoIterator<Item = &'static str>) -> Self {
        Self::start(versioned(versions)).await
    }

    /// Replaces the script.
    pub(crate) fn set_script(&self, script: impl FnMut(&[&str], &mut Reply<'_>) + Send + 'static) {
        *self.script.lock().unwrap() = Box::new(script);
    }

    /// Closes all open connections, like an idle timeout.
    pub(crate) fn hang_up(&self) {
        self.hang_up.send_replace(());
    }

    /// Returns how many times a command was received.
    pub(crate) fn received(&self, command: &str) -> usize {
        self.received.lock().unwrap().iter().filter(|received| *received == command).count()
    }
}

/// See [`Fake::with_versions`].
pub(crate) fn versioned(
    versions: impl IntoIterator<Item = &'static str>,
) -> impl FnMut(&[&str], &mut Reply<'_>) + Send + 'static {
    let mut next = versions.into_iter().collect::<Vec<_>>().into_iter();
    let mut version = "none";
    move |args, reply| match args {
        ["KV.VERSION", "packages"] => {
            version = next.next().unwrap_or(version);
            reply.bulk(version.as_bytes());
        }
        ["MGET", keys @ ..] => values(keys, &format!("of {version}"), reply),
        other => reply.error(format!("ERR {other:?} is not in the script")),
    }
}

/// Replies with the same value for every key except `nobody`.
pub(crate) fn values(keys: &[&str], value: &str, reply: &mut Reply<'_>) {
    reply.array(keys.len());
    for key in keys {
        match *key {
            "nobody" => reply.null(),
            _ => reply.bulk(value.as_bytes()),
        }
    }
}

/// Writes a `CLUSTER SLOTS` reply. Each range lists its owner and then its replicas.
pub(crate) fn slots(ranges: &[(i64, i64, &[SocketAddr])], reply: &mut Reply<'_>) {
    reply.array(ranges.len());
    for (first, last, nodes) in ranges {
        reply.array(2 + nodes.len());
        reply.integer(*first);
        reply.integer(*last);
        for node in *nodes {
            reply.array(3);
            reply.bulk(node.ip().to_string().as_bytes());
            reply.integer(node.port().into());
            reply.bulk(b"id");
        }
    }
}

async fn serve(
    mut client: TcpStream,
    script: Arc<Mutex<Script>>,
    received: Arc<Mutex<Vec<String>>>,
    mut end: watch::Receiver<()>,
) {
    let limits = Limits { authenticated: true, arguments: 10_000, bulk: 1 << 20 };
    let (mut input, mut decoder) = (Vec::new(), Decoder::default());
    loop {
        let read = tokio::select! {
            _ = end.changed() => return,
            read = client.read_buf(&mut input) => read,
        };
        // Never respond to a request that arrives after a hang-up.
        if !matches!(read, Ok(1..)) || end.has_changed().unwrap_or(true) {
            return;
        }
        let mut out = Vec::new();
        loop {
            let consumed = match decoder.decode(&input, &limits).unwrap() {
                Decoded::Incomplete => break,
                Decoded::Empty { consumed } => consumed,
                Decoded::Request { request, consumed } => {
                    let args: Vec<_> = request.iter().map(|arg| str::from_utf8(arg).unwrap_or("binary")).collect();
                    received.lock().unwrap().push(args[0].to_owned());
                    (script.lock().unwrap())(&args, &mut Reply::new(&mut out, Protocol::Resp2));
                    consumed
                }
            };
            input.drain(..consumed);
        }
        if client.write_all(&out).await.is_err() {
            return;
        }
    }
}
