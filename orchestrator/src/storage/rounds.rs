//! Passes requests for a round of verification to the scrub, and its progress back.

use std::sync::Mutex;

use protocol::v1;
use serde::{Deserialize, Serialize};
use types::{Lock as _, Timestamp};

/// The progress of the running round, or else of the last one. Times are 0 if they are unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Progress {
    pub(crate) started_at: Timestamp,
    /// The end of the last complete round.
    pub(crate) finished_at: Timestamp,
    pub(crate) is_requested: bool,
    pub(crate) verified_objects: u64,
    /// Objects that could not be verified, for example because the storage returned an error.
    pub(crate) unreadable_objects: u64,
}

#[derive(Default)]
pub(crate) struct Rounds(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    /// The time of a request that the scrub has yet to start.
    requested_at: Option<Timestamp>,
    progress: Progress,
    /// False until the scrub of this leader has reported otherwise, because it may resume a round.
    is_idle: bool,
}

impl Rounds {
    /// Asks for a new round, which replaces the running one.
    pub(crate) fn request(&self, now: Timestamp) {
        self.0.locked().requested_at = Some(now);
    }

    /// Returns whether a round was requested. It counts as running from then on.
    pub(crate) fn take_request(&self) -> bool {
        let mut inner = self.0.locked();
        let Some(started_at) = inner.requested_at.take() else { return false };
        inner.progress = Progress { started_at, finished_at: inner.progress.finished_at, ..Progress::default() };
        inner.is_idle = false;
        true
    }

    pub(crate) fn report(&self, progress: Progress, is_running: bool) {
        let mut inner = self.0.locked();
        inner.progress = progress;
        inner.is_idle = !is_running;
    }

    /// Forgets the progress, because another leader may have continued. Keeps a request, which may be for the new term.
    pub(crate) fn clear(&self) {
        self.report(Progress::default(), true);
    }

    pub(crate) fn to_wire(&self) -> v1::VerifyStorageResponse {
        let inner = self.0.locked();
        let mut progress = inner.progress;
        if let Some(started_at) = inner.requested_at {
            progress = Progress { started_at, finished_at: progress.finished_at, ..Progress::default() };
        }
        v1::VerifyStorageResponse {
            running: inner.requested_at.is_some() || !inner.is_idle,
            started_ms: progress.started_at.0,
            finished_ms: progress.finished_at.0,
            verified_objects: progress.verified_objects,
            unreadable_objects: progress.unreadable_objects,
        }
    }
}
