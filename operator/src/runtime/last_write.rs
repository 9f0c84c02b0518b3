//! Tracks the operator's last write to each resource, to detect stale watch caches.
//!
//! A decision based on a stale resource would undo that write, for example by rolling out a failed version again.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use kube::api::ObjectMeta;
use tokio::time::Instant;

/// Maximum time to wait for the operator's own write to reach the watch cache before using the stale cache anyway. At
/// least twice the time needed to reopen a broken watch.
const MAX_STALENESS: Duration = Duration::from_secs(60);

/// Resource version and time of the last write, by UID.
#[derive(Debug, Default)]
pub(crate) struct LastWrites(Mutex<BTreeMap<String, (u64, Instant)>>);

impl LastWrites {
    /// Records the metadata that the API server returned for a write.
    pub(crate) fn record(&self, meta: &ObjectMeta) {
        let (Some(uid), Some(version)) = (&meta.uid, version(meta)) else { return };
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        entries.retain(|_, (_, at)| at.elapsed() < MAX_STALENESS);
        entries.insert(uid.clone(), (version, Instant::now()));
    }

    /// Returns whether `cached` predates the last write.
    pub(crate) fn is_ahead_of(&self, cached: &ObjectMeta) -> bool {
        let (Some(uid), Some(version)) = (&cached.uid, version(cached)) else { return false };
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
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
    fn cache_is_stale_until_it_shows_the_last_write_or_times_out() {
        let written = LastWrites::default();
        assert!(!written.is_ahead_of(&at("9")));
        written.record(&at("10"));
        assert!(written.is_ahead_of(&at("9")));
        assert!(!written.is_ahead_of(&at("10")));
        assert!(!written.is_ahead_of(&at("9")), "the entry is dropped once the cache catches up");
        written.record(&at("12"));
        assert!(written.is_ahead_of(&at("11")));
        written.0.lock().unwrap().get_mut("a").unwrap().1 -= MAX_STALENESS;
        assert!(!written.is_ahead_of(&at("11")));
    }
}
