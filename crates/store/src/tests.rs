//! Tests the S3 client against a scripted, misbehaving server.

mod conditional_writes;
mod outages;
mod reads;

use std::sync::{Arc, Mutex};

use futures::StreamExt as _;
use object_store::{BackoffConfig, RetryConfig};
use testbucket::s3;
use testkit::server::{self, After, Reply, Request};
use tokio::sync::OnceCell;
use url::Url;

use crate::{
    Entry, Error, Read, Store, key_escaping,
    list::Pager,
    resume,
    s3_config::builder,
    store::{Inner, select_prefixed},
};

const ETAG: &str = "\"one\"";
/// The read timeout of the tests that wait for it. No healthy request may take that long, even under load.
const STALL_TIMEOUT: &str = "5s";

#[test]
fn prefixed_settings_without_keys_use_the_workload_identity() {
    let pairs = |all: &[(&str, &str)]| -> Vec<(String, String)> {
        all.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    };
    let env = [("AWS_REGION", "a"), ("AWS_ACCESS_KEY_ID", "other"), ("AWS_ROLE_ARN", "backups"), ("X_AWS_REGION", "b")];
    assert_eq!(select_prefixed(pairs(&env), "X_"), pairs(&[("AWS_REGION", "b"), ("AWS_ROLE_ARN", "backups")]));
    let with_keys = [&env[..], &[("X_AWS_CREDENTIALS_FOLDER", "/keys")]].concat();
    assert_eq!(
        select_prefixed(pairs(&with_keys), "X_"),
        pairs(&[("AWS_REGION", "b"), ("AWS_CREDENTIALS_FOLDER", "/keys")])
    );
    assert_eq!(select_prefixed(pairs(&env), "Y_"), pairs(&env), "no variable has this prefix");
}

struct Server {
    store: Store,
    requests: Arc<Mutex<Vec<Request>>>,
    _server: server::Server,
}

