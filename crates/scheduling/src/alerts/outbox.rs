//! The outbox, which queues committed scan results until every alert destination has handled them.

use serde::{Deserialize, Serialize};
use types::{DestinationSpec, Digest, Exception, FileOrdinal, Name, RulesetVersion, SegmentOrdinal, Timestamp};

use super::Cursor;
use crate::{FindingsObject, paged::PagedMap};

/// Maximum size of each lane's outbox, as the total [weight](OutboxEntry::weight) of its entries. A minimal entry
/// weighs 1.
///
/// A full outbox encodes to about 700 MB, which still allows moving the tenant to another cell. This crate's tests use
/// a low limit so that random command sequences reach it.
pub(crate) const MAX_OUTBOX_WEIGHT: u64 = if cfg!(test) { 6 } else { 2_000_000 };
/// The unit in which outbox size (weight) is measured, in bytes. It is about the size of a minimal entry, which lists
/// no unscanned files.
const BYTES_PER_WEIGHT: usize = 256;

/// One segment's scan result, queued for alerting.
///
/// It yields one alert per finding ID that is in `findings` but not in `previous`, in ID order, followed by one per
/// file in `unscanned`.
///
/// The storage objects needed to build these alerts are retained even if the corpus is deleted. They are the findings
/// and, if there are unscanned files, the segment's manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboxEntry {
    pub sequence: u64,
    /// The time at which the result was committed or the replay was requested.
    pub at: Timestamp,
    pub corpus: Name,
    pub ruleset: Name,
    pub version: RulesetVersion,
    pub segment: SegmentOrdinal,
    pub manifest: Digest,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub findings: Option<FindingsObject>,
    /// The segment's earlier findings objects, used to decide which findings are new. They may come from other ruleset
    /// versions. Empty if `findings` is `None`.
    ///
    /// The latest object says nothing about files that its scan failed on, so up to 3 older objects supply their last
    /// successful results.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub previous: Vec<FindingsObject>,
    /// The files to report as unscanned, sorted. A file is reported again only if the user replays alerts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unscanned: Vec<(FileOrdinal, Exception)>,
    /// The corpus's location. Paths in the manifest are relative to it. Empty if the entry has no unscanned files.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub corpus_url: String,
    /// Whether the result comes from live scanning rather than a retrohunt. True only for the first scan of a segment
    /// that arrived after the hunt began.
    pub live: bool,
    /// The only destination of a replayed entry. Other destinations skip the entry. `None` unless this is a replay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay_for: Option<Name>,
}

impl OutboxEntry {
    /// Returns whether this entry may produce alerts for the given destination. If not, the caller can skip reading the
    /// entry's objects from storage.
    pub fn is_for(&self, name: &Name, spec: &DestinationSpec) -> bool {
        self.replay_for.as_ref().is_none_or(|only| only == name)
            && spec.filter.selects_hunt(&self.ruleset, &self.corpus)
            && (self.findings.is_some() || spec.unscanned)
    }

    /// Returns the findings objects that are needed to compute the entry's alerts.
    pub fn objects(&self) -> impl Iterator<Item = &FindingsObject> {
        self.findings.iter().chain(&self.previous)
    }

    /// Returns the manifest if it is needed to compute the entry's alerts.
    pub fn needed_manifest(&self) -> Option<Digest> {
        (!self.unscanned.is_empty()).then_some(self.manifest)
    }

    /// Returns an upper bound for the number of alerts for a destination.
    pub fn max_alerts(&self, spec: &DestinationSpec) -> u64 {
        let unscanned = if spec.unscanned { self.unscanned.len() as u64 } else { 0 };
        self.findings.map_or(0, |object| u64::from(object.findings)) + unscanned
    }

    /// Returns the entry's relative size in memory. An entry without unscanned files has weight 1.
    pub(crate) fn weight(&self) -> u64 {
        1 + ((self.unscanned.len() * 8 + self.corpus_url.len()) / BYTES_PER_WEIGHT) as u64
    }
}

/// The scan results that await alert delivery in one [lane](super::Lane) of a tenant.
///
/// Entries have consecutive sequence numbers. The numbers restart when the last destination is deleted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Outbox {
    /// The sequence number of the oldest entry, or `next` if there is none.
    first: u64,
    next: u64,
    /// The sum of [`OutboxEntry::weight`].
    weight: u64,
    entries: PagedMap<u64, OutboxEntry>,
}

impl Outbox {
    /// Calls `visit` with the time of every entry.
    pub(crate) fn visit_times(&mut self, visit: &impl Fn(&mut Timestamp)) {
        self.entries.values_mut().for_each(|entry| visit(&mut entry.at));
    }

    pub fn len(&self) -> u64 {
        self.next - self.first
    }

    pub fn is_empty(&self) -> bool {
        self.first == self.next
    }

    /// Returns the position after the last entry.
    pub fn end(&self) -> Cursor {
        Cursor::at(self.next)
    }

    pub fn get(&self, sequence: u64) -> Option<&OutboxEntry> {
        self.entries.get(sequence)
    }

    /// Returns the entries, oldest first.
    pub fn entries(&self) -> impl Iterator<Item = &OutboxEntry> {
        self.entries_from(self.first)
    }

    /// Returns the entries whose sequence number is at least `sequence`, oldest first.
    pub fn entries_from(&self, sequence: u64) -> impl Iterator<Item = &OutboxEntry> {
        self.entries.iter_from(sequence).map(|(_, entry)| entry)
    }

    pub(crate) fn weight(&self) -> u64 {
        self.weight
    }

    /// Appends an entry under the next sequence number.
    pub(crate) fn push(&mut self, entry: OutboxEntry) {
        self.weight += entry.weight();
        self.entries.insert(self.next, OutboxEntry { sequence: self.next, ..entry });
        self.next += 1;
    }

    /// Removes and returns the oldest entry.
    pub(crate) fn pop(&mut self) -> Option<OutboxEntry> {
        let entry = self.entries.remove(self.first)?;
        self.first += 1;
        self.weight -= entry.weight();
        Some(entry)
    }

    /// Removes the entries before `sequence`.
    pub(crate) fn drop_before(&mut self, sequence: u64) {
        while self.first < sequence && self.pop().is_some() {}
    }

    /// Returns whether an outbox from another cell is consistent.
    pub(crate) fn is_valid(&self) -> bool {
        self.first <= self.next
            && self.entries.iter().map(|(key, it)| (key, it.sequence)).eq((self.first..self.next).map(|at| (at, at)))
            && self.entries().map(OutboxEntry::weight).sum::<u64>() == self.weight
            && self.weight <= MAX_OUTBOX_WEIGHT
    }
}
