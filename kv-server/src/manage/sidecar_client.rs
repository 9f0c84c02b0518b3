//! The sidecar manager's client for the admin API of a server on the same machine.

use std::{sync::Arc, time::Duration};

use kv_admin::{ErrorCode, ErrorResponse, Status};
use reqwest::{Client, Method, RequestBuilder, Response, StatusCode};
use telemetry::chain;
use url::Url;

use super::{error::Error, open_versions::Instruction};
use crate::admin::Token;

/// Timeout for all requests except opening a version. The server answers these requests from memory.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for a request to open a dataset version, which may load all of the version's data into memory. Slightly
/// longer than the server's own timeout.
const OPEN_TIMEOUT: Duration = Duration::from_secs(31 * 60);

/// A client for one dataset of a server.
#[derive(Clone)]
pub(crate) struct SidecarClient(Arc<Inner>);

struct Inner {
    client: Client,
    server: Url,
    dataset: String,
    token: Option<Token>,
}

/// Creates the HTTP client that all datasets share.
pub(crate) fn client() -> Result<Client, Error> {
    // The server is local, so ignore proxy settings.
    let client = Client::builder().no_proxy().connect_timeout(REQUEST_TIMEOUT).build();
    client.map_err(|error| Error::Server { reason: chain(&error) })
}

impl SidecarClient {
    pub(crate) fn new(client: Client, server: Url, dataset: &str, token: Option<Token>) -> Self {
        Self(Arc::new(Inner { client, server, dataset: dataset.to_owned(), token }))
    }

    pub(crate) async fn status(&self) -> Result<Status, Error> {
        let response = self.request(Method::GET, "", Vec::new(), REQUEST_TIMEOUT).await?;
        let body = response.bytes().await.map_err(|error| Error::ServerUnreachable { reason: chain(&error) })?;
        serde_json::from_slice(&body)
            .map_err(|error| Error::Server { reason: format!("invalid status response: {error}") })
    }

    pub(crate) async fn instruct(&self, instruction: &Instruction) -> Result<(), Error> {
        let body = serde_json::to_vec(instruction).expect("all map keys are strings");
        let max_wait = if matches!(instruction, Instruction::Open { .. }) { OPEN_TIMEOUT } else { REQUEST_TIMEOUT };
        self.request(Method::POST, "/manage", body, max_wait).await.map(drop)
    }

    async fn request(
        &self,
        method: Method,
        detail: &str,
        body: Vec<u8>,
        max_wait: Duration,
    ) -> Result<Response, Error> {
        let Inner { client, server, dataset, token } = &*self.0;
        let server_error = |detail: String| Error::Server { reason: detail };
        let url =
            server.join(&format!("/datasets/{dataset}{detail}")).map_err(|error| server_error(error.to_string()))?;
        let request = client.request(method, url).timeout(max_wait).body(body);
        let response = match token {
            Some(token) => send_with(token, request).await,
            None => request.send().await,
        };
        let response = response.map_err(|error| Error::ServerUnreachable { reason: chain(&error) })?;
        if response.status().is_success() {
            return Ok(response);
        }
        let status = response.status();
        let body = response.text().await.unwrap_or_default();
        let ErrorResponse { error, code } =
            serde_json::from_str(&body).unwrap_or(ErrorResponse { error: body, code: ErrorCode::Unknown });
        Err(Error::Rejected { code, reason: format!("{status}: {error}") })
    }
}

/// Sends a request with the token. On 401, reloads the token and retries once if the token has changed.
async fn send_with(token: &Token, request: RequestBuilder) -> reqwest::Result<Response> {
    let (presented, retry) = (token.current(), request.try_clone());
    let response = request.bearer_auth(&presented).send().await?;
    if response.status() != StatusCode::UNAUTHORIZED {
        return Ok(response);
    }
    token.reload().await;
    let current = token.current();
    match retry.filter(|_| current != presented) {
        Some(retry) => retry.bearer_auth(current).send().await,
        None => Ok(response),
    }
}
