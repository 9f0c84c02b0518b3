//! Looks up files and archive members in datasets before a scan, for rules that use the enrichment variables.
//!
//! A segment can have millions of archive members. To bound memory use, files are hashed, looked up and scanned in
//! rounds with a limited number of members. A member's lookup results outlive the round only if it matched a rule.

use std::collections::{BTreeMap, BTreeSet};

use corpus::Hashes;
use scanner::wire::Unpack;
use tokio_util::sync::CancellationToken;
use tracing::info;
use types::{Digest, FileOrdinal, Name};

use super::{
    Runner,
    lookups::LookupResults,
    scan::{ScanError, collect_hashes},
};
use crate::pool::{FileOutcome, FileResult, FindingsBudget, SegmentFiles, Task, TaskOwner, TaskResult, plan::Pass};

/// The hashes of the archive members in each hashed file.
type MemberHashes = BTreeMap<FileOrdinal, Vec<Digest>>;

impl Runner {
    /// Hashes the next batch of `pending` files and looks them up in the datasets. Stores their hashes and enrichment
    /// variables in `files`.
    ///
    /// Returns the files in the batch. The batch has at least one file, unless `pending` is empty.
    pub(super) async fn enrich_round(
        &self,
        owner: &TaskOwner,
        files: &mut SegmentFiles,
        pending: &BTreeSet<FileOrdinal>,
        datasets: &[Name],
        lookups: &mut LookupResults,
        cancel: &CancellationToken,
    ) -> Result<BTreeSet<FileOrdinal>, ScanError> {
        let members = self.hash_files(owner, files, pending, cancel).await?;
        if let Some(hashes) = &files.hashes {
            lookups.look_up(&self.datasets, datasets, hashes, members.keys().copied()).await;
        }
        files.enrichment = lookups.variables();

        let distinct = members.values().flatten().copied().collect();
        let variables = lookups.member_variables(&self.datasets, datasets, distinct).await;
        lookups.record_failures(&members);
        let of_members = |hashes: &[Digest]| -> BTreeMap<_, _> {
            hashes.iter().filter_map(|hash| Some((*hash, variables.get(hash)?.clone()))).collect()
        };
        files.member_enrichment = members.iter().map(|(file, hashes)| (*file, of_members(hashes))).collect();
        Ok(members.into_keys().collect())
    }

    /// Computes the hashes needed to look up the `pending` files in datasets, including those of archive members if
    /// archive scanning is on. One call may cover only some of the files. Files that cannot be hashed are not enriched.
    ///
    /// Hashing runs in the scanner processes, so that a hung read cannot block the worker. The scan later reads the
    /// files again, from the page cache if the segment fits there.
    async fn hash_files(
        &self,
        owner: &TaskOwner,
        files: &mut SegmentFiles,
        pending: &BTreeSet<FileOrdinal>,
        cancel: &CancellationToken,
    ) -> Result<MemberHashes, ScanError> {
        let mut hashes = files.hashes.clone().unwrap_or_else(|| Hashes::unknown(files.manifest.files.len()));
        let unpack = files.unpack.clone().map(|unpack| Unpack { hash_members: true, ..unpack });
        let has_members = unpack.is_some();
        let wanted: Vec<_> =
            pending.iter().copied().filter(|file| has_members || hashes.get(*file).is_none()).collect();
        let without_members = || pending.iter().map(|file| (*file, Vec::new())).collect();
        if wanted.is_empty() {
            return Ok(without_members());
        }
        // Other workers do not return the hashes of archive members. If those are needed, omit the lease to disable
        // work stealing.
        let owner = TaskOwner { lease: owner.lease.filter(|_| !has_members), ..owner.clone() };
        let to_hash = SegmentFiles {
            hashes: Some(hashes.clone()),
            unpack,
            index_percent: None,
            reindexed: BTreeMap::new(),
            identifies: false,
            ..files.clone()
        };
        let pass = Pass { pass_targets: Vec::new(), files: wanted };
        let (task, hashed) = Task::new(owner, to_hash, Vec::new(), vec![pass], FindingsBudget::default());
        let hashed = self.run_task(task, hashed, cancel).await.ok_or(ScanError::Cancelled)?;
        collect_hashes(&mut hashes, &hashed);
        files.hashes = Some(hashes);
        match (hashed, has_members) {
            (TaskResult { transient_failure: Some(reason), .. }, true) => Err(ScanError::Transient(reason)),
            // Files get no result if scanners keep crashing while they load the empty program.
            (TaskResult { results, .. }, true) if results.is_empty() => {
                Err(ScanError::Transient("the scanners failed to hash any file before the scan".to_owned()))
            }
            (TaskResult { results, .. }, true) => Ok(results.into_iter().map(member_hashes).collect()),
            (TaskResult { transient_failure, .. }, false) => {
                if let Some(reason) = transient_failure {
                    info!(reason, "failed to hash files before the scan");
                }
                Ok(without_members())
            }
        }
    }
}

fn member_hashes(result: FileResult) -> (FileOrdinal, Vec<Digest>) {
    match result.outcome {
        FileOutcome::Scanned { archive: Some(archive), .. } => (result.file, archive.member_hashes),
        FileOutcome::Scanned { archive: None, .. } | FileOutcome::Excepted(_) => (result.file, Vec::new()),
    }
}
