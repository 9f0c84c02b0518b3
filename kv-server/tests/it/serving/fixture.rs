//! Fixtures: RocksDB directories, servers for them, and raw connections.

use std::{
    fs,
    io::{ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    path::Path,
    process::Command,
};

use shard::{WriteOptions, Writer};
use tempfile::TempDir;
use testkit::{Process, TIMEOUT, http};

/// Writes a RocksDB directory. `records` must be in ascending key order.
pub(super) fn write_shard<K: AsRef<[u8]>, V: AsRef<[u8]>>(dir: &Path, records: impl IntoIterator<Item = (K, V)>) {
    let options = WriteOptions::default();
    let mut writer = Writer::create(dir, &options).unwrap();
    for (key, value) in records {
        writer.put(key.as_ref(), value.as_ref()).unwrap();
    }
    writer.finish().unwrap();
}

/// Returns `count` records from `key:00000` onward, each with the value `value of N`.
pub(super) fn numbered(count: usize) -> impl Iterator<Item = (String, String)> {
    (0..count).map(|number| (format!("key:{number:05}"), format!("value of {number}")))
}

/// A running `kv-server`, killed on drop.
pub(super) struct Server {
    pub(super) process: Process,
    pub(super) address: SocketAddr,
    admin: SocketAddr,
    _dir: TempDir,
}

impl Server {
    /// Starts a server with `key:00000` to `key:00999`.
    pub(super) fn with_1000_keys(arguments: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let records = dir.path().join("records");
        write_shard(&records, numbered(1000));
        let source = format!("{},name=facts", records.display());
        Self::start_in(dir, &[&["--rocksdb", source.as_str()], arguments].concat())
    }

    pub(super) fn start(arguments: &[&str]) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), arguments)
    }

    fn start_in(dir: TempDir, arguments: &[&str]) -> Self {
        Self::start_with(dir, arguments, &[])
    }

    pub(super) fn start_with(dir: TempDir, arguments: &[&str], environment: &[(&str, &str)]) -> Self {
        let ports = dir.path().join("ports");
        let mut command = Command::new(env!("CARGO_BIN_EXE_kv-server"));
        command.args(["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--threads", "2", "--port-file"]);
        let mut process = Process::spawn(command.arg(&ports).args(arguments).envs(environment.iter().copied()));
        let text = process.wait_until("the server writes its port file", || fs::read_to_string(&ports));
        let port = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().parse().unwrap();
        Self { process, address: port("kv"), admin: port("admin"), _dir: dir }
    }

    pub(super) fn connect(&self) -> Connection {
        Connection::to(self.address)
    }

    pub(super) fn log(&self) -> String {
        self.process.log()
    }

    /// Sends an admin request and returns the status and body.
    pub(super) fn admin(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        http::request(self.admin, method, path, body).expect("the server responds")
    }

    /// Returns the value of a metric. `name` includes the labels, exactly as in the exposition text.
    pub(super) fn metric(&self, name: &str) -> f64 {
        let (_, text) = self.admin("GET", "/metrics", "");
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_else(|| panic!("no metric {name} in:\n{text}")).parse().unwrap()
    }

    /// Returns the resident set size in bytes.
    pub(super) fn resident_bytes(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        line.trim().strip_suffix("kB").unwrap().trim().parse::<u64>().unwrap() * 1024
    }
}

/// A raw connection, for byte-exact assertions.
pub(super) struct Connection {
    pub(super) stream: TcpStream,
    received: Vec<u8>,
}

impl Connection {
    pub(super) fn to(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(TIMEOUT)).unwrap();
        Self { stream, received: Vec::new() }
    }

    pub(super) fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.stream.write_all(bytes.as_ref()).unwrap();
    }

    /// Sends a line and returns the complete reply.
    pub(super) fn call(&mut self, line: &str) -> String {
        self.send(format!("{line}\r\n"));
        self.reply()
    }

    /// Sends a line and expects exactly these bytes.
    #[track_caller]
    pub(super) fn expect(&mut self, line: &str, reply: &str) {
        assert_eq!(self.call(line), reply, "{line}");
    }

    /// Returns the next reply or push, unparsed.
    pub(super) fn reply(&mut self) -> String {
        loop {
            if let Some(length) = frame(&self.received) {
                let frame: Vec<u8> = self.received.drain(..length).collect();
                return String::from_utf8_lossy(&frame).into_owned();
            }
            assert!(
                self.receive() > 0,
                "the server closed the connection after {:?}",
                String::from_utf8_lossy(&self.received)
            );
        }
    }

    /// Reads until the server closes the connection.
    pub(super) fn read_to_end(&mut self) -> String {
        while self.receive() > 0 {}
        String::from_utf8_lossy(&std::mem::take(&mut self.received)).into_owned()
    }

    fn receive(&mut self) -> usize {
        let mut buffer = [0; 64 * 1024];
        match self.stream.read(&mut buffer) {
            Ok(bytes) => {
                self.received.extend_from_slice(&buffer[..bytes]);
                bytes
            }
            // The server closed with unread input.
            Err(error) if error.kind() == ErrorKind::ConnectionReset => 0,
            // Retry after a signal, because the kernel does not restart a socket read that has a timeout.
            Err(error) if error.kind() == ErrorKind::Interrupted => self.receive(),
            Err(error) => panic!("{error}"),
        }
    }
}

/// Returns the length of the first frame, or `None` if it is incomplete.
fn frame(bytes: &[u8]) -> Option<usize> {
    let end = bytes.windows(2).position(|pair| pair == b"\r\n")? + 2;
    let number = || std::str::from_utf8(&bytes[1..end - 2]).unwrap().parse::<i64>().unwrap();
    let parts = match bytes[0] {
        b'$' | b'=' => {
            let length = usize::try_from(number()).map_or(end, |length| end + length + 2);
            return (bytes.len() >= length).then_some(length);
        }
        b'*' | b'~' | b'>' => number().max(0),
        b'%' => number() * 2,
        _line => 0,
    };
    let mut length = end;
    for _ in 0..parts {
        length += frame(&bytes[length..])?;
    }
    Some(length)
}

/// Encodes a request.
pub(super) fn request(arguments: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    resp::write_request(arguments.iter().map(|argument| argument.as_bytes()), &mut bytes);
    bytes
}

impl Connection {
    /// Returns the next reply, or an empty string if the server closes the connection.
    pub(super) fn reply_or_eof(&mut self) -> String {
        loop {
            if frame(&self.received).is_some() {
                return self.reply();
            }
            if self.receive() == 0 {
                return String::new();
            }
        }
    }
}
