//! Remembers findings and exceptions that were already reported, after they disappear from a segment's current result.
//!
//! A file that times out loses its findings, and a full rescan discards all exceptions. Without this history, a later
//! scan would treat them as new and send duplicate alerts.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{Exception, FileOrdinal};

use crate::FindingsObject;

/// Maximum number of replaced findings objects that are kept for a segment. The oldest is dropped first.
pub(crate) const MAX_REPLACED: usize = 3;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SegmentHistory {
    /// The exceptions that a full rescan discarded. Cleared by the segment's next result.
    pub(crate) discarded: BTreeMap<FileOrdinal, Exception>,
    /// The segment's earlier findings objects, oldest first.
    pub(crate) replaced: Vec<ReplacedFindings>,
}

/// A segment's earlier findings object. It is kept because some files have failed every scan since, so it still holds
/// their last successful result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReplacedFindings {
    pub(crate) object: FindingsObject,
    /// The files whose last successful result is in `object`. Never empty.
    pub(crate) files: RoaringBitmap,
}

impl SegmentHistory {
    pub(crate) fn is_empty(&self) -> bool {
        self.discarded.is_empty() && self.replaced.is_empty()
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = FindingsObject> {
        self.replaced.iter().map(|replaced| replaced.object)
    }

    /// Returns the updated history when the segment gets a new result. `object` is the findings object being replaced.
    ///
    /// `excepted` holds the files that still exist but now have no result. `lost` is the subset of those files that had
    /// a result before.
    pub(crate) fn after(
        mut self,
        object: Option<FindingsObject>,
        excepted: &RoaringBitmap,
        lost: RoaringBitmap,
    ) -> Self {
        self.replaced.extend(object.map(|object| ReplacedFindings { object, files: lost }));
        self.replaced.retain_mut(|replaced| {
            // Rebuild the bitmap instead of modifying it in place, so that its encoding depends only on its contents.
            replaced.files = replaced.files.iter().filter(|file| excepted.contains(*file)).collect();
            !replaced.files.is_empty()
        });
        self.replaced.drain(..self.replaced.len().saturating_sub(MAX_REPLACED));
        Self { discarded: BTreeMap::new(), replaced: self.replaced }
    }
}
