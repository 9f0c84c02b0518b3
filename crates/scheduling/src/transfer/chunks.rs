//! Cuts an encoded state into content-addressed chunks.
//!
//! Boundaries depend only on the preceding 64 bytes, so an insertion changes the chunks around it and no others. The
//! rolling hash is Gear (Xia et al., FastCDC, 2016).

use std::{fmt, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use types::Digest;

/// Maximum size of a chunk.
pub const MAX_CHUNK_BYTES: usize = 256 << 10;
/// Maximum number of chunks in one tenant's encoded state. The largest state has half as many chunks of the average
/// size. A manifest takes at most 9 MB.
pub const MAX_MANIFEST_CHUNKS: usize = 1 << 18;

const MIN_CHUNK_BYTES: usize = 8 << 10;
/// The mask that selects chunk boundaries. A chunk ends when the masked bits of the rolling hash are all 0. This
/// happens every 64 KiB on average.
const BOUNDARY_MASK: u64 = 0xffff << 48;

/// A pseudorandom number for each byte value, from SplitMix64.
const GEAR: [u64; 256] = {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < table.len() {
        let mut mixed = (byte as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        table[byte] = mixed ^ (mixed >> 31);
        byte += 1;
    }
    table
};

/// An immutable piece of an encoded [`TenantState`](super::TenantState). Clones share the bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Chunk {
    digest: Digest,
    bytes: Arc<[u8]>,
}

/// Describes an encoded [`TenantState`](super::TenantState), which is the concatenation of its chunks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateManifest {
    /// The source cell's log index at which the state was exported.
    pub source_index: u64,
    pub chunks: Vec<Digest>,
    /// Whether the tenant was frozen (read-only) when its state was exported.
    pub frozen: bool,
}

impl Chunk {
    pub fn new(bytes: impl Into<Arc<[u8]>>) -> Self {
        let bytes = bytes.into();
        Self { digest: Digest::of(&bytes), bytes }
    }

    pub fn digest(&self) -> Digest {
        self.digest
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

impl StateManifest {
    pub fn new(source_index: u64, frozen: bool, chunks: &[Chunk]) -> Self {
        Self { source_index, chunks: chunks.iter().map(Chunk::digest).collect(), frozen }
    }

    /// Returns the digest that identifies the encoded state. It is computed over the concatenated digests of the
    /// chunks.
    pub fn digest(&self) -> Digest {
        Digest::of(&self.chunks.iter().flat_map(Digest::as_bytes).copied().collect::<Vec<_>>())
    }
}

pub(super) fn cut(mut bytes: &[u8]) -> Vec<Chunk> {
    let mut chunks = Vec::new();
    while !bytes.is_empty() {
        let (first, rest) = bytes.split_at(first_boundary(bytes));
        chunks.push(Chunk::new(first));
        bytes = rest;
    }
    chunks
}

fn first_boundary(bytes: &[u8]) -> usize {
    let end = bytes.len().min(MAX_CHUNK_BYTES);
    let mut hash = 0_u64;
    for (at, byte) in bytes[..end].iter().enumerate() {
        hash = (hash << 1).wrapping_add(GEAR[usize::from(*byte)]);
        if hash & BOUNDARY_MASK == 0 && at >= MIN_CHUNK_BYTES {
            return at + 1;
        }
    }
    end
}

impl fmt::Debug for Chunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Chunk({}, {} bytes)", self.digest.short(), self.bytes.len())
    }
}

impl Serialize for Chunk {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for Chunk {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = Chunk;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the bytes of a chunk")
            }
            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Chunk, E> {
                Ok(Chunk::new(bytes))
            }
        }
        deserializer.deserialize_bytes(Visitor)
    }
}

#[cfg(test)]
mod tests {
    use testkit::Rng;

    use super::*;

    #[test]
    fn insertion_changes_only_nearby_chunks() {
        let mut rng = Rng::new(1);
        let mut bytes: Vec<u8> = (0..2 << 20).map(|_| rng.byte()).collect();
        let before = cut(&bytes);
        bytes.splice(300_000..300_000, *b"inserted");
        let after = cut(&bytes);
        assert!((16..64).contains(&after.len()), "{after:?}");
        assert!((1..=2).contains(&after.iter().filter(|chunk| !before.contains(chunk)).count()), "{after:?}");
        assert!(after.iter().flat_map(Chunk::bytes).eq(&bytes));
    }

    #[test]
    fn uniform_input_is_cut_at_the_maximum_size() {
        let sizes: Vec<_> = cut(&vec![0; 2 * MAX_CHUNK_BYTES + 1]).iter().map(|chunk| chunk.bytes().len()).collect();
        assert_eq!(sizes, [MAX_CHUNK_BYTES, MAX_CHUNK_BYTES, 1]);
    }
}
