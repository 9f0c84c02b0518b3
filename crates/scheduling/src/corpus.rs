//! The replicated state of a corpus.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{
    CorpusKey, CorpusSpec, Digest, FileOrdinal, LeaseId, MAX_SEGMENT_FILES, Mount, SegmentDescriptor, SegmentOrdinal,
    Skipped, Timestamp,
};

/// A corpus: its segments and listing status.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Corpus {
    pub key: CorpusKey,
    pub spec: CorpusSpec,
    pub created_at: Timestamp,
    /// The segments. They are in a separate `Arc`, because leases change a corpus far more often than segments arrive.
    /// Otherwise such a change would copy megabytes of segments whenever a snapshot shares the state.
    segments: Arc<Vec<SegmentDescriptor>>,
    manifests: Arc<BTreeSet<Digest>>,
    /// Total number of files ever stored.
    pub files: u64,
    /// Total size of those files as reported by workers. Saturates at `u64::MAX`.
    pub bytes: u64,
    /// Files that listings found to be deleted or changed, by segment.
    gone: BTreeMap<SegmentOrdinal, RoaringBitmap>,
    pub gone_files: u64,
    /// Segments that are currently leased.
    pub(crate) leased: RoaringBitmap,
    pub listing: Listing,
}

#[derive(Clone, Debug, PartialEq, Default, Serialize, Deserialize)]
pub struct Listing {
    pub lease: Option<LeaseId>,
    /// Time at which the next listing is due.
    pub due_at: Timestamp,
    pub last_done_at: Option<Timestamp>,
    /// Entries skipped by the last complete listing.
    pub skipped: Skipped,
    /// Number of consecutive failed listings.
    pub failed: u32,
    pub last_error: Option<String>,
    /// The root directory and the mount points below it. Empty for buckets, and until a listing reports them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<Mount>,
}

impl Listing {
    pub(crate) fn complete(&mut self, skipped: Skipped, now: Timestamp, interval_ms: u64) {
        self.last_done_at = Some(now);
        self.skipped = skipped;
        self.failed = 0;
        self.last_error = None;
        self.due_at = now.plus_ms(interval_ms);
    }
}

impl Corpus {
    pub(crate) fn new(key: CorpusKey, spec: CorpusSpec, now: Timestamp) -> Self {
        Self {
            key,
            spec,
            created_at: now,
            segments: Arc::default(),
            manifests: Arc::default(),
            files: 0,
            bytes: 0,
            gone: BTreeMap::new(),
            gone_files: 0,
            leased: RoaringBitmap::new(),
            listing: Listing { due_at: now, ..Listing::default() },
        }
    }

    pub fn segments(&self) -> &[SegmentDescriptor] {
        &self.segments
    }

    pub fn segment(&self, ordinal: SegmentOrdinal) -> Option<&SegmentDescriptor> {
        self.segments.get(ordinal.0 as usize)
    }

    /// Returns the ordinal for the next segment, which equals the number of segments.
    pub fn next_ordinal(&self) -> SegmentOrdinal {
        SegmentOrdinal(u32::try_from(self.segments.len()).unwrap_or(u32::MAX))
    }

    pub fn gone(&self) -> impl Iterator<Item = (SegmentOrdinal, &RoaringBitmap)> {
        self.gone.iter().map(|(segment, files)| (*segment, files))
    }

    /// Returns a segment's deleted or changed files, in ascending order.
    pub fn gone_of(&self, segment: SegmentOrdinal) -> impl Iterator<Item = FileOrdinal> {
        self.gone.get(&segment).into_iter().flatten().map(FileOrdinal)
    }

    /// Returns whether a listing found the file gone or changed.
    pub fn is_gone(&self, segment: SegmentOrdinal, file: FileOrdinal) -> bool {
        self.gone.get(&segment).is_some_and(|files| files.contains(file.0))
    }

    /// Returns whether listings have reported every file of the segment as gone.
    pub fn is_all_gone(&self, segment: SegmentOrdinal) -> bool {
        let gone = self.gone.get(&segment).zip(self.segment(segment));
        gone.is_some_and(|(gone, descriptor)| gone.len() == u64::from(descriptor.files))
    }

    /// Returns whether one of the segments has this manifest.
    pub fn has_manifest(&self, manifest: &Digest) -> bool {
        self.manifests.contains(manifest)
    }

    /// Appends a segment unless one with the same manifest exists, which makes repeated proposals idempotent.
    pub(crate) fn append(&mut self, segment: SegmentDescriptor) -> bool {
        let has_capacity = self.segments.len() < u32::MAX as usize;
        if !has_capacity || self.manifests.contains(&segment.manifest) {
            return false;
        }
        self.files += u64::from(segment.files);
        self.bytes = self.bytes.saturating_add(segment.bytes);
        Arc::make_mut(&mut self.manifests).insert(segment.manifest);
        Arc::make_mut(&mut self.segments).push(segment);
        true
    }

    pub(crate) fn mark_gone(&mut self, segment: SegmentOrdinal, file: FileOrdinal) {
        let exists = self.segment(segment).is_some_and(|descriptor| file.0 < descriptor.files);
        if exists && self.gone.entry(segment).or_default().insert(file.0) {
            self.gone_files += 1;
        }
    }
}

/// Conversions for a move to another cell.
impl Corpus {
    /// Returns a copy without leases, and without the set of manifests. That set is derived, and every new segment
    /// would change a different chunk of it.
    pub(crate) fn exported(&self) -> Self {
        let listing = Listing { lease: None, ..self.listing.clone() };
        Self { manifests: Arc::default(), leased: RoaringBitmap::new(), listing, ..self.clone() }
    }

    /// Reverses [`Self::exported`].
    pub(crate) fn imported(&self) -> Self {
        Self { manifests: Arc::new(self.segments.iter().map(|segment| segment.manifest).collect()), ..self.clone() }
    }

    /// Checks that an exported corpus is consistent.
    pub(crate) fn check_exported(&self) -> Result<(), &'static str> {
        if !self.manifests.is_empty() || !self.leased.is_empty() || self.listing.lease.is_some() {
            return Err("it has leases or derived data");
        }
        let sizes = || self.segments.iter().map(|segment| segment.files as usize);
        if !sizes().all(|files| (1..=MAX_SEGMENT_FILES).contains(&files))
            || sizes().sum::<usize>() as u64 != self.files
            || self.segments.iter().map(|segment| segment.bytes).fold(0, u64::saturating_add) != self.bytes
            || self.imported().manifests.len() != self.segments.len()
        {
            return Err("its segments are repeated or do not add up");
        }
        let exist = |(segment, files): (_, &RoaringBitmap)| {
            self.segment(segment).zip(files.max()).is_some_and(|(segment, last)| last < segment.files)
        };
        if !self.gone().all(exist) || self.gone.values().map(RoaringBitmap::len).sum::<u64>() != self.gone_files {
            return Err("its deleted files do not add up");
        }
        Ok(())
    }
}
