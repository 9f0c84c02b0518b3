//! Finds the hashes of files and archive members before a scan, and looks them up for rules that use datasets.
//!
//! Stored hashes are used where they are complete. Other files are hashed in a separate pass.
//!
//! A segment can have millions of archive members. To bound memory use, files are hashed, looked up and scanned in
//! rounds with a limited number of members. A member's lookup results outlive the round only if it matched a rule.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use corpus::{Hashes, Identities, MemberIdentity};
use scanner::wire::Unpack;
use tokio_util::sync::CancellationToken;
use tracing::info;
use types::{ContentHashes, FileOrdinal};

use super::{
    CorpusDatasets, Runner,
    lookups::{FileContents, LookupResults},
    prepare::PreparedTarget,
    scan::{ScanError, collect_hashes},
};
use crate::pool::{FileOutcome, FileResult, FindingsBudget, SegmentFiles, Task, TaskOwner, TaskResult, plan::Pass};

/// Number of members after which a round takes no more files with stored hashes. They need about 40 MB.
const MAX_ROUND_MEMBERS: usize = 100_000;

impl Runner {
    /// Looks up the stored hashes of all files that have every hash that a scan would look up. Reads no file.
    ///
    /// The earlier results of the `prepared` rulesets show which incomplete archives have no other members to find.
    pub(super) async fn look_up_stored(
        &self,
        files: &SegmentFiles,
        identities: &Arc<Identities>,
        datasets: CorpusDatasets,
        prepared: &[PreparedTarget],
    ) -> LookupResults {
        let mut lookups = LookupResults::new(datasets);
        lookups.stored = Arc::clone(identities);
        if lookups.datasets.names.is_empty() {
            lookups.set_defaults(files.ordinals());
            return lookups;
        }
        let mut batch = BTreeMap::new();
        let mut members = 0;
        for file in files.ordinals().filter(|file| files.is_opened(*file)) {
            let reachable = prepared.iter().find_map(|prepared| prepared.target.reachable_members(file, files));
            let Some(stored) = StoredContents::find(files, &lookups, file, reachable) else { continue };
            members += stored.members.len();
            batch.insert(file, stored.to_contents());
            if members >= MAX_ROUND_MEMBERS {
                lookups.look_up_values(&self.datasets, &batch).await;
                batch.clear();
                members = 0;
            }
        }
        lookups.look_up_values(&self.datasets, &batch).await;
        lookups
    }

    /// Looks up the next batch of `pending` files in the datasets, and hashes them first if necessary. Stores their
    /// hashes and enrichment variables in `files`.
    ///
    /// Returns the files in the batch. The batch has at least one file, unless `pending` is empty.
    pub(super) async fn enrich_round(
        &self,
        owner: &TaskOwner,
        files: &mut SegmentFiles,
        pending: &BTreeSet<FileOrdinal>,
        lookups: &mut LookupResults,
        cancel: &CancellationToken,
    ) -> Result<BTreeSet<FileOrdinal>, ScanError> {
        let is_unhashed = |file: &FileOrdinal| StoredContents::find(files, lookups, *file, None).is_none();
        let (unhashed, stored): (Vec<_>, Vec<_>) = pending.iter().copied().partition(is_unhashed);
        let hashed = self.hash_files(owner, files, unhashed, lookups.datasets.needs_all_hashes(), cancel).await?;

        let mut batch: BTreeSet<_> = hashed.keys().copied().collect();
        let mut contents: BTreeMap<_, _> =
            hashed.into_iter().filter_map(|(file, contents)| Some((file, contents?))).collect();
        let mut members: usize = contents.values().map(|contents| contents.members().len()).sum();
        for file in stored {
            if members >= MAX_ROUND_MEMBERS {
                break;
            }
            batch.insert(file);
            if let Some(stored) = StoredContents::find(files, lookups, file, None) {
                members += stored.members.len();
                contents.insert(file, stored.to_contents());
            }
        }
        lookups.look_up_round(&self.datasets, &contents, files).await;
        Ok(batch)
    }

