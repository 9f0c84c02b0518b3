//! Finds stored files in the tail of a corpus: the segments that no catalog covers yet.
//!
//! A summary of each manifest's keys is cached, so that later jobs can skip manifests that have none of the wanted
//! keys.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hasher as _},
    time::Duration,
};

use corpus::{CatalogEntry, KeySpan, Manifest};
use futures::TryStreamExt as _;
use tokio::time::Instant;
use types::{Digest, FileOrdinal, Lock as _, SegmentDescriptor, SegmentOrdinal};

use super::{Error, Lister, index, segments::Segments};

/// Memory limit for cached summaries of manifest keys, which take 4 bytes per file. It suffices even for a corpus of a
/// billion files, because only segments that no catalog covers yet need a summary.
const MAX_CACHED_BYTES: usize = 48 << 20;
/// Time after which an unused summary is evicted from a full cache.
const MAX_UNUSED: Duration = Duration::from_secs(600);
/// A summary has one span of keys, and another for every this many files.
const FILES_PER_SPAN: usize = 128;

/// The file keys that a job searches for in the stored segments.
pub(super) enum Wanted<'a> {
    Span(&'a KeySpan),
    /// Sorted keys, and the hash of each.
    Keys(&'a [Vec<u8>], Vec<u32>),
}

impl<'a> Wanted<'a> {
    pub(super) fn keys(keys: &'a [Vec<u8>]) -> Self {
        Self::Keys(keys, keys.iter().map(|key| hash(key)).collect())
    }

    fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Span(span) => span.contains(key),
            Self::Keys(keys, _) => keys.binary_search_by(|wanted| wanted.as_slice().cmp(key)).is_ok(),
        }
    }
}

/// A compact summary of a manifest's keys.
#[derive(Debug)]
struct Summary {
    /// The first and last key of spans that together contain all keys, in ascending order. A merged segment's keys are
    /// far apart, so a single span would overlap most of the corpus's ranges.
    spans: Vec<[Vec<u8>; 2]>,
    /// Sorted hashes of the manifest's keys. Computed only by look-up jobs, because listings do not need the hashes.
    hashes: Option<Vec<u32>>,
    used_at: Instant,
}

impl Summary {
    fn new(manifest: &Manifest, wanted: &Wanted<'_>, now: Instant) -> Self {
        let keys = || manifest.files.iter().map(|file| file.key.as_slice());
        let mut hashes = matches!(wanted, Wanted::Keys(..)).then(|| keys().map(hash).collect::<Vec<_>>());
        hashes.iter_mut().for_each(|hashes| hashes.sort_unstable());
        Self { spans: spans(keys().collect()), hashes, used_at: now }
    }

    fn may_hold(&self, wanted: &Wanted<'_>) -> bool {
        self.spans.iter().any(|[first, last]| match wanted {
            Wanted::Span(span) => span.overlaps(first, last),
            Wanted::Keys(keys, hashes) => {
                let within = keys.partition_point(|key| key < first)..keys.partition_point(|key| key <= last);
                hashes[within].iter().any(|hash| self.hashes.as_ref().is_none_or(|own| own.binary_search(hash).is_ok()))
            }
        })
    }

    fn memory(&self) -> usize {
        let hashes = self.hashes.as_deref().map_or(0, size_of_val);
        let spans: usize = self.spans.as_flattened().iter().map(|key| size_of::<Vec<u8>>() + key.len()).sum();
        size_of::<(Digest, Self)>() + spans + hashes
    }
}

/// Divides `keys` into spans at the widest gaps, which are between the neighbours with the shortest common prefix.
fn spans(mut keys: Vec<&[u8]>) -> Vec<[Vec<u8>; 2]> {
    keys.sort_unstable();
    let mut ends: Vec<_> = (1..keys.len()).collect();
    ends.sort_by_cached_key(|end| keys[end - 1].iter().zip(keys[*end]).take_while(|(a, b)| a == b).count());
    ends.truncate(keys.len() / FILES_PER_SPAN);
    ends.extend((!keys.is_empty()).then_some(keys.len()));
    ends.sort_unstable();
    let starts = std::iter::once(&0).chain(&ends);
    starts.zip(&ends).map(|(start, end)| [keys[*start].to_vec(), keys[end - 1].to_vec()]).collect()
}

