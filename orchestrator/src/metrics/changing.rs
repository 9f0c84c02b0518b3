//! Counts the files whose rescans the leader has backed off.

use std::{collections::BTreeMap, sync::Mutex};

use types::{CorpusId, Lock as _};

/// The number of files in each corpus whose latest version is not stored yet. The leader's event loop replaces the map.
#[derive(Debug, Default)]
pub(crate) struct ChangingFiles(Mutex<BTreeMap<CorpusId, u64>>);

impl ChangingFiles {
    pub(crate) fn replace(&self, counts: BTreeMap<CorpusId, u64>) {
        *self.0.locked() = counts;
    }

    pub(crate) fn get(&self, corpus: CorpusId) -> u64 {
        self.0.locked().get(&corpus).copied().unwrap_or(0)
    }
}
