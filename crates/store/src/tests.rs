//! Tests the S3 client against a scripted, misbehaving server.

mod conditional_writes;
mod reads;

use std::sync::{Arc, Mutex};

use futures::StreamExt as _;
use object_store::{BackoffConfig, RetryConfig};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
    sync::OnceCell,
    task::JoinSet,
};
use url::Url;

use crate::{
    Entry, Error, Read, Store, key_escaping, resume,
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

/// The server's behaviour after it writes a response.
#[derive(Clone, Copy)]
enum AfterResponse {
    Close,
    /// Keep the connection open without sending anything.
    Stall,
}

struct Server {
    store: Store,
    requests: Arc<Mutex<Vec<String>>>,
    _tasks: JoinSet<()>,
}

impl Server {
    /// Starts a server that passes each raw request to `respond`. The client's own retries are disabled.
    async fn start(respond: impl Fn(&str) -> (Vec<u8>, AfterResponse) + Send + Sync + 'static) -> Self {
        Self::with_read_timeout("2m", respond).await
    }

    async fn with_read_timeout(
        timeout: &str,
        respond: impl Fn(&str) -> (Vec<u8>, AfterResponse) + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let mut tasks = JoinSet::new();
        let log = Arc::clone(&requests);
        tasks.spawn(async move {
            let mut stalled = Vec::new();
            loop {
                let (mut connection, _) = listener.accept().await.unwrap();
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(connection.read_u8().await.unwrap());
                }
                let request = String::from_utf8(request).unwrap().to_ascii_lowercase();
                let length = request.split_once("content-length: ").map(|(_, rest)| rest.split_once('\r').unwrap().0);
                let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
                connection.read_exact(&mut body).await.unwrap();
                let (bytes, then) = respond(&request);
                log.lock().unwrap().push(request);
                connection.write_all(&bytes).await.unwrap();
                match then {
                    AfterResponse::Close => drop(connection),
                    AfterResponse::Stall => stalled.push(connection),
                }
            }
        });
        let options = [
            ("aws_endpoint", endpoint.as_str()),
            ("aws_allow_http", "true"),
            ("aws_region", "us-east-1"),
            ("aws_access_key_id", "key"),
            ("aws_secret_access_key", "secret"),
            ("aws_read_timeout", timeout),
        ];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        let no_retries = RetryConfig { max_retries: 0, backoff: BackoffConfig::default(), ..RetryConfig::default() };
        let builder = builder(&Url::parse("s3://bucket").unwrap(), options).unwrap().with_retry(no_retries);
        let objects = Box::new(key_escaping::connect(builder).unwrap());
        let (url, probe_passed) = ("s3://bucket".to_owned(), OnceCell::new());
        let inner = Inner {
            url,
            objects,
            dirs: None,
            server: Some(endpoint),
            pager: None,
            probe_passed,
            has_access: Default::default(),
        };
        Self {
            store: Store { inner: Arc::new(inner), probes_before_write: false, marker: None },
            requests,
            _tasks: tasks,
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

fn response(status: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!("HTTP/1.1 {status}\r\netag: {ETAG}\r\nconnection: close\r\n{headers}\r\n");
    [head.as_bytes(), body].concat()
}

#[tokio::test]
async fn tolerates_malformed_response_headers() {
    let headers =
        "x-amz-meta-filename: übung.exe\r\nlast-modified: yesterday\r\ncontent-type: größe\r\ncontent-length: 7\r\n";
    let server = Server::start(move |_| (response("200 OK", headers, b"content"), AfterResponse::Close)).await;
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
        let (length, body) = if request.starts_with("head") { (7, "") } else { (page.len(), page) };
        let headers = format!("last-modified: Sun, 22 Nov 2026 20:15:07 GMT\r\ncontent-length: {length}\r\n");
        (response("200 OK", &headers, body.as_bytes()), AfterResponse::Close)
    });
    let server = server.await;
    let store = &server.store;
    let listed = store.list_with_times("lists").next().await.unwrap().unwrap();
    let head = store.stat("lists/a").await.unwrap().unwrap();
    assert_eq!((listed.written_at_ms, head.written_at_ms), (1_795_378_507_250, 1_795_378_507_000));
    assert_eq!((listed.key, listed.bytes), (head.key, head.bytes));
}

#[tokio::test]
async fn listing_skips_directory_placeholders() {
    let object = |(key, bytes)| {
        let at = "<LastModified>2026-12-01T00:00:00.000Z</LastModified><ETag>x</ETag>";
        format!("<Contents><Key>{key}</Key>{at}<Size>{bytes}</Size></Contents>")
    };
    let objects: String = [("day=1/", 0), ("day=1/_empty", 0), ("day=1/part.csv", 7), ("odd/", 3)].map(object).concat();
    let page = format!("<ListBucketResult><IsTruncated>false</IsTruncated>{objects}</ListBucketResult>");
    let length = format!("content-length: {}\r\n", page.len());
    let server = Server::start(move |_| (response("200 OK", &length, page.as_bytes()), AfterResponse::Close)).await;
    let listed = server.store.list_all().await.unwrap();
    let keys: Vec<_> = listed.iter().map(|object| key_escaping::unescape(&object.key)).collect();
    assert_eq!(keys, ["day=1/_empty", "day=1/part.csv", "odd/"]);
}

#[tokio::test]
async fn accepts_responses_without_content_length() {
    let chunks = b"4\r\ncont\r\n3\r\nent\r\n0\r\n\r\n";
    let server = Server::start(|request| {
        let (status, range) = match request.contains("range: ") {
            true => ("206 Partial Content", "content-range: bytes 2-8/100\r\n"),
            false => ("200 OK", ""),
        };
        (response(status, &format!("transfer-encoding: chunked\r\n{range}"), chunks), AfterResponse::Close)
    });
    let server = server.await;
    assert_eq!(server.read(7).await, b"content");
    assert_eq!(server.store.get("file").await.unwrap(), "content");
    assert_eq!(server.store.get_range("file", 2..9).await.unwrap(), "content");
}

/// Responds with only 10 bytes of the 100-byte object per request.
fn partial_response(content: &[u8], request: &str) -> Vec<u8> {
    let range = request.split_once("range: bytes=").map(|(_, rest)| rest.split_once('-').unwrap().0);
    let start: usize = range.map_or(0, |start| start.parse().unwrap());
    let (end, all) = (content.len() - 1, content.len());
    let headers = format!("content-length: {}\r\ncontent-range: bytes {start}-{end}/{all}\r\n", all - start);
    let status = if range.is_some() { "206 Partial Content" } else { "200 OK" };
    response(status, &headers, &content[start..all.min(start + 10)])
}

#[tokio::test]
async fn download_resumes_while_it_makes_progress() {
    for then in [AfterResponse::Close, AfterResponse::Stall] {
        let content: Vec<u8> = (0..100).collect();
        let sent = content.clone();
        let respond = move |request: &str| {
            (partial_response(&sent, request), if request.contains("bytes=50-") { then } else { AfterResponse::Close })
        };
        let server = Server::with_read_timeout(STALL_TIMEOUT, respond).await;
        assert_eq!(server.read(100).await, content);
        let requests = server.requests.lock().unwrap();
        assert_eq!(requests.len(), 10);
        assert!(requests.iter().all(|request| request.contains(&format!("if-match: {ETAG}"))), "{requests:?}");
    }
}

#[tokio::test]
async fn resumed_download_rejects_another_version_if_the_server_ignores_if_match() {
    let server = Server::start(|request| {
        let etag = if request.contains("range: bytes=") { "\"two\"" } else { ETAG };
        let response = String::from_utf8(partial_response(&[b'a'; 20], request)).unwrap();
        (response.replace(ETAG, etag).into_bytes(), AfterResponse::Close)
    })
    .await;
    let entry = Entry { key: "file".to_owned(), bytes: 20, etag: ETAG.to_owned(), modified_secs: 0 };
    let Read::Content(chunks) = server.store.read_if_unchanged(&entry).await.unwrap() else { panic!("no content") };
    assert!(matches!(resume::collect(chunks).await, Err(Error::NotFound { .. })));
}

#[tokio::test]
async fn stalled_download_fails() {
    let stall = |_: &str| (response("200 OK", "content-length: 9\r\n", b""), AfterResponse::Stall);
    let server = Server::with_read_timeout(STALL_TIMEOUT, stall).await;
    let error = server.store.get("file").await.unwrap_err();
    assert!(error.is_retryable(), "{error:?}");
    assert_eq!(server.requests.lock().unwrap().len(), 1);
}
