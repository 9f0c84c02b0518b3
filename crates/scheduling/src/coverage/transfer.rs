//! Compares two copies of a `Coverage`. Also validates a `Coverage` that is imported from another cell.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use types::{ArchiveTotals, Exception, Outcome, OutcomeCounts, RulesetVersion, SegmentOrdinal};

use super::{Coverage, Hunt};
use crate::{Corpus, FAILED_ATTEMPTS_LIMIT, LOST_ATTEMPTS_LIMIT, ReadPlan, Ruleset, cell::MAX_LEASE_FLOOR};

impl Coverage {
    /// Returns the segments whose results have changed since `earlier`, an older copy of this coverage.
    pub(crate) fn changed_since(&self, earlier: &Self) -> RoaringBitmap {
        let mut changed = self.outcomes_changed_since(earlier);
        for (version, done) in &self.done {
            changed |= earlier.done.get(version).map_or_else(|| done.clone(), |before| done - before);
        }
        changed
    }

    /// Like [`Self::changed_since`], but ignores the versions of results.
    pub(crate) fn outcomes_changed_since(&self, earlier: &Self) -> RoaringBitmap {
        let mut changed = &earlier.marked_for_rescan - &self.marked_for_rescan;
        changed.extend(self.findings.differing(&earlier.findings).map(|segment| segment.0));
        changed.extend(self.archives.differing(&earlier.archives).map(|segment| segment.0));
        changed.extend(self.excepted.differing(&earlier.excepted).map(|segment| segment.0));
        changed.extend(self.partly_scanned.differing(&earlier.partly_scanned).map(|segment| segment.0));
        changed | self.values.changed_since(&earlier.values)
    }

    /// Returns whether storing this coverage requires Raft log format 11.
    pub(crate) fn needs_scale_format(&self) -> bool {
        !self.backdated.is_empty()
            || !self.index_excluded.is_empty()
            || self.hunts.values().any(|hunt| hunt.index_excluded > 0 || hunt.expired_files > 0)
    }

    /// Returns whether any receipt counts bucket reads, which requires Raft log format 12.
    pub(crate) fn has_bucket_reads(&self) -> bool {
        self.hunts.values().any(|hunt| !hunt.bucket_reads.is_empty())
    }

    pub(crate) fn has_reused_files(&self) -> bool {
        self.hunts.values().any(|hunt| hunt.reused_files > 0)
    }

    /// Returns whether a result records the setting for large files, which requires Raft log format 15.
    pub(crate) fn uses_large_files(&self) -> bool {
        self.archives().any(|(_, archives)| archives.uses_large_files())
    }

    /// Returns whether a result or a receipt depends on a container size limit, which requires Raft log format 14.
    pub(crate) fn uses_containers(&self) -> bool {
        self.archives().any(|(_, archives)| archives.uses_containers())
            || self.hunts.values().flat_map(|hunt| hunt.archives.problems.keys()).any(|it| it.is_of_containers())
    }

    /// Returns whether a result has searched and skipped bytes, which requires Raft log format 15.
    pub(crate) fn has_evidence(&self) -> bool {
        self.archives().any(|(_, archives)| archives.has_evidence())
    }

    /// Returns whether the coverage records archive formats, which requires Raft log format 12.
    pub(crate) fn has_archive_formats(&self) -> bool {
        self.archive_formats > 0 || !self.outdated.is_empty()
    }

