//! Maps each file in the source segments of a merge to its ordinal in the merged segment.

use types::{FileOrdinal, MAX_SEGMENT_FILES, SegmentDescriptor, SegmentOrdinal};

use super::MergeSource;
use crate::Corpus;

/// The sources of a merge, in order.
pub(crate) struct Layout(Vec<PlacedSource>);

/// A source segment, and the position of its files in the merged segment.
pub(crate) struct PlacedSource {
    source: MergeSource,
    /// Number of files that precede this source's files in the merged segment.
    offset: u32,
}

impl PlacedSource {
    pub(crate) fn ordinal(&self) -> SegmentOrdinal {
        self.source.ordinal
    }

    /// Returns a file's ordinal in the merged segment, or `None` if it is omitted or does not exist.
    pub(crate) fn renumber(&self, file: FileOrdinal) -> Option<FileOrdinal> {
        let omitted_before = u32::try_from(self.source.omit.binary_search(&file).err()?).ok()?;
        (file.0 < self.source.segment.files).then(|| FileOrdinal(self.offset + file.0 - omitted_before))
    }

    fn omitted(&self) -> u32 {
        u32::try_from(self.source.omit.len()).unwrap_or(u32::MAX)
    }

    fn end(&self) -> u32 {
        self.offset.saturating_add(self.source.segment.files - self.omitted())
    }
}

impl Layout {
    /// Computes the layout for merging `sources`. Returns `None` if a source is not a live segment.
    pub(crate) fn new(corpus: &Corpus, sources: &[SegmentOrdinal]) -> Option<Self> {
        let mut parts: Vec<PlacedSource> = Vec::with_capacity(sources.len());
        for ordinal in sources.iter().copied() {
            let omit = corpus.files_to_omit(ordinal).into_iter().flatten().map(FileOrdinal).collect();
            let source = MergeSource { ordinal, segment: *corpus.segment(ordinal)?, omit };
            parts.push(PlacedSource { source, offset: parts.last().map_or(0, PlacedSource::end) });
        }
        Some(Self(parts))
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = &PlacedSource> {
        self.0.iter()
    }

    pub(crate) fn into_sources(self) -> Vec<MergeSource> {
        self.0.into_iter().map(|part| part.source).collect()
    }

    /// Returns the number of files in the merged segment.
    pub(crate) fn files(&self) -> u32 {
        self.0.last().map_or(0, PlacedSource::end)
    }

    pub(crate) fn omitted(&self) -> u32 {
        self.parts().map(PlacedSource::omitted).sum()
    }

    /// Returns the total size of the sources, including omitted files.
    pub(crate) fn source_bytes(&self) -> u64 {
        self.parts().map(|part| part.source.segment.bytes).fold(0, u64::saturating_add)
    }

    /// Returns whether the merge changes anything and stays within the limits of a segment.
    pub(crate) fn is_valid(&self, max_bytes: u64) -> bool {
        let is_useful = if self.0.len() == 1 { self.omitted() > 0 } else { self.source_bytes() <= max_bytes };
        is_useful && (1..=MAX_SEGMENT_FILES).contains(&(self.files() as usize))
    }

    /// Returns whether the file count and size of `merged` are consistent with this layout. Only the worker knows the
    /// size of omitted files, so a merge that omits any may report any size up to the sources' total.
    pub(crate) fn describes(&self, merged: &SegmentDescriptor) -> bool {
        let bytes = self.source_bytes();
        merged.files == self.files() && if self.omitted() == 0 { merged.bytes == bytes } else { merged.bytes <= bytes }
    }
}
