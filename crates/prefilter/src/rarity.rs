//! Scores how rare single bytes are, so that a search for one literal can test its rarest bytes first.

/// Bytes in roughly descending order of frequency in programs and text.
const COMMON: &[u8] = b"\0\xff \x01e\x48t\x8b\x89aoin\x02srhl\x04dcumfpgwybvk./_-ETAOINSRLDCU";
/// Files smaller than this are assumed to have typical byte frequencies. Measuring their own would not pay off, because
/// it takes as long as searching about 100 KiB.
pub(crate) const MIN_SAMPLED_BYTES: usize = 256 << 10;
/// Byte frequencies are measured from `SAMPLES` evenly spaced samples of the file. Each sample is `SAMPLE_BYTES` long.
const SAMPLES: usize = 256;
const SAMPLE_BYTES: usize = 16;

/// A score from 0 to 64 for each byte value. Rarer bytes score higher.
#[derive(Clone, Debug)]
pub(crate) struct Rarity([u8; 256]);

impl Rarity {
    pub(crate) const TYPICAL: Self = {
        let mut rarity = [64; 256];
        let mut rank = 0;
        while (rank as usize) < COMMON.len() {
            rarity[COMMON[rank as usize] as usize] = 8 + rank;
            rank += 1;
        }
        Self(rarity)
    };

    pub(crate) fn of_file(file: &[u8]) -> Self {
        Self::sample(file).unwrap_or(Self::TYPICAL)
    }

    /// Measures the byte frequencies of a file, unless it is too small for that to pay off.
    pub(crate) fn sample(file: &[u8]) -> Option<Self> {
        if file.len() < MIN_SAMPLED_BYTES {
            return None;
        }
        let mut counts = [1_u64; 256];
        // Use an odd stride, so that a file of fixed-size records is not sampled at the same field every time.
        for run in file.chunks_exact((file.len() / SAMPLES) | 1) {
            run[..SAMPLE_BYTES].iter().for_each(|byte| counts[usize::from(*byte)] += 1);
        }
        // The score falls by 5 each time the count doubles. Counts are at most about 4,096.
        Some(Self(counts.map(|count| u8::try_from(64_u32.saturating_sub(count.pow(5).ilog2())).unwrap_or(0))))
    }

    /// Scores how selective a masked byte is.
    pub(crate) fn selectivity(&self, byte: u8, mask: u8) -> u32 {
        // A case-insensitive letter usually matches in lower case.
        let rarity = self.0[usize::from(byte)].min(self.0[usize::from(byte | !mask & 0x20)]);
        u32::from(rarity) * mask.count_ones().pow(2) / 64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_file_is_scored_by_its_own_bytes() {
        let prefers_q = |length| {
            let rarity = Rarity::of_file(&vec![b'q'; length]);
            rarity.selectivity(b'q', 0xff) > rarity.selectivity(0, 0xff)
        };
        assert!(prefers_q(MIN_SAMPLED_BYTES - 1));
        assert!(!prefers_q(MIN_SAMPLED_BYTES));
    }
}
