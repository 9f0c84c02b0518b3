//! Estimates when a hunt will catch up and explains why it waits. Both are based on the leader's worker and backlog
//! statistics, so one request is enough. Live displays use [`crate::progress`] instead.

use std::{collections::BTreeMap, time::Duration};

use protocol::v1::{self, WorkClass};
use serde::Serialize;

use crate::{datasets::DatasetCheck, names, text::plural};

/// The cluster statistics from which the estimates are computed.
#[derive(Debug)]
pub struct EtaEstimator {
    /// Throughput of all workers over about the last minute.
    files_per_second: f64,
    workers: usize,
    /// The number of this tenant's files waiting for a worker, at each priority rank. Priorities apply only within a
    /// tenant.
    backlog: BTreeMap<u8, u64>,
    /// Number of files in the backlog of all other tenants. Always 0 if the caller may see only its own tenant.
    other_tenants_files: u64,
    /// The work class (scheduling priority) of each ruleset, by name.
    classes: BTreeMap<String, WorkClass>,
}

/// The estimated time until a hunt catches up, and the reason why it waits.
#[derive(Debug, PartialEq, Serialize)]
pub struct HuntEta {
    /// The reason for waiting, or `None` if the hunt is making progress.
    pub waits_because: Option<String>,
    /// Estimated seconds left if no other work arrives, at least 1. `None` if there is no basis for an estimate, for
    /// example because no files were scanned recently or the hunt's attempts are failing.
    pub done_in_s: Option<u64>,
    /// Number of segments whose last attempt failed, including transient failures.
    pub retrying_segments: u64,
    /// The last error that a worker reported for one of the segments that are being retried.
    pub last_error: Option<String>,
}

impl EtaEstimator {
    /// Creates an estimator from the leader's full status and the tenant's rulesets.
    pub fn new(tenant: &str, status: &v1::StatusResponse, rulesets: &[v1::Ruleset]) -> Self {
        let mut backlog = BTreeMap::new();
        for entry in status.backlog.iter().filter(|entry| entry.tenant == tenant) {
            *backlog.entry(class_rank(entry.class())).or_default() += entry.files;
        }
        let class = |ruleset: &v1::Ruleset| match ruleset.priority() {
            v1::RulesetPriority::Urgent => WorkClass::Urgent,
            v1::RulesetPriority::Background => WorkClass::Background,
            v1::RulesetPriority::Unspecified | v1::RulesetPriority::Sweep => WorkClass::Sweep,
        };
        let workers = || status.open_sessions.iter().filter(|it| it.tenant.is_empty() || it.tenant == tenant);
        Self {
            files_per_second: workers().map(|session| session.files_per_second).sum(),
            workers: workers().count(),
            backlog,
            other_tenants_files: status
                .backlog
                .iter()
                .filter(|entry| entry.tenant != tenant)
                .map(|entry| entry.files)
                .sum(),
            classes: rulesets.iter().map(|it| (names::key_name(it.key.as_ref()).to_owned(), class(it))).collect(),
        }
    }

