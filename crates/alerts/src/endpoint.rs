//! Renders, signs and posts requests to a destination's receiver.

use std::{sync::Arc, time::Duration};

use formats::{Alert, Request, RequestOptions};
use outbound::{Client, DestinationSecrets, Reach, RequestError};
use reqwest::{
    Response, StatusCode,
    header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue, RETRY_AFTER},
};
use types::{DestinationKey, DestinationSpec, Timestamp};

use crate::{blocking, ledger::Reply, shared::Context};

/// Timeout for one request. The Standard Webhooks specification recommends 15 to 30 seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum number of bytes to read from a response. The body is read only so that the connection can be reused. If the
/// body is longer, the connection is closed.
const MAX_RESPONSE_BYTES: usize = 64 << 10;
/// Size of the largest batch that is rendered on an async thread. Larger batches use a blocking thread.
const MAX_INLINE_ALERTS: usize = 8;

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

pub(crate) struct Endpoint {
    key: DestinationKey,
    spec: DestinationSpec,
    web_url: Option<String>,
    secrets: DestinationSecrets,
    client: Client,
}

impl Endpoint {
    /// Decrypts a destination's secrets and creates its client, without connecting. The error is a message for users.
    pub(crate) async fn open(
        context: &Context,
        key: &DestinationKey,
        spec: &DestinationSpec,
    ) -> Result<Arc<Self>, String> {
        let web_url = spec.web_url.clone().or_else(|| context.web_url.clone());
        let (keyring, key, spec) = (context.keyring.clone(), key.clone(), spec.clone());
        blocking(move || {
            let secrets: DestinationSecrets = keyring.open(&key.tenant, &spec.sealed).map_err(|it| it.to_string())?;
            let url = secrets.url().map_err(|error| error.to_string())?;
            // Administrators approve `spec.origin` without seeing the secret URL, so the two must agree.
            if outbound::origin(&url) != spec.origin {
                return Err("the stored URL does not match the destination's origin; set the URL again".to_owned());
            }
            let client = Client::new(url, spec.ca_pem.as_deref(), Reach::Internal, REQUEST_TIMEOUT);
            Ok(Arc::new(Self { client: client.map_err(|error| error.to_string())?, key, spec, web_url, secrets }))
        })
        .await
    }

    /// Sends alerts in one request, without retries.
    pub(crate) async fn send(self: Arc<Self>, alerts: Vec<Arc<Alert>>) -> Attempt {
        let endpoint = Arc::clone(&self);
        let (headers, body) = match alerts.len() {
            ..=MAX_INLINE_ALERTS => self.prepare(&alerts),
            _ => blocking(move || endpoint.prepare(&alerts)).await,
        };
        match self.client.post().headers(headers).body(body).send().await {
            Ok(response) => read_response(response).await,
            Err(error) => Attempt::unavailable(RequestError::from(error).to_string()),
        }
    }

    fn prepare(&self, alerts: &[Arc<Alert>]) -> (HeaderMap, Vec<u8>) {
        let options = RequestOptions {
            tenant: self.key.tenant.0.as_str(),
            destination: self.key.name.as_str(),
            web_url: self.web_url.as_deref(),
            include_matches: self.spec.include_matches,
            is_batched: self.spec.batch_size > 1,
        };
        let request = Request::new(self.spec.format, alerts.iter().map(Arc::as_ref), &options);
        (self.headers(&request), request.body)
    }

    fn headers(&self, request: &Request) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(request.content_type));
        let keys = self.secrets.signing_keys(wall_time());
        if !keys.is_empty() {
            let (id, timestamp) = (request.id.to_string(), wall_time().0 / 1000);
            let signature = outbound::signature_header(&keys, &id, timestamp, &request.body);
            headers.insert("webhook-signature", HeaderValue::try_from(signature).expect("base64 is valid in a header"));
            headers.insert("webhook-id", HeaderValue::try_from(id).expect("hex digits are valid in a header"));
            headers.insert("webhook-timestamp", timestamp.into());
        }
        let token = self.secrets.token().map(|token| HeaderValue::try_from(format!("Splunk {}", token.expose())));
        if let Some(Ok(mut value)) = token {
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);
        }
        headers
    }
}

impl Attempt {
    /// Returns an attempt that got no response.
    pub(crate) fn unavailable(message: String) -> Self {
        Self { reply: Reply::Unavailable, http_status: None, message, retry_after: None }
    }
}

/// Returns this machine's wall-clock time, for request timestamps. Receivers compare these timestamps with their own
/// clocks. The cluster's time is unsuitable because it may run ahead.
fn wall_time() -> Timestamp {
    Timestamp(service::clock::unix_millis())
}

async fn read_response(mut response: Response) -> Attempt {
    let (status, header) = (response.status(), response.headers().get(RETRY_AFTER));
    let retry_after = header.and_then(|value| outbound::retry_after(value.to_str().ok()?, wall_time()));
    let mut bytes = 0;
    while bytes <= MAX_RESPONSE_BYTES
        && let Ok(Some(chunk)) = response.chunk().await
    {
        bytes += chunk.len();
    }
    let (reply, advice) = classify(status);
    let message = format!("the receiver responded with {status}{advice}");
    Attempt { reply, http_status: Some(status.as_u16()), message, retry_after }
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
