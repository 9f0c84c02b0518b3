//! Computes MD5, SHA-1 and SHA-256 together, in little more than the time of MD5.
//!
//! Each step of MD5 waits for the one before it, and uses only a core's integer units. The SHA instructions use its
//! vector units. A core therefore runs all three at once if their instructions alternate, which is known as function
//! stitching. Unlike hashing several files in vector lanes, this also speeds up a single large file.
//!
//! Only x86-64 with the SHA extensions is supported. Elsewhere, callers compute each hash by itself.

#[cfg(target_arch = "x86_64")]
mod x86;

const BLOCK_BYTES: usize = 64;
/// Number of blocks between checks for cancellation, which is 256 KiB.
const CHUNK_BLOCKS: usize = 4096;

type Block = [u8; BLOCK_BYTES];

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
    /// Adds the first slice to MD5, and the second, which has the same length, to the others.
    compress: fn(&mut State, &[Block], &[Block]),
}

struct State {
    md5: [u32; 4],
    sha1: [u32; 5],
    sha256: [u32; 8],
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
        // The padding differs only in the byte order of the length.
        let bits = (message.len() as u64).wrapping_mul(8);
        let count = (rest.len() + 1 + size_of_val(&bits)).div_ceil(BLOCK_BYTES);
        let [md5, sha] = [bits.to_le_bytes(), bits.to_be_bytes()].map(|length| {
            let mut padded = [[0; BLOCK_BYTES]; 2];
            padded[0][..rest.len()].copy_from_slice(rest);
            padded[0][rest.len()] = 0x80;
            padded[count - 1][BLOCK_BYTES - length.len()..].copy_from_slice(&length);
            padded
        });
        (self.compress)(&mut state, &md5[..count], &sha[..count]);
        Some(Hashes {
            md5: concat(&state.md5.map(u32::to_le_bytes)),
            sha1: concat(&state.sha1.map(u32::to_be_bytes)),
            sha256: concat(&state.sha256.map(u32::to_be_bytes)),
        })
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

    #[test]
    fn hashes_equal_those_of_the_libraries_where_the_cpu_is_supported() {
        let Some(stitched) = Stitched::detect() else { return };
        let mut rng = testkit::Rng::new(1);
        let bytes: Vec<_> = (0..3 * CHUNK_BYTES).map(|_| u8::try_from(rng.below(256)).unwrap()).collect();
        for length in (0..300).chain([CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 64, 2 * CHUNK_BYTES + 56]) {
            let message = &bytes[length % 17..][..length];
            let expected = Hashes {
                md5: <md5::Md5 as md5::Digest>::digest(message).into(),
                sha1: <sha1::Sha1 as sha1::Digest>::digest(message).into(),
                sha256: <sha2::Sha256 as sha2::Digest>::digest(message).into(),
            };
            assert_eq!(stitched.hash(message, &|| false), Some(expected), "{length} bytes");
        }
    }

    #[test]
    fn hashing_stops_at_the_first_chunk_after_cancellation() {
        let (stitched, calls) = (Stitched { compress: |_, _, _| () }, Cell::new(0));
        assert_eq!(stitched.hash(&vec![0; 3 * CHUNK_BYTES], &|| calls.replace(calls.get() + 1) == 1), None);
        assert_eq!(calls.get(), 2);
    }
}
