//! Cluster membership: the node's identity, bootstrap and joining, voter changes, the log format and readiness.

pub(crate) mod bootstrap;
pub(crate) mod identity;
pub(crate) mod join;
pub(crate) mod log_version;
mod membership;
mod readiness;
mod replica;
mod state_digest;
mod transfer;

pub(crate) use log_version::LogVersions;
pub(crate) use membership::Membership;
pub(crate) use readiness::Readiness;
pub(crate) use replica::{Member, Replica};
pub(crate) use state_digest::StateDigests;
pub(crate) use transfer::transfer_leadership;
