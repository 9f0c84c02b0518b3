//! This node's place in the cluster: its identity, how it joins, membership changes, the log format and readiness.

pub(crate) mod bootstrap;
pub(crate) mod identity;
pub(crate) mod join;
pub(crate) mod log_version;
pub(crate) mod membership;
pub(crate) mod readiness;
pub(crate) mod state_digest;