    /// Computes the hashes needed to look up the `wanted` files in datasets, including those of archive members if
    /// archive scanning is on. One call may cover only some of the files. A file that cannot be hashed gets `None`.
    ///
    /// Hashing runs in the scanner processes, so that a hung read cannot block the worker. The scan later reads the
    /// files again, from the page cache if the segment fits there.
    async fn hash_files(
        &self,
        owner: &TaskOwner,
        files: &mut SegmentFiles,
        wanted: Vec<FileOrdinal>,
        all_hashes: bool,
        cancel: &CancellationToken,
    ) -> Result<BTreeMap<FileOrdinal, Option<FileContents>>, ScanError> {
        if wanted.is_empty() {
            return Ok(BTreeMap::new());
        }
        let mut hashes = files.hashes.clone().unwrap_or_else(|| Hashes::unknown(files.manifest.files.len()));
        let unpack = files.unpack.clone().map(|unpack| Unpack { hash_members: true, ..unpack });
        let has_members = unpack.is_some();
        // Other workers return only a file's own SHA-256. If more is needed, omit the lease to disable work stealing.
        let lease = if has_members || all_hashes { None } else { owner.lease };
        let to_hash = SegmentFiles {
            hashes: Some(hashes.clone()),
            unpack,
            index_percent: None,
            reindexed: BTreeMap::new(),
            identifies: all_hashes,
            fully_hashed: wanted.iter().copied().collect(),
            identified: BTreeSet::new(),
            ..files.clone()
        };
        let pass = Pass { pass_targets: Vec::new(), files: wanted.clone() };
        let owner = TaskOwner { lease, ..owner.clone() };
        let (task, hashed) = Task::new(owner, to_hash, Vec::new(), vec![pass], FindingsBudget::default());
        let hashed = self.run_task(task, hashed, cancel).await.ok_or(ScanError::Cancelled)?;
        collect_hashes(&mut hashes, &hashed);

        let TaskResult { results, transient_failure, .. } = hashed;
        match transient_failure {
            Some(reason) if has_members => return Err(ScanError::Transient(reason)),
            Some(reason) => info!(reason, "failed to hash files before the scan"),
            // Files get no result if scanners keep crashing while they load the empty program.
            None if has_members && results.is_empty() => {
                return Err(ScanError::Transient("the scanners failed to hash any file before the scan".to_owned()));
            }
            None => {}
        }
        let mut contents: BTreeMap<_, _> =
            results.into_iter().map(|result| (result.file, computed_contents(result, &hashes))).collect();
        if !has_members {
            for file in wanted {
                contents.entry(file).or_insert(None);
            }
        }
        files.hashes = Some(hashes);
        Ok(contents)
    }
}

/// The stored hashes of a file and its members.
struct StoredContents<'a> {
    own: ContentHashes,
    members: &'a [MemberIdentity],
}

impl<'a> StoredContents<'a> {
    /// Returns `None` if reading the file could give more hashes to look up.
    ///
    /// `reachable` is the number of members that a scan finds, if the file is an incomplete archive.
    fn find(
        files: &SegmentFiles,
        lookups: &'a LookupResults,
        file: FileOrdinal,
        reachable: Option<u64>,
    ) -> Option<Self> {
        let sha256 = files.hashes.as_ref()?.get(file)?;
        let identity = lookups.stored.get(file).filter(|identity| identity.hashes.sha256 == sha256);
        let own = identity.map_or(ContentHashes::new(sha256), |identity| identity.hashes);
        let members = match files.unpack_fingerprint() {
            None => &[][..],
            Some(_) if reachable == Some(identity?.contents.members().len() as u64) => identity?.contents.members(),
            Some(settings) => identity?.contents.all_members(settings)?,
        };
        let has_all_hashes = || own.is_complete() && members.iter().all(|member| member.hashes.is_complete());
        (!lookups.datasets.needs_all_hashes() || has_all_hashes()).then_some(Self { own, members })
    }

    fn to_contents(&self) -> FileContents {
        FileContents { own: self.own, members: Some(self.members.iter().map(|member| member.hashes).collect()) }
    }
}

/// Returns what the hashing pass found in a file, or `None` if even its SHA-256 is not among the `known` ones.
fn computed_contents(FileResult { file, outcome, .. }: FileResult, known: &Hashes) -> Option<FileContents> {
    let known = ContentHashes::new(known.get(file)?);
    Some(match outcome {
        FileOutcome::Scanned { hashes, archive, .. } => FileContents {
            own: hashes.unwrap_or(known),
            members: Some(archive.map(|archive| archive.member_hashes).unwrap_or_default()),
        },
        FileOutcome::Excepted(_) => FileContents { own: known, members: None },
    })
}
