//! Takes scheduled and on-demand backups, prunes old ones, and tracks the last result.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use jiff::Timestamp;
use protocol::v1;
use scheduling::{AuditAction, State};
use telemetry::chain;
use tokio::time::Instant;
use types::Lock as _;

use crate::{
    audit::AuditLog,
    backup::{
        Backup, BackupLocation, Error,
        file::{self, Header},
    },
    cluster::Replica,
    config::{BackupSchedule, Config},
    jobs::{Failure, Pass},
    low_priority::spawn_low_priority,
    metrics::Metrics,
    storage::Storage,
};

/// The call name that the audit log records when old backups are deleted.
pub(crate) const AUDIT_CALL: &str = "Cluster/Backup";
/// Retry delay after a failed backup. Recovers quickly without overloading storage that is down.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// Memory for writing a backup, per byte of the previous one. It covers the encoded state before its compression.
const BYTES_PER_STORED_BYTE: usize = 5;

#[derive(Clone, Debug)]
pub(crate) struct LastBackup {
    pub(crate) outcome: Result<Backup, String>,
    pub(crate) ended_at_ms: u64,
}

impl LastBackup {
    pub(crate) fn to_wire(&self) -> v1::BackupState {
        let (backup, error) = match &self.outcome {
            Ok(backup) => (Some(backup.to_wire()), String::new()),
            Err(error) => (None, error.clone()),
        };
        v1::BackupState { backup, error, ended_at_ms: self.ended_at_ms }
    }
}

/// The time and the amount of appended log bytes at which the next scheduled backup is due.
pub(crate) struct NextBackup {
    at: Instant,
    log_bytes: u64,
}

/// Runs one backup at a time, and stores the result of the last backup.
pub(crate) struct BackupRunner {
    replica: Arc<Replica>,
    storage: Arc<Storage>,
    audit: Arc<AuditLog>,
    metrics: Arc<Metrics>,
    /// Location for requests that specify no URL.
    pub(crate) default_url: Option<String>,
    home_tenant: String,
    running: tokio::sync::Mutex<()>,
    last: Mutex<Option<LastBackup>>,
    /// Whether the next scheduled backup is due regardless of its interval.
    is_urgent: AtomicBool,
}

impl BackupRunner {
    pub(crate) fn new(
        replica: Arc<Replica>,
        storage: Arc<Storage>,
        audit: Arc<AuditLog>,
        metrics: Arc<Metrics>,
        config: &Config,
    ) -> Self {
        Self {
            replica,
            storage,
            audit,
            metrics,
            default_url: config.backup_default_url.clone(),
            home_tenant: config.home_tenant.clone(),
            running: tokio::sync::Mutex::default(),
            last: Mutex::default(),
            is_urgent: AtomicBool::new(false),
        }
    }

    /// Backs up the current state, then deletes all but the newest `keep` backups of this cluster (0 keeps all).
    /// Returns the backup and the URLs of the deleted backups. The audit log records the deletions under the given
    /// `action`.
    pub(crate) async fn back_up(
        &self,
        url: &str,
        keep: u32,
        action: AuditAction,
    ) -> Result<(Backup, Vec<String>), Error> {
        self.run(url, keep, action, &mut Pass::default()).await
    }

    async fn run(
        &self,
        url: &str,
        keep: u32,
        action: AuditAction,
        pass: &mut Pass,
    ) -> Result<(Backup, Vec<String>), Error> {
        let _running = self.running.lock().await;
        let result = self.write_backup(url, keep, action, pass).await;
        match &result {
            Ok((backup, _)) => self.metrics.record_backup(backup.taken_at, backup.bytes),
            Err(_) => self.metrics.record_failed_backup(),
        }
        self.record(result.as_ref().map(|(backup, _)| backup.clone()).map_err(|error| chain(error)));
        result
    }

    async fn write_backup(
        &self,
        url: &str,
        keep: u32,
        action: AuditAction,
        pass: &mut Pass,
    ) -> Result<(Backup, Vec<String>), Error> {
        if self.storage.store.prefix_of(url).is_some() {
            self.storage.check().await.map_err(|source| Error::Storage { url: url.to_owned(), source })?;
        }
        // A restore needs the marker, which a new cluster may not have written yet. An outage must not stop backups.
        drop(self.storage.await_adoption().await);
        let location = BackupLocation::open(url)?;
        let is_own = |backup: &Backup| backup.cluster_id == self.replica.identity.cluster_id;
        let mut backups: Vec<_> = location.list().await?.into_iter().filter(is_own).collect();
        let previous = backups.first().map_or(0, |newest| usize::try_from(newest.bytes).unwrap_or(usize::MAX));
        let _charge =
            service::budget::process().background().charge(previous.saturating_mul(BYTES_PER_STORED_BYTE)).await;
        let (last_applied, state) = self.replica.view.clone_state_with_id();
        let (index, term) = last_applied.map_or((0, 0), |id| (id.index, id.leader_id.term));
        let newest = match backups.first() {
            Some(newest) if is_up_to_date(newest.index, index, &state) => newest.clone(),
            // A backup with a lower index would never be selected for a restore, and would be pruned first.
            Some(newest) if newest.index > index => {
                return Err(Error::Behind { url: newest.url.clone(), cluster_id: newest.cluster_id.clone() });
            }
            _ => {
                // Garbage collection keeps the segments that existed at the time of this mark.
                let mark = store::keys::backup_mark(&self.replica.identity.cluster_id, index);
                if let Err(error) = self.storage.store.put(&mark, Vec::new().into()).await {
                    tracing::warn!(%error, "failed to record the backup in the object storage");
                    pass.fail(error);
                }
                let taken_at = self.now();
                let header = Header {
                    format: Header::format(),
                    cluster_id: self.replica.identity.cluster_id.clone(),
                    node_id: self.replica.identity.node_id,
                    address: self.replica.advertise.clone(),
                    index,
                    term,
                    taken_at: taken_at.to_string(),
                    program_version: telemetry::build_info().to_owned(),
                    storage_url: self.storage.store.url().to_owned(),
                    records_revocations: true,
                    home_tenant: Some(self.home_tenant.clone()),
                };
                let packed = spawn_low_priority(move || file::pack(&header, &state)).await;
                let packed = packed.map_err(|source| Error::Pack { source })?;
                let backup = location.put(&self.replica.identity.cluster_id, index, taken_at, packed).await?;
                tracing::info!(url = backup.url, index, bytes = backup.bytes, "backup written");
                backups.insert(0, backup.clone());
                backup
            }
        };
        let surplus = if keep == 0 { Vec::new() } else { backups.split_off(backups.len().min(keep as usize)) };
        let (mut removed, mut result) = (Vec::new(), Ok(()));
        for backup in surplus.iter().rev() {
            result = location.remove(backup).await;
            if result.is_err() {
                break;
            }
            removed.push(backup);
        }
        if !removed.is_empty() {
            let names: Vec<_> = removed.iter().map(|backup| backup.name()).collect();
            let change = format!("deleted backups ({}) to keep {keep}: {}", names.len(), names.join(", "));
            self.audit.record_eventually(action.about_cluster(url).with_change(change)).await;
        }
        result?;
        let removed = removed.into_iter().map(|backup| backup.url.clone()).collect();
        Ok((newest, removed))
    }

