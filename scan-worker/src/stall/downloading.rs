//! Tracks the objects that a job is downloading, so that a stall can be attributed to them.

use std::sync::Arc;

use corpus::{FileEntry, Manifest};
use types::{FileOrdinal, Lock as _};

use super::{Activity, probe::Access};
use crate::origin::Origin;

/// A guard that marks an object as being downloaded by the current job.
#[derive(Debug)]
pub(crate) struct Downloading {
    activity: Activity,
    key: Vec<u8>,
}

impl Downloading {
    /// Returns `None` outside a job.
    pub(crate) fn start(origin: &Origin, manifest: &Arc<Manifest>, file: FileOrdinal) -> Option<Self> {
        let activity = Activity::current()?;
        let access = Access { origin: origin.clone(), manifest: Arc::clone(manifest), file };
        let key = access.entry().key.clone();
        activity.0.downloads.locked().insert(key.clone(), access);
        Some(Self { activity, key })
    }
}

impl Drop for Downloading {
    fn drop(&mut self) {
        self.activity.0.downloads.locked().remove(&self.key);
    }
}

/// Runs `wait`, during which the download of `entry` waits for something other than its bucket.
pub(crate) async fn pause_download<T>(entry: &FileEntry, wait: impl Future<Output = T>) -> T {
    let Some(activity) = Activity::current() else { return wait.await };
    let access = activity.0.downloads.locked().remove(&entry.key);
    let output = wait.await;
    if let Some(access) = access {
        activity.0.downloads.locked().insert(entry.key.clone(), access);
    }
    output
}
