//! Worker sessions and their leases.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use types::{LeaseId, SessionId, Timestamp};

use crate::Work;

/// A worker's registration with the leader. Its leases end with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub worker: String,
    pub opened_at: Timestamp,
    pub leases: BTreeSet<LeaseId>,
}

/// A worker's right to run one job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub session: SessionId,
    pub work: Work,
    /// The attempt number, starting at 1. If the job's rulesets have different attempt numbers, this is the highest.
    pub attempt: u32,
    pub granted_at: Timestamp,
}
