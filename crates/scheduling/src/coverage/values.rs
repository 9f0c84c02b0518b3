//! Tracks the dataset values that a hunt's results rest on, and the segments that need a check.
//!
//! A check is runnable, but not pending: its segment stays in the receipt until a new result replaces it. Marking
//! segments and releasing their checks therefore take only bitmap operations.

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{LeaseId, RulesetVersion, SegmentOrdinal};

use super::{
    Coverage,
    slice::{Renumbering, copy_bits, copy_pages},
};
use crate::{
    Corpus, DatasetVersions, PriorValues, Target, ValuesObject, ValuesRef, ValuesResult, cell::MAX_LEASE_FLOOR,
    compaction::Layout, paged::PagedMap,
};

/// Number of consecutive ordinals whose files are counted at once if all of them are unchecked. A power of 2.
const BLOCK_SEGMENTS: u32 = 4_096;

/// The dataset values of one hunt. Every segment in it has a result, and is not abandoned.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Values {
    /// The segments whose result may rest on other values than the current ones.
    unchecked: RoaringBitmap,
    /// The part of `unchecked` that belongs to the current round of checks.
    released: RoaringBitmap,
    /// The segments with [`PriorValues::Assumed`]. A subset of `unchecked`.
    assumed: RoaringBitmap,
    /// The segments with [`PriorValues::Unknown`]. A subset of `unchecked`.
    unknown: RoaringBitmap,
    objects: PagedMap<SegmentOrdinal, ValuesRef>,
    /// Whether a record has replaced assumed values since the last full rescan.
    has_recorded_assumed: bool,
    /// The ruleset version that is known to use no dataset variable. Its results are never unchecked.
    exempt: Option<RulesetVersion>,
}

impl Values {
    /// Forgets everything about the results, but not about the rules.
    pub(super) fn discard(&mut self) {
        *self = Self { exempt: self.exempt, ..Self::default() };
    }

    pub(super) fn forget(&mut self, segment: SegmentOrdinal) {
        self.set(segment, PriorValues::Recorded(None), false);
    }

    pub(super) fn slice(&self, segments: impl Renumbering) -> Self {
        Self {
            unchecked: copy_bits(&self.unchecked, segments.clone()),
            released: copy_bits(&self.released, segments.clone()),
            assumed: copy_bits(&self.assumed, segments.clone()),
            unknown: copy_bits(&self.unknown, segments.clone()),
            objects: copy_pages(&self.objects, segments),
            has_recorded_assumed: false, // it depends on all slices
            exempt: self.exempt,
        }
    }

    /// Returns the segments whose record has changed since `earlier`.
    pub(super) fn changed_since(&self, earlier: &Self) -> RoaringBitmap {
        let mut changed = &earlier.unknown - &self.unknown;
        changed.extend(self.objects.differing(&earlier.objects).map(|segment| segment.0));
        changed
    }

    /// Splits segments into those with recorded, assumed and unknown values. A merge cannot mix them.
    pub(super) fn split(&self, segments: RoaringBitmap) -> [RoaringBitmap; 3] {
        let assumed = &segments & &self.assumed;
        let unknown = &segments & &self.unknown;
        [segments - &assumed - &unknown, assumed, unknown]
    }

    fn set(&mut self, segment: SegmentOrdinal, values: PriorValues, is_unchecked: bool) {
        set_bit(&mut self.assumed, segment, values == PriorValues::Assumed);
        set_bit(&mut self.unknown, segment, values == PriorValues::Unknown);
        set_bit(&mut self.unchecked, segment, is_unchecked);
        if !is_unchecked {
            self.released.remove(segment.0);
        }
        // Compare first, because a change copies a shared page.
        match (values, self.objects.get(segment).copied()) {
            (PriorValues::Recorded(Some(object)), earlier) if earlier != Some(object) => {
                self.objects.insert(segment, object);
            }
            (PriorValues::Recorded(None) | PriorValues::Assumed | PriorValues::Unknown, Some(_)) => {
                self.objects.remove(segment);
            }
            _ => {}
        }
    }

    /// Stores the values of a result at `version`. Unrecorded values always need a check, unless no rule uses them.
    fn set_result(&mut self, segment: SegmentOrdinal, version: RulesetVersion, values: PriorValues, is_stale: bool) {
        let is_recorded = matches!(values, PriorValues::Recorded(_));
        if self.exempt != Some(version) {
            self.set(segment, values, is_stale || !is_recorded);
        } else if is_recorded {
            self.set(segment, values, false);
        } else {
            self.forget(segment);
        }
    }
}

fn set_bit(segments: &mut RoaringBitmap, segment: SegmentOrdinal, is_set: bool) {
    if is_set {
        segments.insert(segment.0);
    } else {
        segments.remove(segment.0);
    }
}

/// Queries.
impl Coverage {
    /// Returns the segments whose result, of any ruleset version, may rest on other values than the current ones.
    pub fn unchecked(&self) -> &RoaringBitmap {
        &self.values.unchecked
    }

