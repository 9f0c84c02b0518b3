//! Observed state of a dataset's servers, as plain values.

use std::collections::BTreeSet;

use crd::Baseline;
use jiff::Timestamp;
use kv_admin::Desired;

/// One server pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Server {
    pub(crate) pod: String,
    /// UID of the pod, or `None` if the pod does not exist.
    pub(crate) uid: Option<String>,
    /// Shard that the server holds.
    pub(crate) shard: u16,
    /// Whether Kubernetes reports the pod as ready.
    pub(crate) ready: bool,
    /// Whether the pod is being evicted, drained or replaced.
    pub(crate) terminating: bool,
    pub(crate) restarts: i32,
    /// Number of container restarts that were probably caused by a node reboot. At most one restart is counted per
    /// container.
    pub(crate) node_reboots: i32,
    /// Status that the server reports, or `None` if it does not respond.
    pub(crate) report: Option<ServerReport>,
}

/// Status that a server reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ServerReport {
    pub(crate) serving: Option<String>,
    /// Dataset version that the server has opened and warmed up, and can switch to immediately.
    pub(crate) prepared: Option<String>,
    /// Whether the server serves only the dataset version that the operator assigns. This is false for servers from
    /// older Dragnet releases. Those servers use the version announced in object storage until they receive a switch
    /// request.
    pub(crate) accepts_assignments: bool,
    /// The version assignment that the server has accepted from the operator. Applies only if `accepts_assignments` is
    /// true.
    pub(crate) desired: Option<Desired>,
    /// Whether the server is verifying or opening a version that is on its disk.
    pub(crate) is_opening: bool,
    /// Dataset version that the server was last asked to switch to. Applies only if `accepts_assignments` is false.
    pub(crate) requested: Option<String>,
    /// Description of the server's current activity.
    pub(crate) state: String,
    pub(crate) keys: i64,
    /// Total size of keys and values. Older servers do not report it.
    pub(crate) bytes: Option<i64>,
    /// Time at which the served version was built.
    pub(crate) built_at: Option<Timestamp>,
    /// Revision number of the announcement, the record in object storage that names the current dataset version. A
    /// recreated announcement gets a new `lineage` and restarts its numbering, so compare epochs only within one
    /// lineage.
    pub(crate) epoch: u64,
    pub(crate) lineage: Option<String>,
    /// Time at which the server last read the announced dataset version from object storage.
    pub(crate) read_at_ms: Option<u64>,
    /// Version that is announced in object storage.
    pub(crate) announced: Option<String>,
    /// Version that is pinned in object storage.
    pub(crate) pinned: Option<String>,
    /// Versions that are marked bad in object storage.
    pub(crate) bad: BTreeSet<String>,
    pub(crate) last_error: Option<VersionError>,
    /// Number of requests since the server started.
    pub(crate) requests: i64,
    /// Number of failed reads since the server started.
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

/// Returns the server report that contains the latest announcement. An announcement is the record in object storage
/// that names the current dataset version.
///
/// Reports can differ because servers poll at different times. The latest announcement may name an older version, for
/// example after a rollback.
pub(crate) fn latest_announcement(servers: &[Server]) -> Option<&ServerReport> {
    let reports =
        servers.iter().filter_map(|server| server.report.as_ref()).filter(|report| report.selected().is_some());
    let lineage = &reports.clone().max_by_key(|report| report.read_at_ms)?.lineage;
    reports.filter(|report| report.lineage == *lineage).max_by_key(|report| report.epoch)
}

impl ServerReport {
    /// Returns the dataset version that is pinned in object storage. Without a pin, returns the announced version
    /// unless that version is marked bad.
    pub(crate) fn selected(&self) -> Option<&str> {
        self.pinned.as_deref().or(self.announced.as_deref().filter(|version| !self.bad.contains(*version)))
    }
}

impl Server {
    pub(crate) fn accepts_assignments(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.accepts_assignments)
    }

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
