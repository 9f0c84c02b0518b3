//! Client for the admin HTTP API of dataset servers, which reports and selects the served version.

use std::time::Duration;

use futures::future::join_all;
use jiff::Timestamp;
use kv_admin::{Desired, ErrorCode, ErrorResponse, Kind, State, Status, SwitchRequest, VersionId};
use reqwest::{Client, Method, Response, redirect::Policy};

use super::{
    names::ADMIN_PORT,
    observed::{ServerReport, VersionError},
    topology::Topology,
};

/// Timeout for status requests, which servers handle from memory.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a request to switch dataset versions. It exceeds the 10 s that a server may wait for the switch before
/// responding.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum size of a dataset server's response, in bytes. Normal responses are less than half this size.
///
/// A BatchDataset can run any image, so its servers are not trusted. Without a limit, one tenant could exhaust the
/// memory of the shared operator.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{host} does not respond")]
    Unreachable { host: String, source: reqwest::Error },
    #[error("{host} rejected the request: {text}")]
    Rejected { host: String, status: u16, code: ErrorCode, text: String },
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
        let status: Status = serde_json::from_slice(&response)
            .map_err(|source| Error::InvalidResponse { host: host.to_owned(), source })?;
        Ok(to_server_report(&status, &String::from_utf8_lossy(&metrics.unwrap_or_default())))
    }

    /// Tells a server which dataset versions to serve and prepare. The server must accept assignments from the operator
    /// (see `ServerReport::accepts_assignments`).
    ///
    /// It is not an error if the server already has a newer generation of the desired state. The next reconcile detects
    /// that case from the server's status.
    pub(crate) async fn send_desired(&self, host: &str, desired: &Desired) -> Result<(), Error> {
        let body = serde_json::to_string(desired).unwrap_or_default();
        match self.request(host, Method::PUT, &format!("/datasets/{}/desired", self.dataset), Some(body)).await {
            Ok(_) | Err(Error::Rejected { code: ErrorCode::StaleGeneration, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Asks a server that runs an older Dragnet release to serve the given dataset version. May return `Ok` while the
    /// switch is still in progress.
    pub(crate) async fn switch(&self, host: &str, version: VersionId) -> Result<(), Error> {
        let body = serde_json::to_string(&SwitchRequest { version: Some(version) }).unwrap_or_default();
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
                let plain =
                    |_| ErrorResponse { error: String::from_utf8_lossy(&bytes).into_owned(), code: ErrorCode::Unknown };
                let ErrorResponse { error, code } = serde_json::from_slice(&bytes).unwrap_or_else(plain);
                let text = error.trim().chars().take(300).collect();
                Err(Error::Rejected { host: host.to_owned(), status: status.as_u16(), code, text })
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

fn to_server_report(status: &Status, metrics: &str) -> ServerReport {
    let Status { observed, report, .. } = status;
    let announcement = &report.announcement;
    let name = |version: Option<VersionId>| version.map(String::from);
    let next = observed.desired.as_ref().and_then(|desired| desired.selection.prepare).or(announcement.announced);
    // Ignore a version override that predates the current announcement. The server discards such an override, so the
    // operator must send it again.
    let version_override = observed.order.filter(|order| order.epoch >= announcement.epoch);
    let built_at = status.serving_created_at_ms.and_then(|millis| i64::try_from(millis / 1000).ok());
    let count = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    ServerReport {
        serving: name(observed.serving),
        prepared: name(report.ready.or(next.filter(|version| observed.opened.contains(version)))),
        accepts_assignments: observed.owned,
        desired: observed.desired.clone(),
        is_opening: matches!(report.state, State::Verifying | State::Opening),
        requested: name(version_override.map(|order| order.version)),
        state: report.state.as_str().to_owned(),
        keys: count(status.keys),
        bytes: (status.bytes > 0 || status.keys == 0).then(|| count(status.bytes)),
        built_at: built_at.and_then(|second| Timestamp::from_second(second).ok()),
        epoch: announcement.epoch,
        lineage: announcement.lineage.clone(),
        read_at_ms: report.announcement_read_at_ms,
        announced: name(announcement.announced),
        pinned: name(announcement.pinned),
        bad: announcement.bad.iter().map(VersionId::to_string).collect(),
        last_error: report.last_error.as_ref().map(|error| VersionError {
            version: name(error.version),
            is_permanent: error.kind == Kind::Verification
                && error.version.and_then(|it| status.failure_of(it)).is_some(),
            is_missing: error.is_version_missing(),
            is_storage_error: error.kind == Kind::Storage,
            text: error.file.as_ref().map_or_else(|| error.error.clone(), |file| format!("{file}: {}", error.error)),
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
    // The cast is lossless, because counters are integers below 2^53.
    #[expect(clippy::cast_possible_truncation, reason = "counters are integers below 2^53")]
    values.map(|value| value as i64).sum()
}

#[cfg(test)]
mod tests {
    use axum::{Router, response::Redirect, routing::get};
    use serde_json::{Value, json};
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

    const VERSION: &str = "000002-bbbbbbbb";

    fn report(status: Value) -> ServerReport {
        to_server_report(&serde_json::from_value(status).unwrap(), "")
    }

    #[test]
    fn override_from_an_older_epoch_is_ignored() {
        let ordered = |epoch: u64| {
            report(json!({ "epoch": epoch, "order": { "version": VERSION, "epoch": 5, "at": 1 } })).requested
        };
        assert_eq!((ordered(5), ordered(6)), (Some(VERSION.to_owned()), None));
    }

    #[test]
    fn errors_are_classified_by_code_and_time() {
        let classify = |code: &str, desired_at_ms: u64| {
            let error = json!({ "at_ms": 5, "version": VERSION, "kind": "verification", "code": code, "error": "" });
            let error = report(json!({ "last_error": error, "desired_at_ms": desired_at_ms })).last_error.unwrap();
            (error.is_permanent, error.is_missing)
        };
        assert_eq!([classify("version_not_found", 4), classify("invalid_manifest", 4)], [(true, true), (true, false)]);
        assert_eq!(classify("invalid_manifest", 6), (false, false), "an earlier attempt must not fail a retry");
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
