//! Lists the objects that a merge replaces, so that the leader can delete them without listing the whole storage.

use std::collections::BTreeMap;

use store::{Store, keys};
use tracing::warn;
use types::{Digest, SegmentOrdinal};

use super::layout::{Layout, Source};

/// The keys of each source segment's objects, separated by spaces.
pub(super) struct Replaced(BTreeMap<SegmentOrdinal, String>);

impl Replaced {
    /// Starts the list with the objects that describe the sources' files.
    pub(super) fn new(layout: &Layout) -> Self {
        let line = |Source { ordinal, manifest, .. }: &Source| {
            let index = keys::index(content_index::FORMAT, manifest);
            (*ordinal, [keys::manifest(manifest), keys::hashes(manifest), keys::ctimes(manifest), index].join(" "))
        };
        Self(layout.sources.iter().map(line).collect())
    }

    pub(super) fn add(&mut self, source: SegmentOrdinal, key: &str) {
        self.0.entry(source).or_default().extend([" ", key]);
    }

    /// Stores the list for the merged segment. If that fails, the objects are left to retention.
    pub(super) async fn write(self, store: &Store, merged: &Digest) {
        let text: String = self.0.into_values().map(|line| line + "\n").collect();
        if let Err(error) = store.put(&keys::replaced(merged), text.into()).await {
            warn!(%error, "failed to list the objects that a merge replaces");
        }
    }
}
