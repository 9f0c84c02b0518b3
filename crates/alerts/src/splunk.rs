//! Sends events to Splunk's HTTP Event Collector (HEC), and explains its error codes.
//!
//! If the token has indexer acknowledgment, status 200 means only that the events were received. The response then has
//! an ID, which is polled until Splunk confirms that the events are indexed.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::Mutex,
    time::Duration,
};

use outbound::{Client, RequestError};
use reqwest::{
    StatusCode,
    header::{CONTENT_TYPE, COOKIE, HeaderMap, HeaderValue, SET_COOKIE},
};
use serde_json::{Value, json};
use tokio::time::sleep;
use types::{Backoff, Lock as _};

use crate::{
    ledger::Reply,
    response::{Attempt, Response},
};

const CHANNEL_HEADER: &str = "x-splunk-request-channel";
const COLLECTOR_PATH: &str = "/services/collector";
const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

pub(crate) struct Collector {
    ack_path: String,
    /// The channels without a request in flight. There are at most as many as concurrent requests.
    ///
    /// IDs count from 0 in each channel, and again after Splunk restarts. A channel therefore carries one request at a
    /// time, and is not reused after a failure, so that the confirmation of one batch cannot be taken for another's.
    idle_channels: Mutex<Vec<HeaderValue>>,
}

impl Collector {
    /// Creates the state for a collector that receives events at the URL path `event_path`.
    pub(crate) fn new(event_path: &str) -> Self {
        let prefix = event_path.rsplit_once(COLLECTOR_PATH).map_or("", |(prefix, _)| prefix);
        Self { ack_path: format!("{prefix}{COLLECTOR_PATH}/ack"), idle_channels: Mutex::default() }
    }

    /// Posts events. If the response has an acknowledgment ID, waits for its confirmation until `give_up` completes.
    pub(crate) async fn send(
        &self,
        client: &Client,
        mut headers: HeaderMap,
        body: Vec<u8>,
        give_up: impl Future<Output = ()>,
    ) -> Result<Attempt, RequestError> {
        let channel = self.idle_channels.locked().pop().unwrap_or_else(new_channel);
        headers.insert(CHANNEL_HEADER, channel.clone());
        let response = Response::fetch(client, client.post().headers(headers.clone()).body(body)).await?;
        let attempt = interpret(&response);
        if attempt.reply != Reply::Accepted {
            return Ok(attempt);
        }
        if let Err(reason) = self.confirm(client, headers, &response, give_up).await {
            let message = format!("Splunk did not confirm indexing; {reason}");
            return Ok(Attempt { reply: Reply::Unavailable, message, ..attempt });
        }
        self.idle_channels.locked().push(channel);
        Ok(attempt)
    }

    /// Waits for the confirmation that `response` promises, if any. The error explains why there was none.
    async fn confirm(
        &self,
        client: &Client,
        mut headers: HeaderMap,
        response: &Response,
        give_up: impl Future<Output = ()>,
    ) -> Result<(), String> {
        if response.body.is_none() {
            return Err("its response was cut off".to_owned());
        }
        let Some(id) = ack_id(&parse(response)) else { return Ok(()) };
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        add_cookies(&mut headers, &response.headers);
        let mut last_failure = None;
        let polled = tokio::select! {
            result = self.poll(client, &headers, &id, &mut last_failure) => Some(result),
            () = give_up => None,
        };
        polled.unwrap_or_else(|| {
            let advice = "check its indexers, and that a load balancer in front of them has sticky sessions";
            Err(last_failure.unwrap_or_else(|| advice.to_owned()))
        })
    }

    /// Polls until `id` is confirmed or a poll is refused. `last_failure` describes the latest poll if that failed.
    async fn poll(
        &self,
        client: &Client,
        headers: &HeaderMap,
        id: &str,
        last_failure: &mut Option<String>,
    ) -> Result<(), String> {
        let body = json!({ "acks": [id.parse::<u64>().map_or_else(|_| Value::from(id), Value::from)] }).to_string();
        let describe = |reason: String| format!("polling {COLLECTOR_PATH}/ack failed: {reason}");
        let mut backoff = POLL_BACKOFF;
        loop {
            sleep(backoff.next_delay()).await;
            let request = client.post_to(&self.ack_path).headers(headers.clone()).body(body.clone());
            *last_failure = match Response::fetch(client, request).await {
                Ok(response) if response.status.is_success() => {
                    if parse(&response)["acks"][id].as_bool() == Some(true) {
                        return Ok(());
                    }
                    None
                }
                Ok(response) => {
                    let failure = describe(interpret(&response).message);
                    if response.status.is_client_error() && response.status != StatusCode::TOO_MANY_REQUESTS {
                        return Err(failure);
                    }
                    Some(failure)
                }
                Err(error) => Some(describe(error.to_string())),
            };
        }
    }
}