    /// Returns the estimate for a hunt, or `None` if the hunt is not running or the listing of its corpus is failing.
    pub fn estimate(&self, hunt: &v1::Hunt) -> Option<HuntEta> {
        if hunt.state() != v1::HuntState::Running || !hunt.listing_error.is_empty() {
            return None;
        }
        let own_rank =
            class_rank(self.classes.get(names::key_name(hunt.ruleset.as_ref())).copied().unwrap_or(WorkClass::Sweep));
        let files_ahead: u64 = self.backlog.range(..own_rank).map(|(_, files)| files).sum();
        let same_rank_files = self.backlog.get(&own_rank).copied().unwrap_or_default();
        // Files that are being scanned are not in the backlog.
        let files = (files_ahead + same_rank_files).max(hunt.pending_files.saturating_sub(hunt.held_files));
        let share = hunt.worker_share.unwrap_or_else(|| self.assumed_share());
        let planned = crate::reads::waiting_reason(hunt);
        let check = DatasetCheck::from_hunt(hunt);
        let waits_because = match (self.workers, hunt.listed_once) {
            _ if planned.is_some() => planned.map(str::to_owned),
            (0, _) => Some("no worker is connected".to_owned()),
            _ if check.delay.is_some() && hunt.awaited_datasets.is_empty() => check.waiting_reason(),
            _ if hunt.needs_newer_workers => Some(outdated_workers(hunt).to_owned()),
            _ if !hunt.awaited_datasets.is_empty() => Some(match &hunt.awaited_datasets[..] {
                [dataset] => format!("dataset {dataset} is not served yet"),
                datasets => format!("datasets {} are not served yet", datasets.join(", ")),
            }),
            _ if hunt.retries.is_some() => Some("attempts failed".to_owned()),
            _ if hunt.pending_files == 0 && hunt.missing_files > 0 => Some(format!(
                "checking whether {} really gone",
                match hunt.missing_files {
                    1 => "1 missing file is".to_owned(),
                    files => format!("{} are", plural(files, "missing file")),
                }
            )),
            (_, false) if hunt.pending_files == 0 => Some("its files are being listed".to_owned()),
            _ if hunt.pending_files == 0 && check.unchecked_files > 0 => Some("checking dataset values".to_owned()),
            _ => queue_reasons(files_ahead, share),
        };
        let can_estimate = self.files_per_second > 0.0
            && hunt.listed_once
            && planned.is_none()
            && hunt.retries.is_none()
            && hunt.missing_files == 0
            // A check reads few files, so the throughput of scans does not predict it.
            && check.unchecked_files == 0
            && hunt.awaited_datasets.is_empty()
            && !hunt.needs_newer_workers;
        Some(HuntEta {
            waits_because,
            done_in_s: self.time_for(files, share).filter(|_| can_estimate).map(|remaining| remaining.as_secs().max(1)),
            retrying_segments: hunt.retries.as_ref().map_or(0, |retries| retries.segments),
            last_error: hunt.retries.as_ref().map(|retries| retries.last_error.clone()),
        })
    }

    /// Guesses the tenant's share of the workers. Used if the leader's release is too old to report the share.
    ///
    /// The guess is 50% if both this tenant and other tenants have a backlog, and otherwise 100%.
    fn assumed_share(&self) -> v1::WorkerShare {
        let contended = self.other_tenants_files > 0 && !self.backlog.is_empty();
        v1::WorkerShare { permille: if contended { 500 } else { 1_000 }, limited_to_jobs: 0, contended }
    }

    /// Estimates the time to scan the given number of files. Assumes that files of all tenants take equally long.
    fn time_for(&self, files: u64, share: v1::WorkerShare) -> Option<Duration> {
        // Total number of files, from all tenants, that the cluster scans before this tenant is done.
        let mut total_files = files as f64 * 1_000.0 / f64::from(share.permille);
        if share.contended && self.other_tenants_files > 0 {
            // The other tenants may finish first.
            total_files = total_files.min(files.saturating_add(self.other_tenants_files) as f64);
        }
        Duration::try_from_secs_f64(total_files / self.files_per_second).ok()
    }
}

/// Returns the reason why a hunt needs newer workers.
pub fn outdated_workers(hunt: &v1::Hunt) -> &'static str {
    if hunt.needs_conventions {
        "the workers are too old for THOR's conventions"
    } else if hunt.needs_yara_x {
        "the workers are too old to run YARA-X"
    } else if hunt.needs_dataset_values {
        "the workers are too old for known_bad and the checks of datasets"
    } else {
        "the workers are too old for the corpus's archives or datasets"
    }
}

/// Returns the reasons why a hunt is queued. `files_ahead` is the number of the tenant's files with a higher priority.
fn queue_reasons(files_ahead: u64, share: v1::WorkerShare) -> Option<String> {
    let jobs = plural(u64::from(share.limited_to_jobs), "job");
    let reasons = [
        (files_ahead > 0).then(|| "other files go first".to_owned()),
        (share.limited_to_jobs > 0).then(|| format!("the tenant is limited to {jobs} at a time")),
        share.contended.then(|| "other tenants share the workers".to_owned()),
    ];
    let reasons: Vec<String> = reasons.into_iter().flatten().collect();
    (!reasons.is_empty()).then(|| reasons.join(", "))
}

