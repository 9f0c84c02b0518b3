//! Copies a `Coverage`, keeping only the scan results of selected segments.

use std::{collections::BTreeMap, sync::Arc};

use roaring::RoaringBitmap;
use types::{RulesetVersion, SegmentOrdinal};

use super::{Coverage, Hunt};
use crate::{Attempts, Corpus, lifecycle::Endings, paged::PagedMap};

/// An iterator over pairs of a segment's old and new ordinals.
pub(crate) trait Renumbering: Iterator<Item = (SegmentOrdinal, SegmentOrdinal)> + Clone {}

impl<I: Iterator<Item = (SegmentOrdinal, SegmentOrdinal)> + Clone> Renumbering for I {}

impl Coverage {
    /// Returns a copy that covers only `segments`. `corpus` must consist of exactly those segments. Hunt totals are
    /// recomputed from each segment's latest result.
    pub(crate) fn slice(&self, segments: impl Renumbering, first_fresh: u32, corpus: &Corpus) -> Self {
        let hunts = self.hunts.iter().map(|(version, it)| {
            (*version, Hunt { read_plan: it.read_plan.clone(), ..Hunt::new(it.started_at, it.archives.enabled) })
        });
        let attempts = segments.clone().map(|(segment, position)| (position, self.attempts.get(segment)));
        let attempts: BTreeMap<_, _> = attempts.filter(|(_, attempts)| *attempts != Attempts::default()).collect();
        let mut sliced = Self {
            done: copy_groups(&self.done, segments.clone()),
            first_fresh: SegmentOrdinal(first_fresh),
            findings: PagedMap::default(),
            unchanged: copy_groups(&self.unchanged, segments.clone()),
            excepted: copy_pages(&self.excepted, segments.clone()),
            partly_scanned: copy_pages(&self.partly_scanned, segments.clone()),
            attempts: attempts.into(),
            abandoned: copy_rows(&self.abandoned, segments.clone()),
            hunts: hunts.collect(),
            marked_for_rescan: copy_bits(&self.marked_for_rescan, segments.clone()),
            reset_at: self.reset_at,
            automatic_retries: self.automatic_retries,
            rule_failures: copy_rows(&self.rule_failures, segments.clone()),
            first_started_at: self.first_started_at,
            missing: copy_rows(&self.missing, segments.clone()),
            reasons: Arc::new(copy_rows(&self.reasons, segments.clone())),
            opens_archives: self.opens_archives,
            archives: PagedMap::default(),
            archive_rescans: copy_rows(&self.archive_rescans, segments.clone()),
            backdated: copy_bits(&self.backdated, segments.clone()),
            index_excluded: PagedMap::default(),
            archive_formats: self.archive_formats,
            outdated: copy_bits(&self.outdated, segments.clone()),
            lacking_rules: copy_bits(&self.lacking_rules, segments.clone()),
            ended: Endings::default(),
            packed: copy_pages(&self.packed, segments.clone()),
            values: self.values.slice(segments.clone()),
        };
        for (segment, position) in segments {
            sliced.set_index_excluded(position, self.index_excluded_of(segment));
            if let Some(object) = self.findings_of(segment) {
                sliced.findings.insert(position, *object);
            }
            if let Some(archives) = self.archives_of(segment) {
                sliced.archives.insert(position, archives.clone());
            }
        }
        for (version, done) in sliced.done.clone() {
            for segment in done - &sliced.marked_for_rescan {
                sliced.adjust_totals(SegmentOrdinal(segment), version, corpus, true);
            }
        }
        for (version, hunt) in &self.hunts {
            sliced.update_progress(*version, corpus, hunt.started_at);
        }
        sliced
    }
}

fn copy_groups(
    groups: &BTreeMap<RulesetVersion, RoaringBitmap>,
    segments: impl Renumbering,
) -> BTreeMap<RulesetVersion, RoaringBitmap> {
    let copies = groups.iter().map(|(version, bits)| (*version, copy_bits(bits, segments.clone())));
    copies.filter(|(_, bits)| !bits.is_empty()).collect()
}

pub(super) fn copy_bits(bits: &RoaringBitmap, segments: impl Renumbering) -> RoaringBitmap {
    segments.filter(|(segment, _)| bits.contains(segment.0)).map(|(_, position)| position.0).collect()
}

fn copy_rows<T: Clone>(rows: &BTreeMap<SegmentOrdinal, T>, segments: impl Renumbering) -> BTreeMap<SegmentOrdinal, T> {
    segments.filter_map(|(segment, position)| Some((position, rows.get(&segment)?.clone()))).collect()
}

pub(super) fn copy_pages<T: Clone>(
    rows: &PagedMap<SegmentOrdinal, T>,
    segments: impl Renumbering,
) -> PagedMap<SegmentOrdinal, T> {
    let mut copy = PagedMap::new();
    for (position, row) in segments.filter_map(|(segment, position)| Some((position, rows.get(segment)?))) {
        copy.insert(position, row.clone());
    }
    copy
}
