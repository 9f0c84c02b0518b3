//! Collects a tenant's state on the target cell of a move, before that cell serves the tenant.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{Arc, OnceLock},
};

use serde::{Deserialize, Serialize};
use types::Digest;

use super::{Chunk, Contents, ImportError, MAX_CHUNK_BYTES, MAX_MANIFEST_CHUNKS, StateManifest, TenantState};

/// The log format that raised the limits of a move from 1 GiB to [`MAX_STAGED_BYTES`].
pub const LARGE_MOVES_FORMAT: u32 = 13;
/// Maximum total size of the chunks in one command.
pub const MAX_STAGE_COMMAND_BYTES: usize = 1 << 20;
/// Maximum total size of the chunks that a cell holds for incoming tenants. Also limits the size of one tenant's
/// encoded state.
///
/// The chunks are part of the cell's snapshots, so this is half of the largest snapshot that a member reads.
pub const MAX_STAGED_BYTES: usize = 8 << 30;

/// The limits of incoming tenants. They depend on the log format, because all members must apply the same ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StagingLimits {
    pub(crate) bytes: usize,
    pub(crate) chunks: usize,
}

impl StagingLimits {
    /// The limits before [`LARGE_MOVES_FORMAT`].
    pub(crate) const SMALL: Self = Self { bytes: 1 << 30, chunks: 16_384 };
    pub(crate) const LARGE: Self = Self { bytes: MAX_STAGED_BYTES, chunks: MAX_MANIFEST_CHUNKS };

    /// Checks that a command's manifest and chunks are within the size limits.
    pub(crate) fn check_parts(self, manifest: Option<&StateManifest>, chunks: &[Chunk]) -> Result<(), String> {
        if manifest.is_some_and(|manifest| !(1..=self.chunks).contains(&manifest.chunks.len())) {
            return Err(format!("a manifest names 1 to {} chunks", self.chunks));
        }
        let sizes = || chunks.iter().map(|chunk| chunk.bytes().len());
        if sizes().any(|size| size == 0 || size > MAX_CHUNK_BYTES) || sizes().sum::<usize>() > MAX_STAGE_COMMAND_BYTES {
            return Err(format!(
                "a chunk has 1 to {MAX_CHUNK_BYTES} bytes, and a command at most {MAX_STAGE_COMMAND_BYTES}"
            ));
        }
        Ok(())
    }
}

/// The state received so far for an incoming tenant: the newest manifest, and the chunks that have arrived for that
/// manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored")]
pub struct Staging {
    manifest: Option<StateManifest>,
    chunks: BTreeMap<Digest, Chunk>,
    // The other fields are derived, so that adding a chunk does not take time for each earlier one.
    #[serde(skip)]
    digest: Option<Digest>,
    #[serde(skip)]
    missing: BTreeSet<Digest>,
    #[serde(skip)]
    bytes: usize,
    #[serde(skip)]
    assembled: AssemblyCache,
}

/// The serialized fields of a [`Staging`].
#[derive(Deserialize)]
struct Stored {
    manifest: Option<StateManifest>,
    chunks: BTreeMap<Digest, Chunk>,
}

impl From<Stored> for Staging {
    fn from(Stored { manifest, chunks }: Stored) -> Self {
        Self::new(manifest, &chunks)
    }
}

/// The result of [`Staging::assemble`], which clones of the state share. Comparisons ignore it.
#[derive(Clone, Default)]
struct AssemblyCache(Arc<OnceLock<Result<TenantState, ImportError>>>);

impl PartialEq for AssemblyCache {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for AssemblyCache {}

impl fmt::Debug for AssemblyCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AssemblyCache")
    }
}

impl Staging {
    /// Creates a staging with those of the `available` chunks that `manifest` names.
    fn new(manifest: Option<StateManifest>, available: &BTreeMap<Digest, Chunk>) -> Self {
        let (mut chunks, mut missing) = (BTreeMap::new(), BTreeSet::new());
        for digest in manifest.iter().flat_map(|manifest| &manifest.chunks) {
            if let Some(chunk) = available.get(digest) {
                chunks.insert(*digest, chunk.clone());
            } else {
                missing.insert(*digest);
            }
        }
        let bytes = chunks.values().map(|chunk| chunk.bytes().len()).sum();
        let digest = manifest.as_ref().map(StateManifest::digest);
        Self { manifest, chunks, digest, missing, bytes, assembled: AssemblyCache::default() }
    }

    pub fn manifest(&self) -> Option<&StateManifest> {
        self.manifest.as_ref()
    }

    /// Returns the [digest](StateManifest::digest) of the manifest.
    pub fn digest(&self) -> Option<Digest> {
        self.digest
    }

    /// Returns the sorted digests of the chunks that are listed in the manifest but have not arrived.
    pub fn missing_chunks(&self) -> impl Iterator<Item = Digest> {
        self.missing.iter().copied()
    }

    /// Returns whether the copy is complete, and was exported while the tenant was frozen.
    pub fn is_final(&self) -> bool {
        self.missing.is_empty() && self.manifest().is_some_and(|manifest| manifest.frozen)
    }

