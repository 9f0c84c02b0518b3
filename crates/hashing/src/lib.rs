//! Computes MD5, SHA-1 and SHA-256 together, faster than one after another.
//!
//! - [`Lanes`] hashes up to eight messages at once, each in one lane of the CPU's vectors. It needs x86-64 with AVX2.
//!   Where that is faster, it leaves SHA-256 to the SHA extensions, which advance two messages at once.
//! - [`Stitched`] hashes a single message in little more than the time of MD5. It needs x86-64 with the SHA extensions.
//!   Each step of MD5 waits for the one before it, and uses only a core's integer units. The SHA instructions use its
//!   vector units. A core therefore runs all three at once if their instructions alternate, which is known as function
//!   stitching.
//!
//! Elsewhere, callers compute each hash by itself.

mod constants;
mod lanes;
#[cfg(target_arch = "x86_64")]
mod x86;

pub use lanes::{LANES, Lanes, Partial};

/// The unit in which all three functions process a message.
pub const BLOCK_BYTES: usize = 64;
/// Number of blocks between checks for cancellation, which is 256 KiB.
const CHUNK_BLOCKS: usize = 4096;

type Block = [u8; BLOCK_BYTES];
/// Adds the first slice to MD5, and the second, which has the same length, to the others.
type CompressOne = fn(&mut State, &[Block], &[Block]);

/// The three hashes of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hashes {
    pub md5: [u8; 16],
    pub sha1: [u8; 20],
    pub sha256: [u8; 32],
}

/// Computes the three hashes with the instructions of this CPU.
#[derive(Clone, Copy)]
pub struct Stitched {
    compress: CompressOne,
}

/// The chaining values of the three functions. `W` is a word, or a word of each lane.
#[derive(Clone, Copy, Debug)]
struct State<W = u32> {
    md5: [W; 4],
    sha1: [W; 5],
    sha256: [W; 8],
}

const INITIAL: State = State {
    md5: [0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476],
    sha1: [0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476, 0xc3d2e1f0],
    sha256: [0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19],
};

impl Stitched {
    /// Returns `None` if this CPU is not supported.
    pub fn detect() -> Option<Self> {
        #[cfg(target_arch = "x86_64")]
        return x86::detect();
        #[cfg(not(target_arch = "x86_64"))]
        None
    }

    /// Hashes `message`. Calls `is_cancelled` before every 256 KiB, and returns `None` once that returns true.
    pub fn hash(self, message: &[u8], is_cancelled: &dyn Fn() -> bool) -> Option<Hashes> {
        let mut state = INITIAL;
        let (blocks, rest) = message.as_chunks();
        for chunk in blocks.chunks(CHUNK_BLOCKS) {
            if is_cancelled() {
                return None;
            }
            (self.compress)(&mut state, chunk, chunk);
        }
        Some(state.finish(self.compress, rest, message.len() as u64))
    }
}

#[cfg(target_arch = "x86_64")]
impl<W> State<W> {
    fn words(&mut self) -> impl Iterator<Item = &mut W> {
        self.md5.iter_mut().chain(&mut self.sha1).chain(&mut self.sha256)
    }

    fn map<T>(self, convert: impl Fn(W) -> T + Copy) -> State<T> {
        State { md5: self.md5.map(convert), sha1: self.sha1.map(convert), sha256: self.sha256.map(convert) }
    }
}

impl State {
    /// Returns the hashes of a message of `length` bytes, of which only the incomplete block `rest` is still missing.
    fn finish(mut self, compress: CompressOne, rest: &[u8], length: u64) -> Hashes {
        // The padding differs only in the byte order of the length.
        let bits = length.wrapping_mul(8);
        let count = (rest.len() + 1 + size_of_val(&bits)).div_ceil(BLOCK_BYTES);
        let [md5, sha] = [bits.to_le_bytes(), bits.to_be_bytes()].map(|length| {
            let mut padded = [[0; BLOCK_BYTES]; 2];
            padded[0][..rest.len()].copy_from_slice(rest);
            padded[0][rest.len()] = 0x80;
            padded[count - 1][BLOCK_BYTES - length.len()..].copy_from_slice(&length);
            padded
        });
        compress(&mut self, &md5[..count], &sha[..count]);
        Hashes {
            md5: concat(&self.md5.map(u32::to_le_bytes)),
            sha1: concat(&self.sha1.map(u32::to_be_bytes)),
            sha256: concat(&self.sha256.map(u32::to_be_bytes)),
        }
    }
}

fn concat<const BYTES: usize>(words: &[[u8; 4]]) -> [u8; BYTES] {
    words.as_flattened().try_into().expect("a hash has the size of its state")
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const CHUNK_BYTES: usize = CHUNK_BLOCKS * BLOCK_BYTES;

    pub(crate) fn random_bytes(count: usize) -> Vec<u8> {
        let mut rng = testkit::Rng::new(1);
        (0..count).map(|_| u8::try_from(rng.below(256)).unwrap()).collect()
    }

    pub(crate) fn expected(message: &[u8]) -> Hashes {
        Hashes {
            md5: <md5::Md5 as md5::Digest>::digest(message).into(),
            sha1: <sha1::Sha1 as sha1::Digest>::digest(message).into(),
            sha256: <sha2::Sha256 as sha2::Digest>::digest(message).into(),
        }
    }

    #[test]
    fn stitched_hashes_equal_those_of_the_libraries() {
        let Some(stitched) = Stitched::detect() else { return testkit::skip_for_cpu("the SHA extensions") };
        let bytes = random_bytes(3 * CHUNK_BYTES);
        for length in (0..300).chain([CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 64, 2 * CHUNK_BYTES + 56]) {
            let message = &bytes[length % 17..][..length];
            assert_eq!(stitched.hash(message, &|| false), Some(expected(message)), "{length} bytes");
        }
    }

    #[test]
    fn hashing_stops_at_the_first_chunk_after_cancellation() {
        let (stitched, calls) = (Stitched { compress: |_, _, _| () }, Cell::new(0));
        assert_eq!(stitched.hash(&vec![0; 3 * CHUNK_BYTES], &|| calls.replace(calls.get() + 1) == 1), None);
        assert_eq!(calls.get(), 2);
    }
}