/// Returns a random UUID. It must be unique, but need not be secret.
fn new_channel() -> HeaderValue {
    let random = RandomState::new();
    let hex = format!("{:016x}{:016x}", random.hash_one(0_u8), random.hash_one(1_u8));
    let uuid = format!("{}-{}-4{}-8{}-{}", &hex[..8], &hex[8..12], &hex[13..16], &hex[17..20], &hex[20..]);
    HeaderValue::try_from(uuid).expect("hex digits are valid in a header")
}

/// Returns the response's body, or null if it is not JSON.
fn parse(response: &Response) -> Value {
    serde_json::from_slice(response.body.as_deref().unwrap_or_default()).unwrap_or_default()
}

/// Returns the acknowledgment ID in a response's body. Splunk's documentation shows two spellings and two types.
fn ack_id(body: &Value) -> Option<String> {
    let id = body.get("ackId").or_else(|| body.get("ackID"))?;
    id.as_u64().map(|id| id.to_string()).or_else(|| id.as_str().map(str::to_owned))
}

/// Adds a response's cookies to a request, so that a load balancer sends the request to the same indexer.
fn add_cookies(request: &mut HeaderMap, response: &HeaderMap) {
    let received = response.get_all(SET_COOKIE).iter().filter_map(|value| value.to_str().ok()?.split(';').next());
    let configured = request.get(COOKIE).and_then(|value| value.to_str().ok());
    let cookies = configured.into_iter().chain(received).collect::<Vec<_>>().join("; ");
    if !cookies.is_empty()
        && let Ok(mut value) = HeaderValue::try_from(cookies)
    {
        value.set_sensitive(true);
        request.insert(COOKIE, value);
    }
}

/// Interprets a response by its status and its HEC code.
fn interpret(response: &Response) -> Attempt {
    let (attempt, status) = (response.attempt(), response.status);
    let code = parse(response)["code"].as_u64().filter(|_| !status.is_success());
    let Some((code, advice)) = code.and_then(|code| Some((code, advice(code)?))) else { return attempt };
    let message = format!("the receiver responded with {status} (HEC code {code}); {advice}");
    Attempt { reply: Reply::Unavailable, message, ..attempt }
}

/// Returns advice for the HEC codes that do not blame the events. Many come with status 400, but must fail no alert.
fn advice(code: u64) -> Option<&'static str> {
    Some(match code {
        1 | 22 => "the token is disabled, so enable it in Splunk or set another as the secret",
        2..=4 | 21 => "the token was not accepted, so set a valid HEC token as the secret",
        7 => "the token may not write to the index, so check its default and allowed indexes",
        8 => "Splunk had an internal error, so check splunkd.log",
        9 | 18..=20 | 23 | 26 | 27 => "Splunk is busy or restarting",
        10 | 11 | 28 => "the channel is missing or invalid, so check that no proxy removes X-Splunk-Request-Channel",
        14 => "indexer acknowledgment is disabled, so check that the token has the same settings on all indexers",
        16 => "Splunk takes no token in the query, so remove it from the URL",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ack_path_keeps_a_gateways_prefix() {
        for (path, expected) in [
            ("/services/collector", "/services/collector/ack"),
            ("/splunk/services/collector/event/1.0", "/splunk/services/collector/ack"),
            ("/ingest", "/services/collector/ack"),
        ] {
            assert_eq!(Collector::new(path).ack_path, expected);
        }
    }

    #[test]
    fn ack_id_is_a_number_or_a_string() {
        let bodies = [json!({"ackId": 0}), json!({"ackID": "2"}), json!({"ackId": null}), json!({"code": 0}), json!(1)];
        let expected = [Some("0".to_owned()), Some("2".to_owned()), None, None, None];
        assert_eq!(bodies.map(|body| ack_id(&body)), expected);
    }

    #[test]
    fn channels_are_distinct_uuids() {
        let channel = new_channel();
        assert_eq!(channel.to_str().unwrap().split('-').map(str::len).collect::<Vec<_>>(), [8, 4, 4, 4, 12]);
        assert_ne!(channel, new_channel());
    }

    #[test]
    fn only_codes_that_blame_the_events_are_rejections() {
        let is_rejected = |code: &u64| {
            let body = Some(json!({ "code": code }).to_string().into_bytes());
            let response = Response { status: StatusCode::BAD_REQUEST, headers: HeaderMap::new(), body };
            interpret(&response).reply == Reply::Rejected
        };
        assert_eq!((1..=16).filter(is_rejected).collect::<Vec<u64>>(), [5, 6, 12, 13, 15]);
    }
}
