//! Decides which files a scan job skips, and whether it builds the segment's index.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use content_index::{CURRENT_ARCHIVES_FORMAT, FORMAT, Index, Query};
use corpus::{Contents, Identities};
use rules::Units;
use telemetry::chain;
use tokio::task::spawn_blocking;
use tracing::warn;
use types::{ArchiveProblem, ArchiveReport, Digest, FileOrdinal, LeaseId, Unopened};

use super::{Error, by_hash, members::unindexed_archives, read};
use crate::{
    job::{Runner, ScanJob, Target, merge::Merged, prepare::PreparedTarget},
    pool::{SegmentFiles, plan::Pass},
};

/// A job scans 1 in this many of the files that it could skip, as a spot check for false negatives.
const CHECK_EVERY: usize = 1024;

/// A scan job's use of the content index and of the stored hashes.
#[derive(Debug, Default)]
pub(in crate::job) struct IndexPlan {
    /// For each ruleset in the job, the files that cannot match the ruleset's new rules. Empty if no content index is
    /// used.
    excluded: Vec<BTreeSet<FileOrdinal>>,
    /// For each ruleset in the job, the files whose stored hashes rule out the ruleset's new rules. May be empty.
    by_hash: Vec<BTreeSet<FileOrdinal>>,
    /// For each ruleset in the job, whether `by_hash` rests on a lookup in datasets.
    by_lookup: Vec<bool>,
    /// The report that reading each archive in `excluded` would give.
    pub(super) archives: BTreeMap<FileOrdinal, ArchiveReport>,
    /// The archives whose members the scan adds to the index, each with the index's size as a percentage.
    reindexed: BTreeMap<FileOrdinal, u8>,
    /// Whether the segment's content index is missing or damaged, although the leader reported that it exists.
    pub(super) is_lost: bool,
    percent_to_build: Option<u8>,
}

impl Runner {
    /// Queries the segment's `identities` and its content index, if any, to find the files that the scan can skip. A
    /// query that fails skips no file. See [`by_hash::excluded`] for `unlisted`.
    pub(in crate::job) async fn plan_index(
        &self,
        job: &ScanJob,
        files: &SegmentFiles,
        identities: &Arc<Identities>,
        prepared: &[PreparedTarget],
        unlisted: &BTreeSet<FileOrdinal>,
    ) -> IndexPlan {
        let units: Vec<_> = prepared.iter().map(|it| it.parts.delta.units.snapshot()).collect();
        let by_lookup = units.iter().map(|units| by_hash::skips_unlisted(units)).collect();
        let mut by_hash = self.excluded_by_hash(files, identities, units, unlisted).await;
        for (PreparedTarget { target, .. }, excluded) in prepared.iter().zip(&mut by_hash) {
            excluded.retain(|file| !lacks_result(target, *file));
        }
        let mut plan = IndexPlan { by_hash, by_lookup, ..IndexPlan::default() };
        // Without new units, the job reads only the files that have no result.
        if job.corpus.index_percent.is_none() || !prepared.iter().any(|it| it.parts.delta.adds_units()) {
            return plan;
        }
        let oldest_usable = if files.unpack.is_some() { CURRENT_ARCHIVES_FORMAT } else { 1 };
        if (oldest_usable..=FORMAT).contains(&job.index_format) {
            match self.excluded_files(job, files, prepared).await {
                Ok(Some((excluded, index))) => {
                    plan.excluded = excluded;
                    plan.add_archives(job, files, prepared, &index);
                }
                Ok(None) => {}
                Err(error) => {
                    plan.is_lost = error.is_lost();
                    let (corpus, segment, reason) = (&job.corpus.key, job.ordinal, chain(&error));
                    warn!(%corpus, %segment, reason, "content index is unusable; reading all files");
                }
            }
        }
        // Building an index takes the content of every file, so a hunt for hashes leaves that to an index job.
        let builds = (plan.is_lost || job.index_format < oldest_usable) && plan.by_hash.iter().all(BTreeSet::is_empty);
        plan.percent_to_build = job.corpus.index_percent.filter(|_| builds);
        plan
    }

    /// Returns, for each of `units`, the files whose stored hashes rule them out. The list is empty if hashes cannot
    /// be used.
    pub(in crate::job) async fn excluded_by_hash(
        &self,
        files: &SegmentFiles,
        identities: &Arc<Identities>,
        units: Vec<Arc<Units>>,
        unlisted: &BTreeSet<FileOrdinal>,
    ) -> Vec<BTreeSet<FileOrdinal>> {
        let Some(hashes) = files.hashes.as_ref().filter(|_| self.pool.uses_prefilter()) else { return Vec::new() };
        // The identities may have been recorded under higher size limits.
        let fits = |file| largest_part(files, identities, file) <= files.max_opened_bytes();
        let has_members = |file| identities.get(file).is_some_and(|it| !it.contents.members().is_empty());
        // An identity does not tell a large file or member that is scanned whole from a container, so its report is
        // unknown.
        let has_large_member = |file| {
            let members = identities.get(file).map(|identity| identity.contents.members()).unwrap_or_default();
            files.scans_large_files() && members.iter().any(|member| member.size > files.max_file_bytes)
        };
        let is_opened = |file| {
            files.is_opened(file)
                && fits(file)
                && !has_large_member(file)
                && (!files.is_oversized(file) || (has_members(file) && !files.scans_large_files()))
        };
        let hashed: Vec<_> = files.ordinals().filter(|file| is_opened(*file) && hashes.get(*file).is_some()).collect();
        let (identities, settings) = (Arc::clone(identities), files.unpack_fingerprint());
        let unlisted = unlisted.clone();
        let select = move || {
            units
                .iter()
                .map(|units| by_hash::excluded(units, &hashed, &identities, &unlisted, settings))
                .collect::<Vec<_>>()
        };
        spawn_blocking(select).await.unwrap_or_default()
    }

