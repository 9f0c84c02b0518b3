//! Maps the files of each source segment to their positions in the merged segment.

use protocol::{ConvertError, v1};
use types::{Digest, FileOrdinal, IdentityLevel, MAX_SEGMENT_FILES, SegmentOrdinal};

use super::Error;

#[derive(Debug)]
pub(super) struct Layout {
    /// The ordinal of the merged segment.
    pub(super) ordinal: SegmentOrdinal,
    pub(super) sources: Vec<Source>,
    /// Number of files in the merged segment.
    pub(super) files: usize,
}

#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) ordinal: SegmentOrdinal,
    pub(super) manifest: Digest,
    /// The level that the leader has recorded for the segment's identities.
    pub(super) identity_level: IdentityLevel,
    /// The new ordinal of each file, or `None` if the file is omitted.
    pub(super) positions: Vec<Option<FileOrdinal>>,
}

impl Layout {
    pub(super) fn new(ordinal: SegmentOrdinal, merged: &[v1::CompactSource]) -> Result<Self, Error> {
        let mut next = 0;
        let mut sources = Vec::new();
        for source in merged {
            let segment = source.segment.as_ref().ok_or_else(ConvertError::missing("segment"))?;
            if segment.files as usize > MAX_SEGMENT_FILES {
                return Err(Error::Invalid("a source has too many files"));
            }
            let mut positions = vec![None; segment.files as usize];
            for file in (0..segment.files).filter(|file| source.omit.binary_search(file).is_err()) {
                positions[file as usize] = Some(FileOrdinal(next));
                next += 1;
            }
            sources.push(Source {
                ordinal: SegmentOrdinal(segment.ordinal),
                manifest: segment.manifest()?,
                identity_level: IdentityLevel(source.identity_level),
                positions,
            });
        }
        if !(1..=MAX_SEGMENT_FILES).contains(&(next as usize)) {
            return Err(Error::Invalid("the merged segment would be empty or too large"));
        }
        Ok(Self { ordinal, sources, files: next as usize })
    }

    pub(super) fn source(&self, ordinal: SegmentOrdinal) -> Result<&Source, Error> {
        let source = self.sources.iter().find(|source| source.ordinal == ordinal);
        source.ok_or(Error::Invalid("a result refers to a segment that is not being merged"))
    }
}

impl Source {
    /// Returns the old and the new ordinal of each file that is kept.
    pub(super) fn moves(&self) -> impl Iterator<Item = (FileOrdinal, FileOrdinal)> {
        (0..).zip(&self.positions).filter_map(|(old, new)| Some((FileOrdinal(old), (*new)?)))
    }
}
