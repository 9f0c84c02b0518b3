//! Types shared by alert destinations and rule feeds.

use protocol::v1;
use types::Timestamp;

/// An administrator's approval, which allows the cluster to contact an alert destination or a feed's source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Approval {
    pub user: String,
    pub at: Timestamp,
}

/// Selects whether a request may create a destination or feed, update it, or both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PutMode {
    #[default]
    CreateOrUpdate,
    /// Creates the destination or feed. Fails with a conflict if it already exists and differs from the request.
    Create,
    /// Updates the destination or feed. Fails if it does not exist.
    Update,
}

impl From<v1::OutboundApproval> for Approval {
    fn from(v1::OutboundApproval { user, at_ms }: v1::OutboundApproval) -> Self {
        Self { user, at: Timestamp(at_ms) }
    }
}

impl From<PutMode> for v1::PutMode {
    fn from(mode: PutMode) -> Self {
        match mode {
            PutMode::CreateOrUpdate => Self::Unspecified,
            PutMode::Create => Self::Create,
            PutMode::Update => Self::Update,
        }
    }
}
