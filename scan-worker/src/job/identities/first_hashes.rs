//! Adds the files that no scan has read to a segment's hashes object.
//!
//! Listings and later scans then notice if such a file is rewritten. A hash must describe the content of every scan
//! result, so files that have a result are left to scans.

use std::collections::BTreeSet;

use corpus::Hashes;
use protocol::v1::ruleset_result::Verdict;
use store::{CasResult, Store, keys};
use telemetry::chain;
use types::{Digest, FileOrdinal};

use crate::{
    job::{Runner, ScanJob},
    pool::SegmentFiles,
};

/// Maximum number of conditional writes. A segment has at most one scan and one index job at a time.
const MAX_ATTEMPTS: u32 = 3;

impl Runner {
    /// Returns the files that can be opened, and have neither a `stored` hash nor a scan result.
    pub(super) async fn files_to_hash_first(
        &self,
        job: &ScanJob,
        files: &SegmentFiles,
        stored: Option<&Hashes>,
    ) -> Result<BTreeSet<FileOrdinal>, String> {
        let is_unhashed = |file: &FileOrdinal| files.is_opened(*file) && stored.and_then(|it| it.get(*file)).is_none();
        let mut unhashed: BTreeSet<_> = files.ordinals().filter(is_unhashed).collect();
        if unhashed.is_empty() {
            return Ok(unhashed);
        }
        match self.files_without_result(job).await {
            Ok(None) => {}
            // The object is lost. A new one would hide that from the repair.
            Ok(Some(without_result)) if stored.is_none() && without_result.len() < job.segment.files as usize => {
                unhashed.clear();
            }
            Ok(Some(without_result)) => unhashed.retain(|file| without_result.binary_search(&file.0).is_ok()),
            Err(Verdict::Failed(reason) | Verdict::Hindered(reason)) => return Err(reason),
            Err(Verdict::Done(_)) => return Err("failed to look up earlier results".to_owned()),
        }
        Ok(unhashed)
    }
}

/// Adds the `new` hashes to the object. Keeps every hash that a concurrent scan has stored.
pub(super) async fn store(store: &Store, job: &ScanJob, new: &[(FileOrdinal, Digest)]) -> Result<(), String> {
    if new.is_empty() {
        return Ok(());
    }
    let (key, files) = (keys::hashes(&job.segment.manifest), job.segment.files as usize);
    for _ in 0..MAX_ATTEMPTS {
        let (bytes, version) = store.get_versioned(&key).await.map_err(|error| chain(&error))?.unzip();
        let stored = objects::hashes(job.segment.manifest).decode(bytes).ok().filter(|hashes| hashes.0.len() == files);
        let mut hashes = stored.unwrap_or_else(|| Hashes::unknown(files));
        for (file, sha256) in new {
            hashes.0[file.0 as usize].get_or_insert(*sha256);
        }
        let written = match &version {
            // On a local disk, a compare-and-swap would also create a lock file for every segment.
            None => store.put_new(&key, hashes.encode()).await,
            Some(_) => {
                let result = store.compare_and_swap(&key, version.as_ref(), hashes.encode()).await;
                result.map(|result| result == CasResult::Done)
            }
        };
        if written.map_err(|error| chain(&error))? {
            return Ok(());
        }
    }
    Err(format!("other jobs keep changing the object {key}"))
}
