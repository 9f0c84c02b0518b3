//! Tests conditional writes and their probe against a bucket with quirks and faults.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard},
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use url::Url;

use crate::{CasResult, Error, Store, keys::CONDITIONAL_WRITE_PROBE, store::open_remote};

/// The server's treatment of `If-Match`.
#[derive(Clone, Copy, Debug, Default)]
enum IfMatch {
    #[default]
    Quoted,
    Unquoted,
    Ignored,
    /// Quoted ETags never match, and unquoted ones always do.
    IgnoredIfUnquoted,
    Rejected,
}

/// A fault of one write.
#[derive(Clone, Copy, Debug)]
enum Fault {
    None,
    /// Responds with a status and a code, and writes nothing.
    Refuse(u16, &'static str),
    /// Resets the connection, and writes nothing.
    Reset,
    WriteAndReset,
    WriteAndClose,
    WriteAndFail,
    /// Like `WriteAndFail`, and then another client replaces the object.
    WriteAndFailAndReplace,
    /// Another client first replaces the object with this content.
    Replace(&'static str),
}

#[derive(Default)]
struct State {
    if_match: IfMatch,
    ignores_if_none_match: bool,
    /// The faults of the next writes.
    faults: VecDeque<Fault>,
    /// The content and ETag of each key.
    objects: BTreeMap<String, (String, usize)>,
    /// The key of each applied write.
    written: Vec<String>,
    requests: usize,
    /// The number of requests on connections that had carried a 412.
    requests_after_rejection: usize,
}

enum Reply {
    Status(u16, String),
    Close,
    Reset,
}

impl State {
    fn write(&mut self, key: &str, content: &str) {
        self.written.push(key.to_owned());
        self.objects.insert(key.to_owned(), (content.to_owned(), self.written.len()));
    }

    fn put(&mut self, key: &str, head: &str, content: &str) -> Reply {
        let error = |status, code| Reply::Status(status, format!("<Error><Code>{code}</Code></Error>"));
        let fault = self.faults.pop_front().unwrap_or(Fault::None);
        match fault {
            Fault::Refuse(status, code) => return error(status, code),
            Fault::Reset => return Reply::Reset,
            Fault::Replace(other) => self.write(key, other),
            _ => {}
        }
        let etag = self.objects.get(key).map(|(_, etag)| etag);
        let matches = header(head, "if-match").is_none_or(|wanted| match self.if_match {
            IfMatch::Quoted => etag.is_some_and(|etag| wanted == format!("\"{etag}\"")),
            IfMatch::Unquoted => etag.is_some_and(|etag| wanted == etag.to_string()),
            IfMatch::Ignored => true,
            IfMatch::IgnoredIfUnquoted => !wanted.starts_with('"'),
            IfMatch::Rejected => false,
        });
        if !matches || (header(head, "if-none-match").is_some() && etag.is_some() && !self.ignores_if_none_match) {
            return error(412, "PreconditionFailed");
        }
        self.write(key, content);
        match fault {
            Fault::WriteAndReset => Reply::Reset,
            Fault::WriteAndClose => Reply::Close,
            Fault::WriteAndFail => error(500, "InternalError"),
            Fault::WriteAndFailAndReplace => {
                self.write(key, "other");
                error(500, "InternalError")
            }
            _ => Reply::Status(200, String::new()),
        }
    }
}

fn header<'h>(head: &'h str, name: &str) -> Option<&'h str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

/// Serves requests until the client or a fault ends the connection.
async fn serve(mut connection: TcpStream, state: Arc<Mutex<State>>) -> std::io::Result<()> {
    let mut has_rejected = false;
    loop {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(connection.read_u8().await?);
        }
        let head = String::from_utf8(head).unwrap();
        let mut body = vec![0; header(&head, "content-length").map_or(0, |length| length.parse().unwrap())];
        connection.read_exact(&mut body).await?;
        let key = head.split(' ').nth(1).unwrap().strip_prefix("/bucket/").unwrap();
        let (reply, etag) = {
            let mut state = state.lock().unwrap();
            state.requests += 1;
            state.requests_after_rejection += usize::from(has_rejected);
            let reply = match head.starts_with("PUT") {
                true => state.put(key, &head, str::from_utf8(&body).unwrap()),
                false => Reply::Status(200, state.objects[key].0.clone()),
            };
            (reply, state.objects.get(key).map_or(0, |(_, etag)| *etag))
        };
        match reply {
            Reply::Status(status, body) => {
                has_rejected |= status == 412;
                let head = format!("HTTP/1.1 {status} -\r\netag: \"{etag}\"\r\ncontent-length: {}\r\n", body.len());
                connection.write_all(format!("{head}\r\n{body}").as_bytes()).await?;
            }
            Reply::Close => return Ok(()),
            Reply::Reset => return connection.set_zero_linger(),
        }
    }
}

