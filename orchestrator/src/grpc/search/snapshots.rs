//! Remembers the segments with which a search began.
//!
//! Compaction moves files to higher ordinals, where later pages would find them again. A search therefore keeps using
//! the segments of its first page, whose manifests outlive the merge. Without its snapshot, as after a change of
//! leader, it continues with the current segments.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use scheduling::Corpus;
use tokio::time::Instant;
use types::{CorpusId, Lock as _};

/// Maximum number of snapshots. Each shares its segments with the state until they change.
const MAX_SNAPSHOTS: usize = 64;
/// Time after its last use at which a snapshot is discarded.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

pub(super) type Corpora = BTreeMap<CorpusId, Arc<Corpus>>;

/// Identifies a search by the log index at which it began and by its corpora.
type Key = (u64, Vec<CorpusId>);

/// The snapshots of recent searches, each with the time of its last use.
#[derive(Default)]
pub(super) struct Snapshots(Mutex<BTreeMap<Key, (Instant, Arc<Corpora>)>>);

impl Snapshots {
    /// Returns the corpora of the search that began at log index `index`, or remembers `current` for it.
    ///
    /// A snapshot is used only for the same set of corpora, so a cursor cannot reach those of another tenant.
    pub(super) fn get_or_insert(&self, index: u64, current: Corpora) -> Arc<Corpora> {
        let key = (index, current.keys().copied().collect());
        let mut snapshots = self.0.locked();
        snapshots.retain(|_, (used, _)| used.elapsed() < IDLE_TIMEOUT);
        if snapshots.len() >= MAX_SNAPSHOTS
            && !snapshots.contains_key(&key)
            && let Some(oldest) = snapshots.iter().min_by_key(|(_, (used, _))| *used).map(|(key, _)| key.clone())
        {
            snapshots.remove(&oldest);
        }
        let (used, corpora) = snapshots.entry(key).or_insert_with(|| (Instant::now(), Arc::new(current)));
        *used = Instant::now();
        corpora.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::state_with;

    #[test]
    fn snapshot_is_shared_only_for_the_same_index_and_corpora() {
        let (state, snapshots) = (state_with(&[("red", 1), ("blue", 1)]), Snapshots::default());
        let get = |index, ids: &[u32]| {
            let corpus = |&id| (CorpusId(id), state.shared_corpus(CorpusId(id)).unwrap());
            snapshots.get_or_insert(index, ids.iter().map(corpus).collect())
        };
        let first = get(7, &[1]);
        for other in [get(8, &[1]), get(7, &[2]), get(7, &[1, 2])] {
            assert!(!Arc::ptr_eq(&first, &other));
        }
        assert!(Arc::ptr_eq(&first, &get(7, &[1])));
    }
}
