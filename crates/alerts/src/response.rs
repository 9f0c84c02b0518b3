//! Reads a receiver's response, and decides what it means for the alerts in the request.

use std::time::Duration;

use outbound::{Client, RequestError};
use reqwest::{
    RequestBuilder, StatusCode,
    header::{HeaderMap, RETRY_AFTER},
};
use types::Timestamp;

use crate::ledger::Reply;

/// Maximum number of bytes to read from a response. Reading the body lets the connection be reused. If the body is
/// longer, the connection is closed.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// The result of one request.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    pub(crate) reply: Reply,
    pub(crate) http_status: Option<u16>,
    /// A description of the failure. The receiver's response is never quoted, because it may contain the destination's
    /// secret URL.
    pub(crate) message: String,
    pub(crate) retry_after: Option<Duration>,
}

impl Attempt {
    /// Returns an attempt that got no response.
    pub(crate) fn unavailable(message: String) -> Self {
        Self { reply: Reply::Unavailable, http_status: None, message, retry_after: None }
    }

    /// Returns whether the receiver limits the rate of requests.
    pub(crate) fn is_rate_limited(&self) -> bool {
        self.retry_after.is_some() || self.http_status == Some(StatusCode::TOO_MANY_REQUESTS.as_u16())
    }

    /// Returns whether the receiver reported that it is retired.
    pub(crate) fn is_gone(&self) -> bool {
        self.http_status == Some(StatusCode::GONE.as_u16())
    }
}

pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    /// The start of the body, or `None` if reading it failed.
    pub(crate) body: Option<Vec<u8>>,
}

impl Response {
    /// Sends a request and reads its response.
    pub(crate) async fn fetch(client: &Client, request: RequestBuilder) -> Result<Self, RequestError> {
        let mut response = Box::pin(client.send(request)).await?;
        let (status, headers) = (response.status(), std::mem::take(response.headers_mut()));
        let mut body = Vec::new();
        while body.len() <= MAX_RESPONSE_BYTES {
            match response.chunk().await {
                Ok(Some(chunk)) => body.extend_from_slice(&chunk),
                Ok(None) => break,
                Err(_) => return Ok(Self { status, headers, body: None }),
            }
        }
        Ok(Self { status, headers, body: Some(body) })
    }

    /// Interprets the response by its status and headers.
    pub(crate) fn attempt(&self) -> Attempt {
        let (status, header) = (self.status, self.headers.get(RETRY_AFTER));
        let retry_after = header.and_then(|value| outbound::retry_after(value.to_str().ok()?, wall_time()));
        let (reply, advice) = classify(status);
        let message = format!("the receiver responded with {status}{advice}");
        Attempt { reply, http_status: Some(status.as_u16()), message, retry_after }
    }
}

/// Returns this machine's wall-clock time, for times that are exchanged with receivers. They compare them with their
/// own clocks. The cluster's time is unsuitable because it may run ahead.
pub(crate) fn wall_time() -> Timestamp {
    Timestamp(service::clock::unix_millis())
}

fn classify(status: StatusCode) -> (Reply, &'static str) {
    match status.as_u16() {
        200..300 => (Reply::Accepted, ""),
        400 | 422 => (Reply::Rejected, "; check that it expects this format and batch size"),
        413 => (Reply::Rejected, "; raise its size limit"),
        300..400 => (Reply::Unavailable, "; redirects are not followed, so set the final URL"),
        401 | 403 => (Reply::Unavailable, "; check the URL and the secret"),
        404 | 405 | 410 => (Reply::Unavailable, "; check the URL"),
        _ => (Reply::Unavailable, ""),
    }
}
