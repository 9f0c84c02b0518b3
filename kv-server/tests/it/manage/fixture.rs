//! Fixtures: a dataset in a directory, and real server processes that serve it.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use dataset::{
    Manifest, Repository, VersionId,
    build::{Build, Format, OnDuplicate, SourceFile, Value},
    manifest::Builder,
};
use service::clock::unix_millis;
use tempfile::TempDir;
use testkit::{Process, TIMEOUT, http};
use types::{Name, Timestamp};

pub(super) const KEYS: usize = 200;

pub(super) struct Fixture {
    pub(super) dir: TempDir,
    runtime: tokio::runtime::Runtime,
    pub(super) repository: Repository,
    pub(super) url: String,
}

impl Fixture {
    pub(super) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("file://{}/facts", dir.path().display());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let repository = Repository::open(&url).unwrap();
        Self { dir, runtime, repository, url }
    }

    /// Creates a fixture with an announced version whose values start with `v1`.
    pub(super) fn with_first_version() -> (Self, VersionId) {
        let fixture = Self::new();
        let version = fixture.build("v1");
        (fixture, version)
    }

    /// Returns the dataset's storage directory.
    pub(super) fn storage(&self) -> PathBuf {
        self.dir.path().join("facts")
    }

    /// Returns the path of a version's file in storage.
    pub(super) fn stored(&self, version: VersionId, file: &str) -> PathBuf {
        self.storage().join(format!("versions/{version}/{file}"))
    }

    /// Returns the name and size of a shard's largest record file.
    pub(super) fn largest_record_file(&self, version: VersionId, shard: usize) -> (String, u64) {
        let manifest = self.manifest(version);
        let shard = &manifest.shards[shard];
        let file = shard.files.iter().max_by_key(|file| file.size).unwrap();
        (format!("{}/{}", shard.dir_name(), file.name), file.size)
    }

    pub(super) fn manifest(&self, version: VersionId) -> Manifest {
        self.block_on(self.repository.manifest(&version)).unwrap()
    }

    /// Builds and announces a version whose values all begin with `tag`.
    pub(super) fn build(&self, tag: &str) -> VersionId {
        self.build_with(tag, 2, 100, true)
    }

    /// Builds a version of about 6 MiB per shard, so that each record file has 2 chunks.
    pub(super) fn build_large(&self, tag: &str) -> VersionId {
        self.build_with(tag, 2, 60_000, true)
    }

    pub(super) fn build_with(&self, tag: &str, shards: u16, value_bytes: usize, announce: bool) -> VersionId {
        let mut rows = String::new();
        for key in 0..KEYS {
            rows.push_str(&format!("key-{key},{tag}:{}\n", noise(key, value_bytes)));
        }
        self.build_rows(&rows, shards, announce)
    }

    /// Builds a version from `key,value` lines without a header.
    pub(super) fn build_rows(&self, rows: &str, shards: u16, announce: bool) -> VersionId {
        let source = self.dir.path().join("rows.csv");
        fs::write(&source, format!("key,value\n{rows}")).unwrap();
        let build = Build {
            name: Name::new("facts").unwrap(),
            sources: vec![SourceFile::new(source, Format::Csv)],
            listing: None,
            partitioned: false,
            key: "key".to_owned(),
            value: Value::Column("value".to_owned()),
            shards,
            key_prefix: String::new(),
            on_duplicate: OnDuplicate::Error,
            memory: 64 << 20,
            temp_dir: None,
            announce,
            builder: Builder { program: "test".to_owned(), host: "here".to_owned() },
            now: Timestamp(unix_millis() - 5_000),
        };
        self.block_on(build.run(&self.repository, Arc::new(|_| {}))).unwrap().manifest().version
    }

    pub(super) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Starts a server with a short poll interval and waits until it responds to HTTP.
    pub(super) fn server(&self, extra: &[&str]) -> Server {
        Server::start(&self.url, &self.data_dir(), extra, &[])
    }

    /// Returns the versions on the server's disk.
    pub(super) fn local(&self) -> Vec<String> {
        names(&self.data_dir().join("facts")).into_iter().filter(|name| name.parse::<VersionId>().is_ok()).collect()
    }

    /// Returns the partial downloads and deletions on the server's disk.
    pub(super) fn leftovers(&self) -> Vec<String> {
        let names = names(&self.data_dir().join("facts")).into_iter();
        names.filter(|name| name.starts_with('.')).collect()
    }
}

pub(super) fn names(dir: &Path) -> Vec<String> {
    let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// Returns pseudorandom text, which repeats after 1,000 bytes because generating it is slow.
///
/// The text must not change: the state in `testdata` names versions by the digests of their content.
fn noise(seed: usize, bytes: usize) -> String {
    let mut state = seed as u64 + 1;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        char::from(b'a' + u8::try_from(state % 26).unwrap())
    };
    let period: String = (0..bytes.min(1_000)).map(|_| next()).collect();
    let mut text = period.repeat(bytes.div_ceil(1_000));
    text.truncate(bytes);
    text
}

/// A server process; killed when dropped.
pub(super) struct Server {
    pub(super) process: Process,
    pub(super) kv: String,
    pub(super) admin: String,
}

