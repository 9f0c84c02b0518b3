//! Schedules backups by interval and by log growth. The Raft leader writes the backups.
//!
//! ```text
//! reconcile ──due?──► the leader writes ──► done or failed ──next reconcile──► status.backup
//! ```
//!
//! A backup of a large state takes minutes, so it runs in the background while reconciles continue.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

use crd::{Backup, BackupStatus};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use protocol::dialer::Dialer;
use tokio::task::JoinSet;
use types::Lock as _;

use super::{
    member_client::{MemberClient, StoredBackup},
    observe::host,
    observed::{MemberReport, Observed},
};
use crate::{
    fail_point,
    runtime::{Context, Error, pods::KEY_REFRESH_HINT},
};

/// Retry delay after a failed backup.
const RETRY_DELAY: SignedDuration = SignedDuration::from_secs(60);
/// Annotation that triggers a backup whenever its value changes.
pub(crate) const BACKUP: &str = "dragnet.dev/backup";
/// Suffix of a backup's URL. A URL without this suffix refers to a directory of backups.
const SUFFIX: &str = ".backup";

/// Backups in progress, at most one per Orchestrator, by namespace and name.
#[derive(Default)]
pub(crate) struct RunningBackups(Mutex<BTreeMap<(String, String), BackupState>>);

#[derive(Default)]
struct BackupState {
    /// UID of the Orchestrator, which distinguishes it from a deleted resource with the same name.
    uid: Option<String>,
    /// The task that waits for the leader to write the backup. If the task is dropped, the leader still completes the
    /// backup.
    writing: JoinSet<Result<BackupStatus, Error>>,
    failed_at: Option<Timestamp>,
    baseline: Option<LogPosition>,
    /// Log position at the start of the running backup.
    started_at: Option<LogPosition>,
}

/// A position in a leader's Raft log, from which log growth is measured to decide when a backup is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LogPosition {
    node_id: u64,
    log_bytes: u64,
}

impl BackupState {
    /// Records the end of a backup attempt.
    ///
    /// Raft log growth is measured from the last successful backup, so a backup triggered by growth stays due after a
    /// failure.
    fn finish(&mut self, is_written: bool, now: Timestamp) {
        self.failed_at = (!is_written).then_some(now);
        let started = self.started_at.take();
        if is_written {
            self.baseline = started;
        }
    }
}

impl RunningBackups {
    pub(crate) fn remove(&self, key: &(String, String)) {
        self.0.locked().remove(key);
    }

    /// Starts a backup if one is due. Returns the backup status and whether a backup is running.
    pub(crate) fn poll(
        &self,
        ctx: &Context,
        dialer: &Dialer,
        key: &(String, String),
        observed: &Observed,
    ) -> (Option<BackupStatus>, bool) {
        let mut running = self.0.locked();
        let orchestrator = &observed.resource;
        let Some(spec) = &orchestrator.spec.backup else {
            running.remove(key);
            return (None, false);
        };
        let state = running.entry(key.clone()).or_default();
        if state.uid != orchestrator.uid() {
            *state = BackupState { uid: orchestrator.uid(), ..BackupState::default() };
        }
        let before = orchestrator.status.as_ref().and_then(|status| status.backup.clone());
        let before = before.filter(|before| is_for_url(before, &spec.url));
        if let Some(ended) = state.writing.try_join_next() {
            let ended = ended.unwrap_or_else(|error| Err(Error::Other(format!("the backup was not written: {error}"))));
            let writer = state.started_at.map(|position| position.node_id);
            state.finish(ended.is_ok(), observed.now);
            // A change of the leader interrupts a backup. The next leader repeats it.
            if ended.is_err() && writer != observed.leader().map(|(_, leader)| leader.node_id) {
                return (before, false);
            }
            return (Some(ended.unwrap_or_else(|error| failed(spec, before, &error))), false);
        }
        if !state.writing.is_empty() {
            return (before, true);
        }
        let cluster_id = orchestrator.status.as_ref().and_then(|status| status.cluster_id.clone());
        let (Some((leader_ordinal, leader)), Some(cluster_id), Ok(interval)) =
            (observed.leader(), cluster_id, spec.interval.duration())
        else {
            return (before, false);
        };
        let interval = SignedDuration::try_from(interval).unwrap_or(SignedDuration::MAX);
        let baseline = growth_baseline(state.baseline, leader);
        state.baseline = Some(baseline);
        let grown = leader.log_bytes - baseline.log_bytes >= spec.log_mib.unsigned_abs() << 20;
        // Both log growth and a changed annotation force a new backup, even if a recent one exists.
        let trigger = orchestrator.annotations().get(BACKUP).cloned();
        let done = before.as_ref().and_then(|before| before.asked.clone());
        let forced = grown || (trigger.is_some() && trigger != done);
        if !is_due(before.as_ref(), interval, forced, state.failed_at, observed.now) {
            return (before, false);
        }
        let Some(host) = host(ctx, orchestrator, leader_ordinal) else { return (before, false) };
        state.started_at = Some(LogPosition { log_bytes: leader.log_bytes, ..baseline });
        let trigger = trigger.or(done);
        let request =
            BackupRequest { spec: spec.clone(), cluster_id, interval, forced, trigger, started_at: observed.now };
        let (reported, dialer) = (before.clone(), dialer.clone());
        state.writing.spawn(async move { write(MemberClient::new(&host, &dialer)?, request, reported).await });
        (before, true)
    }
}

