//! Decides when to write the cluster's marker to storage that lacks it.
//!
//! The marker is missing for a new cluster, and for one that was upgraded or restored under a new name. It is also
//! missing from the empty mount point of an unmounted volume, where it must never be written. The cluster's oldest
//! objects distinguish these cases. Newer objects do not, because a worker of an earlier release may have written them
//! to the mount point.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use scheduling::State;
use store::{Error, Store, keys};
use tokio::time::timeout;

use crate::node::Node;

/// File in the member's directory that records the storage in which it has seen the marker.
const FILE: &str = "storage-marker";
/// Maximum time that a call waits for the marker to be written.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Remembers, across restarts, whether this member has seen the marker in its storage.
pub(crate) struct Adoption {
    file: PathBuf,
    content: String,
    seen: AtomicBool,
}

impl Adoption {
    pub(crate) fn load(dir: &Path, store: &Store) -> Self {
        let (file, content) = (dir.join(FILE), format!("{} {}\n", store.marker().unwrap_or_default(), store.url()));
        let seen = fs::read_to_string(&file).is_ok_and(|stored| stored == content).into();
        Self { file, content, seen }
    }

    pub(crate) fn has_seen_marker(&self) -> bool {
        self.seen.load(Ordering::Relaxed)
    }

    async fn record_marker_seen(&self) {
        if self.seen.swap(true, Ordering::Relaxed) {
            return;
        }
        let (file, content) = (self.file.clone(), self.content.clone());
        let written = tokio::task::spawn_blocking(move || fs::write(file, content)).await;
        if let Err(error) = written.map_err(io::Error::other).flatten() {
            tracing::warn!(%error, file = %self.file.display(), "failed to record that the storage is adopted");
        }
    }
}

impl Node {
    /// Checks the marker. The leader writes a missing one if the storage is evidently the cluster's.
    pub(crate) async fn check_storage(&self) -> Result<(), Error> {
        match self.store.check_marker().await {
            Ok(()) => {}
            Err(error @ Error::MarkerMissing { .. }) => {
                // Only the leader may adopt: a follower's stale state could make an empty directory look correct.
                if !self.raft.is_leader() || self.ensure_leader().await.is_err() {
                    return Err(error);
                }
                let oldest = self.view.read(oldest_objects);
                if !is_adoptable(&self.store, &oldest, self.adoption.has_seen_marker()).await? {
                    return Err(error);
                }
                self.store.write_marker().await?;
                tracing::info!(url = self.store.url(), "object storage adopted");
            }
            Err(error) => return Err(error),
        }
        self.adoption.record_marker_seen().await;
        Ok(())
    }

    /// Ensures that the marker exists before a new cluster's first writes. Ignores a timeout, which the following write
    /// reports.
    pub(crate) async fn await_adoption(&self) -> Result<(), Error> {
        if self.adoption.has_seen_marker() {
            return Ok(());
        }
        timeout(ADOPTION_TIMEOUT, self.check_storage()).await.unwrap_or(Ok(()))
    }

    /// Writes the marker at an administrator's request. Returns false if it already existed.
    pub(crate) async fn force_adoption(&self) -> Result<bool, Error> {
        match self.store.check_marker().await {
            Err(Error::MarkerMissing { .. }) => self.store.write_marker().await?,
            checked => return checked.map(|()| false),
        }
        tracing::warn!(url = self.store.url(), "object storage adopted on request");
        self.adoption.record_marker_seen().await;
        self.storage_health.record(String::new());
        self.damage.restart_round();
        Ok(true)
    }
}

/// Returns the keys of the oldest ruleset version and the oldest manifest, where the state has them.
fn oldest_objects(state: &State) -> Vec<String> {
    let versions = state.rulesets().filter_map(|(_, ruleset)| ruleset.versions.first());
    let ruleset = versions.min_by_key(|version| version.put_at).map(|version| keys::ruleset(&version.digest));
    let segment = state.corpora().find_map(|(_, corpus)| corpus.segments().first());
    ruleset.into_iter().chain(segment.map(|segment| keys::manifest(&segment.manifest))).collect()
}

/// Returns whether the marker may be written. A first adoption tolerates the loss of one of the `oldest` objects.
/// Replacing a marker needs all of them.
async fn is_adoptable(store: &Store, oldest: &[String], had_marker: bool) -> Result<bool, Error> {
    let unguarded = store.clone().requiring_marker("");
    let mut present = 0;
    for key in oldest {
        present += usize::from(unguarded.size(key).await?.is_some());
    }
    Ok(if had_marker { present > 0 && present == oldest.len() } else { present > 0 || oldest.is_empty() })
}

#[cfg(test)]
mod tests {
    use types::Digest;

    use super::*;
    use crate::testing::fixtures::{manifest, state_with};

    fn store(dir: &Path, cluster: &str) -> Store {
        Store::open(&format!("file://{}", dir.display())).unwrap().requiring_marker(&keys::marker(cluster))
    }

    /// Returns whether storage with these objects is adopted: the first time, and after a marker was lost.
    async fn adopts(state: &State, objects: &[&String]) -> [bool; 2] {
        let dir = tempfile::tempdir().unwrap();
        let store = store(dir.path(), "blue");
        for key in objects {
            store.clone().requiring_marker("").put(key, "content".into()).await.unwrap();
        }
        let oldest = oldest_objects(state);
        [is_adoptable(&store, &oldest, false).await.unwrap(), is_adoptable(&store, &oldest, true).await.unwrap()]
    }

    #[tokio::test]
    async fn storage_is_adopted_only_if_it_holds_the_oldest_data() {
        let state = state_with(&[("red", 3)]);
        let rules = keys::ruleset(&Digest::of(b"rules"));
        let [first, second, third] = [0, 1, 2].map(|segment| keys::manifest(&manifest("red", segment)));
        assert_eq!(adopts(&state, &[&rules, &first]).await, [true, true]);
        assert_eq!(adopts(&state, &[&rules]).await, [true, false], "one object was lost before the upgrade");
        assert_eq!(adopts(&state, &[]).await, [false, false], "an empty mount point");
        assert_eq!(adopts(&state, &[&second, &third]).await, [false, false], "an earlier release wrote to it");
        assert_eq!(adopts(&state, &[&keys::heartbeat("blue"), &keys::marker("green")]).await, [false, false]);
        assert_eq!(adopts(&State::default(), &[]).await, [true, false], "a cluster without data");
    }

    #[tokio::test]
    async fn marker_is_remembered_per_cluster_and_storage() {
        let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let load = |storage: &Path, cluster| Adoption::load(dir.path(), &store(storage, cluster));
        assert!(!load(dir.path(), "blue").has_seen_marker());
        load(dir.path(), "blue").record_marker_seen().await;
        assert!(load(dir.path(), "blue").has_seen_marker());
        assert!(!load(dir.path(), "green").has_seen_marker());
        assert!(!load(other.path(), "blue").has_seen_marker());
    }
}
