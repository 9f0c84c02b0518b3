//! Errors that end the process.

use std::{fmt::Display, io, net::SocketAddr, path::PathBuf};

use crate::{
    backup,
    cluster::{identity, join},
    storage::successor::Replaced,
};

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("failed to prepare the directory {dir}")]
    Directory { dir: PathBuf, source: io::Error },
    #[error("another orchestrator is running in {dir}")]
    Locked { dir: PathBuf },
    #[error("failed to listen on {address}; check that the port is free")]
    Listen { address: SocketAddr, source: io::Error },
    #[error("failed to load the certificate in --identity")]
    Credentials { source: auth::credentials::Error },
    #[error("failed to open the object storage {url}")]
    Storage { url: String, source: store::Error },
    #[error(transparent)]
    Identity(#[from] identity::Error),
    #[error(transparent)]
    Replaced(#[from] Replaced),
    #[error(
        "{dir} does not belong to a cluster yet; start the first node with --bootstrap, and the \
         others with --join HOST:PORT of a running member"
    )]
    NoCluster { dir: PathBuf },
    #[error(transparent)]
    Join(#[from] join::Error),
    #[error("failed to restore a cluster from {url}")]
    Restore { url: String, source: backup::Error },
    #[error("failed to serve gRPC while waiting for bootstrap")]
    Await { source: tonic::transport::Error },
    #[error("failed to open the Raft log in {dir}")]
    Log { dir: PathBuf, source: io::Error },
    #[error("failed to open the snapshots in {dir}")]
    Snapshots { dir: PathBuf, source: io::Error },
    #[error("invalid Raft configuration")]
    RaftConfig { source: openraft::ConfigError },
    /// Raft stopped with a fatal error, so the process exits. All acknowledged entries are on disk and survive the
    /// restart.
    #[error("Raft has stopped: {reason}")]
    Raft { reason: String },
    #[error("failed to bootstrap the cluster: {reason}")]
    Bootstrap { reason: String },
    #[error("the gRPC server on {address} failed")]
    Serve { address: SocketAddr, source: tonic::transport::Error },
    #[error("a background task failed: {reason}")]
    Task { reason: String },
}

impl Error {
    /// Wraps a fatal Raft error.
    pub(super) fn raft(reason: impl Display) -> Self {
        Self::Raft { reason: reason.to_string() }
    }
}
