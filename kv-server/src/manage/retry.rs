//! Tracks failed versions and computes their backoff. This module does not read the clock.

use std::{collections::BTreeMap, time::Duration};

use dataset::VersionId;
use kv_admin::{Kind, LastError, Millis};
use serde::{Deserialize, Serialize};
use types::Backoff;

use super::decide::Failure;

/// Exponential backoff settings. Each delay starts at its initial value and doubles with each failure, up to its
/// maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackoffPolicy {
    /// Backoff for object storage failures, which are usually transient and cheap to retry.
    pub storage: Backoff,
    /// Backoff for verification failures and local errors. It is longer by default, because such failures tend to recur
    /// and a retry may need a full download.
    pub other: Backoff,
}

const NO_SPACE_RETRY_INTERVAL: Duration = Duration::from_secs(30);

impl Default for BackoffPolicy {
    fn default() -> Self {
        Self {
            storage: Backoff::new(Duration::from_secs(1), Duration::from_secs(30)),
            other: Backoff::new(Duration::from_secs(60), Duration::from_secs(60 * 60)),
        }
    }
}

impl BackoffPolicy {
    fn delay(&self, kind: Kind, attempts: u32) -> Duration {
        let delay = match kind {
            Kind::Storage => self.storage,
            // Retrying is cheap, because free space is checked before downloading.
            Kind::NoSpace => Backoff::new(self.other.initial, NO_SPACE_RETRY_INTERVAL),
            Kind::Verification | Kind::Local => self.other,
        };
        delay.after(attempts)
    }
}

/// The failure record of one version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FailureRecord {
    pub(crate) attempts: u32,
    pub(crate) retry_at: Millis,
    pub(crate) error: LastError,
}

/// Failure records by version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failures(BTreeMap<VersionId, FailureRecord>);

/// Maximum number of failure records. The oldest versions are dropped first.
const MAX_RECORDS: usize = 64;

impl Failures {
    pub(crate) fn add(&mut self, version: VersionId, error: LastError, backoff: &BackoffPolicy) -> Millis {
        // A different kind of failure resets the attempt count.
        let before = self.0.get(&version).filter(|failed| failed.error.kind == error.kind);
        let attempts = before.map_or(0, |failed| failed.attempts).saturating_add(1);
        let delay = backoff.delay(error.kind, attempts).as_millis();
        let retry_at = error.at_ms.saturating_add(Millis::try_from(delay).unwrap_or(Millis::MAX));
        self.0.insert(version, FailureRecord { attempts, retry_at, error });
        while self.0.len() > MAX_RECORDS {
            self.0.pop_first();
        }
        retry_at
    }

    pub(crate) fn remove(&mut self, version: VersionId) -> bool {
        self.0.remove(&version).is_some()
    }

    /// Clears the recorded object storage failures, so that the affected dataset versions are retried immediately.
    /// Called after a restart and when storage recovers.
    pub(crate) fn clear_storage_failures(&mut self) {
        self.0.retain(|_, failed| failed.error.kind != Kind::Storage);
    }

    pub(crate) fn error(&self, version: VersionId) -> Option<&LastError> {
        self.0.get(&version).map(|failed| &failed.error)
    }

    pub(crate) fn latest(&self) -> Option<&LastError> {
        self.0.values().map(|failed| &failed.error).max_by_key(|error| error.at_ms)
    }

    pub(crate) fn to_model(&self) -> BTreeMap<VersionId, Failure> {
        let convert = |failed: &FailureRecord| Failure {
            at: failed.error.at_ms,
            retry_at: failed.retry_at,
            is_corrupt: failed.error.kind == Kind::Verification,
        };
        self.0.iter().map(|(version, failed)| (*version, convert(failed))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version() -> VersionId {
        "000007-1a2b3c4d".parse().unwrap()
    }

    fn error(kind: Kind, at_ms: Millis) -> LastError {
        LastError {
            at_ms,
            version: Some(version()),
            kind,
            code: None,
            error: "no".to_owned(),
            file: None,
            offset: None,
        }
    }

    #[test]
    fn backoff_doubles_up_to_the_maximum() {
        let (mut failures, backoff) = (Failures::default(), BackoffPolicy::default());
        let mut delay = |kind| failures.add(version(), error(kind, 1_000_000), &backoff) - 1_000_000;
        assert_eq!([delay(Kind::Verification), delay(Kind::Verification)], [60_000, 120_000]);
        let max = (0..60).map(|_| delay(Kind::Verification)).last();
        assert_eq!(max, Some(3_600_000));
        assert_eq!(delay(Kind::Storage), 1_000, "a different kind resets the backoff");
        assert_eq!([delay(Kind::NoSpace), delay(Kind::NoSpace)], [30_000, 30_000]);
    }

    #[test]
    fn clearing_storage_failures_keeps_other_failures() {
        let (mut failures, backoff) = (Failures::default(), BackoffPolicy::default());
        failures.add(version(), error(Kind::Storage, 1), &backoff);
        failures.clear_storage_failures();
        assert_eq!(failures, Failures::default());
        failures.add(version(), error(Kind::Verification, 1), &backoff);
        failures.clear_storage_failures();
        assert_eq!(failures.to_model()[&version()], Failure { at: 1, retry_at: 60_001, is_corrupt: true });
        assert!(failures.remove(version()));
    }

    #[test]
    fn failure_records_are_bounded() {
        let (mut failures, backoff) = (Failures::default(), BackoffPolicy::default());
        for sequence in 0..200 {
            let version = format!("{sequence:06}-1a2b3c4d").parse().unwrap();
            failures.add(version, error(Kind::Verification, 1), &backoff);
        }
        assert_eq!(failures.0.len(), MAX_RECORDS);
        assert!(failures.0.keys().next_back().unwrap().to_string().starts_with("000199"));
    }
}