impl HuntEta {
    /// Formats the estimate, as in `about 2 min, other files go first`.
    pub fn text(&self) -> String {
        let remaining = self.done_in_s.map(format_rough);
        match (remaining, self.waits_because.as_deref()) {
            (Some(remaining), None) => remaining,
            (Some(remaining), Some(why)) => format!("{remaining}, {why}"),
            (None, Some(why)) => why.to_owned(),
            (None, None) => "not known yet".to_owned(),
        }
    }
}

/// Formats an estimate coarsely, because new work arrives and throughput varies.
fn format_rough(seconds: u64) -> String {
    match seconds {
        0..60 => "less than a minute".to_owned(),
        60..7_200 => format!("about {} min", seconds.div_ceil(60)),
        7_200..172_800 => format!("about {} h", seconds.div_ceil(3_600)),
        _ => format!("about {} days", seconds.div_ceil(86_400)),
    }
}

/// Returns the scheduling rank of a work class. Lower ranks are assigned first.
fn class_rank(class: WorkClass) -> u8 {
    match class {
        WorkClass::Urgent => 0,
        WorkClass::Fresh => 1,
        WorkClass::Sweep | WorkClass::Unspecified => 2,
        WorkClass::Background => 3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> Option<v1::Key> {
        Some(v1::Key { tenant: "default".to_owned(), name: name.to_owned() })
    }

    fn backlog(tenant: &str, class: WorkClass, files: u64) -> v1::Backlog {
        v1::Backlog { tenant: tenant.to_owned(), class: class.into(), files, ..v1::Backlog::default() }
    }

    fn estimator(workers: usize) -> EtaEstimator {
        let entry = |class: WorkClass, files| backlog("default", class, files);
        let session = v1::SessionInfo { files_per_second: 5.0, ..v1::SessionInfo::default() };
        let status = v1::StatusResponse {
            backlog: vec![
                entry(WorkClass::Background, 7_000),
                entry(WorkClass::Urgent, 600),
                entry(WorkClass::Sweep, 400),
            ],
            open_sessions: vec![session; workers],
            ..v1::StatusResponse::default()
        };
        let ruleset = |name, priority: v1::RulesetPriority| v1::Ruleset {
            key: key(name),
            priority: priority.into(),
            ..v1::Ruleset::default()
        };
        let rulesets =
            [ruleset("first", v1::RulesetPriority::Urgent), ruleset("last", v1::RulesetPriority::Background)];
        EtaEstimator::new("default", &status, &rulesets)
    }

    fn eta_text(workers: usize, ruleset: &str, change: impl FnOnce(&mut v1::Hunt)) -> Option<String> {
        let state = v1::HuntState::Running.into();
        let mut hunt =
            v1::Hunt { ruleset: key(ruleset), state, pending_files: 100, listed_once: true, ..v1::Hunt::default() };
        change(&mut hunt);
        estimator(workers).estimate(&hunt).map(|eta| eta.text())
    }

    #[test]
    fn eta_includes_higher_priority_backlog() {
        assert_eq!(eta_text(2, "first", |_| {}).unwrap(), "about 1 min");
        assert_eq!(eta_text(2, "other", |_| {}).unwrap(), "about 2 min, other files go first");
        assert_eq!(eta_text(2, "last", |_| {}).unwrap(), "about 14 min, other files go first");
        let scanned_now = |hunt: &mut v1::Hunt| hunt.pending_files = 1_200;
        assert_eq!(eta_text(2, "first", scanned_now).unwrap(), "about 2 min");
    }

    #[test]
    fn last_file_has_1_second_left() {
        let state = v1::HuntState::Running.into();
        let hunt = v1::Hunt { state, pending_files: 1, listed_once: true, ..v1::Hunt::default() };
        let estimator = EtaEstimator { backlog: BTreeMap::new(), ..estimator(2) };
        assert_eq!(estimator.estimate(&hunt).unwrap().done_in_s, Some(1));
    }

    #[test]
    fn reports_why_a_hunt_waits() {
        assert_eq!(eta_text(0, "first", |_| {}).unwrap(), "no worker is connected");
        let unlisted = |hunt: &mut v1::Hunt| (hunt.listed_once, hunt.pending_files) = (false, 0);
        assert_eq!(eta_text(1, "first", unlisted).unwrap(), "its files are being listed");
        assert_eq!(eta_text(1, "first", |hunt| hunt.state = v1::HuntState::CaughtUp.into()), None);
        assert_eq!(
            eta_text(1, "first", |hunt| hunt.state = v1::HuntState::Paused.into()),
            None,
            "a paused hunt has no ETA"
        );
    }

    #[test]
    fn hunt_that_waits_for_datasets_has_no_eta() {
        let text = |names: &[&str]| {
            eta_text(2, "first", |hunt| hunt.awaited_datasets = names.iter().map(|name| (*name).to_owned()).collect())
        };
        assert_eq!(text(&["known"]).unwrap(), "dataset known is not served yet");
        assert_eq!(text(&["a", "b"]).unwrap(), "datasets a, b are not served yet");
    }

    #[test]
    fn hunt_with_unchecked_files_has_a_reason_and_no_eta() {
        let text = |delay: v1::CheckDelay| {
            eta_text(2, "first", |hunt| {
                let delaying_datasets = vec!["nsrl".to_owned()];
                let check = v1::DatasetCheck { unchecked_files: 9, delaying_datasets, ..Default::default() };
                hunt.dataset_check = Some(v1::DatasetCheck { delay: delay.into(), ..check });
                hunt.pending_files = 0;
            })
        };
        assert_eq!(text(v1::CheckDelay::Unspecified).unwrap(), "checking dataset values");
        assert_eq!(text(v1::CheckDelay::Unavailable).unwrap(), "dataset nsrl is unavailable");
    }

    #[test]
    fn failed_attempts_report_error_and_no_eta() {
        let hunt = v1::Hunt {
            ruleset: key("first"),
            state: v1::HuntState::Running.into(),
            pending_files: 100,
            listed_once: true,
            retries: Some(v1::Retries { segments: 2, last_error: "disk full".to_owned() }),
            ..v1::Hunt::default()
        };
        let eta = estimator(2).estimate(&hunt).unwrap();
        assert_eq!((eta.text().as_str(), eta.done_in_s), ("attempts failed", None));
        assert_eq!((eta.retrying_segments, eta.last_error.as_deref()), (2, Some("disk full")));
    }

    /// Estimates the time for a sweep of 6,000 files at 10 files/s.
    ///
    /// A second tenant, `blue`, has `blue_files` urgent files pending. Pass `None` to simulate a caller that cannot see
    /// other tenants.
    fn eta_with_other_tenant(blue_files: Option<u64>, worker_share: Option<v1::WorkerShare>) -> HuntEta {
        let blue = blue_files.map(|files| backlog("blue", WorkClass::Urgent, files));
        let status = v1::StatusResponse {
            backlog: blue.into_iter().chain([backlog("default", WorkClass::Sweep, 6_000)]).collect(),
            open_sessions: vec![v1::SessionInfo { files_per_second: 10.0, ..v1::SessionInfo::default() }],
            ..v1::StatusResponse::default()
        };
        let hunt = v1::Hunt {
            ruleset: key("rules"),
            state: v1::HuntState::Running.into(),
            pending_files: 6_000,
            worker_share,
            listed_once: true,
            ..v1::Hunt::default()
        };
        EtaEstimator::new("default", &status, &[]).estimate(&hunt).unwrap()
    }

    #[test]
    fn other_tenants_priorities_do_not_apply() {
        assert_eq!(
            eta_with_other_tenant(Some(1_000_000), None).text(),
            "about 20 min, other tenants share the workers"
        );
    }

    #[test]
    fn eta_scales_with_worker_share() {
        let quarter = Some(v1::WorkerShare { permille: 250, limited_to_jobs: 0, contended: true });
        assert_eq!(eta_with_other_tenant(None, quarter).text(), "about 40 min, other tenants share the workers");
        assert_eq!(eta_with_other_tenant(Some(1_000_000), quarter).done_in_s, Some(2_400));
        assert_eq!(eta_with_other_tenant(Some(600), quarter).done_in_s, Some(660), "blue ends first");
        assert_eq!(eta_with_other_tenant(None, None).text(), "about 10 min");
    }

    #[test]
    fn reports_tenant_job_limit() {
        let limited = Some(v1::WorkerShare { permille: 100, limited_to_jobs: 1, contended: false });
        assert_eq!(
            eta_with_other_tenant(Some(600), limited).text(),
            "about 100 min, the tenant is limited to 1 job at a time"
        );
    }
}