impl Server {
    pub(super) fn start(url: &str, data_dir: &Path, extra: &[&str], environment: &[(&str, &str)]) -> Self {
        let dir = data_dir.parent().unwrap();
        let port_file = dir.join("ports");
        let _ = fs::remove_file(&port_file);
        let mut command = Command::new(env!("CARGO_BIN_EXE_kv-server"));
        command.args([
            "--dataset",
            url,
            "--listen",
            "127.0.0.1:0",
            "--admin-listen",
            "127.0.0.1:0",
            "--poll-interval",
            "50ms",
        ]);
        command.arg("--data-dir").arg(data_dir).arg("--port-file").arg(&port_file).args(extra);
        command.args(["--threads", "1", "--disk-reserve", "1"]).envs(environment.iter().copied());
        let mut process = Process::spawn(&mut command);
        let ports = process.wait_until("the ports are bound", || {
            fs::read_to_string(&port_file).ok().filter(|ports| ports.lines().count() == 2)
        });
        let port = |name: &str| {
            let line = ports.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            line.trim().to_owned()
        };
        Self { kv: port("kv "), admin: port("admin "), process }
    }

    /// Returns the version tag in the value of `key`, which ends at the colon, or `None` on an error reply.
    pub(super) fn tag(&self, key: &str) -> Option<String> {
        let response = self.redis(&["GET", key]).ok()?;
        Some(response.split(':').next().unwrap().to_owned())
    }

    /// Sends one request on a new connection. `Err` contains the error message.
    pub(super) fn redis(&self, request: &[&str]) -> Result<String, String> {
        let mut client = Client::connect(&self.kv);
        client.call(request)
    }

    /// Waits until every key is served from the version with this tag.
    pub(super) fn wait_for_tag(&mut self, tag: &str) {
        let kv = self.kv.clone();
        self.process.wait_until(&format!("{tag} is served"), || {
            let mut client = Client::connect(&kv);
            client.call(&["GET", "key-0"]).is_ok_and(|value| value.starts_with(&format!("{tag}:")))
        });
        let mut client = Client::connect(&kv);
        for key in 0..KEYS {
            let value = client.call(&["GET", &format!("key-{key}")]).unwrap();
            assert!(value.starts_with(&format!("{tag}:")), "key {key} is from another version: {}", &value[..20]);
        }
    }

    pub(super) fn status(&self) -> serde_json::Value {
        let (code, body) = http::get(&self.admin, "/datasets/facts").expect("the server responds");
        assert_eq!(code, 200, "{body}");
        serde_json::from_str(&body).unwrap()
    }

    pub(super) fn post(&self, path: &str, body: &str) -> (u16, serde_json::Value) {
        let (code, body) = http::request(&self.admin, "POST", path, body).expect("the server responds");
        (code, serde_json::from_str(&body).unwrap_or(serde_json::Value::Null))
    }

    /// Waits until the status satisfies `wanted`, and returns it.
    pub(super) fn wait_for_status(
        &mut self,
        what: &str,
        wanted: impl Fn(&serde_json::Value) -> bool,
    ) -> serde_json::Value {
        self.process.wait_until(what, || {
            let Some((200, body)) = http::get(&self.admin, "/datasets/facts") else { return Err(String::new()) };
            Some(serde_json::from_str(&body).unwrap()).filter(&wanted).ok_or(body)
        })
    }

    /// Returns the value of a metric. `labels` must match the exposition text exactly.
    pub(super) fn metric(&self, name: &str, labels: &str) -> f64 {
        let (_, text) = http::get(&self.admin, "/metrics").unwrap();
        let line = format!("dragnet_kv_dataset_{name}{{{labels}}} ");
        let value = text.lines().find_map(|text| text.strip_prefix(&line));
        value.unwrap_or_else(|| panic!("no {line} in\n{text}")).trim().parse().unwrap()
    }
}

/// A connection to the server's Redis port.
pub(super) struct Client(BufReader<TcpStream>);

impl Client {
    pub(super) fn connect(address: &str) -> Self {
        let stream = TcpStream::connect(address).expect("the server listens");
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        Self(BufReader::new(stream))
    }

    pub(super) fn call(&mut self, request: &[&str]) -> Result<String, String> {
        self.send(request)?;
        self.reply()
    }

    pub(super) fn send(&mut self, request: &[&str]) -> Result<(), String> {
        let mut bytes = format!("*{}\r\n", request.len());
        request.iter().for_each(|part| bytes.push_str(&format!("${}\r\n{part}\r\n", part.len())));
        self.0.get_mut().write_all(bytes.as_bytes()).map_err(|error| error.to_string())
    }

    /// Reads a reply as text, with the elements of lists concatenated.
    pub(super) fn reply(&mut self) -> Result<String, String> {
        let mut line = String::new();
        self.0.read_line(&mut line).map_err(|error| error.to_string())?;
        let rest = line[1..].trim();
        match line.as_bytes()[0] {
            b'$' if rest != "-1" => {
                let mut value = vec![0; rest.parse::<usize>().unwrap() + 2];
                self.0.read_exact(&mut value).map_err(|error| error.to_string())?;
                Ok(String::from_utf8_lossy(&value[..value.len() - 2]).into_owned())
            }
            b'*' => {
                let parts = (0..rest.parse::<usize>().unwrap()).map(|_| self.reply().unwrap_or_default());
                Ok(parts.collect::<Vec<_>>().join(" "))
            }
            b'+' | b':' => Ok(rest.to_owned()),
            _ => Err(line),
        }
    }
}
