//! An HTTP middleware that repeats requests to a bucket under the current task's [`crate::OutageRetries`].
//!
//! A repeated request is identical to the first, so it keeps its range and its preconditions.

use futures::future::BoxFuture;
use object_store::client::{HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};

use crate::{ReadObserver, error::THROTTLING_CODES, outage::Attempts};

#[derive(Debug)]
pub(crate) struct OutageClient(pub(crate) HttpClient);

impl HttpService for OutageClient {
    fn call<'s, 'f>(&'s self, request: HttpRequest) -> BoxFuture<'f, Result<HttpResponse, HttpError>>
    where
        's: 'f,
        Self: 'f,
    {
        Box::pin(async move {
            match Attempts::start() {
                Some(attempts) => self.repeat(request, attempts).await,
                None => self.0.execute(request).await,
            }
        })
    }
}

impl OutageClient {
    async fn repeat(&self, request: HttpRequest, mut attempts: Attempts) -> Result<HttpResponse, HttpError> {
        let observer = request.extensions().get::<ReadObserver>().cloned();
        let is_idempotent = request.method() != "POST";
        let has_content = request.method() == "GET";
        loop {
            let (result, reason) = match self.0.execute(request.clone()).await {
                Ok(response) if !is_temporary(response.status().as_u16()) => {
                    let is_success = response.status().is_success();
                    if is_success && let Some(observer) = &observer {
                        observer.record_content();
                    }
                    attempts.record_response(if is_success && has_content { content_length(&response) } else { 0 });
                    return Ok(response);
                }
                Ok(response) => {
                    let (response, is_throttled) = check_throttling(response).await;
                    // A damaged object gives the same error as an outage. If none of it has arrived, nothing is lost by
                    // leaving that decision to the caller.
                    if !is_throttled && observer.as_ref().is_some_and(|observer| !observer.has_content()) {
                        return Ok(response);
                    }
                    let reason = response.status().to_string();
                    (Ok(response), reason)
                }
                Err(error) if may_repeat(&error, is_idempotent) => {
                    let reason = error.to_string();
                    (Err(error), reason)
                }
                Err(error) => return Err(error),
            };
            if !attempts.back_off(&reason).await {
                return result;
            }
        }
    }
}

/// Returns whether a status reports an outage. 501 (not implemented) and 507 (full) do not pass by waiting.
pub(crate) fn is_temporary(status: u16) -> bool {
    matches!(status, 408 | 429 | 500 | 502..=504 | 520..=599)
}

fn may_repeat(error: &HttpError, is_idempotent: bool) -> bool {
    match error.kind() {
        HttpErrorKind::Connect | HttpErrorKind::Request => true,
        HttpErrorKind::Timeout | HttpErrorKind::Interrupted => is_idempotent,
        _ => false,
    }
}

fn content_length(response: &HttpResponse) -> u64 {
    let header = response.headers().get("content-length");
    header.and_then(|length| length.to_str().ok()?.parse().ok()).unwrap_or(0)
}

/// Reads an error response's body, and returns the response and whether it asks the client to slow down.
async fn check_throttling(response: HttpResponse) -> (HttpResponse, bool) {
    let (head, body) = response.into_parts();
    // The status is enough to report an error whose body breaks off.
    let body = body.bytes().await.unwrap_or_default();
    let has_code = |code: &&str| String::from_utf8_lossy(&body).contains(&format!("<Code>{code}</Code>"));
    let is_throttled = head.status.as_u16() == 429 || THROTTLING_CODES.iter().any(has_code);
    (HttpResponse::from_parts(head, body.into()), is_throttled)
}