impl Server {
    /// Starts a server that passes each request to `respond`. The client's own retries are disabled.
    fn start(respond: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Self {
        Self::with_read_timeout("2m", respond)
    }

    fn with_read_timeout(timeout: &str, respond: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Self {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&requests);
        let server = server::Server::start(move |request| {
            log.lock().unwrap().push(request.clone());
            respond(request)
        });
        let endpoint = format!("http://{}", server.address);
        let options = s3::environment(server.address).into_iter().chain([("AWS_READ_TIMEOUT", timeout.to_owned())]);
        let options = options.map(|(name, value)| (name.to_lowercase(), value)).collect();
        let no_retries = RetryConfig { max_retries: 0, backoff: BackoffConfig::default(), ..RetryConfig::default() };
        let url = Url::parse("s3://bucket").unwrap();
        let builder = builder(&url, options).unwrap().with_retry(no_retries);
        let objects = Box::new(key_escaping::connect(builder, &url).unwrap());
        let pager = Pager { bucket: Box::new((*objects).clone()), prefix: "fleet".into() };
        let (url, probe_passed) = ("s3://bucket".to_owned(), OnceCell::new());
        let inner = Inner {
            url,
            objects,
            dirs: None,
            server: Some(endpoint),
            pager: Some(pager),
            lifecycle: None,
            probe_passed,
            has_access: Default::default(),
        };
        Self {
            store: Store { inner: Arc::new(inner), probes_before_write: false, marker: None },
            requests,
            _server: server,
        }
    }

    async fn read(&self, bytes: usize) -> Vec<u8> {
        let entry = Entry { key: "file".to_owned(), bytes: bytes as u64, etag: ETAG.to_owned(), modified_secs: 0 };
        match self.store.read_if_unchanged(&entry).await.unwrap() {
            Read::Content(chunks) => resume::collect(chunks).await.unwrap().to_vec(),
            Read::Gone => panic!("gone"),
            Read::Unreadable(reason) => panic!("{reason}"),
        }
    }
}

fn response(status: u16, body: impl Into<Vec<u8>>) -> Reply {
    Reply::new(status, body).with("etag", ETAG).with("connection", "close").then(After::Close)
}

#[tokio::test]
async fn tolerates_malformed_response_headers() {
    let server = Server::start(|_| {
        let reply = response(200, "content").with("x-amz-meta-filename", "übung.exe");
        reply.with("last-modified", "yesterday").with("content-type", "größe")
    });
    assert_eq!(server.read(7).await, b"content");
    assert_eq!(server.store.get("file").await.unwrap(), "content");
    assert_eq!(server.store.get_versioned("file").await.unwrap().unwrap().0, "content");
    assert_eq!(server.store.size("file").await.unwrap(), Some(7));
}

/// Like AWS, the server reports milliseconds in listings but only seconds in headers.
#[tokio::test]
async fn listing_and_stat_report_the_same_modification_time() {
    let server = Server::start(|request| {
        let page = "<ListBucketResult><Contents><Key>lists/a</Key><LastModified>2026-11-22T20:15:07.250Z</LastModified>\
             <ETag>\"one\"</ETag><Size>7</Size></Contents></ListBucketResult>";
        let body = if request.method == "HEAD" { "content" } else { page };
        response(200, body).with("last-modified", "Sun, 22 Nov 2026 20:15:07 GMT")
    });
    let store = &server.store;
    let listed = store.list_with_times("lists").next().await.unwrap().unwrap();
    let head = store.stat("lists/a").await.unwrap().unwrap();
    assert_eq!((listed.written_at_ms, head.written_at_ms), (1_795_378_507_250, 1_795_378_507_000));
    assert_eq!((listed.key, listed.bytes), (head.key, head.bytes));
}

#[tokio::test]
async fn listing_skips_directory_placeholders() {
    let objects = [("day=1/", 0), ("day=1/_empty", 0), ("day=1/part.csv", 7), ("odd/", 3)];
    let server = Server::start(move |_| s3::listing(objects.map(|(key, bytes)| (key, bytes, "x".to_owned())), None));
    let listed = server.store.list_all().await.unwrap();
    let keys: Vec<_> = listed.iter().map(|object| key_escaping::unescape(&object.key)).collect();
    assert_eq!(keys, ["day=1/_empty", "day=1/part.csv", "odd/"]);
}

#[tokio::test]
async fn accepts_responses_without_content_length() {
    let chunks = b"4\r\ncont\r\n3\r\nent\r\n0\r\n\r\n";
    let server = Server::start(move |request| {
        let reply = match request.header("range") {
            "" => response(200, chunks),
            _ => response(206, chunks).with("content-range", "bytes 2-8/100"),
        };
        reply.with("transfer-encoding", "chunked")
    });
    assert_eq!(server.read(7).await, b"content");
    assert_eq!(server.store.get("file").await.unwrap(), "content");
    assert_eq!(server.store.get_range("file", 2..9).await.unwrap(), "content");
}

/// Responds with only 10 bytes of the 100-byte object per request.
fn partial_response(content: &[u8], request: &Request) -> Reply {
    let range = request.header("range").strip_prefix("bytes=").map(|rest| rest.split_once('-').unwrap().0);
    let start: usize = range.map_or(0, |start| start.parse().unwrap());
    let (end, all) = (content.len() - 1, content.len());
    response(if range.is_some() { 206 } else { 200 }, &content[start..all.min(start + 10)])
        .with("content-length", (all - start).to_string())
        .with("content-range", format!("bytes {start}-{end}/{all}"))
}

#[tokio::test]
async fn download_resumes_while_it_makes_progress() {
    for then in [After::Close, After::Stall] {
        let content: Vec<u8> = (0..100).collect();
        let sent = content.clone();
        let respond = move |request: &Request| {
            let is_halfway = request.header("range").starts_with("bytes=50-");
            partial_response(&sent, request).then(if is_halfway { then } else { After::Close })
        };
        let server = Server::with_read_timeout(STALL_TIMEOUT, respond);
        assert_eq!(server.read(100).await, content);
        let requests = server.requests.lock().unwrap();
        assert_eq!(requests.len(), 10);
        assert!(requests.iter().all(|request| request.header("if-match") == ETAG), "{requests:?}");
    }
}

#[tokio::test]
async fn resumed_download_rejects_another_version_if_the_server_ignores_if_match() {
    let server = Server::start(|request| {
        let etag = if request.headers.contains_key("range") { "\"two\"" } else { ETAG };
        partial_response(&[b'a'; 20], request).with("etag", etag)
    });
    let entry = Entry { key: "file".to_owned(), bytes: 20, etag: ETAG.to_owned(), modified_secs: 0 };
    let Read::Content(chunks) = server.store.read_if_unchanged(&entry).await.unwrap() else { panic!("no content") };
    assert!(matches!(resume::collect(chunks).await, Err(Error::NotFound { .. })));
}

#[tokio::test]
async fn stalled_download_fails() {
    let stall = |_: &Request| response(200, "").with("content-length", "9").then(After::Stall);
    let server = Server::with_read_timeout(STALL_TIMEOUT, stall);
    let error = server.store.get("file").await.unwrap_err();
    assert!(error.is_retryable(), "{error:?}");
    assert_eq!(server.requests.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn children_are_the_files_and_directories_of_one_level() {
    let server = Server::start(|request| {
        assert_eq!((request.param("prefix"), request.param("delimiter")), (Some("fleet/case/"), Some("/")));
        if request.param("continuation-token").is_none() {
            return s3::listing(["fleet/case/", "fleet/case/a.zip"].map(|key| (key, 0, ETAG.to_owned())), Some("next"));
        }
        let dirs = "<CommonPrefixes><Prefix>fleet/case/ws 1/</Prefix></CommonPrefixes>";
        Reply::new(200, format!("<ListBucketResult>{dirs}</ListBucketResult>"))
    });
    assert_eq!(server.store.children("case/", 1).await.unwrap(), ["case/a.zip"]);
    assert_eq!(server.store.children("case/", 9).await.unwrap(), ["case/a.zip", "case/ws 1/"]);
}
