//! Test harness that starts, drives and stops the binary. Every wait is for a condition and is limited by `TIMEOUT`.

#![expect(clippy::disallowed_types, reason = "these tests wait for real processes")]
#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output};
use std::time::Instant;

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use tempfile::TempDir;
use testkit::{Process, TIMEOUT, eventually, http};

/// Returns a command for the binary, with the filter's environment variables removed.
pub(crate) fn program() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_statsd-filter"));
    let ours = std::env::vars_os().map(|(name, _)| name);
    for name in ours.filter(|name| name.to_string_lossy().starts_with("STATSD_FILTER_") || name == "PROXY_CONFIG_FILE")
    {
        command.env_remove(name);
    }
    command
}

/// Runs the binary to completion.
pub(crate) fn output(args: &[&str]) -> Output {
    program().args(args).output().unwrap()
}

/// A running filter, killed on drop.
pub(crate) struct Filter {
    process: Process,
    dir: TempDir,
}

impl Filter {
    /// Starts a filter that listens on a free port of 127.0.0.1 and sends to `agent`.
    pub(crate) fn start(agent: &Agent, args: &[&str]) -> Self {
        let port = agent.address().port().to_string();
        let host = agent.address().ip().to_string();
        let target =
            ["--listen-host", "127.0.0.1", "--listen-port", "0", "--target-host", &host, "--target-port", &port];
        Self::start_with(tempfile::tempdir().unwrap(), &[&target[..], args].concat())
    }

    /// Starts a filter with `config` written to a file called `name`, and with the extra flags `args`.
    pub(crate) fn start_with_file(name: &str, config: &str, args: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(name);
        std::fs::write(&file, config).unwrap();
        Self::start_with(dir, &[&["--config", file.to_str().unwrap()], args].concat())
    }

    pub(crate) fn start_with(dir: TempDir, args: &[&str]) -> Self {
        let mut command = program();
        command.args(args).args(["--metrics-listen", "127.0.0.1:0"]);
        command.env("NO_COLOR", "1").env("DRAGNET_LOG_FORMAT", "text");
        let mut filter = Self { process: Process::spawn(&mut command), dir };
        filter.wait_for_log("forwarding");
        filter
    }

    /// Returns the first log line that contains `text`, waiting for it if necessary.
    pub(crate) fn wait_for_log(&mut self, text: &str) -> String {
        self.process.wait_for_log(text)
    }

    fn address_after(&mut self, word: &str) -> SocketAddr {
        let line = self.wait_for_log(&format!("{word} address="));
        line.rsplit_once("address=").unwrap().1.split(' ').next().unwrap().parse().unwrap()
    }

    /// Returns the UDP listen address.
    pub(crate) fn address(&mut self) -> SocketAddr {
        self.address_after("listening")
    }

    /// Fetches the metrics page.
    pub(crate) fn page(&mut self) -> String {
        let address = self.address_after("metrics");
        http::get(address, "/metrics").unwrap().1
    }

    pub(crate) fn metric(&mut self, name: &str) -> u64 {
        let page = self.page();
        let line = page.lines().find_map(|line| line.strip_prefix(&format!("statsd_filter_{name} ")));
        line.unwrap_or_else(|| panic!("no {name} in {page}")).parse().unwrap()
    }

    /// Waits until the metric `name` is at least `min`.
    pub(crate) fn wait_for_metric(&mut self, name: &str, min: u64) {
        self.wait_until(&format!("{name} >= {min}"), |filter| filter.metric(name) >= min);
    }

    pub(crate) fn wait_until(&mut self, what: &str, mut condition: impl FnMut(&mut Self) -> bool) {
        eventually(what, || if condition(self) { Ok(()) } else { Err(self.page()) });
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.process.id().cast_signed()), signal).unwrap();
    }

    /// Sends SIGSTOP and waits until all threads have stopped, because signal delivery is asynchronous.
    pub(crate) fn stop(&self) {
        self.signal(Signal::SIGSTOP);
        let pid = Pid::from_raw(self.process.id().cast_signed());
        assert_eq!(waitpid(pid, Some(WaitPidFlag::WUNTRACED)), Ok(WaitStatus::Stopped(pid, Signal::SIGSTOP)));
    }

    /// Sends SIGHUP and waits until the reload has finished.
    pub(crate) fn reload(&mut self) {
        let reloads = |filter: &mut Self| {
            filter.metric(r#"config_reloads_total{result="applied"}"#)
                + filter.metric(r#"config_reloads_total{result="refused"}"#)
        };
        let before = reloads(self);
        self.signal(Signal::SIGHUP);
        self.wait_until("reloaded", |filter| reloads(filter) > before);
    }

    /// Waits for the process to exit.
    pub(crate) fn wait_for_exit(&mut self) -> ExitStatus {
        self.process.wait()
    }
}

/// Calls `receive`, retrying on `EINTR`. The kernel does not restart an interrupted call if the socket has a receive
/// timeout.
pub(crate) fn received(mut receive: impl FnMut() -> io::Result<usize>) -> io::Result<usize> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match receive() {
            Err(error) if error.kind() == ErrorKind::Interrupted && Instant::now() < deadline => {}
            received => return received,
        }
    }
}

/// Closes the socket at `path`, and waits until it refuses connections. A process that another test is starting holds a
/// copy of the socket until it calls `exec`.
pub(crate) fn close_socket(socket: UnixDatagram, path: &Path) {
    drop(socket);
    eventually("the socket is closed", || UnixDatagram::unbound().unwrap().connect(path).is_err());
}

/// A fake metrics agent that receives forwarded lines.
pub(crate) struct Agent {
    socket: UdpSocket,
}

impl Agent {
    pub(crate) fn new() -> Self {
        Self::at("127.0.0.1:0".parse().unwrap())
    }

    pub(crate) fn at(address: SocketAddr) -> Self {
        let socket = UdpSocket::bind(address).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        Self { socket }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.socket.local_addr().unwrap()
    }

    pub(crate) fn datagram(&self) -> Vec<u8> {
        let mut buffer = vec![0; 1 << 16];
        let length = received(|| self.socket.recv(&mut buffer)).expect("a datagram arrives");
        buffer.truncate(length);
        buffer
    }

    /// Returns the next `count` lines, regardless of datagram boundaries.
    pub(crate) fn lines(&self, count: usize) -> Vec<String> {
        let mut lines = Vec::new();
        while lines.len() < count {
            lines.extend(String::from_utf8(self.datagram()).unwrap().split_terminator('\n').map(str::to_owned));
        }
        assert_eq!(lines.len(), count, "{lines:?}");
        lines
    }
}

/// A client with its own socket, so that all its datagrams reach the same worker.
pub(crate) struct Client {
    socket: UdpSocket,
}

impl Client {
    pub(crate) fn for_filter(filter: &mut Filter) -> Self {
        Self::to(filter.address())
    }

    pub(crate) fn to(address: SocketAddr) -> Self {
        let socket =
            if address.is_ipv4() { UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)) } else { UdpSocket::bind("[::1]:0") };
        let socket = socket.unwrap();
        socket.connect(address).unwrap();
        Self { socket }
    }

    pub(crate) fn send(&self, datagram: impl AsRef<[u8]>) {
        self.socket.send(datagram.as_ref()).unwrap();
    }
}
