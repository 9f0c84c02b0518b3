//! Draws a random sample of a corpus's files from its segment list, without reading any manifest.
//!
//! A worker must read the manifest of every sampled segment, so sampling has two stages. The first selects segments
//! with probability proportional to their number of files. The second selects files in them with the inverse
//! probability, so that every file of the corpus is equally likely. Both stages are systematic: they take items at
//! regular intervals from a random start, which spreads the sample over the whole corpus.

use protocol::v1;
use scheduling::Corpus;
use types::{Digest, FileOrdinal};

/// Limits on the expected size of a sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct SampleSize {
    pub(super) files: f64,
    /// Number of segments from which only some files are sampled.
    pub(super) large_segments: f64,
    /// Number of segments from which all files are sampled.
    pub(super) small_segments: f64,
}

/// Returns a random sample of the corpus's files, with totals for the whole corpus. Excludes gone files, which were
/// deleted or changed.
///
/// Runs in O(segments + gone files + sampled segments × files per segment).
pub(super) fn of(corpus: &Corpus, size: SampleSize, seed: u32) -> v1::CorpusSample {
    let (ordinals, mut present): (Vec<_>, Vec<u32>) =
        corpus.segments().map(|(ordinal, segment)| (ordinal, segment.files)).unzip();
    for (ordinal, gone) in corpus.gone() {
        if let Ok(position) = ordinals.binary_search(&ordinal) {
            let files = &mut present[position];
            *files = files.saturating_sub(u32::try_from(gone.len()).unwrap_or(u32::MAX));
        }
    }
    let sampled = select(&present, size, seed).into_iter().filter_map(|(position, ranks)| {
        let ordinal = ordinals[position as usize];
        let segment = corpus.segment(ordinal)?;
        let files: Vec<_> = (0..segment.files).filter(|file| !corpus.is_gone(ordinal, FileOrdinal(*file))).collect();
        let files = ranks.into_iter().filter_map(|rank| files.get(rank as usize).copied()).collect();
        Some(v1::SegmentSample { segment: Some(v1::Segment::new(ordinal, segment)), files })
    });
    // The state does not record the size of each file, so assume that gone files have their segment's average size.
    let bytes = corpus
        .segments()
        .zip(&present)
        .map(|((_, segment), files)| segment.bytes.saturating_mul(u64::from(*files)) / u64::from(segment.files.max(1)));
    v1::CorpusSample {
        files: present.iter().copied().map(u64::from).sum(),
        bytes: bytes.fold(0, u64::saturating_add),
        segments: sampled.collect(),
        ..v1::CorpusSample::default()
    }
}

/// Selects the files to sample. `segments` holds the number of files in each segment.
///
/// Returns a `(segment index, file indexes)` pair for each sampled segment.
fn select(segments: &[u32], size: SampleSize, seed: u32) -> Vec<(u32, Vec<u32>)> {
    let nonempty = || (0..).zip(segments.iter().copied()).filter(|(_, files)| *files > 0);
    let total: f64 = nonempty().map(|(_, files)| f64::from(files)).sum();
    let rate = (size.files / total).min(size.small_segments / nonempty().count() as f64).min(1.0);
    let mut segment_picker = Picker::new(seed, u32::MAX);
    let pick_files = |(position, files): (u32, u32)| {
        let probability = (size.large_segments * f64::from(files) / total).clamp(rate, 1.0);
        if !segment_picker.pick(probability) {
            return None;
        }
        let mut picker = Picker::new(seed, position);
        let picked: Vec<_> = (0..files).filter(|_| picker.pick(rate / probability)).collect();
        (!picked.is_empty()).then_some((position, picked))
    };
    nonempty().filter_map(pick_files).collect()
}

/// A systematic sampler, which spreads its picks evenly from a random start. For example, if every item has probability
/// 0.25, it picks every fourth item.
struct Picker(f64);

impl Picker {
    fn new(seed: u32, stream: u32) -> Self {
        let [a, b, c, d, ..] = *Digest::of(&[seed.to_le_bytes(), stream.to_le_bytes()].concat()).as_bytes();
        Self(f64::from(u32::from_le_bytes([a, b, c, d])) / (f64::from(u32::MAX) + 1.0))
    }

    fn pick(&mut self, probability: f64) -> bool {
        self.0 += probability;
        let is_picked = self.0 >= 1.0;
        self.0 = self.0.fract();
        is_picked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: SampleSize = SampleSize { files: 100.0, large_segments: 4.0, small_segments: 50.0 };

    #[test]
    fn small_corpus_is_selected_completely() {
        let expected = [(0, vec![0, 1, 2]), (2, vec![0])];
        assert_eq!(select(&[3, 0, 1], SIZE, 7), expected);
        assert_eq!(select(&[0], SIZE, 7), []);
    }

    #[test]
    fn every_file_is_equally_likely_whatever_the_size_of_its_segment() {
        let segments = [vec![80; 10], vec![1; 100], vec![10; 10]].concat();
        let mut picks: Vec<Vec<u32>> = segments.iter().map(|files| vec![0; *files as usize]).collect();
        for seed in 0..2000 {
            for (position, files) in select(&segments, SIZE, seed) {
                files.into_iter().for_each(|file| picks[position as usize][file as usize] += 1);
            }
        }
        // 100 of 1,000 files give 200 picks each, with a standard deviation of 13.
        let (least, most) = (picks.iter().flatten().min().unwrap(), picks.iter().flatten().max().unwrap());
        assert!(*least > 140 && *most < 260, "files were picked {least} to {most} times");
    }

    #[test]
    fn sample_of_a_large_corpus_is_bounded_and_spread_out() {
        let sample = select(&[4096; 10_000], SIZE, 1);
        let quarters: Vec<_> = sample.iter().map(|(position, _)| position / 2500).collect();
        assert_eq!(quarters, [0, 1, 2, 3]);
        assert!(sample.iter().all(|(_, files)| (24..=26).contains(&files.len())), "{sample:?}");
        assert!((49..=51).contains(&select(&[1; 100_000], SampleSize { files: 1e4, ..SIZE }, 1).len()));
    }
}
