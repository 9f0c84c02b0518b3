//! Cluster membership: the node's identity, joining, voter changes, the log format, readiness and the
//! monitoring of other members.

pub(crate) mod authors;
mod findings_journals;
pub(crate) mod identity;
pub(crate) mod join;
pub(crate) mod log_version;
mod membership;
pub(crate) mod monitor;
mod observations;
mod peer_reports;
mod readiness;
mod replica;
mod state_digest;
mod transfer;

pub(crate) use findings_journals::{FindingsChanges, FindingsJournals};
pub(crate) use log_version::LogVersions;
pub(crate) use membership::Membership;
pub(crate) use observations::Observations;
pub(crate) use peer_reports::WorkerReports;
pub(crate) use readiness::Readiness;
pub(crate) use replica::{Member, Replica};
pub(crate) use state_digest::StateDigests;
pub(crate) use transfer::transfer_leadership;
