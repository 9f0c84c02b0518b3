//! The outbox, which queues committed scan results and triage changes until every alert destination has handled them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use types::{
    DestinationSpec, Digest, Exception, FileOrdinal, Name, RulesetVersion, SegmentOrdinal, Timestamp,
    lifecycle::AlertPlan,
};

use super::{Cursor, TriageEntry};
use crate::{FindingsObject, paged::PagedMap};

/// Maximum size of each lane's outbox, as the total [weight](OutboxEntry::weight) of its entries. A minimal entry
/// weighs 1.
///
/// A full outbox encodes to about 700 MB, which still allows moving the tenant to another cell. This crate's tests use
/// a low limit so that random command sequences reach it.
pub(crate) const MAX_OUTBOX_WEIGHT: u64 = if cfg!(test) { 6 } else { 2_000_000 };
/// The unit in which outbox size (weight) is measured, in bytes. It is about the size of a minimal entry, which lists
/// no unscanned files.
pub(super) const BYTES_PER_WEIGHT: usize = 256;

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
    /// The findings that do not simply alert under their own ID, if any. Added in log format 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<Arc<AlertPlan>>,
}

impl OutboxEntry {
    /// Returns whether this entry may produce alerts for the given destination. If not, the caller can skip reading the
    /// entry's objects from storage.
    pub fn is_for(&self, name: &Name, spec: &DestinationSpec) -> bool {
        self.replay_for.as_ref().is_none_or(|only| only == name)
            && spec.selects_hunt(&self.ruleset, &self.corpus)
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

    /// Returns the entry's relative size in memory. An entry without unscanned files or a plan has weight 1.
    pub(crate) fn weight(&self) -> u64 {
        let plan = self.plan.as_ref().map_or(0, |plan| {
            let quiet: usize = plan.quiet.iter().map(|scope| 32 + scope.later.len() * 20).sum();
            plan.due.len() * 144 + plan.unchanged.len() * 2 + quiet
        });
        1 + ((self.unscanned.len() * 8 + self.corpus_url.len() + plan) / BYTES_PER_WEIGHT) as u64
    }

    /// Returns every stored time.
    pub(crate) fn times(&mut self) -> impl Iterator<Item = &mut Timestamp> {
        let planned = self.plan.iter_mut().map(Arc::make_mut).flat_map(|plan| {
            plan.due.iter_mut().filter_map(|due| due.earlier_found.as_mut()).chain(&mut plan.found_since)
        });
        planned.chain([&mut self.at])
    }
}

/// An entry of either kind in an [`Outbox`].
#[derive(Clone, Copy, Debug)]
pub enum Queued<'a> {
    Result(&'a OutboxEntry),
    Triage(&'a Arc<TriageEntry>),
}

impl Queued<'_> {
    /// Returns the time at which the entry was queued.
    pub fn at(self) -> Timestamp {
        match self {
            Self::Result(entry) => entry.at,
            Self::Triage(entry) => entry.at,
        }
    }

    /// Returns an upper bound for the number of alerts for a destination. It is 0 if the entry is for others.
    pub fn max_alerts(self, name: &Name, spec: &DestinationSpec) -> u64 {
        match self {
            Self::Result(entry) if entry.is_for(name, spec) => entry.max_alerts(spec),
            Self::Triage(entry) if entry.is_for(name, spec) => entry.max_alerts(),
            Self::Result(_) | Self::Triage(_) => 0,
        }
    }

    fn weight(self) -> u64 {
        match self {
            Self::Result(entry) => entry.weight(),
            Self::Triage(entry) => entry.weight(),
        }
    }
}

/// The entries that await alert delivery in one [lane](super::Lane) of a tenant.
///
/// Entries have consecutive sequence numbers. The numbers restart when the last destination is deleted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Outbox {
    /// The sequence number of the oldest entry, or `next` if there is none.
    first: u64,
    next: u64,
    /// The total weight of the entries.
    weight: u64,
    entries: PagedMap<u64, OutboxEntry>,
    /// The entries whose sequence numbers are not in `entries`. Added in log format 13.
    #[serde(default, skip_serializing_if = "PagedMap::is_empty")]
    triage: PagedMap<u64, Arc<TriageEntry>>,
}

impl Outbox {
    /// Calls `visit` with the time of every entry.
    pub(crate) fn visit_times(&mut self, visit: &impl Fn(&mut Timestamp)) {
        self.entries.values_mut().flat_map(OutboxEntry::times).for_each(visit);
        self.triage.values_mut().flat_map(|entry| Arc::make_mut(entry).times()).for_each(visit);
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

    /// Returns the scan result with this sequence number.
    pub fn get(&self, sequence: u64) -> Option<&OutboxEntry> {
        self.entries.get(sequence)
    }

    /// Returns the entry of either kind with this sequence number.
    pub fn queued(&self, sequence: u64) -> Option<Queued<'_>> {
        self.get(sequence).map(Queued::Result).or_else(|| self.triage.get(sequence).map(Queued::Triage))
    }

    /// Returns the entries of both kinds from `sequence` on, oldest first, with their sequence numbers.
    pub fn queued_from(&self, sequence: u64) -> impl Iterator<Item = (u64, Queued<'_>)> {
        (sequence.max(self.first)..self.next).filter_map(|sequence| Some((sequence, self.queued(sequence)?)))
    }

    /// Returns the triage entries, oldest first, with their sequence numbers.
    pub(crate) fn triage_entries(&self) -> impl Iterator<Item = (u64, &TriageEntry)> {
        self.triage.iter().map(|(sequence, entry)| (sequence, &**entry))
    }

    /// Returns the scan results, oldest first.
    pub fn entries(&self) -> impl Iterator<Item = &OutboxEntry> {
        self.entries_from(self.first)
    }

    /// Returns the scan results whose sequence number is at least `sequence`, oldest first.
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

    /// Like [`Self::push`], for triage changes.
    pub(crate) fn push_triage(&mut self, entry: TriageEntry) {
        self.weight += entry.weight();
        self.triage.insert(self.next, Arc::new(entry));
        self.next += 1;
    }

    /// Returns the oldest entry with its sequence number.
    pub(crate) fn oldest(&self) -> Option<(u64, Queued<'_>)> {
        Some((self.first, self.queued(self.first)?))
    }

    /// Removes the entries before `sequence`.
    pub(crate) fn drop_before(&mut self, sequence: u64) {
        while self.first < sequence
            && let Some(weight) = self.queued(self.first).map(Queued::weight)
        {
            if self.entries.remove(self.first).is_none() {
                self.triage.remove(self.first);
            }
            self.first += 1;
            self.weight -= weight;
        }
    }

    /// Returns whether storing the outbox requires [`LIFECYCLE_FORMAT`](crate::LIFECYCLE_FORMAT).
    pub(crate) fn needs_lifecycle_format(&self) -> bool {
        let mut changes = self.triage_entries().flat_map(|(_, entry)| &entry.changes);
        self.entries().any(|entry| entry.plan.is_some())
            || changes.any(|it| it.decision.needs_lifecycle_format() || !it.alerts.is_empty())
    }

    /// Returns whether an outbox from another cell is consistent.
    pub(crate) fn is_valid(&self) -> bool {
        self.next.checked_sub(self.first) == Some((self.entries.len() + self.triage.len()) as u64)
            && self.queued_from(self.first).count() as u64 == self.len()
            && self.entries.iter().all(|(sequence, entry)| sequence == entry.sequence)
            && self.queued_from(self.first).map(|(_, entry)| entry.weight()).sum::<u64>() == self.weight
            && self.weight <= MAX_OUTBOX_WEIGHT
    }
}