/// Caches a summary of the keys in each manifest, so that lookups can skip irrelevant manifests. When full, the cache
/// rejects new entries rather than evict recently used ones.
#[derive(Debug, Default)]
pub(super) struct SummaryCache {
    summaries: HashMap<Digest, Summary>,
    bytes: usize,
}

impl SummaryCache {
    /// Returns the segments that may hold a wanted key.
    fn select(&mut self, segments: &Segments, wanted: &Wanted<'_>) -> Vec<(SegmentOrdinal, SegmentDescriptor)> {
        let now = Instant::now();
        let may_hold = |(_, descriptor): &(SegmentOrdinal, SegmentDescriptor)| {
            let Some(summary) = self.summaries.get_mut(&descriptor.manifest) else { return true };
            summary.used_at = now;
            summary.may_hold(wanted)
        };
        let selected = segments.with_files().filter(may_hold).collect();
        if self.bytes >= MAX_CACHED_BYTES {
            self.summaries.retain(|_, summary| now - summary.used_at < MAX_UNUSED);
            self.bytes = self.summaries.values().map(Summary::memory).sum();
        }
        selected
    }

    fn insert(&mut self, digest: Digest, summary: Summary) {
        if self.bytes < MAX_CACHED_BYTES && self.summaries.get(&digest).is_none_or(|old| old.hashes.is_none()) {
            self.bytes += summary.memory();
            self.bytes -= self.summaries.insert(digest, summary).map_or(0, |old| old.memory());
        }
    }
}

impl Lister {
    /// Calls `found` for each requested file in `segments`, skipping deleted and changed files. Returns the segments
    /// whose manifest is missing or corrupt.
    pub(super) async fn read_manifests(
        &self,
        segments: &Segments,
        wanted: &Wanted<'_>,
        found: &mut (dyn FnMut(CatalogEntry) + Send),
    ) -> Result<Vec<SegmentOrdinal>, Error> {
        let selected = self.summaries.locked().select(segments, wanted);
        let (mut manifests, mut lost) = (index::read_all(&self.store, selected), Vec::new());
        while let Some((ordinal, descriptor, manifest)) = manifests.try_next().await? {
            let Some(manifest) = manifest else {
                lost.push(ordinal);
                continue;
            };
            let summary = Summary::new(&manifest, wanted, Instant::now());
            self.summaries.locked().insert(descriptor.manifest, summary);
            for (file, entry) in (0..).map(FileOrdinal).zip(manifest.files) {
                if wanted.contains(&entry.key) && segments.is_live(ordinal, file) {
                    found(CatalogEntry::new(entry, ordinal, file, None));
                }
            }
        }
        Ok(lost)
    }
}

fn hash(key: &[u8]) -> u32 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    let [a, b, c, d, ..] = hasher.finish().to_le_bytes();
    u32::from_le_bytes([a, b, c, d])
}

#[cfg(test)]
mod tests {
    use corpus::FileEntry;

    use super::*;

    #[test]
    fn merged_segment_is_skipped_by_the_ranges_between_its_sources() {
        let keys = ["x", "c"].into_iter().flat_map(|prefix| (100..200).map(move |file| format!("{prefix}/{file}")));
        let files = keys.map(|key| FileEntry { key: key.into(), size: 0, etag: String::new() }).collect();
        let manifest = Manifest { files, discriminator: 0 };
        let summary = Summary::new(&manifest, &Wanted::Span(&KeySpan::default()), Instant::now());
        let holds = |[start, end]: [&str; 2]| {
            summary.may_hold(&Wanted::Span(&KeySpan { start: start.into(), end: Some(end.into()) }))
        };
        assert_eq!([["c/199", "d"], ["d", "x"], ["d", "x/101"]].map(holds), [true, false, true]);
    }

    #[test]
    fn summary_excludes_only_absent_keys() {
        let files = ["m", "c", "x"].map(|key| FileEntry { key: key.into(), size: 0, etag: String::new() });
        let manifest = Manifest { files: files.into(), discriminator: 0 };
        let with_hashes = Summary::new(&manifest, &Wanted::keys(&[]), Instant::now());
        let without = Summary::new(&manifest, &Wanted::Span(&KeySpan::default()), Instant::now());
        let answers = |summary: &Summary| {
            ["a", "c", "d", "m", "x", "z"].map(|key| summary.may_hold(&Wanted::keys(&[key.into()])))
        };
        assert_eq!(answers(&with_hashes), [false, true, false, true, true, false]);
        assert_eq!(answers(&without), [false, true, true, true, true, false]);
    }
}