struct Bucket {
    store: Store,
    state: Arc<Mutex<State>>,
    _server: JoinSet<()>,
}

impl Bucket {
    async fn start(state: State) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let (state, mut server) = (Arc::new(Mutex::new(state)), JoinSet::new());
        let shared = Arc::clone(&state);
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((connection, _)) = listener.accept().await {
                connections.spawn(serve(connection, Arc::clone(&shared)));
            }
        });
        let options = [
            ("AWS_ENDPOINT", endpoint.as_str()),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ACCESS_KEY_ID", "key"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
        ];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        let inner = open_remote("s3://bucket", &Url::parse("s3://bucket").unwrap(), options, None).unwrap();
        Self { store: Store::from_inner(inner), state, _server: server }
    }

    /// Starts a bucket that has passed the probe and has the object `file`. The next write has `fault`.
    async fn with_fault(fault: Fault) -> Self {
        let bucket = Self::start(State::default()).await;
        assert!(bucket.store.put_new("file", "first".into()).await.unwrap());
        bucket.state().faults.push_back(fault);
        bucket
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn writes_of(&self, key: &str) -> usize {
        self.state().written.iter().filter(|written| *written == key).count()
    }

    async fn update(&self) -> Result<CasResult, Error> {
        let (_, version) = self.store.get_versioned("file").await?.unwrap();
        self.store.compare_and_swap("file", Some(&version), "second".into()).await
    }
}

#[tokio::test]
async fn rejects_server_without_conditional_writes_before_writing() {
    for (if_match, ignores_if_none_match, verb) in [
        (IfMatch::Ignored, true, "ignores"),
        (IfMatch::Ignored, false, "ignores"),
        (IfMatch::Quoted, true, "ignores"),
        (IfMatch::IgnoredIfUnquoted, false, "ignores"),
        (IfMatch::Rejected, false, "rejects"),
    ] {
        let bucket = Bucket::start(State { if_match, ignores_if_none_match, ..State::default() }).await;
        let store = bucket.store.clone().requiring_conditional_writes();
        for written in [store.put("file", "x".into()).await, bucket.store.put_new("file", "x".into()).await.map(drop)] {
            let error = written.unwrap_err();
            let message = error.to_string();
            assert!(message.starts_with("s3://bucket at http://127.0.0.1:") && !error.is_retryable(), "{message}");
            assert!(message.contains(&format!("{verb} conditional writes")), "{if_match:?}: {message}");
        }
        assert_eq!(bucket.writes_of("file"), 0);
    }
}

#[tokio::test]
async fn probes_only_once_and_only_if_required() {
    let bucket = Bucket::start(State::default()).await;
    bucket.store.put("file", "content".into()).await.unwrap();
    assert_eq!(bucket.state().requests, 1);
    bucket.store.clone().requiring_conditional_writes().put("file", "content".into()).await.unwrap();
    assert_eq!(bucket.state().requests, 7);
    assert!(!bucket.store.put_new("file", "content".into()).await.unwrap());
    assert_eq!(bucket.state().requests, 8);
}

