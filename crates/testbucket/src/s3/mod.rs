//! A mock of S3 with one bucket, `files`: paginated listings, conditional reads and writes, faults and request counters.
//!
//! A test that scripts each response passes [`object`] and [`listing`] to a [`Server`] instead.

mod reads;
mod writes;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt::Display,
    sync::{Arc, Condvar, Mutex, MutexGuard},
};

use testkit::server::{Reply, Request, Server};
use types::{Digest, Lock as _};

pub use reads::{MODIFIED, Quirk, ReadFault, listing, object};
pub use writes::{Fault, IfMatch};

#[derive(Debug, Default)]
pub struct Bucket {
    pub objects: BTreeMap<String, Vec<u8>>,
    /// Keys whose requests wait for [`S3::release`].
    pub held: BTreeSet<String>,
    /// The held keys that were requested.
    pub awaited: BTreeSet<String>,
    /// Keys that fail with 403.
    pub forbidden: Vec<String>,
    /// Keys that fail with the given status and S3 error code.
    pub refused: BTreeMap<String, (u16, &'static str)>,
    /// The `Content-Encoding` by key.
    pub encodings: BTreeMap<String, &'static str>,
    /// User metadata by key, which may be non-ASCII.
    pub notes: BTreeMap<String, &'static str>,
    /// Whether every read and listing fails with 400, which clients do not retry.
    pub broken: bool,
    pub quirks: BTreeMap<String, Quirk>,
    /// The faults of the next reads that include an object's last byte.
    pub tail_faults: VecDeque<ReadFault>,
    pub if_match: IfMatch,
    pub ignores_if_none_match: bool,
    /// The faults of the next writes.
    pub faults: VecDeque<Fault>,
    /// The key of each applied write.
    pub written: Vec<String>,
    /// Whether writes return version IDs.
    pub has_version_ids: bool,
    /// Whether reads find old versions by their IDs. Otherwise they ignore the ID.
    pub keeps_versions: bool,
    /// The `Rule` elements of the lifecycle configuration, if there is one.
    pub lifecycle_rules: Option<&'static str>,
    pub denies_lifecycle: bool,
    /// The number of writes after which a key refuses more.
    pub max_versions: Option<usize>,
    /// The method and path of each request.
    pub log: Vec<String>,
    pub requests: u64,
    pub reads: u64,
    /// The bytes of objects that were sent.
    pub sent_bytes: u64,
    pub lists: u64,
    /// The connections that have carried a 412.
    pub rejected: BTreeSet<usize>,
    /// The number of later requests on those connections.
    pub requests_after_rejection: u64,
}

impl Bucket {
    fn respond(&mut self, request: &Request) -> Reply {
        self.requests += 1;
        self.requests_after_rejection += u64::from(self.rejected.contains(&request.connection));
        self.log.push(format!("{} {}", request.method, request.path));
        let path = &request.path[1..];
        let reply = match (request.method.as_str(), path.split_once('/').unwrap_or((path, ""))) {
            ("GET", ("files", "")) if request.param("lifecycle").is_some() => self.lifecycle(),
            ("GET", ("files", "")) => self.list(request),
            ("GET" | "HEAD", ("files", key)) => self.read(key, request),
            ("PUT", ("files", key)) => self.put(key, request),
            ("POST", ("files", "")) => self.delete(request),
            (_, ("files", _)) => Reply::new(405, ""),
            _ => Reply::new(404, ""),
        };
        self.rejected.extend((reply.status == 412).then_some(request.connection));
        reply
    }

    fn lifecycle(&self) -> Reply {
        match self.lifecycle_rules {
            _ if self.denies_lifecycle => Reply::error(403, "AccessDenied"),
            Some(rules) => Reply::new(200, format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>")),
            None => Reply::error(404, "NoSuchLifecycleConfiguration"),
        }
    }

    /// Returns an object's quoted ETag, which changes with its content and with every write.
    fn etag(&self, key: &str) -> String {
        format!("\"{}{}\"", Digest::of(&self.objects[key]).short(), self.writes_of(key))
    }

    pub fn writes_of(&self, key: &str) -> usize {
        self.written.iter().filter(|written| *written == key).count()
    }
}

pub struct S3 {
    pub address: String,
    bucket: Arc<Mutex<Bucket>>,
    released: Arc<Condvar>,
    _server: Server,
}

impl S3 {
    pub fn start() -> Self {
        let bucket = Arc::new(Mutex::new(Bucket::default()));
        let shared = Arc::clone(&bucket);
        let released = Arc::new(Condvar::new());
        let release = Arc::clone(&released);
        let server = Server::start(move |request| {
            let key = request.path.strip_prefix("/files/").unwrap_or_default();
            let mut bucket = shared.locked();
            while bucket.held.contains(key) {
                bucket.awaited.insert(key.to_owned());
                bucket = release.wait(bucket).expect("no request has panicked");
            }
            bucket.respond(request)
        });
        Self { address: server.address.to_string(), bucket, released, _server: server }
    }

    /// Responds to the requests for [`Bucket::held`].
    pub fn release(&self) {
        self.bucket().held.clear();
        self.released.notify_all();
    }

    pub fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.bucket.locked()
    }

    pub fn put(&self, key: &str, content: impl AsRef<[u8]>) {
        self.bucket().objects.insert(key.to_owned(), content.as_ref().to_vec());
    }

    /// Returns the environment variables for using this server.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        environment(&self.address)
    }
}

/// Returns the environment variables for using the server at `address`.
pub fn environment(address: impl Display) -> Vec<(&'static str, String)> {
    vec![
        ("AWS_ENDPOINT", format!("http://{address}")),
        ("AWS_ALLOW_HTTP", "true".to_owned()),
        ("AWS_REGION", "us-east-1".to_owned()),
        ("AWS_ACCESS_KEY_ID", "key".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", "secret".to_owned()),
    ]
}
