//! Completes the identities of a segment in an index job.
//!
//! Only the files that lack something are read. A file that no scan has read gets its first hashes here. While a file
//! is absent or unreadable, the job stores what it has but does not raise the level, so that the leader repeats it.

use std::collections::BTreeSet;

use corpus::{Contents, Hashes, Identity};
use telemetry::chain;
use tracing::info;
use types::{FileOrdinal, IdentityLevel};

use super::{Identified, IdentityUpdate, align, first_hashes, is_away, is_incomplete, take_rows};
use crate::{
    identities::StoredIdentities,
    job::{InputError, Runner, ScanJob},
    leader::cluster_time,
    pool::{FileOutcome, FileResult, SegmentFiles},
};

/// The part of an index job that completes identities.
pub(in crate::job) struct Backfill {
    /// The files to read, ascending.
    pub(in crate::job) files: Vec<FileOrdinal>,
    stored: StoredIdentities,
    hashes: Hashes,
    level: IdentityLevel,
}

impl Runner {
    /// Selects the files to read, and tells the scan of `files` what to collect. Returns `None` if the segment's
    /// identities have the corpus's level.
    pub(in crate::job) async fn plan_backfill(
        &self,
        job: &ScanJob,
        findings_keys: &[String],
        files: &mut SegmentFiles,
    ) -> Result<Option<Backfill>, String> {
        if job.identity_level.contains(job.corpus.identity_level) {
            return Ok(None);
        }
        let (stored, hashes, matched) = tokio::join!(
            Box::pin(StoredIdentities::read(self.inputs.store(), &job.corpus.key.tenant, job.segment.manifest)),
            Box::pin(self.inputs.hashes(job)),
            Box::pin(self.files_with_findings(job, findings_keys)),
        );
        let stored = stored.map_err(|error| chain(&error))?;
        let (hashes, matched) = (hashes.map_err(|error| chain(&error))?, matched.map_err(|error| chain(&error))?);
        let unscanned = Box::pin(self.files_to_hash_first(job, files, hashes.as_ref())).await?;
        let hashes = hashes.unwrap_or_else(|| Hashes::unknown(files.manifest.files.len()));
        let known = align(Some(&stored), Some(hashes.clone())).await.map_err(|error| chain(&error))?;

        // A level is never lowered, so new members also get the hashes of a setting that has been turned off.
        let level = job.identity_level | job.corpus.identity_level;
        let all_hashes = |file: &FileOrdinal| level.contains(IdentityLevel::ALL_HASHES) || matched.contains(file);
        let settings = files.unpack_fingerprint();
        // A tag cannot be withdrawn without the version ID, which a lost object took with it.
        let needs_versions = job.corpus.is_gated && files.source.usage().is_some() && job.identity_level.is_none();
        let is_wanted = |file: &FileOrdinal| match hashes.get(*file) {
            Some(_) if needs_versions && !known.versions.contains_key(file) => files.is_opened(*file),
            // An incomplete list does not record the size limit for containers, which may have been lower.
            Some(_) if files.has_container_limit() => {
                files.is_opened(*file) && is_incomplete(known.get(*file), all_hashes(file), settings)
            }
            Some(_) => files.is_opened(*file) && may_gain(known.get(*file), all_hashes(file), settings),
            None => unscanned.contains(file),
        };
        let to_read: Vec<_> = files.ordinals().filter(is_wanted).collect();
        // Hash every file that is read, to compare its content with the stored SHA-256.
        files.hashes = None;
        files.identifies = true;
        files.fully_hashed = to_read.iter().copied().filter(all_hashes).collect();
        Ok(Some(Backfill { files: to_read, stored, hashes, level }))
    }

    /// Returns the files that the findings objects name. If an object is lost, it could have named any file.
    async fn files_with_findings(&self, job: &ScanJob, keys: &[String]) -> Result<BTreeSet<FileOrdinal>, InputError> {
        let mut files = BTreeSet::new();
        if job.corpus.identity_level.contains(IdentityLevel::ALL_HASHES) {
            return Ok(files); // they get no more than the others
        }
        for key in keys {
            let Some(rows) = self.inputs.findings(key).await? else {
                return Ok((0..job.segment.files).map(FileOrdinal).collect());
            };
            files.extend(rows.iter().map(|row| FileOrdinal(row.file)));
        }
        Ok(files)
    }

    /// Stores what the `results` of reading `files` add to the segment's identities and hashes. Returns the level to
    /// report.
    pub(in crate::job) async fn finish_backfill(
        &self,
        job: &ScanJob,
        Backfill { files: wanted, stored, mut hashes, level }: Backfill,
        files: &SegmentFiles,
        results: &mut [FileResult],
    ) -> Result<Identified, String> {
        let (mut new, mut missed) = (Vec::new(), 0_u32);
        // A job that also builds a content index reads the other files too.
        for FileResult { file, outcome, .. } in results.iter().filter(|it| wanted.binary_search(&it.file).is_ok()) {
            let computed = match outcome {
                FileOutcome::Scanned { hashes, .. } => hashes.map(|hashes| hashes.sha256),
                FileOutcome::Excepted(_) => None,
            };
            match (computed, hashes.get(*file)) {
                (Some(computed), Some(stored)) => missed += u32::from(computed != stored),
                (Some(computed), None) => new.push((*file, computed)),
                (None, _) => missed += u32::from(is_away(outcome)),
            }
        }
        new.iter().for_each(|(file, sha256)| hashes.set(*file, *sha256));
        let (mut rows, first_seen) = (take_rows(files, results, &hashes), Some(cluster_time()));
        for (file, _) in &new {
            if let Some(row) = &mut rows.files[file.0 as usize] {
                (row.first_seen, row.modified_at) = (first_seen, files.object_reads(*file).modified_at);
            }
        }
        Box::pin(self.inherit_first_seen(job, &mut rows)).await.map_err(|error| chain(&error))?;
        // The identities come first. A file that has a stored hash would get no first-seen time in another attempt.
        let update = IdentityUpdate { stored, rows, hashes, level };
        let mut identified = Box::pin(update.write()).await.map_err(|error| chain(&error))?;
        identified.is_changed |= !new.is_empty();
        Box::pin(first_hashes::store(self.inputs.store(), job, &new)).await?;
        if missed == 0 {
            return Ok(identified);
        }
        info!(corpus = %job.corpus.key, segment = %job.ordinal, missed, "files could not be hashed; will try again");
        Ok(Identified { level: job.identity_level, ..identified })
    }
}

/// Returns whether reading a file would add to its identity.
///
/// Unlike [`is_incomplete`], this excludes an archive that these unpack `settings` have failed to open completely.
fn may_gain(identity: Option<&Identity>, all_hashes: bool, settings: Option<u64>) -> bool {
    match identity {
        Some(Identity { hashes, contents: Contents::Archive { settings: used, members, .. }, .. })
            if settings == Some(*used) =>
        {
            all_hashes && !(hashes.is_complete() && members.iter().all(|member| member.hashes.is_complete()))
        }
        Some(_) | None => is_incomplete(identity, all_hashes, settings),
    }
}