    /// Checks that the results are consistent with the corpus and the ruleset, and that the receipts have the correct
    /// totals.
    pub(crate) fn check(&self, corpus: &Corpus, ruleset: &Ruleset) -> Result<(), &'static str> {
        self.check_segments(corpus)?;
        let mut versions = self.referenced_versions().chain(self.hunts.keys().copied());
        if versions.any(|version| ruleset.version(version).is_none() || self.hunt(version).is_none()) {
            return Err("results refer to an unknown version");
        }
        if !self.ended.is_valid(corpus) {
            return Err("endings refer to unknown files");
        }
        if !self.are_values_valid() || (!corpus.datasets.is_tracked() && !self.unchecked().is_empty()) {
            return Err("dataset values do not match the results");
        }
        if !self.are_unchanged_valid() {
            return Err("unchanged findings have no earlier object");
        }
        if self.findings().any(|(_, found)| found.lease.index >= MAX_LEASE_FLOOR) {
            return Err("a lease is out of range");
        }
        if self.attempts().any(|(_, it)| it.failed >= FAILED_ATTEMPTS_LIMIT || it.lost >= LOST_ATTEMPTS_LIMIT) {
            return Err("a segment has too many attempts");
        }
        let current = ruleset.current().number;
        for (version, hunt) in self.hunts() {
            hunt.read_plan.as_deref().map_or(Ok(()), ReadPlan::check)?;
            let sum = self.sum_results(version, corpus);
            // A superseded hunt also counts results that have been replaced.
            let fits = |(total, sum): (u64, u64)| if version == current { total == sum } else { total >= sum };
            let files = outcomes(&hunt.outcomes).chain([hunt.held_files]).map(u128::from).sum::<u128>();
            if files > u128::from(hunt.stored_files(corpus)) || !totals(hunt).zip(totals(&sum)).all(fits) {
                return Err("a receipt does not add up");
            }
            let has_expired = hunt.expired_files > 0 || hunt.expired_bytes > 0;
            let is_stale = has_expired || hunt.archives != sum.archives || self.progress_changed(version, corpus);
            if version == current && is_stale {
                return Err("a receipt does not match its results");
            }
        }
        Ok(())
    }

    fn check_segments(&self, corpus: &Corpus) -> Result<(), &'static str> {
        let (mut done, live) = (RoaringBitmap::new(), corpus.live());
        for segments in self.done.values() {
            if segments.is_empty() || !segments.is_subset(&live) || !done.is_disjoint(segments) {
                return Err("done segments are unknown or repeated");
            }
            done |= segments;
        }
        let mut of_results = (self.excepted.keys().chain(self.partly_scanned.keys()).chain(self.rule_failures.keys()))
            .chain(self.reasons.keys().chain(self.abandoned.keys()).chain(self.packed.keys()))
            .copied()
            .chain(self.archives().map(|(segment, _)| segment));
        if !self.marked_for_rescan.is_subset(&done)
            || !self.lacking_rules.is_subset(&done)
            || !of_results.all(|segment| done.contains(segment.0))
            || !self.archive_rescans.keys().all(|segment| self.is_marked_for_rescan(*segment))
        {
            return Err("a segment that is not done has a result");
        }
        if !self.backdated.is_subset(&live) || !self.backdated.is_disjoint(&done) {
            return Err("backdated segments are unknown or done");
        }
        if !self.outdated.is_subset(&live) || !self.outdated.is_disjoint(&done) {
            return Err("outdated segments are unknown or done");
        }
        let fits = |segment: &SegmentOrdinal| {
            let Some(descriptor) = corpus.segment(*segment) else { return false };
            let (files, excepted) = (u64::from(descriptor.files), self.excepted.get(*segment));
            let matched = self.findings_of(*segment).map_or(0, |found| u64::from(found.files));
            matched + excepted.map_or(0, |it| it.len() as u64) + u64::from(self.index_excluded_of(*segment)) <= files
                && excepted.and_then(BTreeMap::last_key_value).is_none_or(|(file, _)| file.0 < descriptor.files)
                && self.rule_failures_of(*segment) <= files
                && self.partly_scanned_of(*segment).count() as u64 <= matched
                && self.partly_scanned_of(*segment).all(|(file, _)| file.0 < descriptor.files)
                && self.packed_of(*segment).all(|(file, _)| file.0 < descriptor.files)
        };
        if !self.index_excluded.iter().all(|(segment, _)| done.contains(segment.0) && fits(&segment)) {
            return Err("the index excluded files that are not clean");
        }
        let with_unscanned = self.excepted.keys().chain(self.partly_scanned.keys());
        let others = with_unscanned.chain(self.rule_failures.keys()).chain(self.packed.keys()).copied();
        match self.findings().map(|(segment, _)| segment).chain(others).all(|segment| fits(&segment)) {
            true => Ok(()),
            false => Err("a result has more files than its segment"),
        }
    }

    /// Recomputes a hunt's totals from the results for `version`. Byte counts are not computed. Call this only after
    /// [`Self::check_segments`] has succeeded.
    fn sum_results(&self, version: RulesetVersion, corpus: &Corpus) -> Hunt {
        let mut sum = Hunt { archives: ArchiveTotals::new(self.opens_archives), ..Hunt::default() };
        let done = self.done.get(&version).into_iter().flatten().map(SegmentOrdinal);
        for segment in done.filter(|segment| !self.is_marked_for_rescan(*segment)) {
            sum.segments += 1;
            sum.outcomes.clean += corpus.segment(segment).map_or(0, |descriptor| u64::from(descriptor.files));
            if let Some(found) = self.findings_of(segment) {
                sum.outcomes.clean -= u64::from(found.files);
                sum.outcomes.matched += u64::from(found.files);
                sum.findings += u64::from(found.findings);
            }
            for (_, exception) in self.excepted_of(segment) {
                sum.outcomes.clean -= 1;
                sum.outcomes.add(Outcome::Excepted(exception), 1);
            }
            sum.index_excluded += u64::from(self.index_excluded_of(segment));
            sum.partly_scanned += self.partly_scanned_of(segment).count() as u64;
            sum.packed_programs += self.packed_programs_of(segment);
            sum.rule_failures.files += self.rule_failures_of(segment);
            self.archives_of(segment).into_iter().for_each(|archives| sum.archives.merge(&archives.totals()));
            sum.hold(corpus.segment(segment).and_then(|descriptor| self.held_part(segment, descriptor.files)));
        }
        sum
    }
}

fn outcomes(counts: &OutcomeCounts) -> impl Iterator<Item = u64> {
    [counts.matched, counts.clean].into_iter().chain(Exception::ALL.map(|exception| counts.count(exception)))
}

fn totals(hunt: &Hunt) -> impl Iterator<Item = u64> {
    let others =
        [u64::from(hunt.segments), hunt.findings, hunt.rule_failures.files, hunt.index_excluded, hunt.partly_scanned];
    outcomes(&hunt.outcomes).chain(others).chain([hunt.held_files, hunt.packed_programs])
}