#[tokio::test]
async fn swaps_with_the_etag_form_that_the_server_accepts() {
    for if_match in [IfMatch::Quoted, IfMatch::Unquoted] {
        let bucket = Bucket::start(State { if_match, ..State::default() }).await;
        assert!(bucket.store.put_new("file", "first".into()).await.unwrap());
        assert_eq!(bucket.update().await.unwrap(), CasResult::Done, "{if_match:?}");
        bucket.state().faults.push_back(Fault::Replace("other"));
        assert_eq!(bucket.update().await.unwrap(), CasResult::Conflict, "{if_match:?}");
    }
}

#[tokio::test]
async fn probe_adopts_the_etag_form_of_a_concurrent_probe() {
    for if_match in [IfMatch::Quoted, IfMatch::Unquoted] {
        let other = Bucket::start(State { if_match, ..State::default() }).await;
        other.store.ensure_conditional_writes().await.unwrap();
        let content = other.state().objects[CONDITIONAL_WRITE_PROBE].0.clone().leak();
        let faults = [Fault::None, Fault::None, Fault::Replace(content)].into();
        let bucket = Bucket::start(State { if_match, faults, ..State::default() }).await;
        assert!(bucket.store.put_new("file", "first".into()).await.unwrap());
        assert_eq!(bucket.update().await.unwrap(), CasResult::Done, "{if_match:?}");
    }
}

#[tokio::test]
async fn connection_is_not_reused_after_a_rejected_write() {
    let bucket = Bucket::with_fault(Fault::Replace("other")).await;
    assert_eq!(bucket.update().await.unwrap(), CasResult::Conflict);
    assert!(!bucket.store.put_new("file", "third".into()).await.unwrap());
    bucket.store.put("file", "fourth".into()).await.unwrap();
    assert_eq!(bucket.state().requests_after_rejection, 0);
}

#[tokio::test]
async fn probe_survives_reset_connections() {
    let faults = [Fault::WriteAndReset, Fault::Reset, Fault::None, Fault::WriteAndReset].into();
    let bucket = Bucket::start(State { faults, ..State::default() }).await;
    assert!(bucket.store.put_new("file", "first".into()).await.unwrap());
    assert_eq!(bucket.update().await.unwrap(), CasResult::Done);
}

#[tokio::test]
async fn write_with_a_fault_is_applied_once_and_is_no_conflict() {
    let concurrent = Fault::Refuse(409, "ConditionalRequestConflict");
    for fault in [Fault::Reset, Fault::WriteAndReset, Fault::WriteAndClose, Fault::WriteAndFail, concurrent] {
        let bucket = Bucket::with_fault(fault).await;
        assert_eq!(bucket.update().await.unwrap(), CasResult::Done, "{fault:?}");
        bucket.state().faults.push_back(fault);
        assert!(bucket.store.put_new("new", "content".into()).await.unwrap(), "{fault:?}");
        assert_eq!((bucket.writes_of("file"), bucket.writes_of("new")), (2, 1), "{fault:?}");
    }
}

#[tokio::test]
async fn swap_with_an_unknown_outcome_is_an_error() {
    let bucket = Bucket::with_fault(Fault::WriteAndFailAndReplace).await;
    let summary = bucket.update().await.unwrap_err().summary();
    assert!(summary.contains("may have been applied"), "{summary}");
    assert_eq!(bucket.store.get("file").await.unwrap(), "other");
}

#[tokio::test]
async fn throttled_swap_that_loses_is_a_conflict() {
    let bucket = Bucket::with_fault(Fault::Refuse(503, "SlowDown")).await;
    bucket.state().faults.push_back(Fault::Replace("other"));
    assert_eq!(bucket.update().await.unwrap(), CasResult::Conflict);
}

#[tokio::test]
async fn lost_request_does_not_claim_an_existing_object() {
    let bucket = Bucket::with_fault(Fault::Reset).await;
    assert!(!bucket.store.put_new("file", "second".into()).await.unwrap());
}

#[tokio::test]
async fn missing_bucket_is_no_conflict() {
    let bucket = Bucket::with_fault(Fault::Refuse(404, "NoSuchBucket")).await;
    let summary = bucket.update().await.unwrap_err().summary();
    assert!(summary.contains("NoSuchBucket"), "{summary}");
}