    /// Returns the number of files in the [unchecked](Self::unchecked) segments.
    pub fn unchecked_files(&self, corpus: &Corpus) -> u64 {
        let unchecked = self.unchecked();
        let mut files = 0;
        let mut next = unchecked.min();
        while let Some(first) = next {
            let last = first | (BLOCK_SEGMENTS - 1);
            let block = corpus.sum_of_segments(first, last);
            if unchecked.range_cardinality(first..=last) == block.segments {
                files += block.files;
            } else {
                let segments = unchecked.range(first..=last).filter_map(|bit| corpus.segment(SegmentOrdinal(bit)));
                files += segments.map(|segment| u64::from(segment.files)).sum::<u64>();
            }
            next = last.checked_add(1).and_then(|after| unchecked.range(after..).next());
        }
        files
    }

    /// Returns whether an unchecked segment is done at `version`, so that a round of checks would include it.
    pub fn can_release(&self, version: RulesetVersion) -> bool {
        self.done_at(version).is_some_and(|done| !done.is_disjoint(&self.values.unchecked))
    }

    /// Returns whether a round of checks is open at `version`.
    pub fn is_checking(&self, version: RulesetVersion) -> bool {
        self.done_at(version).is_some_and(|done| !done.is_disjoint(&self.values.released))
    }

    /// Returns whether the segment's job for `target` is a check. The answer cannot change while that job is running.
    pub fn is_check(&self, segment: SegmentOrdinal, target: &Target) -> bool {
        target.from == Some(target.to) && !self.is_marked_for_rescan(segment)
    }

    /// Returns whether `version` is known to use no dataset variable.
    pub fn is_exempt(&self, version: RulesetVersion) -> bool {
        self.values.exempt == Some(version)
    }

    /// Returns whether every file has an outcome at `version`, and no segment is unchecked.
    pub fn is_caught_up(&self, version: RulesetVersion) -> bool {
        self.hunt(version).is_some_and(|hunt| hunt.caught_up_at.is_some()) && self.unchecked().is_empty()
    }

    /// Returns whether some results come from a release that recorded no values. Only a full rescan renews them.
    pub fn has_assumed_values(&self) -> bool {
        self.values.has_recorded_assumed || !self.values.assumed.is_empty()
    }

    pub fn prior_values(&self, segment: SegmentOrdinal) -> PriorValues {
        if self.values.assumed.contains(segment.0) {
            PriorValues::Assumed
        } else if self.values.unknown.contains(segment.0) {
            PriorValues::Unknown
        } else {
            PriorValues::Recorded(self.values_of(segment))
        }
    }

    /// Returns the object with a segment's values, if it has one.
    pub fn values_of(&self, segment: SegmentOrdinal) -> Option<ValuesRef> {
        self.values.objects.get(segment).copied()
    }

    /// Returns all objects with values, by ascending segment.
    pub fn values_objects(&self) -> impl Iterator<Item = (SegmentOrdinal, ValuesRef)> {
        self.values.objects.iter().map(|(segment, object)| (segment, *object))
    }

    /// Returns the segments in the current round of checks.
    pub(crate) fn released(&self) -> &RoaringBitmap {
        &self.values.released
    }

    /// Returns the released segments whose check only records their values.
    pub(crate) fn released_for_recording(&self) -> RoaringBitmap {
        &self.values.released & &self.values.assumed
    }

    pub(crate) fn exempt_version(&self) -> Option<RulesetVersion> {
        self.values.exempt
    }

    pub(crate) fn has_recorded_assumed_values(&self) -> bool {
        self.values.has_recorded_assumed
    }

    /// Returns whether storing the coverage requires [`DATASETS_FORMAT`](crate::DATASETS_FORMAT).
    pub(crate) fn has_dataset_values(&self) -> bool {
        self.values != Values::default()
    }

    /// Returns whether the bitmaps and the objects are consistent with each other, and with the results.
    pub(crate) fn are_values_valid(&self) -> bool {
        let Values { unchecked, released, assumed, unknown, objects, has_recorded_assumed: _, exempt: _ } =
            &self.values;
        let recorded = self.scanned() - assumed - unknown;
        let is_valid = |(segment, object): (SegmentOrdinal, &ValuesRef)| {
            recorded.contains(segment.0) && object.lease.index < MAX_LEASE_FLOOR
        };
        unchecked.is_subset(&self.dependent())
            && [released, assumed, unknown].iter().all(|segments| segments.is_subset(unchecked))
            && assumed.is_disjoint(unknown)
            && objects.iter().all(is_valid)
    }

    /// Returns the segments whose result may depend on dataset values.
    fn dependent(&self) -> RoaringBitmap {
        let mut segments = self.scanned();
        if let Some(exempt) = self.values.exempt.and_then(|version| self.done_at(version)) {
            segments -= exempt;
        }
        segments
    }
}

