//! Updates scan results when segments are merged, dropped or given new manifests.
//!
//! Only the hunt for the current ruleset version is updated. The receipts of hunts for older versions do not change.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use roaring::RoaringBitmap;
use types::{Exception, FileOrdinal, LeaseId, RulesetVersion, SegmentArchives, SegmentOrdinal};

use super::{Coverage, FindingsObject};
use crate::{Corpus, MergedResult, Reasons, ValuesRef, compaction::Layout};

impl Coverage {
    /// Returns the `segments` that cannot be merged, because they are abandoned or being rescanned.
    pub(crate) fn unmergeable(&self, segments: &RoaringBitmap) -> RoaringBitmap {
        let mut found = segments & &self.marked_for_rescan;
        found.extend(self.abandoned.keys().map(|segment| segment.0).filter(|segment| segments.contains(*segment)));
        // A segment that has findings but is not done is awaiting a full rescan, which keeps the old findings visible.
        let not_done = self.done.values().fold(segments.clone(), |rest, done| rest - done);
        found.extend(not_done.iter().filter(|segment| self.findings_of(SegmentOrdinal(*segment)).is_some()));
        found
    }

    /// Groups segments by scan progress, because only segments with equal progress can be merged.
    ///
    /// Scanned segments form one group per ruleset version, or more if some lack withheld rules or a record of
    /// their dataset values. Unscanned segments form two groups, depending on whether their files arrived before or
    /// after the hunt started. Empty groups are omitted.
    pub(crate) fn split_by_progress(&self, mut segments: RoaringBitmap) -> Vec<RoaringBitmap> {
        let mut parts: Vec<_> = self.done.values().map(|done| &segments & done).collect();
        if !self.lacking_rules.is_disjoint(&segments) {
            parts = parts.iter().flat_map(|part| [part & &self.lacking_rules, part - &self.lacking_rules]).collect();
        }
        if !self.unchecked().is_empty() {
            parts = parts.into_iter().flat_map(|part| self.values.split(part)).collect();
        }
        parts.push(self.fresh(&segments));
        parts.iter().for_each(|part| segments -= part);
        parts.push(segments);
        parts.retain(|part| !part.is_empty());
        parts
    }

    /// Checks the totals that a worker reported for a merge. Returns `true` if they are consistent with the source
    /// segments.
    ///
    /// If the merge omits no files, each total must equal the sum over the source segments.
    pub(crate) fn accepts_merge(&self, layout: &Layout, reported: &MergedResult) -> bool {
        let (mut matched, mut findings, mut rule_failures) = (0, 0, 0);
        // These two counts cover only the files that the merge keeps. A file that was not fully scanned is never clean,
        // so if it has no exception, it must have matched.
        let (mut excepted, mut known_matches) = (0, 0);
        for part in layout.parts() {
            let source = part.ordinal();
            if let Some(found) = self.findings_of(source) {
                matched += u64::from(found.files);
                findings += u64::from(found.findings);
            }
            rule_failures += self.rule_failures_of(source);
            let is_kept = |file: &FileOrdinal| part.renumber(*file).is_some();
            let is_excepted = |file: &FileOrdinal| self.excepted.get(source).is_some_and(|it| it.contains_key(file));
            excepted += self.excepted_of(source).filter(|(file, _)| is_kept(file)).count() as u64;
            let incomplete: BTreeSet<_> =
                self.incomplete_of(source).chain(self.partly_scanned_of(source).map(|(file, _)| file)).collect();
            known_matches += incomplete.iter().filter(|file| is_kept(file) && !is_excepted(file)).count() as u64;
        }
        let (files, omitted) = (u64::from(layout.files()), u64::from(layout.omitted()));
        let fits = |reported: u64, sum: u64| (sum.saturating_sub(omitted)..=sum).contains(&reported);
        let min_findings = if omitted == 0 { findings } else { reported.matched.into() };
        fits(reported.matched.into(), matched)
            && fits(reported.rule_failures, rule_failures)
            && (min_findings..=findings).contains(&reported.findings.into())
            && (known_matches..=files - excepted).contains(&reported.matched.into())
            && reported.rule_failures <= files
    }

