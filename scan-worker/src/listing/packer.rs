//! Packs new files into segments, together with their change times.

use corpus::{Ctime, Ctimes, FileEntry, Manifest, Packer};

/// A new segment.
#[derive(Debug)]
pub(super) struct NewSegment {
    pub(super) manifest: Manifest,
    /// `None` for objects of a bucket.
    pub(super) ctimes: Option<Ctimes>,
}

/// A [`Packer`] that also keeps the files' change times. Either every file has a change time, or no file has one.
#[derive(Debug)]
pub(super) struct SegmentPacker {
    packer: Packer,
    /// Change times of the files in the packer.
    ctimes: Vec<i64>,
}

impl SegmentPacker {
    /// Creates a packer for a corpus that already has `stored` segments.
    pub(super) fn after(stored: usize) -> Self {
        Self { packer: Packer::with_existing_segments(stored), ctimes: Vec::new() }
    }

    /// Adds a file. If it does not fit in the current segment, returns that segment and starts a new one.
    pub(super) fn push(&mut self, entry: FileEntry, ctime: Option<Ctime>) -> Option<NewSegment> {
        let full = self.packer.push(entry).map(|manifest| NewSegment::new(manifest, std::mem::take(&mut self.ctimes)));
        self.ctimes.extend(ctime.map(|ctime| ctime.ns));
        full
    }

    pub(super) fn finish(self) -> Option<NewSegment> {
        self.packer.finish().map(|manifest| NewSegment::new(manifest, self.ctimes))
    }
}

impl NewSegment {
    fn new(mut manifest: Manifest, ctimes: Vec<i64>) -> Self {
        let ctimes = (!ctimes.is_empty()).then(|| ctimes.into_iter().collect::<Ctimes>());
        // Hashes are stored under the digest of the manifest. Files that were rewritten with their old etags must not
        // inherit them, in this corpus or in another one on the same directory.
        manifest.discriminator = ctimes.as_ref().map_or(0, Ctimes::fingerprint);
        Self { manifest, ctimes }
    }
}
