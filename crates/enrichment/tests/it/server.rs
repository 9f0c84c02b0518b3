//! Real `redis-server` processes.

use std::{process::Command, time::Duration};

use enrichment::{Datasets, Limits, Lookup, Options, Source};
use redis::{FromRedisValue, aio::MultiplexedConnection};
pub(crate) use testkit::free_port;
use testkit::{Process, Signal, TIMEOUT, asynchronous::eventually, free_ports};
use types::Name;

pub(crate) struct Server {
    process: Process,
    pub(crate) port: u16,
    _dir: tempfile::TempDir,
}

/// Returns a connection config with long timeouts. The default of 500 ms is too short on a busy machine.
pub(crate) fn connection_config() -> redis::AsyncConnectionConfig {
    redis::AsyncConnectionConfig::new().set_connection_timeout(Some(TIMEOUT)).set_response_timeout(Some(TIMEOUT))
}

impl Server {
    pub(crate) async fn start(flags: &[&str]) -> Self {
        Self::start_at(free_port(), flags).await
    }

    /// Starts a cluster node. Its cluster bus uses the next port.
    pub(crate) async fn start_node(flags: &[&str]) -> Self {
        let port = free_ports(2);
        let bus = (port + 1).to_string();
        let cluster = ["--cluster-enabled", "yes", "--cluster-port", &bus, "--cluster-node-timeout", "60000"];
        Self::start_at(port, &[&cluster, flags].concat()).await
    }

    /// Joins the cluster of another node.
    pub(crate) async fn meet(&self, other: &Self) {
        let [port, bus] = [other.port, other.port + 1].map(|port| port.to_string());
        let () = self.command(&["CLUSTER", "MEET", "127.0.0.1", &port, &bus]).await;
    }

    pub(crate) async fn start_at(port: u16, flags: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new("redis-server");
        command.args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--dir"]);
        let server = Self { process: Process::spawn(command.arg(dir.path()).args(flags)), port, _dir: dir };
        eventually("redis-server responds", async || server.try_connection().await).await;
        server
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Connects to the server. Returns `None` on failure, including when it requires a password.
    async fn try_connection(&self) -> Option<MultiplexedConnection> {
        let client = redis::Client::open(format!("redis://{}", self.address())).unwrap();
        match client.get_multiplexed_async_connection_with_config(&connection_config()).await {
            Ok(connection) => Some(connection),
            Err(error) => {
                assert!(!error.to_string().contains("NOAUTH"));
                None
            }
        }
    }

    pub(crate) async fn command<T: FromRedisValue>(&self, command: &[&str]) -> T {
        let mut connection = self.try_connection().await.unwrap();
        let mut request = redis::cmd(command[0]);
        request.arg(&command[1..]);
        request.query_async(&mut connection).await.unwrap()
    }

    pub(crate) async fn set(&self, key: &str, value: &str) {
        let () = self.command(&["SET", key, value]).await;
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }
}

pub(crate) fn name() -> Name {
    Name::new("packages").unwrap()
}

/// Returns options whose circuit breaker opens for 100 ms after 3 failures.
pub(crate) fn options() -> Options {
    Options {
        deadline: Duration::from_secs(10),
        breaker: Limits { failures: 3, cool_down: Duration::from_millis(100) },
        ..Options::default()
    }
}

pub(crate) fn datasets(location: &str, options: Options) -> Datasets {
    let source: Source = format!("packages=redis://{location}").parse().unwrap();
    Datasets::new(vec![source], options).unwrap()
}

pub(crate) fn found(value: &str) -> Lookup {
    Lookup::Found { value: value.as_bytes().to_vec(), version: None }
}

pub(crate) fn missing() -> Lookup {
    Lookup::Missing { version: None }
}

/// Returns the metrics in text format.
pub(crate) fn metrics(datasets: &Datasets) -> String {
    let mut registry = prometheus_client::registry::Registry::with_prefix("dragnet");
    datasets.metrics().register(&mut registry);
    if let Some(dark_reads) = datasets.dark_reads() {
        dark_reads.metrics().register(&mut registry);
    }
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
    text
}

/// Repeats a lookup until the results satisfy `is_expected`.
pub(crate) async fn lookup_until(
    datasets: &Datasets,
    keys: &[&str],
    is_expected: impl Fn(&[Lookup]) -> bool,
) -> Vec<Lookup> {
    eventually("the lookup has the expected results", async || {
        let results = datasets.lookup(&name(), keys).await;
        if is_expected(&results) { Ok(results) } else { Err(format!("{results:?}")) }
    })
    .await
}