/// Returns whether the status describes backups at `url`. Backups at a previous URL do not count.
fn is_for_url(reported: &BackupStatus, url: &str) -> bool {
    reported.last_url.as_deref().is_none_or(|last| directory(last) == url.trim_end_matches('/'))
}

fn failed(spec: &Backup, before: Option<BackupStatus>, error: &Error) -> BackupStatus {
    let credentials =
        if spec.credentials.is_some() { "spec.backup.credentials" } else { "the credentials of spec.storage" };
    let message = format!("{}; check spec.backup.url and {credentials}; {KEY_REFRESH_HINT}", error.message());
    BackupStatus { error: Some(message), ..before.unwrap_or_default() }
}

/// Returns the Raft log position from which growth counts towards the next backup. This is `baseline`, or the current
/// position if the leader has changed or restarted.
fn growth_baseline(baseline: Option<LogPosition>, leader: &MemberReport) -> LogPosition {
    let now = LogPosition { node_id: leader.node_id, log_bytes: leader.log_bytes };
    baseline.filter(|baseline| baseline.node_id == now.node_id && baseline.log_bytes <= now.log_bytes).unwrap_or(now)
}

/// Returns whether a backup is due. If `forced` is set, the age of the last backup is ignored. A backup can be forced
/// by log growth or by a user.
fn is_due(
    before: Option<&BackupStatus>,
    interval: SignedDuration,
    forced: bool,
    failed_at: Option<Timestamp>,
    now: Timestamp,
) -> bool {
    if failed_at.is_some_and(|at| now.duration_since(at) < RETRY_DELAY.min(interval)) {
        return false;
    }
    let last = before.and_then(|backup| backup.last_time.as_ref());
    // If the last backup's time is in the future, a clock was wrong, so treat a backup as due.
    forced || last.is_none_or(|last| last.0 > now || now.duration_since(last.0) >= interval)
}

struct BackupRequest {
    spec: Backup,
    cluster_id: String,
    interval: SignedDuration,
    forced: bool,
    /// The latest value of the annotation that requests a backup, even if it has since been removed. Saved in the
    /// status so that the same request is not handled twice.
    trigger: Option<String>,
    started_at: Timestamp,
}

