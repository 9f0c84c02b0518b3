//! Tracks the ended entries whose findings a later scan of the same key may continue.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{
    FileOrdinal, SegmentOrdinal, Timestamp,
    lifecycle::{EndReason, Ended, Ending, Fate},
};

use super::MAX_IMPORTED_COUNTER;
use crate::{Corpus, Coverage, compaction::Layout, paged::PagedMap};

/// Maximum number of endings per key, and so of the findings objects that a changed file reads.
const MAX_ENDINGS_PER_KEY: usize = 4;
/// Maximum number of endings per hunt. This crate's tests use a small value.
const MAX_ENDINGS: usize = if cfg!(test) { 8 } else { 250_000 };

/// The endings of one hunt. They outlive rescans, and are dropped with their segments.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredEndings", into = "StoredEndings")]
pub(crate) struct Endings {
    stored: StoredEndings,
    /// The sequence number of each ending, by its [`index_key`].
    by_key: PagedMap<u128, u64>,
    /// The sequence numbers of each segment's endings. No set is empty.
    by_segment: PagedMap<SegmentOrdinal, Arc<BTreeSet<u64>>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct StoredEndings {
    /// The latest sequence number. The first is 1.
    sequence: u64,
    endings: PagedMap<u64, Ending>,
    /// The ended files whose findings all have successors.
    carried: PagedMap<SegmentOrdinal, RoaringBitmap>,
    /// The hashes of the keys whose last entry was replaced by a version that the listing did not store.
    #[serde(default)]
    successors: Arc<BTreeMap<u64, Successor>>,
}

/// The wait for the new version of a file whose change a listing only confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Successor {
    /// The confirming listing is running.
    Deferred,
    /// The next listing stores the file if it still exists.
    Expected,
    /// That listing ended at this time.
    DueBy(Timestamp),
}

impl From<StoredEndings> for Endings {
    fn from(stored: StoredEndings) -> Self {
        let mut indexed = Self::default();
        stored.endings.iter().for_each(|(_, ending)| indexed.index(ending));
        Self { stored, ..indexed }
    }
}

impl From<Endings> for StoredEndings {
    fn from(endings: Endings) -> Self {
        endings.stored
    }
}

impl Endings {
    /// Returns whether the hunt has never had an ending.
    pub(crate) fn is_unused(&self) -> bool {
        self.stored.sequence == 0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.stored.endings.is_empty()
    }

    pub(crate) fn carried(&self) -> &PagedMap<SegmentOrdinal, RoaringBitmap> {
        &self.stored.carried
    }

    pub(crate) fn get(&self, sequence: u64) -> Option<&Ending> {
        self.stored.endings.get(sequence)
    }

    /// Returns whether the end of a listing must be [recorded](Self::end_listing).
    pub(crate) fn awaits_listing(&self) -> bool {
        self.stored.successors.values().any(|it| !matches!(it, Successor::DueBy(_)))
    }

    /// Advances the waits for successors after a complete listing, and drops those of keys without an ending.
    pub(crate) fn end_listing(&mut self, now: Timestamp) {
        let advance = |successor: Successor| match successor {
            Successor::Deferred => Successor::Expected,
            Successor::Expected => Successor::DueBy(now),
            Successor::DueBy(_) => successor,
        };
        let kept = self.stored.successors.iter().filter(|(key, _)| !self.of_key(**key).is_empty());
        let advanced = kept.map(|(key, successor)| (*key, advance(*successor))).collect();
        self.stored.successors = Arc::new(advanced);
    }

    /// Replaces the times after `to` with `to`.
    pub(crate) fn rewind(&mut self, to: Timestamp) {
        for successor in Arc::make_mut(&mut self.stored.successors).values_mut() {
            if let Successor::DueBy(at) = successor {
                *at = to.min(*at);
            }
        }
    }

    /// Applies a scan's conclusion about an ending. Returns the ending, or `None` if it no longer exists.
    pub(crate) fn settle(&mut self, sequence: u64, fate: Fate) -> Option<Ending> {
        let ending = *self.stored.endings.get(sequence)?;
        match fate {
            Fate::Interrupted => self.interrupt(sequence),
            Fate::Empty => self.remove(sequence),
            Fate::Touched | Fate::Carried => {
                self.remove(sequence);
                self.stored.carried.get_or_default(ending.segment).insert(ending.file.0);
            }
        }
        Some(ending)
    }

    /// Moves the records of a merge's sources to the merged segment. Sequence numbers stay, because running scans
    /// refer to them.
    pub(crate) fn renumber(&mut self, layout: &Layout, merged: SegmentOrdinal) {
        for part in layout.parts() {
            let endings = self.of_segment(part.ordinal());
            let carried = self.stored.carried.get(part.ordinal()).cloned().unwrap_or_default();
            self.forget(part.ordinal());
            for ending in endings {
                if let Some(file) = part.renumber(ending.file) {
                    self.insert(Ending { segment: merged, file, ..ending });
                }
            }
            for file in carried.iter().filter_map(|file| part.renumber(FileOrdinal(file))) {
                self.stored.carried.get_or_default(merged).insert(file.0);
            }
        }
    }

    /// Removes the records of a segment.
    pub(crate) fn forget(&mut self, segment: SegmentOrdinal) {
        for ending in self.of_segment(segment) {
            self.remove(ending.sequence);
        }
        if self.stored.carried.get(segment).is_some() {
            self.stored.carried.remove(segment);
        }
    }

