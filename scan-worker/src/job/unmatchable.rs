//! Avoids downloading objects whose size or name already rules out a match.
//!
//! Only buckets are handled. An object's ETag changes with its content, whereas a local file would need more checks
//! and is cheap to open.

use std::{collections::BTreeSet, sync::Arc};

use corpus::Hashes;
use engine::FileVars;
use rules::Units;
use tokio::task::spawn_blocking;
use tracing::debug;
use types::FileOrdinal;

use super::{Runner, prepare::PreparedTarget, scan::ScannedSegment};
use crate::{
    origin::Origin,
    pool::{FileOutcome, FileResult, SegmentFiles, plan::Pass},
};

impl Runner {
    /// Removes the files from `passes` that no rule of their pass can match. They get no new findings, as after a scan.
    ///
    /// A file stays if any of the rulesets has an exception for it, because only a scan can replace that.
    pub(super) async fn skip_unmatchable(
        &self,
        files: &SegmentFiles,
        prepared: &[PreparedTarget],
        passes: &mut Vec<Pass>,
    ) {
        for pass in passes.iter_mut() {
            if pass.pass_targets.iter().any(|it| it.full) {
                continue;
            }
            let targets: Vec<_> = pass.pass_targets.iter().map(|it| &prepared[it.target]).collect();
            let units = targets.iter().map(|it| it.parts.delta.units.snapshot()).collect();
            let mut candidates = pass.files.clone();
            candidates.retain(|file| !targets.iter().any(|it| it.target.kept.contains_key(file)));
            let unmatchable = self.unmatchable(files, units, candidates).await;
            if !unmatchable.is_empty() {
                debug!(files = unmatchable.len(), "files excluded by size or name");
                pass.files.retain(|file| !unmatchable.contains(file));
            }
        }
        passes.retain(|pass| !pass.files.is_empty());
    }

    /// Returns the `candidates` that need not be read, because their size or name excludes all of `units`.
    pub(super) async fn unmatchable(
        &self,
        files: &SegmentFiles,
        units: Vec<Arc<Units>>,
        mut candidates: Vec<FileOrdinal>,
    ) -> BTreeSet<FileOrdinal> {
        // Building an index takes the content of every file.
        let may_skip = self.pool.uses_prefilter() && is_bucket(files) && files.index_percent.is_none();
        candidates.retain(|file| may_skip && is_known(files, *file));
        if candidates.is_empty() {
            return BTreeSet::new();
        }
        let (source, manifest) = (files.source.clone(), Arc::clone(&files.manifest));
        let is_unmatchable = move |file: &FileOrdinal| {
            let entry = &manifest.files[file.0 as usize];
            let vars = FileVars::new(&source.path_of(entry), entry.size);
            !units.iter().any(|units| vars.may_match(units))
        };
        let select = move || candidates.into_iter().filter(is_unmatchable).collect::<BTreeSet<_>>();
        spawn_blocking(select).await.unwrap_or_default()
    }
}

fn is_bucket(files: &SegmentFiles) -> bool {
    matches!(files.source, Origin::Bucket(_))
}

/// Returns whether reading the file would reveal nothing but its own matches.
///
/// That requires a stored hash, which look-ups by hash need. The file must also be neither gone nor too large, and
/// have no members, whose sizes and names differ from its own.
fn is_known(files: &SegmentFiles, file: FileOrdinal) -> bool {
    files.hashes.as_ref().is_some_and(|hashes| {
        hashes.get(file).is_some()
            && files.is_scanned_whole(file)
            && (files.unpack.is_none() || hashes.is_non_archive(file))
    })
}

/// Marks the objects in `hashes` that the scan tried to unpack and found not to be archives.
pub(super) fn record_non_archives(hashes: &mut Hashes, scanned: &ScannedSegment) {
    if scanned.files.unpack.is_none() || !is_bucket(&scanned.files) {
        return;
    }
    // The copy of a changed object says nothing about the version that was listed.
    let copied: BTreeSet<_> = scanned.result.copies.keys().map(|(file, _)| *file).collect();
    for FileResult { file, outcome, .. } in &scanned.result.results {
        let is_as_listed = !copied.contains(file) && !scanned.superseded.contains(file);
        match outcome {
            FileOutcome::Scanned { archive: None, .. } if is_as_listed => hashes.set_non_archive(*file),
            FileOutcome::Scanned { archive: Some(archive), .. } if is_as_listed && archive.report.is_opaque_file() => {
                hashes.set_non_archive(*file);
            }
            FileOutcome::Scanned { archive: Some(_), .. } if is_as_listed => hashes.clear_non_archive(*file),
            FileOutcome::Scanned { .. } | FileOutcome::Excepted(_) => {}
        }
    }
}