async fn write(
    mut leader: MemberClient,
    request: BackupRequest,
    before: Option<BackupStatus>,
) -> Result<BackupStatus, Error> {
    let BackupRequest { spec, cluster_id, interval, forced, trigger, started_at } = request;
    // Ignore a listing error and attempt the backup anyway. The write will fail too, and the leader then counts the
    // failure and reports the reason.
    let stored = leader.list_backups(&spec.url).await.unwrap_or_default();
    let unrecorded = unrecorded_backup(before.as_ref(), &stored, &cluster_id, interval, started_at).filter(|_| !forced);
    if let Some(taken_at) = unrecorded {
        return Ok(BackupStatus { asked: trigger, ..summary(&stored, &cluster_id, taken_at) });
    }
    leader.backup(&spec.url, spec.keep.unsigned_abs()).await?;
    fail_point::hit(fail_point::AFTER_BACKUP);
    Ok(BackupStatus { asked: trigger, ..summary(&leader.list_backups(&spec.url).await?, &cluster_id, started_at) })
}

/// Finds a backup that is missing from the status because the operator stopped before recording it, so that the backup
/// is not repeated.
///
/// Returns its time on the leader's clock. Considers only the newest backup, and only if it is less than `interval`
/// old.
fn unrecorded_backup(
    before: Option<&BackupStatus>,
    stored: &[StoredBackup],
    cluster_id: &str,
    interval: SignedDuration,
    now: Timestamp,
) -> Option<Timestamp> {
    let reported = before.and_then(|before| before.last_url.as_deref());
    let newest = stored.iter().find(|backup| backup.cluster_id == cluster_id)?;
    let taken_at = Timestamp::from_millisecond(i64::try_from(newest.taken_at_ms).ok()?).ok()?;
    let is_new = reported != Some(newest.url.as_str()) && now.duration_since(taken_at).abs() < interval;
    is_new.then_some(taken_at.min(now))
}

/// Builds the backup status.
///
/// `until` is the time at which the newest backup was known to be up to date. The backup itself may be older, because
/// backups are skipped while the state is unchanged.
fn summary(stored: &[StoredBackup], cluster_id: &str, until: Timestamp) -> BackupStatus {
    let own: Vec<&StoredBackup> = stored.iter().filter(|backup| backup.cluster_id == cluster_id).collect();
    let newest = own.first();
    BackupStatus {
        last_url: newest.map(|backup| backup.url.clone()),
        last_time: Some(Time(until)),
        last_index: newest.and_then(|backup| i64::try_from(backup.index).ok()),
        kept: i32::try_from(own.len()).unwrap_or(i32::MAX),
        error: None,
        asked: None,
    }
}

/// Returns the backup directory for `url`, which may name either that directory or a backup in it.
pub(crate) fn directory(url: &str) -> &str {
    match url.rsplit_once('/') {
        Some((dir, name)) if name.ends_with(SUFFIX) => dir,
        _directory => url,
    }
}