    /// Returns whether the endings from another cell are consistent, and belong to files of `corpus`.
    pub(crate) fn is_valid(&self, corpus: &Corpus) -> bool {
        let StoredEndings { sequence, endings, carried, successors: _ } = &self.stored;
        *sequence <= MAX_IMPORTED_COUNTER
            && endings
                .iter()
                .all(|(at, it)| at == it.sequence && at <= *sequence && corpus.has_file(it.segment, it.file))
            && carried.iter().all(|(segment, files)| corpus.has_files(segment, files))
    }

    /// Returns the sequence numbers of a key's endings, oldest first.
    fn of_key(&self, key_hash: u64) -> Vec<u64> {
        let (first, last) = (index_key(key_hash, 0), index_key(key_hash, u64::MAX));
        self.by_key.iter_from(first).take_while(|(key, _)| *key <= last).map(|(_, sequence)| *sequence).collect()
    }

    fn of_segment(&self, segment: SegmentOrdinal) -> Vec<Ending> {
        let Some(sequences) = self.by_segment.get(segment) else { return Vec::new() };
        sequences.iter().filter_map(|sequence| self.stored.endings.get(*sequence).copied()).collect()
    }

    fn add(&mut self, &Ended { segment, file, key_hash, .. }: &Ended) {
        self.stored.sequence += 1;
        self.insert(Ending { sequence: self.stored.sequence, key_hash, segment, file, is_interrupted: false });
        for sequence in self.of_key(key_hash).into_iter().rev().skip(MAX_ENDINGS_PER_KEY) {
            self.remove(sequence);
        }
    }

    fn interrupt(&mut self, sequence: u64) {
        if let Some(ending) = self.stored.endings.get_mut(sequence) {
            ending.is_interrupted = true;
        }
    }

    fn interrupt_key(&mut self, key_hash: u64) {
        for sequence in self.of_key(key_hash) {
            self.interrupt(sequence);
        }
    }

    /// Frees an eighth of the limit if it is exceeded. Interrupted endings go first, because few get a successor.
    fn evict(&mut self) {
        if self.stored.endings.len() <= MAX_ENDINGS {
            return;
        }
        let mut order: Vec<_> = self.stored.endings.iter().map(|(at, it)| (!it.is_interrupted, at)).collect();
        order.sort_unstable();
        for (_, sequence) in order.into_iter().rev().skip(MAX_ENDINGS - MAX_ENDINGS / 8) {
            self.remove(sequence);
        }
    }

    fn insert(&mut self, ending: Ending) {
        self.index(&ending);
        self.stored.endings.insert(ending.sequence, ending);
    }

    fn index(&mut self, ending: &Ending) {
        self.by_key.insert(index_key(ending.key_hash, ending.sequence), ending.sequence);
        Arc::make_mut(self.by_segment.get_or_default(ending.segment)).insert(ending.sequence);
    }

    fn remove(&mut self, sequence: u64) {
        let Some(ending) = self.stored.endings.remove(sequence) else { return };
        self.by_key.remove(index_key(ending.key_hash, sequence));
        let sequences = Arc::make_mut(self.by_segment.get_or_default(ending.segment));
        sequences.remove(&sequence);
        if sequences.is_empty() {
            self.by_segment.remove(ending.segment);
        }
    }
}

/// Returns a number that sorts endings by key hash, and then by age.
fn index_key(key_hash: u64, sequence: u64) -> u128 {
    (u128::from(key_hash) << 64) | u128::from(sequence)
}

impl Coverage {
    /// Returns the endings of a key, newest first.
    pub fn endings(&self, key_hash: u64) -> Vec<Ending> {
        let sequences = self.ended.of_key(key_hash).into_iter().rev();
        sequences.filter_map(|sequence| self.ended.stored.endings.get(sequence).copied()).collect()
    }

    /// Returns a segment's ended files whose findings all have successors, in ascending order.
    pub fn carried_of(&self, segment: SegmentOrdinal) -> Vec<u32> {
        self.ended.carried().get(segment).into_iter().flatten().collect()
    }

    /// Returns the time by which a changed file was listed again if it still existed. A later arrival is a return.
    pub fn successor_due(&self, key_hash: u64) -> Option<Timestamp> {
        let Successor::DueBy(at) = self.ended.stored.successors.get(&key_hash)? else { return None };
        Some(*at)
    }

    /// Adds an ending for each entry that may have findings. A running scan may yet commit some.
    pub(crate) fn end_entries(&mut self, entries: &[Ended], has_successors: bool, corpus: &Corpus) {
        for entry in entries {
            let key = entry.key_hash;
            if self.successor_due(key).is_some_and(|due| corpus.arrival(entry.segment, entry.file) > Some(due)) {
                self.ended.interrupt_key(key);
            }
            if self.findings_of(entry.segment).is_some() || corpus.leased.contains(entry.segment.0) {
                self.ended.add(entry);
            }
            if entry.reason == EndReason::Deleted {
                self.ended.interrupt_key(key);
            }
            if entry.reason == EndReason::Replaced && !has_successors && !self.ended.of_key(key).is_empty() {
                Arc::make_mut(&mut self.ended.stored.successors).insert(key, Successor::Deferred);
            } else if self.ended.stored.successors.contains_key(&key) {
                Arc::make_mut(&mut self.ended.stored.successors).remove(&key);
            }
        }
        self.ended.evict();
    }
}
