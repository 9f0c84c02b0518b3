//! Collects a tenant's state on the target cell of a move, before that cell serves the tenant.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use types::Digest;

use super::{Chunk, Contents, ImportError, MAX_CHUNK_BYTES, MAX_MANIFEST_CHUNKS, StateManifest, TenantState};

/// Maximum total size of the chunks in one command.
pub const MAX_STAGE_COMMAND_BYTES: usize = 1 << 20;
/// Maximum total size of the chunks that a cell holds for incoming tenants. Also limits the size of one tenant's
/// encoded state.
pub const MAX_STAGED_BYTES: usize = 1 << 30;

/// The state received so far for an incoming tenant: the newest manifest, and the chunks that have arrived for that
/// manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Staging {
    manifest: Option<StateManifest>,
    chunks: BTreeMap<Digest, Chunk>,
}

impl Staging {
    pub fn manifest(&self) -> Option<&StateManifest> {
        self.manifest.as_ref()
    }

    /// Returns the sorted digests of the chunks that are listed in the manifest but have not arrived.
    pub fn missing_chunks(&self) -> Vec<Digest> {
        self.named().into_iter().filter(|digest| !self.chunks.contains_key(digest)).collect()
    }

    /// Decodes and validates the staged state.
    pub fn assemble(&self) -> Result<TenantState, ImportError> {
        TenantState::assemble(self.manifest().ok_or(ImportError::NoManifest)?, |digest| self.chunks.get(digest))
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
        self.chunks().map(|chunk| chunk.bytes().len()).sum()
    }

    /// Checks that a command's manifest and chunks are within the size limits.
    pub(crate) fn check_parts(manifest: Option<&StateManifest>, chunks: &[Chunk]) -> Result<(), String> {
        if manifest.is_some_and(|manifest| !(1..=MAX_MANIFEST_CHUNKS).contains(&manifest.chunks.len())) {
            return Err(format!("a manifest names 1 to {MAX_MANIFEST_CHUNKS} chunks"));
        }
        let sizes = || chunks.iter().map(|chunk| chunk.bytes().len());
        if sizes().any(|size| size == 0 || size > MAX_CHUNK_BYTES) || sizes().sum::<usize>() > MAX_STAGE_COMMAND_BYTES {
            return Err(format!(
                "a chunk has 1 to {MAX_CHUNK_BYTES} bytes, and a command at most {MAX_STAGE_COMMAND_BYTES}"
            ));
        }
        Ok(())
    }

    /// Returns a copy with `manifest` and `chunks` added, or `None` if it would exceed `max_bytes`. An older manifest
    /// never replaces a newer one.
    pub(crate) fn with(&self, manifest: Option<StateManifest>, chunks: Vec<Chunk>, max_bytes: usize) -> Option<Self> {
        let is_newer = |new: &StateManifest| self.manifest().is_none_or(|old| new.source_index > old.source_index);
        let manifest = manifest.filter(is_newer).or_else(|| self.manifest.clone());
        let mut next = Self { manifest, chunks: BTreeMap::new() };
        let named = next.named();
        let kept = self.chunks().cloned().chain(chunks).filter(|chunk| named.contains(&chunk.digest()));
        next.chunks = kept.map(|chunk| (chunk.digest(), chunk)).collect();
        (next.bytes() <= max_bytes).then_some(next)
    }

    fn named(&self) -> BTreeSet<Digest> {
        self.manifest.iter().flat_map(|manifest| &manifest.chunks).copied().collect()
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
        let first = Staging::default().with(manifest(5, ["a", "bb"]), chunks(["a", "bb", "stray"]), 100).unwrap();
        assert_eq!((first.bytes(), first.missing_chunks()), (3, vec![]));
        let second = first.with(manifest(6, ["a", "ccc"]), Vec::new(), 100).unwrap();
        assert_eq!((second.bytes(), second.missing_chunks()), (1, vec![Digest::of(b"ccc")]));
        assert_eq!(second.with(manifest(5, ["a", "bb"]), chunks(["bb"]), 100), Some(second));
    }

    #[test]
    fn staging_is_bounded() {
        let staging = Staging::default().with(manifest(1, ["aa", "bb"]), chunks(["aa"]), 3).unwrap();
        assert_eq!(staging.with(None, chunks(["bb"]), 3), None);
    }
}