    /// Copies scan results from the source segments to the merged segment. All of these segments must be in `corpus`.
    /// The caller must [drop](Self::drop_segments) the source segments afterwards.
    pub(crate) fn copy_results(
        &mut self,
        layout: &Layout,
        (merged, lease): (SegmentOrdinal, LeaseId),
        reported: &MergedResult,
        current: RulesetVersion,
        corpus: &Corpus,
    ) {
        self.ended.renumber(layout, merged);
        let Some(first) = layout.parts().next().map(|part| part.ordinal()) else { return };
        let Some(version) = self.done_version(first) else {
            if !self.is_fresh(first) {
                self.backdated.insert(merged.0);
            }
            if layout.parts().all(|part| self.outdated.contains(part.ordinal().0)) {
                self.outdated.insert(merged.0);
            }
            return;
        };
        self.move_to(merged, version);
        if self.lacks_rules(first) {
            self.lacking_rules.insert(merged.0);
        }
        let &MergedResult { matched, findings, rule_failures, .. } = reported;
        if findings > 0 {
            self.set_findings(merged, Some((FindingsObject { version, lease, files: matched, findings }, version)));
        }
        if rule_failures > 0 {
            self.rule_failures.insert(merged, rule_failures);
        }
        self.copy_exceptions(layout, merged);
        self.copy_archives(layout, merged);
        self.copy_packed(layout, merged);
        self.copy_values(layout, merged, ValuesRef { version, lease }, reported.values);
        // The state records how many files the index excluded, but not which. The merge may have omitted some of them,
        // so cap the count at the number of clean files.
        let clean = layout.files() - matched - u32::try_from(self.excepted_of(merged).count()).unwrap_or_default();
        let excluded: u32 = layout.parts().map(|part| self.index_excluded_of(part.ordinal())).sum();
        self.set_index_excluded(merged, excluded.min(clean));
        self.count_missing(merged, corpus);
        if version == current {
            self.adjust_totals(merged, version, corpus, true);
        }
    }

    fn copy_exceptions(&mut self, layout: &Layout, merged: SegmentOrdinal) {
        let (mut excepted, mut reasons) = (BTreeMap::new(), Reasons::default());
        let mut partly_scanned = BTreeMap::new();
        for part in layout.parts() {
            let renumber = |(file, exception): (FileOrdinal, Exception)| Some((part.renumber(file)?, exception));
            excepted.extend(self.excepted_of(part.ordinal()).filter_map(renumber));
            partly_scanned.extend(self.partly_scanned_of(part.ordinal()).filter_map(renumber));
            if let Some(source) = self.reasons_of(part.ordinal()) {
                reasons.absorb(source, |file| part.renumber(file));
            }
        }
        self.set_partly_scanned(merged, partly_scanned);
        if !excepted.is_empty() {
            self.excepted.insert(merged, excepted);
        }
        if !reasons.is_empty() {
            Arc::make_mut(&mut self.reasons).insert(merged, reasons);
        }
    }

    fn copy_archives(&mut self, layout: &Layout, merged: SegmentOrdinal) {
        let mut archives = SegmentArchives::default();
        for (part, source) in layout.parts().filter_map(|part| Some((part, self.archives_of(part.ordinal())?))) {
            archives.files = archives.files.wrapping_add(source.files);
            archives.members = archives.members.wrapping_add(source.members);
            archives.expanded_bytes = archives.expanded_bytes.wrapping_add(source.expanded_bytes);
            let listed = source.listed.iter().filter_map(|(file, it)| Some((part.renumber(*file)?, it.clone())));
            archives.listed.extend(listed);
        }
        // The state records how many archives were fully scanned, but not which, so omitted ones cannot be subtracted.
        // Cap the count so that the segment has no more archives than files.
        archives.files = archives.files.min(u64::from(layout.files()).saturating_sub(archives.listed.len() as u64));
        if !archives.is_empty() {
            self.archives.insert(merged, archives);
        }
    }

