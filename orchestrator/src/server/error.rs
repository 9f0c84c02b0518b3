//! Errors that end the process.

use std::{fmt::Display, io, net::SocketAddr, path::PathBuf};

use crate::cluster::join;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("failed to prepare the directory {dir}")]
    Directory { dir: PathBuf, source: io::Error },
    #[error("another orchestrator runs in {dir}")]
    Locked { dir: PathBuf },
    #[error("failed to listen on {address}: is the port taken?")]
    Listen { address: SocketAddr, source: io::Error },
    #[error("no certificate to show, which --access both and strict need")]
    Credentials { source: auth::credentials::Error },
    #[error("failed to open the object storage {url}")]
    Storage { url: String, source: store::Error },
    #[error(transparent)]
    Join(#[from] join::Error),
    #[error("failed to open the log in {dir}")]
    Log { dir: PathBuf, source: io::Error },
    #[error("failed to open the snapshots in {dir}")]
    Snapshots { dir: PathBuf, source: io::Error },
    #[error("raft cannot run with this configuration")]
    RaftConfig { source: openraft::ConfigError },
    /// A fatal error. The process exits, and all acknowledged entries are on disk for the restart.
    #[error("raft has stopped: {reason}")]
    Raft { reason: String },
    #[error("failed to found the cluster: {reason}")]
    Bootstrap { reason: String },
    #[error("the service on {address} has stopped")]
    Serve { address: SocketAddr, source: tonic::transport::Error },
    #[error("a background task ended: {reason}")]
    Task { reason: String },
}

impl Error {
    /// Wraps a fatal Raft error.
    pub(super) fn raft(reason: impl Display) -> Self {
        Self::Raft { reason: reason.to_string() }
    }
}
