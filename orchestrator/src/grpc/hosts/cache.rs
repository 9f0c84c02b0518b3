//! Remembers which files and segments belong to which host.
//!
//! The objects are immutable, so an entry is never stale, and a repeated request reads only new ones.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use corpus::{CatalogEntry, CatalogHeader, Manifest};
use types::{Digest, HostPattern};

use crate::storage::cache::SharedCache;

/// Approximate memory of an entry, and of a run, without the hosts' names.
pub(super) const ENTRY_BYTES: usize = 128;
const RUN_BYTES: usize = 48;

/// A segment's files, as runs of consecutive ordinals that have the same host. The host is empty if they have none.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SegmentHosts(pub(super) Vec<(Vec<u8>, Range<u32>)>);

impl SegmentHosts {
    pub(super) fn new(manifest: &Manifest, pattern: &HostPattern) -> Self {
        let mut runs: Vec<(Vec<u8>, Range<u32>)> = Vec::new();
        for (ordinal, entry) in (0..).zip(&manifest.files) {
            let host = pattern.host_of(&entry.key).unwrap_or_default();
            match runs.last_mut() {
                Some((last, files)) if last.as_slice() == host => files.end += 1,
                Some(_) | None => runs.push((host.to_vec(), ordinal..ordinal + 1)),
            }
        }
        runs.shrink_to_fit();
        Self(runs)
    }

    fn memory(&self) -> usize {
        ENTRY_BYTES + self.0.iter().map(|(host, _)| RUN_BYTES + host.len()).sum::<usize>()
    }
}

/// The sorted pairs of a host and a segment that occur in one block of a catalog.
pub(super) struct BlockHosts(Vec<(Vec<u8>, u32)>);

impl BlockHosts {
    pub(super) fn new(entries: &[CatalogEntry], pattern: &HostPattern) -> Self {
        let pairs: BTreeSet<_> =
            entries.iter().filter_map(|it| Some((pattern.host_of(&it.key)?, it.segment.0))).collect();
        Self(pairs.into_iter().map(|(host, segment)| (host.to_vec(), segment)).collect())
    }

    pub(super) fn segments_of(&self, host: &[u8]) -> impl Iterator<Item = u32> {
        let first = self.0.partition_point(|(other, _)| other.as_slice() < host);
        self.0[first..].iter().take_while(move |(other, _)| other.as_slice() == host).map(|(_, segment)| *segment)
    }

    pub(super) fn memory(&self) -> usize {
        ENTRY_BYTES + self.0.iter().map(|(host, _)| RUN_BYTES + host.len()).sum::<usize>()
    }
}

#[derive(Default)]
pub(in crate::grpc) struct Cache {
    segments: SharedCache<Arc<SegmentHosts>>,
    pub(super) headers: SharedCache<Arc<CatalogHeader>>,
    pub(super) blocks: SharedCache<Arc<BlockHosts>>,
    /// The files on which a rule failed, by the digest of their list's key.
    pub(super) failures: SharedCache<Vec<u32>>,
    /// The keys of a host's unscanned files, by the digest of their manifest and their ordinals.
    pub(super) unscanned: SharedCache<Vec<Vec<u8>>>,
}

impl Cache {
    /// Creates a cache in which the hosts of segments have a limit of their own.
    #[cfg(test)]
    pub(super) fn with_segment_limit(bytes: usize) -> Self {
        Self { segments: SharedCache::with_limit(bytes), ..Self::default() }
    }

    pub(super) fn get(&self, manifest: &Digest, pattern: &HostPattern) -> Option<Arc<SegmentHosts>> {
        self.segments.get(key_of(manifest, pattern))
    }

    pub(super) fn insert(&self, manifest: &Digest, pattern: &HostPattern, hosts: Arc<SegmentHosts>) {
        let bytes = hosts.memory();
        self.segments.insert(key_of(manifest, pattern), hosts, bytes);
    }
}

fn key_of(manifest: &Digest, pattern: &HostPattern) -> Digest {
    Digest::of_parts([manifest.as_bytes().as_slice(), pattern.as_str().as_bytes()])
}