    /// Removes the results of segments that `corpus` is about to drop.
    pub(crate) fn drop_segments(&mut self, segments: &[SegmentOrdinal], current: RulesetVersion, corpus: &Corpus) {
        let was_saturated = self.hunt(current).is_some_and(|hunt| hunt.bytes == u64::MAX);
        for segment in segments.iter().copied() {
            if !self.is_pending(segment, current) {
                self.adjust_totals(segment, current, corpus, false);
            }
            self.forget(segment);
        }
        if was_saturated {
            self.recount_bytes(current, corpus);
        }
    }

    /// Discards the results of `segments`, as a full rescan does for all. Their findings stay visible until a new scan
    /// replaces them. Returns the number of segments that the current hunt had completed.
    pub(crate) fn discard_segments(
        &mut self,
        segments: &BTreeSet<SegmentOrdinal>,
        current: RulesetVersion,
        corpus: &Corpus,
    ) -> u32 {
        let scanned: Vec<_> = segments.iter().copied().filter(|it| self.done_version(*it).is_some()).collect();
        let completed = scanned.iter().filter(|it| !self.is_pending(**it, current)).count();
        let findings: Vec<_> = scanned.iter().map(|it| (*it, self.versioned_findings(*it))).collect();
        self.drop_segments(&scanned, current, corpus);
        for (segment, found) in findings {
            self.set_findings(segment, found);
        }
        self.backdated.extend(scanned.iter().filter(|it| **it >= self.first_fresh).map(|it| it.0));
        u32::try_from(completed).unwrap_or(u32::MAX)
    }

    /// Records the number and size of files removed by the retention policy. The receipts of superseded hunts must
    /// still count these files.
    pub(crate) fn record_expired(&mut self, files: u64, bytes: u64, current: RulesetVersion) {
        for (_, hunt) in self.hunts.iter_mut().filter(|(version, _)| **version != current) {
            hunt.expired_files = hunt.expired_files.saturating_add(files);
            hunt.expired_bytes = hunt.expired_bytes.saturating_add(bytes);
        }
    }

    fn forget(&mut self, segment: SegmentOrdinal) {
        self.set_index_excluded(segment, 0);
        self.set_findings(segment, None);
        self.set_packed(segment, BTreeMap::new());
        let Self {
            done,
            excepted,
            partly_scanned,
            attempts,
            abandoned,
            marked_for_rescan,
            rule_failures,
            missing,
            reasons,
            archives,
            archive_rescans,
            backdated,
            outdated,
            lacking_rules,
            values,
            findings: _,
            unchanged: _,
            index_excluded: _,
            packed: _,
            // Endings outlive a rescan of their segment.
            ended: _,
            // These fields hold no per-segment data.
            first_fresh: _,
            hunts: _,
            reset_at: _,
            automatic_retries: _,
            first_started_at: _,
            opens_archives: _,
            archive_formats: _,
        } = self;
        done.retain(|_, segments| !segments.remove(segment.0) || !segments.is_empty());
        excepted.remove(segment);
        partly_scanned.remove(segment);
        remove_shared(reasons, segment);
        if archives.get(segment).is_some() {
            archives.remove(segment);
        }
        attempts.remove(segment);
        abandoned.remove(&segment);
        marked_for_rescan.remove(segment.0);
        rule_failures.remove(&segment);
        missing.remove(&segment);
        archive_rescans.remove(&segment);
        backdated.remove(segment.0);
        outdated.remove(segment.0);
        lacking_rules.remove(segment.0);
        values.forget(segment);
    }
}

/// Removes a segment's entry from a copy-on-write map. Avoids copying the map if there is no such entry.
fn remove_shared<T: Clone>(rows: &mut Arc<BTreeMap<SegmentOrdinal, T>>, segment: SegmentOrdinal) {
    if rows.contains_key(&segment) {
        Arc::make_mut(rows).remove(&segment);
    }
}
