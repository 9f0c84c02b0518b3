//! The content of a cluster's heartbeat object, which shows who runs the cluster and when its next heartbeat is due.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Default and maximum time between heartbeats.
pub(crate) const INTERVAL: Duration = Duration::from_secs(30);
/// Time between the heartbeats of releases up to 0.6, whose object holds only the cluster's ID.
const OLD_INTERVAL: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Heartbeat {
    /// The advertised address of the leader, or empty if unknown.
    pub(crate) address: String,
    /// Time until the next heartbeat.
    pub(crate) interval_ms: u64,
}

impl Heartbeat {
    pub(crate) fn new(address: &str, interval: Duration) -> Self {
        Self { address: address.to_owned(), interval_ms: u64::try_from(interval.as_millis()).unwrap_or(u64::MAX) }
    }

    pub(crate) fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("a heartbeat consists of a string and a number").into()
    }

    /// Decodes a heartbeat object. Any other content counts as an hourly heartbeat from an unknown address.
    pub(crate) fn decode(content: &[u8]) -> Self {
        serde_json::from_slice(content).unwrap_or_else(|_| Self::new("", OLD_INTERVAL))
    }
}
