//! How long a server is waited for, and what of its answers the client may see.
//!
//! What counts is silence, never size: an answer may take hours as long as it goes on. Only what a server works at without
//! a word has a limit of its own. `AWS_READ_TIMEOUT` sets another limit for reads, `AWS_TIMEOUT` one for whole answers.

use std::time::Duration;

use futures::future::BoxFuture;
use jiff::fmt::rfc2822::{DateTimeParser, DateTimePrinter};
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector as _, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
        ReqwestConnector,
    },
};
use tokio::time::{error::Elapsed, timeout};

/// A server that says nothing for so long is not going to.
const SILENCE: Duration = Duration::from_secs(30);
/// For copying an object, and for joining its parts: 5 GB at 3 MB/s, and nothing is heard of it.
const WORK: Duration = Duration::from_secs(30 * 60);
/// Nor is anything heard of an upload before it has ended. Each of its connections gets on faster than this, in bytes a second.
const SLOWEST_UPLOAD: u64 = 16 << 10;

/// The size of an object that is known from elsewhere, for answers that do not tell it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownSize(pub(crate) u64);

/// What applies to a client unless the environment says otherwise.
pub(crate) fn options() -> ClientOptions {
    ClientOptions::new().with_timeout_disabled().with_read_timeout(SILENCE)
}

pub(crate) fn connect(options: &ClientOptions) -> Result<HttpClient, object_store::Error> {
    let reader = ReqwestConnector::default().connect(options)?;
    let writer = ReqwestConnector::default().connect(&options.clone().with_read_timeout_disabled())?;
    Ok(HttpClient::new(Patient { reader, writer }))
}

#[derive(Debug)]
struct Patient {
    reader: HttpClient,
    writer: HttpClient,
}

impl HttpService for Patient {
    fn call<'s, 'f>(&'s self, request: HttpRequest) -> BoxFuture<'f, Result<HttpResponse, HttpError>>
    where
        's: 'f,
        Self: 'f,
    {
        Box::pin(async move {
            let is_head = request.method() == "HEAD";
            let known = request.extensions().get().copied();
            let response = match limit_of_write(&request) {
                None => self.reader.execute(request).await?,
                Some(limit) => {
                    let answer = async {
                        let (head, body) = self.writer.execute(request).await?.into_parts();
                        Ok::<_, HttpError>(HttpResponse::from_parts(head, body.bytes().await?.into()))
                    };
                    let silent = |error: Elapsed| HttpError::new(HttpErrorKind::Timeout, error);
                    timeout(limit, answer).await.map_err(silent)??
                }
            };
            let response = without_odd_headers(response);
            if is_head || !response.status().is_success() { Ok(response) } else { with_size(response, known).await }
        })
    }
}

/// How long a request may take that makes the server do something; `None` if it only reads.
fn limit_of_write(request: &HttpRequest) -> Option<Duration> {
    let is_join = request.method() == "POST" && request.uri().query().is_some_and(|query| query.contains("uploadId="));
    let copies = ["x-amz-copy-source", "x-goog-copy-source"];
    if is_join || copies.iter().any(|header| request.headers().contains_key(*header)) {
        return Some(WORK);
    }
    let writes = request.method() == "PUT" || request.method() == "POST";
    writes.then(|| SILENCE + Duration::from_secs(request.body().content_length() as u64 / SLOWEST_UPLOAD))
}

/// `object_store` fails at headers that are no ASCII, and people's own may hold any bytes.
fn without_odd_headers(mut response: HttpResponse) -> HttpResponse {
    let headers = response.headers_mut();
    let odd: Vec<_> =
        headers.iter().filter(|(_, value)| value.to_str().is_err()).map(|(name, _)| name.clone()).collect();
    for name in odd {
        headers.remove(name);
    }
    // An object with a tag can do without a date, and not every server writes them alike.
    if headers.contains_key("etag")
        && let Some(date) = headers.remove("last-modified")
        && let Some(date) = usual(date.as_bytes()).and_then(|date| date.parse().ok())
    {
        headers.insert("last-modified", date);
    }
    response
}

/// A date as servers mostly write it; `None` if it is none.
fn usual(date: &[u8]) -> Option<String> {
    let date = DateTimeParser::new().relaxed_weekday(true).parse_timestamp(date).ok()?;
    DateTimePrinter::new().timestamp_to_rfc9110_string(&date).ok()
}

/// Puts in the size where it is missing, as in answers that a proxy passes on in chunks.
async fn with_size(mut response: HttpResponse, known: Option<KnownSize>) -> Result<HttpResponse, HttpError> {
    let text = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
    if text("content-length").is_some_and(|length| length.parse::<u64>().is_ok()) {
        return Ok(response);
    }
    if let Some(KnownSize(bytes)) = text("content-range").and_then(length_of_range).or(known) {
        response.headers_mut().insert("content-length", bytes.into());
        return Ok(response);
    }
    // Whoever asks without knowing the size wants all of it in memory.
    let (mut head, body) = response.into_parts();
    let body = body.bytes().await?;
    head.headers.insert("content-length", body.len().into());
    Ok(HttpResponse::from_parts(head, body.into()))
}

/// As in `bytes 5-9/100`.
fn length_of_range(range: &str) -> Option<KnownSize> {
    let (first, last) = range.strip_prefix("bytes ")?.split_once('/')?.0.split_once('-')?;
    let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
    last.checked_sub(first)?.checked_add(1).map(KnownSize)
}

#[cfg(test)]
mod tests {
    use object_store::{ClientConfigKey, PutPayload};

    use super::*;

    #[test]
    fn silence_has_a_limit_and_a_whole_answer_has_none() {
        assert!(options().get_config_value(&ClientConfigKey::ReadTimeout).is_some());
        assert_eq!(options().get_config_value(&ClientConfigKey::Timeout), None);
    }

    #[test]
    fn work_and_uploads_have_the_time_they_need() {
        let request = |method: &str, uri: &str, bytes: usize| {
            let mut request = HttpRequest::new(PutPayload::from(vec![0; bytes]).into());
            *request.method_mut() = method.parse().unwrap();
            *request.uri_mut() = uri.parse().unwrap();
            request
        };
        assert_eq!(limit_of_write(&request("GET", "http://s3/b/k?uploadId=1", 0)), None);
        assert_eq!(limit_of_write(&request("DELETE", "http://s3/b/k", 0)), None);
        assert_eq!(limit_of_write(&request("PUT", "http://s3/b/k", 0)), Some(SILENCE));
        assert_eq!(
            limit_of_write(&request("PUT", "http://s3/b/k", 16 << 20)),
            Some(SILENCE + Duration::from_secs(1024))
        );
        assert_eq!(limit_of_write(&request("POST", "http://s3/b/k?uploads", 0)), Some(SILENCE));
        assert_eq!(limit_of_write(&request("POST", "http://s3/b/k?uploadId=1", 100)), Some(WORK));
        let mut copy = request("PUT", "http://s3/b/k", 0);
        copy.headers_mut().insert("x-amz-copy-source", 1.into());
        assert_eq!(limit_of_write(&copy), Some(WORK));
    }
}
