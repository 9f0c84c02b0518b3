//! Remembers which files of a segment belong to which host.
//!
//! Manifests are immutable, so an entry is never stale, and a repeated request reads only the new segments.

use std::{ops::Range, sync::Arc};

use corpus::Manifest;
use types::{Digest, HostPattern, WeightedCache};

/// Size of each of the two generations. A segment with 2 hosts takes about 250 bytes, so one holds 130,000 segments.
const GENERATION_BYTES: usize = 32 << 20;
/// Approximate memory of an entry, and of a run, without the hosts' names.
const ENTRY_BYTES: usize = 128;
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

#[derive(Default)]
pub(in crate::grpc) struct Cache(WeightedCache<Arc<SegmentHosts>, GENERATION_BYTES>);

impl Cache {
    pub(super) fn get(&self, manifest: &Digest, pattern: &HostPattern) -> Option<Arc<SegmentHosts>> {
        self.0.get(key_of(manifest, pattern))
    }

    pub(super) fn insert(&self, manifest: &Digest, pattern: &HostPattern, hosts: Arc<SegmentHosts>) {
        let bytes = hosts.memory();
        self.0.get_or_insert(key_of(manifest, pattern), hosts, bytes);
    }
}

fn key_of(manifest: &Digest, pattern: &HostPattern) -> Digest {
    Digest::of_parts([manifest.as_bytes().as_slice(), pattern.as_str().as_bytes()])
}