    /// Returns the cluster time, or this machine's time on a member that has not learned it.
    fn now(&self) -> Timestamp {
        let time =
            self.replica.view.clock().now().and_then(|now| Timestamp::from_millisecond(now.0.cast_signed()).ok());
        time.unwrap_or_else(Timestamp::now)
    }

    /// Makes the next scheduled backup due now. Has no effect without a schedule.
    pub(crate) fn back_up_soon(&self) {
        self.is_urgent.store(true, Ordering::Relaxed);
    }

    pub(crate) fn last(&self) -> Option<LastBackup> {
        self.last.locked().clone()
    }

    fn record(&self, outcome: Result<Backup, String>) {
        let ended_at_ms = service::clock::unix_millis();
        *self.last.locked() = Some(LastBackup { outcome, ended_at_ms });
    }

    /// Takes a scheduled backup if it is due. Leader only.
    ///
    /// A backup is due when the interval elapses or the log has grown enough. The interval counts from the newest
    /// backup, even if a previous leader wrote that backup.
    pub(crate) async fn step(
        &self,
        schedule: BackupSchedule,
        next: &mut Option<NextBackup>,
        pass: &mut Pass,
    ) -> Result<(), Failure> {
        let BackupSchedule { url, interval: period, log_bytes, keep } = schedule;
        let bytes = self.replica.log.appended_bytes();
        let after = |delay| NextBackup { at: Instant::now() + delay, log_bytes: bytes.saturating_add(log_bytes) };
        let next = match next {
            Some(next) => next,
            None => next.insert(after(self.until_due(&url, period).await)),
        };
        if !self.is_urgent.swap(false, Ordering::Relaxed) && Instant::now() < next.at && bytes < next.log_bytes {
            pass.defer();
            return Ok(());
        }
        let result = self.run(&url, keep, AuditAction::automatic(AUDIT_CALL), pass).await;
        *next = after(if result.is_ok() { period } else { retry_delay(period, self.until_due(&url, period).await) });
        result.map(drop).map_err(|error| chain(&error).into())
    }

    /// Returns the time until the next backup is due, based on the age of this cluster's newest backup.
    async fn until_due(&self, url: &str, period: Duration) -> Duration {
        let listed = match BackupLocation::open(url) {
            Ok(location) => location.list().await,
            Err(error) => Err(error),
        };
        let backups = listed.unwrap_or_default(); // the following backup attempt reports the error
        let newest = backups.iter().find(|backup| backup.cluster_id == self.replica.identity.cluster_id);
        let age = newest.and_then(|backup| Duration::try_from(self.now().duration_since(backup.taken_at)).ok());
        age.map_or(Duration::ZERO, |age| period.saturating_sub(age))
    }
}

/// Returns whether the backup taken at log index `backed_up` is still current at `index`.
///
/// Ignores the audit record that a backup writes when it prunes older ones. Otherwise each backup would trigger the
/// next, and an idle cluster would replace all its backups with copies of the same state.
fn is_up_to_date(backed_up: u64, index: u64, state: &State) -> bool {
    let is_pruning = || state.audit_after(backed_up).map(|record| record.action.call.as_str()).eq([AUDIT_CALL]);
    index == backed_up || (index.checked_sub(backed_up) == Some(1) && is_pruning())
}

/// Returns the retry delay after a failed backup.
///
/// If the backup was written but pruning failed, the delay lasts until the next regular backup. Retrying sooner would
/// probably fail again.
fn retry_delay(period: Duration, until_next: Duration) -> Duration {
    until_next.max(period.min(RETRY_DELAY))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pruning_failure_does_not_repeat_the_backup() {
        let hour = Duration::from_secs(3600);
        assert_eq!(retry_delay(hour, hour), hour);
        assert_eq!(retry_delay(hour, Duration::ZERO), RETRY_DELAY, "there is no backup, or the storage is down");
        assert_eq!(retry_delay(Duration::from_secs(1), Duration::ZERO), Duration::from_secs(1));
    }
}
