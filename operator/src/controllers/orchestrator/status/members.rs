//! Reports the problems that members find themselves, which `dragnet status` also lists.

use crd::{ConditionType::StorageHealthy, reason};

use super::super::{
    objects,
    observed::{MemberReport, Observed},
};
use crate::{
    controllers::ruleset::status::truncate,
    runtime::{
        conditions::{self, ConditionUpdate},
        health,
        pods::KEY_REFRESH_HINT,
    },
};

/// Returns the reason that describes an object storage error.
pub(crate) fn storage_reason(error: &str) -> &'static str {
    let denial_markers = ["401", "403", "AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken"];
    // Object keys and request IDs may contain the digits of a status code.
    let mut words = error.split(|char: char| !char.is_ascii_alphanumeric());
    match words.any(|word| denial_markers.contains(&word)) {
        true => reason::STORAGE_REFUSED,
        false => reason::STORAGE_UNREACHABLE,
    }
}

/// Returns whether a leader is checking storage whose health has never been known.
pub(in super::super) fn is_checking_storage(observed: &Observed) -> bool {
    let known = observed.resource.status.as_ref().and_then(|it| conditions::find(&it.conditions, StorageHealthy));
    known.is_none_or(|known| known.status == "Unknown")
        && observed.leader().is_some_and(|(_, leader)| leader.is_checking_storage)
}

pub(super) fn condition_updates(observed: &Observed) -> Vec<ConditionUpdate> {
    let Some((_, leader)) = observed.leader() else { return Vec::new() };
    let mut updates = Vec::from_iter(storage(leader));
    if is_checking_storage(observed) {
        updates.extend(health::wait(reason::CHECKING_STORAGE, "the leader is checking spec.storage"));
    }
    // Unusable storage makes many jobs fail, and they would only repeat its error.
    if leader.storage_error.as_ref().is_some_and(|error| !error.is_empty()) {
        return updates;
    }
    if leader.damaged_objects > 0 {
        let message = "objects in spec.storage are missing or corrupt; `kubectl dragnet cluster storage` lists them";
        updates.extend(health::warning(reason::STORAGE_DAMAGED, message));
    }
    if let Some(message) = failing_job(observed) {
        updates.extend(health::warning(reason::JOB_FAILING, message));
    }
    updates
}

/// Returns the StorageHealthy condition, or `None` if the leader has no result.
fn storage(leader: &MemberReport) -> Option<ConditionUpdate> {
    let error = leader.storage_error.as_ref()?;
    if error.is_empty() {
        return Some(ConditionUpdate::yes(StorageHealthy, reason::AS_EXPECTED, "the leader can read spec.storage"));
    }
    Some(storage_failure(error))
}

/// Returns the StorageHealthy condition for a storage error, with a remedy.
pub(in super::super) fn storage_failure(error: &str) -> ConditionUpdate {
    let reason = storage_reason(error);
    let remedy = if reason == reason::STORAGE_REFUSED {
        format!(
            "check the Secret in spec.storage.credentialsSecret, and that its keys have s3:ListBucket permission; \
             {KEY_REFRESH_HINT}"
        )
    } else if error.contains("NoSuchBucket") {
        "create the bucket, or correct spec.storage.url".to_owned()
    } else {
        "check spec.storage.endpoint, spec.storage.region and spec.storage.url, and that the pods can reach the storage"
            .to_owned()
    };
    ConditionUpdate::no(StorageHealthy, reason, format!("{error}; {remedy}"))
}

/// Describes the first failing background job of any member.
fn failing_job(observed: &Observed) -> Option<String> {
    let (ordinal, (job, error)) =
        observed.pods.iter().find_map(|(ordinal, pod)| Some((*ordinal, pod.report.as_ref()?.failing_jobs.first()?)))?;
    let remedy = match storage_reason(error) {
        reason::STORAGE_REFUSED => "check that the keys in spec.storage.credentialsSecret may write and delete",
        _other => "see `kubectl dragnet status --jobs`",
    };
    let pod = objects::pod_name(&observed.resource, ordinal);
    Some(format!("background job {job} of {pod} is failing: {}; {remedy}", truncate(error)))
}
