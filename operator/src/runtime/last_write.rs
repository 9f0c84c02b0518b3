//! Tracks the operator's last write to each resource, to detect stale watch caches and the writes of others.
//!
//! A decision based on a stale resource would undo that write, for example by rolling out a failed version again.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};

use kube::api::ObjectMeta;
use tokio::time::Instant;
use types::Lock as _;

/// Maximum time to wait for the operator's own write to reach the watch cache before using the stale cache anyway. At
/// least twice the time needed to reopen a broken watch.
const MAX_STALENESS: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct LastWrites {
    /// Resource version and time of the last write, by UID.
    completed: Mutex<BTreeMap<String, (u64, Instant)>>,
    /// UIDs of the resources whose status is being written. A watch can report a write before its response arrives.
    in_flight: Mutex<BTreeSet<String>>,
}

/// Marks a write of a status as in flight until it is dropped.
pub(super) struct InFlight<'a> {
    writes: &'a LastWrites,
    uid: String,
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.writes.in_flight.locked().remove(&self.uid);
    }
}

impl LastWrites {
    pub(super) fn begin(&self, meta: &ObjectMeta) -> InFlight<'_> {
        let uid = meta.uid.clone().unwrap_or_default();
        self.in_flight.locked().insert(uid.clone());
        InFlight { writes: self, uid }
    }

    /// Returns whether another process wrote the `watched` version, and no write of this one follows it.
    pub(super) fn is_foreign(&self, watched: &ObjectMeta) -> bool {
        let (Some(uid), Some(version)) = (&watched.uid, version(watched)) else { return false };
        !self.in_flight.locked().contains(uid) && self.completed.locked().get(uid).is_none_or(|(own, _)| version > *own)
    }

    /// Records the metadata that the API server returned for a write.
    pub(crate) fn record(&self, meta: &ObjectMeta) {
        let (Some(uid), Some(version)) = (&meta.uid, version(meta)) else { return };
        let mut entries = self.completed.locked();
        entries.retain(|_, (_, at)| at.elapsed() < MAX_STALENESS);
        entries.insert(uid.clone(), (version, Instant::now()));
    }

    /// Returns whether `cached` predates the last write.
    pub(crate) fn is_ahead_of(&self, cached: &ObjectMeta) -> bool {
        let (Some(uid), Some(version)) = (&cached.uid, version(cached)) else { return false };
        let mut entries = self.completed.locked();
        let is_ahead = entries.get(uid).is_some_and(|(written, at)| version < *written && at.elapsed() < MAX_STALENESS);
        if !is_ahead {
            entries.remove(uid);
        }
        is_ahead
    }
}

/// Parses the resource version, which increases with each write to a resource.
fn version(meta: &ObjectMeta) -> Option<u64> {
    meta.resource_version.as_ref()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(version: &str) -> ObjectMeta {
        ObjectMeta { uid: Some("a".to_owned()), resource_version: Some(version.to_owned()), ..ObjectMeta::default() }
    }

    #[test]
    fn only_versions_after_the_last_write_are_foreign() {
        let written = LastWrites::default();
        let foreign = || ["9", "10", "11"].map(|version| written.is_foreign(&at(version)));
        assert_eq!(foreign(), [true; 3]);
        let write = written.begin(&at("9"));
        assert_eq!(foreign(), [false; 3]);
        written.record(&at("10"));
        drop(write);
        assert_eq!(foreign(), [false, false, true]);
    }

    #[test]
    fn cache_is_stale_until_it_shows_the_last_write_or_times_out() {
        let written = LastWrites::default();
        assert!(!written.is_ahead_of(&at("9")));
        written.record(&at("10"));
        assert!(written.is_ahead_of(&at("9")));
        assert!(!written.is_ahead_of(&at("10")));
        assert!(!written.is_ahead_of(&at("9")), "the entry is dropped once the cache catches up");
        written.record(&at("12"));
        assert!(written.is_ahead_of(&at("11")));
        written.completed.locked().get_mut("a").unwrap().1 -= MAX_STALENESS;
        assert!(!written.is_ahead_of(&at("11")));
    }
}
