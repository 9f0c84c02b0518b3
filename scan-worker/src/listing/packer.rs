//! Packs new files into segments, together with their change times.

use corpus::{CatalogEntry, Ctime, Ctimes, FileEntry, ListedFile, Manifest, ManifestScope, Packer};
use types::{FileOrdinal, SegmentOrdinal};

/// A new segment.
#[derive(Debug)]
pub(super) struct NewSegment {
    pub(super) manifest: Manifest,
    /// The files' change times. `None` for objects in a bucket.
    pub(super) ctimes: Option<Ctimes>,
}

/// A [`Packer`] that also keeps the files' change times. Either every file has a change time, or no file has one.
#[derive(Debug)]
pub(super) struct SegmentPacker {
    packer: Packer,
    scope: ManifestScope,
    /// Change times of the files in the packer.
    ctimes: Vec<i64>,
}

impl SegmentPacker {
    /// Creates a packer for a corpus that already has `stored` segments.
    pub(super) fn after(stored: usize, scope: ManifestScope) -> Self {
        Self { packer: Packer::with_existing_segments(stored), scope, ctimes: Vec::new() }
    }

    /// Adds a file. If the file does not fit in the current segment, returns the full segment and starts a new segment.
    pub(super) fn push(&mut self, entry: FileEntry, ctime: Option<Ctime>) -> Option<NewSegment> {
        let full = self.packer.push(entry);
        let full = full.map(|manifest| NewSegment::new(manifest, std::mem::take(&mut self.ctimes), self.scope));
        self.ctimes.extend(ctime.map(|ctime| ctime.ns));
        full
    }

    /// Packs all of `files`.
    pub(super) fn pack(mut self, files: Vec<ListedFile>) -> Vec<NewSegment> {
        let mut segments: Vec<_> = files.into_iter().filter_map(|file| self.push(file.entry, file.ctime)).collect();
        segments.extend(self.finish());
        segments
    }

    pub(super) fn finish(self) -> Option<NewSegment> {
        self.packer.finish().map(|manifest| NewSegment::new(manifest, self.ctimes, self.scope))
    }
}

impl NewSegment {
    /// Converts the segment's files to catalog entries. `ordinal` is the ordinal that the leader assigned to the
    /// segment.
    pub(super) fn into_entries(self, ordinal: SegmentOrdinal) -> impl Iterator<Item = CatalogEntry> {
        let Self { manifest, ctimes } = self;
        (0..).map(FileOrdinal).zip(manifest.files).map(move |(file, entry)| {
            CatalogEntry::new(entry, ordinal, file, ctimes.as_ref().and_then(|ctimes| ctimes.get(file)))
        })
    }

    fn new(mut manifest: Manifest, ctimes: Vec<i64>, scope: ManifestScope) -> Self {
        let ctimes = (!ctimes.is_empty()).then(|| ctimes.into_iter().collect::<Ctimes>());
        manifest.discriminator = scope.discriminator(ctimes.as_ref());
        Self { manifest, ctimes }
    }
}