    /// Returns the files that the index excludes for each ruleset, and the index. Returns `None` if it cannot help.
    async fn excluded_files(
        &self,
        job: &ScanJob,
        files: &SegmentFiles,
        prepared: &[PreparedTarget],
    ) -> Result<Option<(Vec<BTreeSet<FileOrdinal>>, Index)>, Error> {
        let queries: Vec<_> = prepared.iter().map(|it| Query::any_unit(it.parts.delta.units.snapshot())).collect();
        // Use the index only if the segment already has stored hashes. Listings need a hash for every file with a
        // result, and a file that is skipped cannot be hashed.
        let Some(hashes) = files.hashes.as_ref().filter(|_| !queries.iter().all(Query::selects_everything)) else {
            return Ok(None);
        };
        let memory = Some(self.pool.memory());
        let (candidates, index) =
            read::query(self.inputs.store(), &job.segment.manifest, job.index_format, files, queries, memory).await?;
        let excluded = |(PreparedTarget { target, parts, .. }, candidates): (&PreparedTarget, BTreeSet<_>)| {
            let adds_units = parts.delta.adds_units();
            let with_hash = files.ordinals().filter(|file| adds_units && hashes.get(*file).is_some());
            with_hash.filter(|file| !candidates.contains(file) && !lacks_result(target, *file)).collect()
        };
        Ok(Some((prepared.iter().zip(candidates).map(excluded).collect(), index)))
    }
}

/// Returns the size of the file, or of its largest known member if that is greater and archives are opened.
fn largest_part(files: &SegmentFiles, identities: &Identities, file: FileOrdinal) -> u64 {
    let identity = identities.get(file).filter(|_| files.unpack.is_some());
    identity.into_iter().flat_map(|it| it.contents.members()).map(|it| it.size).fold(files.size(file), u64::max)
}

/// Returns whether the file has no complete earlier result, so that only reading it gives its outcome.
fn lacks_result(target: &Target, file: FileOrdinal) -> bool {
    target.excepted.contains(&file) || target.kept.contains_key(&file) || target.lacks_members(file)
}

impl IndexPlan {
    /// Records the reports of the excluded archives, and the archives whose members `index` should gain.
    fn add_archives(&mut self, job: &ScanJob, files: &SegmentFiles, prepared: &[PreparedTarget], index: &Index) {
        let report = |file: &FileOrdinal| Some((*file, index.archive_report(file.0 as usize)?));
        self.archives = self.excluded.iter().flatten().filter_map(report).collect();
        // An index job upgrades an older format, so that no hunt waits for that.
        let Some(percent) = job.corpus.index_percent.filter(|_| job.index_format == FORMAT) else { return };
        // An archive that was incomplete in the last scan probably still is.
        let has_results = |file: &FileOrdinal| !prepared.iter().any(|it| lacks_result(&it.target, *file));
        self.reindexed =
            unindexed_archives(files, index).into_iter().filter(has_results).map(|file| (file, percent)).collect();
    }

    /// Makes the scan read every file. It still builds or extends the index.
    pub(in crate::job) fn exclude_nothing(&mut self) {
        self.excluded.clear();
        self.by_hash.clear();
        self.archives.clear();
    }

    /// Returns the value for [`SegmentFiles::reindexed`].
    pub(in crate::job) fn reindexed(&self) -> BTreeMap<FileOrdinal, u8> {
        self.reindexed.clone()
    }

    /// Returns the size of the content index to build, as a percentage of the files' size. Returns `None` if the scan
    /// should not build an index.
    pub(in crate::job) fn percent_to_build(&self) -> Option<u8> {
        self.percent_to_build
    }

    pub(super) fn excludes(&self, target: usize, file: FileOrdinal) -> bool {
        self.index_excludes(target, file) || self.by_hash.get(target).is_some_and(|excluded| excluded.contains(&file))
    }

    /// Returns whether a match in the file would prove an exclusion wrong. A dataset may change after its lookup, so a
    /// match in an unlisted file proves nothing.
    pub(super) fn can_verify(&self, target: usize, file: FileOrdinal) -> bool {
        let by_lookup = self.by_lookup.get(target) == Some(&true);
        if by_lookup { self.index_excludes(target, file) } else { self.excludes(target, file) }
    }