    /// Decodes and validates the staged state.
    ///
    /// This takes minutes for a large tenant, so the result is cached. Calling this method on a clone of the state
    /// saves the move's steps from decoding it while they are applied.
    pub fn assemble(&self) -> Result<TenantState, ImportError> {
        let manifest = self.manifest().ok_or(ImportError::NoManifest)?;
        self.assembled.0.get_or_init(|| TenantState::assemble(manifest, |digest| self.chunks.get(digest))).clone()
    }

    /// Returns whether [`Self::assemble`] has a cached result.
    pub fn is_assembled(&self) -> bool {
        self.assembled.0.get().is_some()
    }

    /// Returns the Raft log format that the incoming tenant's state requires. The format is stored in the first chunk,
    /// so this is `None` until that chunk arrives.
    pub(crate) fn format(&self) -> Option<u32> {
        Contents::peek_format(self.chunks.get(self.manifest()?.chunks.first()?)?.bytes())
    }

    pub(crate) fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.chunks.values()
    }

    /// Returns the total size of the staged chunks.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the size of the encoded state, which can repeat a chunk.
    pub(crate) fn encoded_bytes(&self) -> usize {
        let named = self.manifest.iter().flat_map(|manifest| &manifest.chunks);
        named.filter_map(|digest| self.chunks.get(digest)).map(|chunk| chunk.bytes().len()).sum()
    }

    /// Adds `manifest` and `chunks`. Returns `false` and changes nothing if the result would exceed `max_bytes`. An
    /// older manifest never replaces a newer one.
    pub(crate) fn add(&mut self, manifest: Option<StateManifest>, chunks: Vec<Chunk>, max_bytes: usize) -> bool {
        let is_newer = |new: &StateManifest| self.manifest().is_none_or(|old| new.source_index > old.source_index);
        let Some(manifest) = manifest.filter(is_newer) else { return self.add_chunks(chunks, max_bytes) };
        let mut next = Self::new(Some(manifest), &self.chunks);
        if next.digest == self.digest {
            next.assembled = self.assembled.clone();
        }
        let fits = next.add_chunks(chunks, max_bytes);
        if fits {
            *self = next;
        }
        fits
    }

    fn add_chunks(&mut self, chunks: Vec<Chunk>, max_bytes: usize) -> bool {
        let new = chunks.into_iter().map(|chunk| (chunk.digest(), chunk));
        let new: BTreeMap<_, _> = new.filter(|(digest, _)| self.missing.contains(digest)).collect();
        let bytes = self.bytes + new.values().map(|chunk| chunk.bytes().len()).sum::<usize>();
        if bytes > max_bytes {
            return false;
        }
        for (digest, chunk) in new {
            self.missing.remove(&digest);
            self.chunks.insert(digest, chunk);
            self.assembled = AssemblyCache::default();
        }
        self.bytes = bytes;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunks<const N: usize>(texts: [&str; N]) -> Vec<Chunk> {
        texts.map(|text| Chunk::new(text.as_bytes())).into()
    }

    fn manifest<const N: usize>(source_index: u64, texts: [&str; N]) -> Option<StateManifest> {
        Some(StateManifest::new(source_index, false, &chunks(texts)))
    }

    #[test]
    fn only_chunks_of_the_newest_manifest_are_kept() {
        let mut staging = Staging::default();
        assert!(staging.add(manifest(5, ["a", "bb"]), chunks(["a", "bb", "bb", "stray"]), 100));
        assert_eq!((staging.bytes(), staging.missing_chunks().count()), (3, 0));
        assert!(staging.add(manifest(6, ["a", "ccc"]), Vec::new(), 100));
        assert_eq!((staging.bytes(), staging.missing_chunks().collect::<Vec<_>>()), (1, vec![Digest::of(b"ccc")]));
        let before = staging.clone();
        assert!(staging.add(manifest(5, ["a", "bb"]), chunks(["bb"]), 100));
        assert_eq!(staging, before);
    }

    #[test]
    fn staging_is_bounded() {
        let mut staging = Staging::default();
        assert!(staging.add(manifest(1, ["aa", "bb"]), chunks(["aa"]), 3));
        let before = staging.clone();
        assert!(!staging.add(None, chunks(["bb"]), 3));
        assert!(!staging.add(manifest(2, ["aa", "cc"]), chunks(["cc"]), 3));
        assert_eq!(staging, before);
    }

    #[test]
    fn clones_share_the_assembled_copy_until_a_chunk_arrives() {
        let mut staging = Staging::default();
        assert!(staging.add(manifest(1, ["a", "b"]), chunks(["a"]), 100));
        assert_eq!(staging.clone().assemble(), Err(ImportError::MissingChunk { digest: Digest::of(b"b") }));
        assert!(staging.is_assembled());
        assert!(staging.add(None, chunks(["b"]), 100));
        assert_eq!(staging.assemble(), Err(ImportError::Undecodable));
    }
}
