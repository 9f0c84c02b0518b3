//! Client for the admin HTTP API of dataset servers, which reports and switches the served version.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use reqwest::{Client, Method, Response, redirect::Policy};
use serde::Deserialize;

use super::{
    names::ADMIN_PORT,
    observed::{ServerReport, VersionError},
    topology::Topology,
};

/// Timeout for status requests, which servers handle from memory.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for switch requests. A server responds when it has switched, or after 10 s.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum response size in bytes, which is over twice what a real server sends. A BatchDataset can run any image, so
/// without a limit one tenant could exhaust the memory of the operator, which all tenants share.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Text that identifies a server's error as "version is missing". Servers have no separate error kind for this case.
const VERSION_MISSING: &str = "there is no version";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{host} does not respond")]
    Unreachable { host: String, source: reqwest::Error },
    #[error("{host} rejected the request: {text}")]
    Rejected { host: String, status: u16, text: String },
    #[error("the response of {host} exceeds 1 MiB")]
    TooLong { host: String },
    #[error("{host} sent an invalid response")]
    InvalidResponse { host: String, source: serde_json::Error },
}

/// Creates the HTTP client that all datasets share. It reuses connections, follows no redirects and uses no proxy.
pub(crate) fn client() -> Client {
    Client::builder().redirect(Policy::none()).no_proxy().build().expect("the client uses no optional system feature")
}

/// Admin client for the servers of one dataset.
#[derive(Clone, Debug)]
pub(crate) struct AdminClient {
    client: Client,
    tokens: Tokens,
    dataset: String,
}

/// Bearer tokens for the admin API.
#[derive(Clone, Debug)]
pub(crate) struct Tokens {
    pub(crate) current: String,
    /// Token of servers that an older operator started.
    pub(crate) legacy: Option<String>,
}

/// The fields of the `GET /datasets/{name}` response that the operator uses.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct StatusResponse {
    serving: Option<String>,
    opened: BTreeSet<String>,
    ready: Option<String>,
    order: Option<VersionOverride>,
    state: String,
    keys: u64,
    bytes: Option<u64>,
    /// Epoch of the announcement.
    epoch: u64,
    announced: Option<String>,
    pinned: Option<String>,
    bad: BTreeSet<String>,
    last_error: Option<LastError>,
}

/// A manual version override, valid until the announcement's next epoch.
#[derive(Debug, Deserialize)]
struct VersionOverride {
    version: String,
    epoch: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct LastError {
    version: Option<String>,
    kind: String,
    error: String,
    file: Option<String>,
}

impl AdminClient {
    pub(crate) fn new(client: Client, tokens: Tokens, dataset: String) -> Self {
        Self { client, tokens, dataset }
    }

    /// Fetches the status of each host, with `None` for hosts that fail.
    pub(crate) async fn fetch_statuses(&self, hosts: &[String]) -> Vec<Option<ServerReport>> {
        join_all(hosts.iter().map(|host| self.fetch_status(host))).await.into_iter().map(Result::ok).collect()
    }

    async fn fetch_status(&self, host: &str) -> Result<ServerReport, Error> {
        let path = format!("/datasets/{}", self.dataset);
        let (response, metrics) = tokio::join!(
            self.request(host, Method::GET, &path, None),
            self.request(host, Method::GET, "/metrics", None)
        );
        let response = response?;
        let response: StatusResponse = serde_json::from_slice(&response)
            .map_err(|source| Error::InvalidResponse { host: host.to_owned(), source })?;
        Ok(to_server_report(response, &String::from_utf8_lossy(&metrics.unwrap_or_default())))
    }

    /// Asks a server to switch to a version. Also succeeds if the switch is still in progress.
    pub(crate) async fn switch(&self, host: &str, version: &str) -> Result<(), Error> {
        let body = serde_json::json!({ "version": version }).to_string();
        self.request(host, Method::POST, &format!("/datasets/{}/switch", self.dataset), Some(body)).await.map(drop)
    }

