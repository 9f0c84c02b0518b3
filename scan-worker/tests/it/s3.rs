//! A minimal mock of S3: paginated listings, conditional reads and errors, with request counters.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

use axum::{
    Router,
    extract::{Path, Query, State},
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_util::task::TaskTracker;

/// Page size. It is small, so that a dozen objects span several pages.
const PAGE: usize = 5;

#[derive(Debug, Default)]
pub(crate) struct Bucket {
    pub(crate) objects: BTreeMap<String, Vec<u8>>,
    /// Keys that fail with 403.
    pub(crate) forbidden: Vec<String>,
    /// Keys that fail with the given status and S3 error code.
    pub(crate) refused: BTreeMap<String, (StatusCode, &'static str)>,
    /// Keys that are served with `Content-Encoding: gzip`.
    pub(crate) gzipped: Vec<String>,
    /// User metadata by key, which may be non-ASCII.
    pub(crate) notes: BTreeMap<String, &'static str>,
    /// Whether every request fails with 400, which clients do not retry.
    pub(crate) broken: bool,
    pub(crate) quirks: BTreeMap<String, Quirk>,
    pub(crate) reads: u64,
    pub(crate) lists: u64,
}

/// A way in which an object's download disagrees with its listing.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Quirk {
    /// Listings and responses have this ETag, and `If-Match` is ignored.
    ListedAs(&'static str),
    /// Listings have the ETag without quotes, which `If-Match` rejects.
    Unquoted,
    /// Unless the request accepts gzip, the response has other, longer content and a weak ETag.
    Transcoded,
    /// The response lacks the last byte.
    Short,
    /// The response has one more byte.
    Long,
    NewEtagInListings,
    /// Every response has a new ETag, and this `Last-Modified`.
    NewEtagInDownloads(&'static str),
}

/// The modification time of every object.
pub(crate) const MODIFIED: &str = "Fri, 22 Nov 2024 20:00:00 GMT";

type Shared = Arc<Mutex<Bucket>>;

pub(crate) struct S3 {
    pub(crate) address: String,
    bucket: Shared,
    server: JoinHandle<()>,
}

impl Drop for S3 {
    fn drop(&mut self) {
        self.server.abort();
    }
}

impl S3 {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let bucket = Shared::default();
        let routes = Router::new()
            .route("/files", get(list))
            .route("/files/", get(list))
            .route("/files/{*key}", get(read))
            .with_state(Arc::clone(&bucket));
        let server = TaskTracker::new().spawn(async move {
            axum::serve(listener, routes).await.unwrap();
        });
        Self { address, bucket, server }
    }

    pub(crate) fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.bucket.lock().unwrap()
    }

    pub(crate) fn put(&self, key: &str, content: impl AsRef<[u8]>) {
        self.bucket().objects.insert(key.to_owned(), content.as_ref().to_vec());
    }

    /// Returns the environment variables for using this server.
    pub(crate) fn environment(&self) -> Vec<(&'static str, String)> {
        vec![
            ("AWS_ENDPOINT", format!("http://{}", self.address)),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
            ("AWS_REGION", "us-east-1".to_owned()),
            ("AWS_ACCESS_KEY_ID", "key".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "secret".to_owned()),
        ]
    }
}

fn etag(content: &[u8]) -> String {
    format!("\"{}\"", types::Digest::of(content).short())
}

async fn list(State(bucket): State<Shared>, Query(query): Query<BTreeMap<String, String>>) -> Response {
    let mut bucket = bucket.lock().unwrap();
    bucket.lists += 1;
    if bucket.broken {
        return StatusCode::BAD_REQUEST.into_response();
    }
    let prefix = query.get("prefix").map_or("", String::as_str);
    let after = query.get("continuation-token").map_or("", String::as_str);
    let mut fitting = bucket.objects.iter().filter(|(key, _)| key.starts_with(prefix) && key.as_str() > after);
    let page: Vec<_> = fitting.by_ref().take(PAGE).collect();
    let contents: String = page
        .iter()
        .map(|(key, content)| {
            let tag = match bucket.quirks.get(*key) {
                Some(Quirk::ListedAs(tag)) => (*tag).to_owned(),
                Some(Quirk::Unquoted) => etag(content).replace('"', ""),
                Some(Quirk::NewEtagInListings) => format!("\"{}\"", bucket.lists),
                Some(_) | None => etag(content),
            };
            let key = key.replace('\n', "&#xA;");
            format!(
                "<Contents><Key>{key}</Key><LastModified>2024-11-22T20:00:00.250Z</LastModified><ETag>{}</ETag>\
                 <Size>{}</Size></Contents>",
                tag.replace('"', "&quot;"),
                content.len()
            )
        })
        .collect();
    let more = fitting.next().is_some();
    let token = match page.last() {
        Some((key, _)) if more => format!("<NextContinuationToken>{key}</NextContinuationToken>"),
        _ => String::new(),
    };
    let text = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?><ListBucketResult><IsTruncated>{more}</IsTruncated>{token}{contents}\
         </ListBucketResult>"
    );
    ([(header::CONTENT_TYPE, "application/xml")], text).into_response()
}

async fn read(State(bucket): State<Shared>, Path(key): Path<String>, headers: HeaderMap) -> Response {
    let mut bucket = bucket.lock().unwrap();
    bucket.reads += 1;
    if bucket.broken {
        return StatusCode::BAD_REQUEST.into_response();
    }
    if bucket.forbidden.contains(&key) {
        return StatusCode::FORBIDDEN.into_response();
    }
    if let Some((status, code)) = bucket.refused.get(&key) {
        return (*status, format!("<Error><Code>{code}</Code></Error>")).into_response();
    }
    let Some(content) = bucket.objects.get(&key) else { return StatusCode::NOT_FOUND.into_response() };
    let (mut content, mut tag, mut modified) = (content.clone(), etag(content), MODIFIED);
    let quirk = bucket.quirks.get(&key).copied();
    if let Some(Quirk::ListedAs(listed)) = quirk {
        listed.clone_into(&mut tag);
    } else if headers.get(header::IF_MATCH).is_some_and(|wanted| wanted.to_str().unwrap() != tag) {
        return StatusCode::PRECONDITION_FAILED.into_response();
    }
    match quirk {
        Some(Quirk::Transcoded) if !headers.contains_key(header::ACCEPT_ENCODING) => {
            (content, tag) = (vec![b'x'; 100], format!("W/{tag}"));
        }
        Some(Quirk::Short) => content.truncate(content.len() - 1),
        Some(Quirk::Long) => content.push(b'!'),
        Some(Quirk::NewEtagInDownloads(date)) => (tag, modified) = (format!("\"{}\"", bucket.reads), date),
        Some(_) | None => {}
    }
    let mut response = ([(header::ETAG, tag), (header::LAST_MODIFIED, modified.to_owned())], content).into_response();
    if bucket.gzipped.contains(&key) {
        response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    if let Some(note) = bucket.notes.get(&key) {
        response.headers_mut().insert("x-amz-meta-filename", HeaderValue::from_bytes(note.as_bytes()).unwrap());
    }
    response
}
