//! Checks whether a member is alive. A frozen or unreachable member fails no call, so its callers must ask.

use std::time::Duration;

use tokio::time::timeout;

use crate::{Channel, client::is_transport_error, v1};

/// The result of asking a member for its status.
#[derive(Debug)]
pub enum Probe {
    Status(Box<v1::StatusResponse>),
    /// The member is alive, but responded with an error.
    Refused,
    /// The connection failed or timed out.
    Silent,
}

impl Probe {
    /// Requests a member's brief status.
    pub async fn send(channel: Channel, time_limit: Duration) -> Self {
        let request = v1::StatusRequest { brief: true, ..Default::default() };
        match timeout(time_limit, channel.send(request)).await {
            Ok(Ok(response)) => Self::Status(Box::new(response.into_inner())),
            Ok(Err(status)) if !is_transport_error(&status) => Self::Refused,
            Ok(Err(_)) | Err(_) => Self::Silent,
        }
    }

    pub fn into_status(self) -> Option<v1::StatusResponse> {
        match self {
            Self::Status(status) => Some(*status),
            Self::Refused | Self::Silent => None,
        }
    }
}

impl v1::StatusResponse {
    /// Returns whether the responding node is the leader, and is in contact with a majority.
    pub fn is_from_leader(&self) -> bool {
        self.node_id != 0 && self.node_id == self.leader_id && !self.isolated
    }
}
