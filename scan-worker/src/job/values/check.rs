//! Selects the files that a check scans again, and withdraws those whose lookups fail during that scan.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1::{self, ruleset_result::Verdict};
use tracing::debug;
use types::{ArchiveReport, FileOrdinal};

use super::{PriorRecord, TrackedValues, digests::select};
use crate::{
    job::{
        Runner, ScanJob, Target,
        index::skips_unlisted,
        lookups::LookupResults,
        prepare::{LoadedSegment, PreparedTarget},
        scan::ScannedSegment,
        verdict::{input_failure, ruleset_result},
    },
    pool::SegmentFiles,
};

impl Runner {
    /// Looks up the segment's stored hashes once for all rulesets, if any of them needs the values of unread files.
    pub(in crate::job) async fn look_up_segment(
        &self,
        job: &ScanJob,
        LoadedSegment { files, identities }: &LoadedSegment,
        prepared: &[PreparedTarget],
    ) -> LookupResults {
        let needs_all_values = |PreparedTarget { parts, values, .. }: &PreparedTarget| match values {
            Some(values) => values.compares() || parts.delta.uses_enrichment(),
            None => skips_unlisted(&parts.delta.units.snapshot()),
        };
        let datasets = job.corpus.datasets.clone();
        let mut lookups = if prepared.iter().any(needs_all_values) {
            self.look_up_stored(files, &identities.known, datasets, prepared).await
        } else {
            LookupResults::new(datasets)
        };
        // A full rescan may find members that the stored lists lack.
        lookups.stored = if job.is_full_rescan { Default::default() } else { identities.known.clone() };
        lookups
    }

    /// Makes each check scan the files whose values have changed. Returns the rulesets that remain usable, and adds a
    /// failure to `results` for each of the others.
    pub(in crate::job) async fn plan_checks(
        &self,
        job: &ScanJob,
        files: &SegmentFiles,
        lookups: &LookupResults,
        all: Vec<PreparedTarget>,
        results: &mut Vec<v1::RulesetResult>,
    ) -> Vec<PreparedTarget> {
        let mut usable = Vec::new();
        for mut prepared in all {
            match self.plan_check(job, files, lookups, &mut prepared).await {
                Ok(()) => usable.push(PreparedTarget { index: usable.len(), ..prepared }),
                Err(verdict) => results.push(ruleset_result(&prepared.target, verdict)),
            }
        }
        usable
    }

    async fn plan_check(
        &self,
        job: &ScanJob,
        files: &SegmentFiles,
        lookups: &LookupResults,
        PreparedTarget { target, parts, values, .. }: &mut PreparedTarget,
    ) -> Result<(), Verdict> {
        let Some(values) = values.as_mut().filter(|values| values.compares()) else { return Ok(()) };
        values.compare(target, files, lookups);
        if values.changed.is_empty() {
            return Ok(());
        }
        debug!(ruleset = %target.key, files = values.changed.len(), "dataset values have changed");
        target.excepted.extend(&values.changed);
        let loaded = self.inputs.parts(target).await;
        *parts = loaded.map_err(|error| input_failure(job, "failed to load the ruleset", &error))?;
        match parts.failure() {
            Some(failure) => Err(Verdict::Failed(failure.clone())),
            None => Ok(()),
        }
    }
}

impl TrackedValues {
    /// Finds the files whose values differ from the recorded ones, or can be learned only by reading the file.
    fn compare(&mut self, target: &Target, files: &SegmentFiles, lookups: &LookupResults) {
        let mut without_hashes = BTreeSet::new();
        for file in files.ordinals().filter(|file| files.is_opened(*file) && !target.excepted.contains(file)) {
            match lookups.values(file) {
                Some(values) if !values.flaws.is_current() => self.is_incomplete = true,
                Some(values) => {
                    let variables = &self.reused_variables;
                    if select(values.digests, variables) != select(self.prior.get(file), variables) {
                        self.changed.insert(file);
                    }
                }
                // No rule has a result for this file, and its retry will get the current values.
                None if target.kept.contains_key(&file) && !target.archives.listed.contains_key(&file) => {}
                None => {
                    without_hashes.insert(file);
                }
            }
        }
        // Their lookups would probably fail too.
        if !self.is_incomplete {
            self.changed.append(&mut without_hashes);
        }
        if matches!(self.prior, PriorRecord::Assumed) {
            self.changed.clear();
        }
    }
}

impl PreparedTarget {
    /// Prepares the results of a check's scan for the merge. `reports` are the [`ScannedSegment::archive_reports`].
    ///
    /// A file keeps its earlier result if the recorded versions did not answer all its lookups.
    pub(super) fn finish_check(&mut self, scanned: &ScannedSegment, reports: &BTreeMap<FileOrdinal, ArchiveReport>) {
        let Self { target, values: Some(values), .. } = self else { return };
        let has_failed =
            |file: &FileOrdinal| scanned.lookups.values(*file).is_some_and(|seen| !seen.flaws.is_current());
        values.withdrawn = values.changed.extract_if(.., has_failed).collect();
        values.is_incomplete |= !values.withdrawn.is_empty();
        target.excepted.retain(|file| !values.withdrawn.contains(file));

        // The merge adds each scanned archive to the totals, which already have the completely scanned ones.
        let totals = &mut target.archives;
        for file in values.changed.iter().filter(|file| !target.kept.contains_key(file)) {
            if let Some(report) = reports.get(file)
                && !totals.listed.contains_key(file)
            {
                totals.files = totals.files.saturating_sub(1);
                totals.members = totals.members.saturating_sub(report.members);
                totals.expanded_bytes = totals.expanded_bytes.saturating_sub(report.expanded_bytes);
            }
        }
    }
}
