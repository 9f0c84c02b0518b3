//! Starts the proxy and its servers, and talks to them in raw bytes.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    process::Command,
    time::Duration,
};

use tempfile::TempDir;
use testkit::{Process, free_port, free_ports, http};

use crate::cluster::{dragnet, eventually, stderr, write_atomically};

/// A server on a loopback port. It is killed on drop.
pub(super) struct Server {
    pub(super) port: u16,
    pub(super) process: Process,
    dir: TempDir,
}

impl Server {
    fn start(mut command: Command, port: u16, dir: TempDir) -> Self {
        let mut process = Process::spawn(command.current_dir(dir.path()));
        process.wait_until("the server is listening", || TcpStream::connect(("127.0.0.1", port)));
        Self { port, process, dir }
    }

    /// Starts Redis and runs `commands`, which are inline commands with one-line replies.
    pub(super) fn redis(commands: &[&str]) -> Self {
        Self::redis_with(&[], commands)
    }

    /// Like [`Self::redis`], with more arguments for `redis-server`.
    pub(super) fn redis_with(arguments: &[&str], commands: &[&str]) -> Self {
        let port = free_port();
        let mut command = Command::new("redis-server");
        command.args(["--bind", "127.0.0.1", "--save", "", "--enable-debug-command", "yes", "--port"]);
        command.arg(port.to_string()).args(arguments);
        let redis = Self::start(command, port, TempDir::new().unwrap());
        let mut client = redis.connect();
        for command in commands {
            let reply = client.line(command);
            assert!(!reply.starts_with('-'), "{command}: {reply}");
        }
        redis
    }

    /// Starts kv-server with the dataset `facts`. Each of `rows` is `KEY,VALUE`.
    pub(super) fn kv(rows: &[&str]) -> Self {
        let (dir, port) = (TempDir::new().unwrap(), free_ports(2));
        fs::write(dir.path().join("rows.csv"), format!("key,value\n{}\n", rows.join("\n"))).unwrap();
        let url = format!("file://{}/facts", dir.path().display());
        let build = ["dataset", "build", "--from", "rows.csv", "--key", "key", "--value", "value", "--to", &url];
        let built = dragnet(&build).current_dir(dir.path()).output().unwrap();
        assert!(built.status.success(), "{}", stderr(&built));
        let mut command = dragnet(&["kv-server", "--dataset", &url, "--data-dir", "data", "--disk-reserve", "1"]);
        command.args([format!("--listen=127.0.0.1:{port}"), format!("--admin-listen=127.0.0.1:{}", port + 1)]);
        let server = Self::start(command, port, dir);
        let admin = format!("127.0.0.1:{}", port + 1);
        eventually("kv-server is ready", || http::get(&admin, "/readyz").filter(|(status, _)| *status == 200));
        server
    }

    pub(super) fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    pub(super) fn connect(&self) -> Client {
        let stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        // Only a stuck proxy reaches these timeouts.
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        stream.set_write_timeout(Some(Duration::from_secs(60))).unwrap();
        Client(stream)
    }

    /// Returns a field of Redis's `INFO`, or an empty string if it is absent.
    pub(super) fn info(&self, field: &str) -> String {
        let info = self.connect().finish("INFO everything\n");
        info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).unwrap_or_default().to_owned()
    }
}

/// The proxy for the dataset `facts`.
pub(super) struct Proxy {
    pub(super) server: Server,
}

impl Proxy {
    pub(super) fn start(current: &str, candidate: &str, percentages: &str) -> Self {
        Self::start_with(current, candidate, percentages, &[])
    }

    pub(super) fn start_with(current: &str, candidate: &str, percentages: &str, flags: &[&str]) -> Self {
        let (dir, port) = (TempDir::new().unwrap(), free_ports(2));
        fs::write(dir.path().join("dark.yaml"), format!("facts: {{{percentages}}}")).unwrap();
        let mut command = dragnet(&["shadow", "--current", current, "--dark-reads", "dark.yaml"]);
        command.arg(format!("--candidate=facts={candidate}")).args(flags);
        command.args([format!("--listen=127.0.0.1:{port}"), format!("--metrics-listen=127.0.0.1:{}", port + 1)]);
        // Wait for the metrics port, because it opens last and connections to it are not counted as clients.
        let mut server = Server::start(command, port + 1, dir);
        server.port = port;
        Self { server }
    }

    pub(super) fn connect(&self) -> Client {
        self.server.connect()
    }

    pub(super) fn write_file(&self, text: &str) {
        write_atomically(self.server.dir.path().join("dark.yaml"), text);
    }

    /// Changes `live`, sets `compare` to 0, and waits until the change applies.
    pub(super) fn set_live(&self, live: u8) {
        self.write_file(&format!("facts: {{live: {live}}}"));
        self.wait_for_metric("setting=\"live\"", live.into());
    }

    /// Returns the sum of the samples whose name or labels contain `pattern`.
    pub(super) fn metric(&self, pattern: &str) -> f64 {
        let (_, scrape) = http::get(format!("127.0.0.1:{}", self.server.port + 1), "/metrics").unwrap();
        let lines = scrape.lines().filter(|line| line.starts_with("dragnet_") && line.contains(pattern));
        let values: Vec<f64> = lines.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect();
        assert!(!values.is_empty(), "no metric matches {pattern}:\n{scrape}");
        values.iter().sum()
    }

    pub(super) fn wait_for_metric(&self, pattern: &str, value: f64) {
        eventually(&format!("{pattern} is {value}"), || self.metric(pattern) == value);
    }
}

pub(super) struct Client(pub(super) TcpStream);

impl Client {
    pub(super) fn send(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).unwrap();
    }

    pub(super) fn read_line(&mut self) -> String {
        let (mut line, mut byte) = (Vec::new(), [0]);
        while !line.ends_with(b"\r\n") {
            self.0.read_exact(&mut byte).unwrap();
            line.extend(byte);
        }
        String::from_utf8(line).unwrap().trim_end().to_owned()
    }

    /// Sends an inline command and returns the first line of its reply.
    pub(super) fn line(&mut self, command: &str) -> String {
        self.send(&format!("{command}\n"));
        self.read_line()
    }

    /// Sends `requests` in one batch, and checks the next lines of the reply. `expected` lists those lines, separated
    /// by spaces.
    #[track_caller]
    pub(super) fn check(&mut self, requests: &str, expected: &str) {
        self.send(requests);
        for word in expected.split(' ') {
            let line = self.read_line();
            assert_eq!(line.split(' ').next(), Some(word), "{requests:?} should get {expected:?}, but got {line:?}");
        }
    }

    /// Sends `requests` and `QUIT`, and returns everything that arrives until the connection closes.
    pub(super) fn finish(mut self, requests: &str) -> String {
        self.send(&format!("{requests}QUIT\n"));
        self.read_to_end()
    }

    pub(super) fn read_to_end(mut self) -> String {
        let mut replies = String::new();
        self.0.read_to_string(&mut replies).unwrap();
        replies
    }
}

/// Encodes a request as client libraries do.
pub(super) fn encode(arguments: &[&str]) -> String {
    let encoded: String = arguments.iter().map(|argument| format!("${}\r\n{argument}\r\n", argument.len())).collect();
    format!("*{}\r\n{encoded}", arguments.len())
}
