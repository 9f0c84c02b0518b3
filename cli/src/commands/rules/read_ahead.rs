//! Downloads the version that a push replaces, while the main thread checks the new rules.

use std::thread;

use client::Cluster;
use futures::channel::oneshot;
use protocol::v1;
use tokio::runtime::Builder;
use types::{Name, RulesetArtifact};

use super::changes::read_version;
use crate::signals;

/// Size of the sources below which a download takes less time than a second connection.
const MIN_BYTES: u64 = 256 << 10;

/// The download of a ruleset's version. Nothing waits for one that is dropped; it ends with the process.
pub(super) struct ReadAhead {
    version: v1::VersionRef,
    artifact: oneshot::Receiver<RulesetArtifact>,
}

impl ReadAhead {
    /// Starts to download the current version of `ruleset`. Returns `None` if that would not help, or is not possible.
    pub(super) fn start(cluster: &Cluster, name: &Name, ruleset: &v1::Ruleset) -> Option<Self> {
        let current = ruleset.versions.last()?;
        // A port forward would end with the thread that restarted it.
        if current.source_bytes < MIN_BYTES || cluster.dialer().has_tunnel() {
            return None;
        }
        let version = current.version.clone()?;
        let number = version.number;
        // The check blocks the runtime that drives the connections of `cluster`.
        let cluster = cluster.reconnected().with_notice_handler(|_| {});
        let name = name.clone();
        let (sender, artifact) = oneshot::channel();
        let download = move || {
            signals::block_in_current_thread();
            // After a failure, the caller reads the version itself and reports the error.
            if let Ok(runtime) = Builder::new_current_thread().enable_all().build()
                && let Ok((_, artifact)) = runtime.block_on(read_version(&cluster, &name, Some(number)))
            {
                drop(sender.send(artifact));
            }
        };
        thread::Builder::new().spawn(download).ok()?;
        Some(Self { version, artifact })
    }

    /// Returns whether the downloaded version is still the current one of `ruleset`.
    pub(super) fn is_current(&self, ruleset: &v1::Ruleset) -> bool {
        ruleset.versions.last().is_some_and(|current| current.version.as_ref() == Some(&self.version))
    }

    /// Returns the version if it has arrived.
    pub(super) fn try_take(&mut self) -> Option<RulesetArtifact> {
        self.artifact.try_recv().ok().flatten()
    }

    /// Waits for the version. Returns `None` if the download has failed.
    pub(super) async fn finish(self) -> Option<RulesetArtifact> {
        self.artifact.await.ok()
    }
}
