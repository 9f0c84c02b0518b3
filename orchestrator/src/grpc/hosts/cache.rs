//! Remembers which files of a segment belong to which host.
//!
//! Manifests are immutable, so an entry is never stale, and a repeated request reads only the new segments.

use std::{
    collections::HashMap,
    ops::Range,
    sync::{Arc, Mutex, PoisonError},
};

use corpus::Manifest;
use types::{Digest, HostPattern};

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

/// A bounded cache that drops the entries which have not been used for a whole generation.
#[derive(Default)]
pub(in crate::grpc) struct Cache(Mutex<Generations>);

#[derive(Default)]
struct Generations {
    young: HashMap<Digest, Arc<SegmentHosts>>,
    young_bytes: usize,
    old: HashMap<Digest, Arc<SegmentHosts>>,
}

impl Cache {
    pub(super) fn get(&self, manifest: &Digest, pattern: &HostPattern) -> Option<Arc<SegmentHosts>> {
        let (key, mut generations) = (key_of(manifest, pattern), self.0.lock().unwrap_or_else(PoisonError::into_inner));
        if let Some(hosts) = generations.old.remove(&key) {
            generations.insert(key, hosts);
        }
        generations.young.get(&key).cloned()
    }

    pub(super) fn insert(&self, manifest: &Digest, pattern: &HostPattern, hosts: Arc<SegmentHosts>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(key_of(manifest, pattern), hosts);
    }
}

impl Generations {
    fn insert(&mut self, key: Digest, hosts: Arc<SegmentHosts>) {
        if self.young_bytes >= GENERATION_BYTES {
            (self.old, self.young_bytes) = (std::mem::take(&mut self.young), 0);
        }
        self.young_bytes += hosts.memory();
        self.young.insert(key, hosts);
    }
}

fn key_of(manifest: &Digest, pattern: &HostPattern) -> Digest {
    Digest::of_parts([manifest.as_bytes().as_slice(), pattern.as_str().as_bytes()])
}