    pub(super) fn index_excludes(&self, target: usize, file: FileOrdinal) -> bool {
        self.excluded.get(target).is_some_and(|excluded| excluded.contains(&file))
    }

    /// Returns the report of each archive that was excluded, so that receipts count it as if it had been read. A file
    /// that looks encrypted gets its report too, or its host would count as searched.
    pub(in crate::job) fn excluded_archives(
        &self,
        files: &SegmentFiles,
        identities: &Identities,
    ) -> BTreeMap<FileOrdinal, ArchiveReport> {
        let report = |file: &FileOrdinal| {
            let Contents::Archive { members, expanded_bytes, .. } = &identities.get(*file)?.contents else {
                return None;
            };
            let (members, expanded_bytes) = (members.len() as u64, *expanded_bytes);
            let mut report = ArchiveReport { members, expanded_bytes, ..ArchiveReport::default() };
            if largest_part(files, identities, *file) > files.max_file_bytes {
                report.add(Unopened {
                    problem: ArchiveProblem::ContainerBytes,
                    member: Vec::new(),
                    detail: String::new(),
                });
            }
            Some((*file, report))
        };
        let mut reports: BTreeMap<_, _> =
            self.by_hash.iter().flatten().filter_map(report).chain(self.archives.clone()).collect();
        if files.has_container_limit() {
            for (file, bytes) in &identities.opaque {
                if self.excluded.iter().chain(&self.by_hash).any(|excluded| excluded.contains(file)) {
                    reports.entry(*file).or_default().evidence = Some(*bytes);
                }
            }
        }
        reports
    }

    /// Removes files that need no scan from `passes`, and returns how many of them the content index excluded. A file
    /// is removed if it is excluded for every ruleset that would scan it.
    ///
    /// Keeps a small sample of the excluded files to detect false negatives. `lease` seeds the sample.
    pub(in crate::job) fn restrict(&self, passes: &mut Vec<Pass>, lease: LeaseId) -> usize {
        let [low, high, ..] = *Digest::of(lease.to_string().as_bytes()).as_bytes();
        let (mut position, mut removed) = (usize::from(u16::from_le_bytes([low, high])), 0);
        for Pass { pass_targets, files } in passes.iter_mut() {
            files.retain(|file| {
                let is_excluded = pass_targets.iter().all(|it| !it.full && self.excludes(it.target, *file));
                let can_verify = is_excluded && pass_targets.iter().any(|pass| self.can_verify(pass.target, *file));
                position += usize::from(can_verify);
                let is_removed = is_excluded && !(can_verify && position.is_multiple_of(CHECK_EVERY));
                removed +=
                    usize::from(is_removed && pass_targets.iter().any(|it| self.index_excludes(it.target, *file)));
                !is_removed
            });
        }
        passes.retain(|pass| !pass.files.is_empty());
        removed
    }

    /// Adds content index statistics to the result of the job's `target`th loaded ruleset.
    ///
    /// To keep the statistics reproducible, a file counts as excluded even if the job read it for another ruleset or to
    /// verify the index.
    pub(in crate::job) fn report(&self, target: usize, mut merged: Merged) -> Merged {
        let Merged { rows, done, rule_failures: _ } = &mut merged;
        let not_clean: BTreeSet<_> =
            rows.iter().map(|row| row.file).chain(done.excepted.iter().map(|excepted| excepted.file)).collect();
        let clean = self.excluded.get(target).into_iter().flatten().filter(|file| !not_clean.contains(&file.0));
        done.index_excluded = u32::try_from(clean.count()).expect("a segment's file count fits in u32");
        done.index_lost = self.is_lost;
        merged
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pool::plan::{TargetWork, passes};

    #[test]
    fn unlisted_files_get_no_spot_check() {
        let by_hash = vec![(1..3_000).map(FileOrdinal).collect()];
        let plan = IndexPlan { by_hash, by_lookup: vec![true], ..IndexPlan::default() };
        let mut passes = passes(3_000, &[TargetWork { adds_units: true, excepted: BTreeSet::new() }]);
        plan.restrict(&mut passes, LeaseId { index: 1, slot: 0 });
        assert_eq!(passes[0].files, [FileOrdinal(0)]);
    }

    #[test]
    fn file_is_skipped_only_if_every_target_excludes_it() {
        let files = |range: std::ops::Range<u32>| range.map(FileOrdinal).collect::<BTreeSet<_>>();
        let plan = IndexPlan { excluded: vec![files(0..2_059), files(10..3_000)], ..IndexPlan::default() };
        let work = [files(0..0), files(10..11)].map(|excepted| TargetWork { adds_units: true, excepted });
        let samples = [1, 2].map(|index| {
            let mut passes = passes(3_000, &work);
            assert_eq!(plan.restrict(&mut passes, LeaseId { index, slot: 0 }), 2_046);
            let read: BTreeSet<_> = passes.into_iter().flat_map(|pass| pass.files).collect();
            assert!(read.is_superset(&files(0..11)) && read.is_superset(&files(2_059..3_000)));
            &read & &files(11..2_059)
        });
        assert_ne!(samples[0], samples[1], "each lease checks other files");
    }
}