/// Selects the backup that `url` refers to from `stored`, which is sorted newest first.
///
/// If `url` is a directory, selects the newest backup of the cluster with the ID `cluster`. The ID may be omitted if
/// all backups belong to one cluster. Returns a message if there is no match or the choice is ambiguous.
pub(crate) fn select<'a>(
    stored: &'a [StoredBackup],
    url: &str,
    cluster: Option<&str>,
) -> Result<&'a StoredBackup, String> {
    /// Maximum number of clusters to list in a message.
    const MAX_LISTED_CLUSTERS: usize = 8;
    fn name(url: &str) -> &str {
        url.rsplit('/').next().unwrap_or_default()
    }
    if url.ends_with(SUFFIX) {
        let found = stored.iter().find(|backup| name(&backup.url) == name(url));
        return found.ok_or_else(|| format!("there is no backup {url}"));
    }
    let clusters: BTreeSet<&str> = stored.iter().map(|backup| backup.cluster_id.as_str()).collect();
    let named = clusters.iter().take(MAX_LISTED_CLUSTERS).copied().collect::<Vec<_>>().join(", ");
    let cluster = match (cluster, clusters.first().copied()) {
        (_, None) => return Err(format!("there is no backup at {url}")),
        (Some(cluster), _) => cluster,
        (None, Some(only)) if clusters.len() == 1 => only,
        (None, Some(_)) => {
            return Err(format!(
                "{url} has backups of several clusters ({named}); select one with spec.bootstrap.recovery.clusterId"
            ));
        }
    };
    let newest = stored.iter().find(|backup| backup.cluster_id == cluster);
    newest.ok_or_else(|| format!("there is no backup of cluster {cluster} at {url}, only of {named}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::{Router, body::Body, http::Uri};
    use tokio::net::TcpListener;
    use tonic::{
        Status,
        service::Routes,
        transport::{Server, server::TcpIncoming},
    };

    use super::*;

    #[tokio::test]
    async fn backup_is_attempted_even_if_listing_fails() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let leader = MemberClient::at(&listener.local_addr().unwrap().to_string(), &Dialer::default()).unwrap();
        let trigger = Arc::<Mutex<Vec<String>>>::default();
        let calls = Arc::clone(&trigger);
        let reject = move |call: Uri| {
            calls.lock().unwrap().push(call.path().rsplit('/').next().unwrap().to_owned());
            std::future::ready(Status::permission_denied("no such keys").into_http::<Body>())
        };
        let served = Server::builder().add_routes(Routes::from(Router::new().fallback(reject)));
        let mut serving = JoinSet::new();
        serving.spawn(served.serve_with_incoming(TcpIncoming::from(listener)));

        let request = BackupRequest {
            spec: serde_json::from_value(serde_json::json!({ "url": "s3://b/x" })).unwrap(),
            cluster_id: "x".to_owned(),
            interval: SignedDuration::from_hours(1),
            forced: false,
            trigger: None,
            started_at: at(0),
        };
        let failed = write(leader, request, None).await.unwrap_err();
        assert!(failed.message().contains("no such keys"), "{failed}");
        assert_eq!(*trigger.lock().unwrap(), ["ListBackups", "Backup"]);
    }

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn last(second: i64) -> BackupStatus {
        BackupStatus { last_time: Some(Time(at(second))), ..BackupStatus::default() }
    }

    fn status_for(backup: &StoredBackup) -> BackupStatus {
        BackupStatus { last_url: Some(backup.url.clone()), ..BackupStatus::default() }
    }

    fn stored(cluster_id: &str, second: u64) -> StoredBackup {
        let url = format!("s3://b/x/{second}-{cluster_id}-7.backup");
        StoredBackup { url, cluster_id: cluster_id.to_owned(), index: second, taken_at_ms: second * 1000 }
    }

    #[test]
    fn backup_is_due_by_interval_or_log_growth() {
        let hour = SignedDuration::from_hours(1);
        assert!(is_due(None, hour, false, None, at(0)));
        assert!(!is_due(Some(&last(0)), hour, false, None, at(3599)));
        assert!(is_due(Some(&last(0)), hour, false, None, at(3600)));
        assert!(is_due(Some(&last(0)), hour, true, None, at(1)));
    }

    #[test]
    fn log_growth_resets_with_the_leader() {
        let leader = |node_id, log_bytes| MemberReport { node_id, log_bytes, ..MemberReport::default() };
        let baseline = growth_baseline(None, &leader(1, 500));
        assert_eq!(
            baseline,
            LogPosition { node_id: 1, log_bytes: 500 },
            "growth is measured from the first observation"
        );
        assert_eq!(growth_baseline(Some(baseline), &leader(1, 900)), baseline);
        assert_eq!(growth_baseline(Some(baseline), &leader(2, 9000)), LogPosition { node_id: 2, log_bytes: 9000 });
        assert_eq!(
            growth_baseline(Some(baseline), &leader(1, 10)),
            LogPosition { node_id: 1, log_bytes: 10 },
            "the leader restarted"
        );
    }

    #[test]
    fn failed_backup_keeps_the_growth_baseline() {
        let [small, large] = [10, 900].map(|log_bytes| Some(LogPosition { node_id: 1, log_bytes }));
        let mut state = BackupState { baseline: small, started_at: large, ..BackupState::default() };
        state.finish(false, at(7));
        assert_eq!((state.baseline, state.failed_at), (small, Some(at(7))));
        state.started_at = large;
        state.finish(true, at(70));
        assert_eq!((state.baseline, state.failed_at), (large, None));
    }

    #[test]
    fn clock_skew_does_not_suppress_backups() {
        let hour = SignedDuration::from_hours(1);
        assert!(is_due(Some(&last(1_000_000)), hour, false, None, at(0)));
        let unrecorded = |before: Option<BackupStatus>, newest: u64, now| {
            unrecorded_backup(before.as_ref(), &[stored("x", newest), stored("x", 1)], "x", hour, at(now))
        };
        assert_eq!(
            unrecorded(Some(status_for(&stored("x", 1))), 10, 20),
            Some(at(10)),
            "the backup was written but not recorded"
        );
        assert_eq!(unrecorded(None, 30, 20), Some(at(20)), "the leader's clock is ahead");
        assert_eq!(
            unrecorded(Some(status_for(&stored("x", 9000))), 9000, 3600),
            None,
            "a recorded backup is ignored regardless of its time"
        );
        assert_eq!(unrecorded(None, 2, 3700), None, "the backup is older than the interval");
    }

    #[test]
    fn failed_backup_is_retried_after_a_minute() {
        let hour = SignedDuration::from_hours(1);
        for forced in [false, true] {
            assert!(!is_due(Some(&last(0)), hour, forced, Some(at(4000)), at(4059)));
            assert!(is_due(Some(&last(0)), hour, forced, Some(at(4000)), at(4060)));
        }
    }

    #[test]
    fn backups_of_other_clusters_are_ignored() {
        let hour = SignedDuration::from_hours(1);
        let both = [stored("theirs", 5000), stored("ours", 1000), stored("theirs", 900), stored("ours", 800)];
        assert_eq!(
            unrecorded_backup(None, &both, "ours", hour, at(5001)),
            None,
            "only the other cluster has a recent backup"
        );
        let reported = summary(&both, "ours", at(5001));
        assert_eq!((reported.last_url, reported.last_index, reported.kept), (Some(both[1].url.clone()), Some(1000), 2));
        assert_eq!(summary(&both[..1], "ours", at(5001)).last_url, None);
    }

    #[test]
    fn backups_at_a_previous_url_are_ignored() {
        let before = status_for(&stored("x", 1));
        for (url, matches) in [("s3://b/x", true), ("s3://b/x/", true), ("s3://b/y", false), ("s3://b", false)] {
            assert_eq!(is_for_url(&before, url), matches, "{url}");
        }
        let failed = BackupStatus { error: Some("denied".to_owned()), ..BackupStatus::default() };
        assert!(is_for_url(&failed, "s3://b/y"), "the error is kept until the next attempt");
    }

    #[test]
    fn recovery_request_selects_one_backup_or_lists_the_choices() {
        let both = [stored("green", 30), stored("blue", 20), stored("blue", 10)];
        let selected = |stored: &[StoredBackup], url: &str, cluster: Option<&str>| {
            select(stored, url, cluster).map(|it| it.taken_at_ms / 1000)
        };
        let select_error =
            |stored: &[StoredBackup], url: &str, cluster: Option<&str>| selected(stored, url, cluster).unwrap_err();
        assert_eq!(selected(&both, "s3://b/x", Some("blue")), Ok(20), "the newest backup of the lost cluster");
        assert_eq!(selected(&both, &both[2].url, None), Ok(10));
        assert_eq!(selected(&both, &both[0].url, Some("blue")), Ok(30), "a full URL overrides the cluster ID");
        assert_eq!(selected(&both[1..], "s3://b/x/", None), Ok(20), "there is only one cluster");
        assert!(select_error(&both, "s3://b/x", None).contains("(blue, green)"));
        assert!(
            select_error(&both, "s3://b/x", Some("red")).contains("of cluster red at s3://b/x, only of blue, green")
        );
        assert!(select_error(&[], "s3://b/typo", Some("blue")).contains("no backup at s3://b/typo"));
        assert!(select_error(&both, "s3://b/x/5-blue-7.backup", None).contains("no backup s3://b/x/5-blue-7.backup"));
        assert_eq!(directory("s3://b/x/5-blue-7.backup"), "s3://b/x");
        assert_eq!((directory("s3://b/x"), directory("yes")), ("s3://b/x", "yes"));
    }
}
