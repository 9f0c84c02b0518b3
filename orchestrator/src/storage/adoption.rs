//! Decides when the cluster may adopt an object storage by writing its marker object there.
//!
//! The marker is legitimately missing if the cluster is new, was upgraded, or was restored under a new name. But the
//! marker is also missing if the storage volume is unmounted, and it must never be written to the empty mount point.
//!
//! To tell these cases apart, this module looks for the cluster's oldest objects. Newer objects prove nothing, because
//! a worker of an earlier release may have written them to the mount point.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use scheduling::State;
use store::{Error, Store, keys};

/// Name of a file in the member's directory. It records the storage in which this member has seen the cluster's marker
/// object.
const FILE: &str = "storage-marker";

/// Remembers, across restarts, whether this member has seen the cluster's marker object in the object storage.
pub(super) struct Adoption {
    file: PathBuf,
    content: String,
    seen: AtomicBool,
}

impl Adoption {
    pub(super) fn load(dir: &Path, store: &Store) -> Self {
        let (file, content) = (dir.join(FILE), format!("{} {}\n", store.marker().unwrap_or_default(), store.url()));
        let seen = fs::read_to_string(&file).is_ok_and(|stored| stored == content).into();
        Self { file, content, seen }
    }

    pub(super) fn has_seen_marker(&self) -> bool {
        self.seen.load(Ordering::Relaxed)
    }

    pub(super) async fn record_marker_seen(&self) {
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

/// Returns the keys of the oldest ruleset version and the oldest manifest. Omits a key if the state has no such object.
pub(super) fn oldest_objects(state: &State) -> Vec<String> {
    let versions = state.rulesets().filter_map(|(_, ruleset)| ruleset.versions.first());
    let ruleset = versions.min_by_key(|version| version.put_at).map(|version| keys::ruleset(&version.digest));
    let segment = state.stored_corpora().find_map(|corpus| corpus.segments().next());
    ruleset.into_iter().chain(segment.map(|(_, segment)| keys::manifest(&segment.manifest))).collect()
}

/// Returns whether the storage belongs to this cluster, so that the marker object may be written.
///
/// The evidence is `oldest`, the keys of the cluster's oldest objects. Normally it is enough that one of them exists,
/// or that the cluster has no objects yet. If this member saw the marker before it went missing (`had_marker`), the
/// test is stricter: `oldest` must not be empty, and all of its objects must exist.
pub(super) async fn is_adoptable(store: &Store, oldest: &[String], had_marker: bool) -> Result<bool, Error> {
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

    /// Returns whether the cluster's marker may be written to a store that holds `objects`. The first result is for a
    /// member that has never seen the marker. The second is for a member that saw the marker before it was lost.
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