    /// Sends the hash slot topology to a server. It is not an error if the server has this topology or a newer one.
    pub(crate) async fn send_topology(&self, host: &str, topology: &Topology) -> Result<(), Error> {
        let body = serde_json::to_string(topology).unwrap_or_default();
        match self.request(host, Method::PUT, "/topology", Some(body)).await {
            Ok(_) | Err(Error::Rejected { status: 409, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn request(&self, host: &str, method: Method, path: &str, body: Option<String>) -> Result<Vec<u8>, Error> {
        let Tokens { current, legacy } = &self.tokens;
        match self.request_with_token(current, host, method.clone(), path, body.clone()).await {
            Err(Error::Rejected { status: 401 | 403, .. }) if let Some(legacy) = legacy => {
                self.request_with_token(legacy, host, method, path, body).await
            }
            response => response,
        }
    }

    async fn request_with_token(
        &self,
        token: &str,
        host: &str,
        method: Method,
        path: &str,
        body: Option<String>,
    ) -> Result<Vec<u8>, Error> {
        let unreachable = |source| Error::Unreachable { host: host.to_owned(), source };
        let mut request = self
            .client
            .request(method.clone(), format!("http://{host}:{ADMIN_PORT}{path}"))
            .header("authorization", format!("Bearer {token}"))
            .timeout(if method == Method::POST { SWITCH_TIMEOUT } else { REQUEST_TIMEOUT });
        if let Some(body) = body {
            request = request.header("content-type", "application/json").body(body);
        }
        let response = request.send().await.map_err(unreachable)?;
        let status = response.status();
        let bytes = read_body(response, host).await?;
        match status.is_success() {
            true => Ok(bytes),
            false => {
                let text = String::from_utf8_lossy(&bytes).trim().chars().take(300).collect();
                Err(Error::Rejected { host: host.to_owned(), status: status.as_u16(), text })
            }
        }
    }
}

/// Reads the response body, up to the size limit.
async fn read_body(mut response: Response, host: &str) -> Result<Vec<u8>, Error> {
    let unreachable = |source| Error::Unreachable { host: host.to_owned(), source };
    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
        if bytes.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Err(Error::TooLong { host: host.to_owned() });
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes)
}

fn to_server_report(response: StatusResponse, metrics: &str) -> ServerReport {
    let announced = response.announced;
    let prepared = response.ready.or_else(|| announced.clone().filter(|version| response.opened.contains(version)));
    // The server drops an override from an older epoch, so it must be sent again.
    let version_override = response.order.filter(|version_override| version_override.epoch >= response.epoch);
    ServerReport {
        serving: response.serving,
        prepared,
        requested: version_override.map(|version_override| version_override.version),
        state: response.state,
        keys: i64::try_from(response.keys).unwrap_or(i64::MAX),
        bytes: response.bytes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX)),
        announced,
        pinned: response.pinned,
        bad: response.bad,
        last_error: response.last_error.map(|error| VersionError {
            version: error.version,
            is_permanent: error.kind == "verification",
            is_missing: error.error.contains(VERSION_MISSING),
            is_storage_error: error.kind == "storage",
            text: error.file.map_or_else(|| error.error.clone(), |file| format!("{file}: {}", error.error)),
        }),
        requests: sum_counter(metrics, "dragnet_kv_requests_total"),
        errors: sum_counter(metrics, "dragnet_kv_read_errors_total"),
    }
}

/// Sums a counter over all its labels.
fn sum_counter(metrics: &str, name: &str) -> i64 {
    let values = metrics.lines().filter_map(|line| {
        let rest = line.strip_prefix(name)?;
        if !rest.starts_with([' ', '{']) {
            return None;
        }
        let rest = rest.rsplit_once('}').map_or(rest, |(_, rest)| rest);
        rest.split_whitespace().next()?.parse::<f64>().ok()
    });
    // Counters are integers below 2^53.
    #[expect(clippy::cast_possible_truncation, reason = "counters are integers below 2^53")]
    values.map(|value| value as i64).sum()
}

#[cfg(test)]
mod tests {
    use axum::{Router, response::Redirect, routing::get};
    use tokio::{net::TcpListener, task::JoinSet};

    use super::*;

    #[tokio::test]
    async fn oversized_responses_and_redirects_are_rejected() {
        let respond_with = |bytes: usize| get(move || async move { "x".repeat(bytes) });
        let routes = Router::new()
            .route("/all", respond_with(MAX_RESPONSE_BYTES))
            .route("/more", respond_with(MAX_RESPONSE_BYTES + 1))
            .route("/elsewhere", get(|| async { Redirect::temporary("/all") }));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, client) = (listener.local_addr().unwrap(), client());
        let mut serving = JoinSet::new();
        serving.spawn(async move { axum::serve(listener, routes).await });

        let fetch = async |path: &str| client.get(format!("http://{address}{path}")).send().await.unwrap();
        assert_eq!(read_body(fetch("/all").await, "kv-0").await.unwrap().len(), MAX_RESPONSE_BYTES);
        assert!(matches!(read_body(fetch("/more").await, "kv-0").await, Err(Error::TooLong { .. })));
        assert_eq!(fetch("/elsewhere").await.status(), 307);
    }

    #[test]
    fn override_from_an_older_epoch_is_ignored() {
        let ordered = |epoch: u64| {
            let response = serde_json::json!({ "epoch": epoch, "order": { "version": "a", "epoch": 5, "at": 1 } });
            to_server_report(serde_json::from_value(response).unwrap(), "").requested
        };
        assert_eq!((ordered(5), ordered(6)), (Some("a".to_owned()), None));
    }

    #[test]
    fn missing_version_is_distinguished_from_a_corrupt_one() {
        let is_missing = |error: &str| {
            let error = serde_json::json!({ "version": "a", "kind": "verification", "error": error });
            let response = serde_json::json!({ "last_error": error });
            let error = to_server_report(serde_json::from_value(response).unwrap(), "").last_error.unwrap();
            (error.is_permanent, error.is_missing)
        };
        let missing = "failed to read the manifest of version 9: there is no version 9 at s3://facts/p";
        assert_eq!([is_missing(missing), is_missing("chunk 3 is wrong")], [(true, true), (true, false)]);
    }

    #[test]
    fn a_counter_is_summed_over_its_labels() {
        let metrics = "# HELP dragnet_kv_requests x\ndragnet_kv_requests_total{command=\"get\"} 10\n\
                       dragnet_kv_requests_total{command=\"mget\"} 5 1700000000.1\ndragnet_kv_read_errors_total 2\n\
                       dragnet_kv_requests_total_else 7\n";
        assert_eq!(
            (sum_counter(metrics, "dragnet_kv_requests_total"), sum_counter(metrics, "dragnet_kv_read_errors_total")),
            (15, 2)
        );
        assert_eq!(sum_counter("", "dragnet_kv_requests_total"), 0);
    }
}
