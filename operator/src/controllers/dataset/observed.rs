//! Observed state of a dataset's servers, as plain values.

use std::collections::BTreeSet;

use crd::Baseline;

/// One server pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Server {
    pub(crate) pod: String,
    /// Shard that the server holds.
    pub(crate) shard: u16,
    /// Whether Kubernetes reports the pod as ready.
    pub(crate) ready: bool,
    /// Whether the pod is being evicted, drained or replaced.
    pub(crate) terminating: bool,
    pub(crate) restarts: i32,
    /// Number of restarts that a node reboot probably caused, at most one per container.
    pub(crate) node_reboots: i32,
    /// Status that the server reports, or `None` if it does not respond.
    pub(crate) report: Option<ServerReport>,
}

/// Status that a server reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ServerReport {
    pub(crate) serving: Option<String>,
    /// Version that is open and warmed up, so that a switch is immediate.
    pub(crate) prepared: Option<String>,
    /// Version that the server was asked to serve.
    pub(crate) requested: Option<String>,
    /// Description of the server's current activity.
    pub(crate) state: String,
    pub(crate) keys: i64,
    /// Total size of keys and values. Older servers do not report it.
    pub(crate) bytes: Option<i64>,
    /// Version that is announced in object storage.
    pub(crate) announced: Option<String>,
    /// Version that is pinned in object storage.
    pub(crate) pinned: Option<String>,
    /// Versions that are marked bad in object storage.
    pub(crate) bad: BTreeSet<String>,
    pub(crate) last_error: Option<VersionError>,
    /// Number of requests since the server started; `errors` counts failed reads.
    pub(crate) requests: i64,
    pub(crate) errors: i64,
}

/// A server's failure to prepare a version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct VersionError {
    pub(crate) version: Option<String>,
    /// Whether verification failed, so that a retry cannot help.
    pub(crate) is_permanent: bool,
    /// Whether the version does not exist.
    pub(crate) is_missing: bool,
    /// Whether object storage denied access or did not respond.
    pub(crate) is_storage_error: bool,
    pub(crate) text: String,
}

impl Server {
    pub(crate) fn serving(&self) -> Option<&str> {
        self.report.as_ref()?.serving.as_deref()
    }

    pub(crate) fn serves(&self, version: &str) -> bool {
        self.serving() == Some(version)
    }

    pub(crate) fn is_prepared(&self, version: &str) -> bool {
        self.serves(version) || self.report.as_ref().is_some_and(|report| report.prepared.as_deref() == Some(version))
    }

    /// Returns whether the server was already asked to serve the version and is preparing it. Asking again would
    /// restart the preparation.
    pub(crate) fn is_preparing(&self, version: &str) -> bool {
        let report = self.report.as_ref();
        report.is_some_and(|report| {
            report.requested.as_deref() == Some(version) && report.prepared.as_deref() != Some(version)
        })
    }

    pub(crate) fn baseline(&self) -> Baseline {
        let report = self.report.clone().unwrap_or_default();
        Baseline {
            ready: self.ready,
            keys: report.keys,
            restarts: self.restarts,
            requests: report.requests,
            errors: report.errors,
        }
    }
}
