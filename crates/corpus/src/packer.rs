//! Packs listed files into segments.

use types::{BASE_SEGMENT_BYTES, MAX_SEGMENT_BYTES, MAX_SEGMENT_FILES};

use crate::{FileEntry, Manifest};

/// The segment size limit doubles each time a corpus gains this many segments.
const SEGMENTS_PER_SIZE: usize = 64;
/// Number of times that the segment size limit doubles before it reaches [`BASE_SEGMENT_BYTES`], and again from there
/// to [`MAX_SEGMENT_BYTES`].
const DOUBLINGS: usize = 4;
/// Like [`SEGMENTS_PER_SIZE`], for limits above [`BASE_SEGMENT_BYTES`]. A corpus that large is scanned by many workers.
const SEGMENTS_PER_LARGE_SIZE: usize = 1_024;
/// Number of files that a segment may hold, however small the corpus is. With smaller segments, the overhead per job
/// outweighs the gain in parallelism.
const MIN_FILE_LIMIT: usize = 512;

/// Splits a stream of files into segments, keeping adjacent files together.
///
/// A segment has at most [`MAX_SEGMENT_FILES`] files and [`MAX_SEGMENT_BYTES`] bytes. A file that exceeds the byte
/// limit gets a segment of its own.
#[derive(Debug, Default)]
pub struct Packer {
    files: Vec<FileEntry>,
    bytes: u64,
    /// Number of segments in the corpus, including those from earlier listings.
    segments: usize,
    /// Whether segments stay within [`BASE_SEGMENT_BYTES`].
    is_limited: bool,
}

impl Packer {
    /// Creates a packer for segments of the maximum size.
    pub fn new() -> Self {
        Self::with_existing_segments(usize::MAX)
    }

    /// Creates a packer for a corpus that already has `segments` segments.
    ///
    /// Segments start small and grow with the corpus, up to about 1/64 of its size so far. One worker scans each
    /// segment, so a few large segments would leave the other workers idle near the end of a sweep.
    pub fn with_existing_segments(segments: usize) -> Self {
        Self { segments, ..Self::default() }
    }

    /// Keeps segments within [`BASE_SEGMENT_BYTES`], because a file's findings are committed only with its segment's.
    #[must_use]
    pub fn without_large_segments(self) -> Self {
        Self { is_limited: true, ..self }
    }

    /// Returns the file and byte limits for the next segment.
    fn limits(&self) -> (usize, u64) {
        let halvings = DOUBLINGS.saturating_sub(self.segments / SEGMENTS_PER_SIZE);
        let doublings = if self.is_limited { 0 } else { DOUBLINGS.min(self.segments / SEGMENTS_PER_LARGE_SIZE) };
        let max_bytes = ((BASE_SEGMENT_BYTES >> halvings) << doublings).min(MAX_SEGMENT_BYTES);
        ((MAX_SEGMENT_FILES >> halvings).max(MIN_FILE_LIMIT), max_bytes)
    }

    /// Adds a file. If the file does not fit in the current segment, returns the full segment and starts a new segment.
    pub fn push(&mut self, entry: FileEntry) -> Option<Manifest> {
        let (max_files, max_bytes) = self.limits();
        let fits = self.files.len() < max_files && self.bytes.saturating_add(entry.size) <= max_bytes;
        let full = if fits { None } else { self.take() };
        self.bytes = self.bytes.saturating_add(entry.size);
        self.files.push(entry);
        full
    }

    /// Returns the last segment, unless it is empty.
    pub fn finish(mut self) -> Option<Manifest> {
        self.take()
    }

    fn take(&mut self) -> Option<Manifest> {
        self.bytes = 0;
        let files = std::mem::take(&mut self.files);
        self.segments = self.segments.saturating_add(usize::from(!files.is_empty()));
        (!files.is_empty()).then_some(Manifest { files, discriminator: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Packs files of these sizes and returns the sizes by segment.
    fn pack(sizes: impl IntoIterator<Item = u64>) -> Vec<Vec<u64>> {
        pack_with(Packer::new(), sizes)
    }

    fn pack_with(mut packer: Packer, sizes: impl IntoIterator<Item = u64>) -> Vec<Vec<u64>> {
        let entry = |size| FileEntry { key: b"k".to_vec(), size, etag: String::new() };
        let mut segments: Vec<_> = sizes.into_iter().filter_map(|size| packer.push(entry(size))).collect();
        segments.extend(packer.finish());
        segments.iter().map(|segment| segment.files.iter().map(|file| file.size).collect()).collect()
    }

    #[test]
    fn empty_input_yields_no_segment() {
        assert!(pack([]).is_empty());
    }

    #[test]
    fn splits_at_the_file_limit() {
        let lengths: Vec<_> = pack(vec![0; 2 * MAX_SEGMENT_FILES + 1]).iter().map(Vec::len).collect();
        assert_eq!(lengths, [MAX_SEGMENT_FILES, MAX_SEGMENT_FILES, 1]);
    }

    #[test]
    fn splits_above_the_byte_limit() {
        const HALF: u64 = MAX_SEGMENT_BYTES / 2;
        assert_eq!(pack([HALF, HALF, 1, HALF]), [vec![HALF, HALF], vec![1, HALF]]);
    }

    #[test]
    fn oversized_file_gets_its_own_segment() {
        const LARGE: u64 = MAX_SEGMENT_BYTES + 1;
        assert_eq!(
            pack([LARGE, 0, 1, LARGE, u64::MAX, 2]),
            [vec![LARGE], vec![0, 1], vec![LARGE], vec![u64::MAX], vec![2]]
        );
    }

    #[test]
    fn segment_size_grows_with_the_corpus() {
        const MIB: u64 = 1 << 20;
        let bytes = |segments: &[Vec<u64>]| segments.iter().map(|files| files.iter().sum()).collect::<Vec<u64>>();
        let small = bytes(&pack_with(Packer::with_existing_segments(0), vec![4 * MIB; 245]));
        assert_eq!((small.len(), small[0]), (62, 16 * MIB), "980 MiB");
        let large = bytes(&pack_with(Packer::with_existing_segments(0), vec![16 * MIB; 64 * 64]));
        assert_eq!([0, 64, 128, 192, 256, 300].map(|at| large[at] / MIB), [16, 32, 64, 128, 256, 256]);
        let files =
            pack_with(Packer::with_existing_segments(10), vec![0; 1_000]).iter().map(Vec::len).collect::<Vec<_>>();
        assert_eq!(files, [512, 488]);
    }

    #[test]
    fn only_listings_of_large_corpora_get_large_segments() {
        let first_mib = |packer| pack_with(packer, vec![2 << 20; 3_000])[0].len() * 2;
        let sizes = [1_023, 1_024, 4_095, 4_096, 9_999].map(Packer::with_existing_segments).map(first_mib);
        assert_eq!(sizes, [256, 512, 2_048, 4_096, 4_096]);
        assert_eq!(first_mib(Packer::new().without_large_segments()), 256);
    }
}