/// Changes.
impl Coverage {
    /// Marks all results as produced without a record, in a corpus that already had datasets.
    pub(crate) fn assume_values(&mut self) {
        self.values.assumed = self.dependent();
        self.values.unchecked |= &self.values.assumed;
    }

    /// Makes all results unchecked, except those of `unaffected` segments.
    pub(crate) fn mark_unchecked(&mut self, unaffected: &RoaringBitmap) {
        self.values.unchecked |= self.dependent() - unaffected;
    }

    /// Makes assumed values unknown, because a dataset has changed. The jobs of `leased` segments may still record what
    /// they were told to assume.
    pub(crate) fn stop_assuming(&mut self, unaffected: &RoaringBitmap, leased: &RoaringBitmap) {
        let affected = &self.values.assumed - unaffected;
        self.values.has_recorded_assumed |= !affected.is_disjoint(leased);
        self.values.assumed -= &affected;
        self.values.unknown |= affected;
    }

    /// Records that `version` uses no dataset variable.
    pub(crate) fn exempt(&mut self, version: RulesetVersion) {
        let Values { unchecked, released, assumed, unknown, exempt, .. } = &mut self.values;
        *exempt = Some(version);
        if let Some(done) = self.done.get(&version) {
            for segments in [unchecked, released, assumed, unknown] {
                *segments -= done;
            }
        }
    }

    /// Adds the unchecked segments that are done at `version` to the round, and returns how many were not in it.
    pub(crate) fn release_checks(&mut self, version: RulesetVersion) -> u64 {
        let before = self.values.released.len();
        if let Some(done) = self.done.get(&version) {
            self.values.released |= done & &self.values.unchecked;
        }
        self.values.released.len() - before
    }

    pub(crate) fn withdraw_checks(&mut self) {
        self.values.released.clear();
    }

    /// Takes a segment out of the round after too many failed attempts. It keeps its result, and stays unchecked.
    pub(crate) fn abandon_check(&mut self, segment: SegmentOrdinal) {
        self.values.released.remove(segment.0);
        self.attempts.remove(segment);
    }

    /// Records the values of a valid result in a tracked corpus. Call this before storing the result.
    pub(crate) fn record_values(
        &mut self,
        segment: SegmentOrdinal,
        target: &Target,
        lease: LeaseId,
        result: Option<&ValuesResult>,
        datasets: &DatasetVersions,
    ) {
        let prior = self.prior_values(segment);
        let values = match result.map(|result| result.object) {
            Some(ValuesObject::Empty) => PriorValues::Recorded(None),
            Some(ValuesObject::Written) => PriorValues::Recorded(Some(ValuesRef { version: target.to, lease })),
            Some(ValuesObject::Kept) => prior,
            Some(ValuesObject::Unrecorded) if prior == PriorValues::Assumed => prior,
            // A worker of an earlier release saw the only values that the corpus has had.
            None if prior != PriorValues::Unknown && datasets.last_change().is_none() => PriorValues::Assumed,
            Some(ValuesObject::Unrecorded) | None => PriorValues::Unknown,
        };
        if prior == PriorValues::Assumed && matches!(values, PriorValues::Recorded(_)) && !self.is_exempt(target.to) {
            self.values.has_recorded_assumed = true;
        }

        let is_check = self.is_check(segment, target);
        if is_check {
            self.values.released.remove(segment.0);
        }
        let is_current = result.is_some_and(|result| result.revision == Some(datasets.revision()));
        // Other jobs reuse the results of most files without comparing their values.
        let is_checked = is_check && result.is_some_and(|result| result.is_checked);
        let is_stale = !is_current || (!is_checked && self.values.unchecked.contains(segment.0));
        self.values.set_result(segment, target.to, values, is_stale);
    }

    /// Keeps the values of a segment whose result now counts for `version`.
    pub(super) fn advance_values(&mut self, segment: SegmentOrdinal, version: RulesetVersion) {
        if self.is_exempt(version) {
            self.values.set_result(segment, version, self.prior_values(segment), false);
        }
    }

    /// Gives the `merged` segment the values and the marks of its sources. `written` names the object that the merge
    /// may have written.
    pub(super) fn copy_values(
        &mut self,
        layout: &Layout,
        merged: SegmentOrdinal,
        written: ValuesRef,
        reported: ValuesObject,
    ) {
        let sources = || layout.parts().map(|part| part.ordinal());
        let Some(first) = sources().next() else { return };
        let values = match reported {
            _ if sources().all(|source| self.values_of(source).is_none()) => self.prior_values(first),
            ValuesObject::Empty => PriorValues::Recorded(None),
            ValuesObject::Written => PriorValues::Recorded(Some(written)),
            ValuesObject::Kept | ValuesObject::Unrecorded => PriorValues::Unknown,
        };
        let is_stale = sources().any(|source| self.values.unchecked.contains(source.0));
        self.values.set_result(merged, written.version, values, is_stale);
        if sources().any(|source| self.values.released.contains(source.0)) {
            self.values.released.insert(merged.0);
        }
    }
}
