//! Tracks the files that other workers have taken from a task by work stealing.
//!
//! The task keeps a list of its stolen files, so that a local scanner can take them back. The other worker's result is
//! used only if it arrives before that happens. A task therefore never waits for another worker, and no file gets two
//! results.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use corpus::MemberIdentity;
use scanner::wire::Hit;
use serde::{Deserialize, Serialize};
use types::{ArchiveReport, BASE_SEGMENT_BYTES, ContentHashes, FileOrdinal, Lock as _};

use super::{Batch, Downloads, FileOutcome, FileResult, PassState, PassTarget, Program, State, Task, Work};
use crate::{
    origin::{ObjectReads, Origin},
    pool::ScannedArchive,
};

/// Size of the signatures that a thief is expected to return at once. It leaves half of its message for the findings
/// and for archive members.
const STOLEN_SIGNATURE_BYTES: u64 = protocol::MAX_PIECE_BYTES as u64 / 2;

#[derive(Debug)]
pub(super) struct Steal {
    id: u64,
    pub(super) pass: usize,
    /// The rulesets to run on the files, captured when the files were stolen. A hit's `part` is an index into this
    /// list.
    pass_targets: Arc<[PassTarget]>,
    /// The stolen files that have no result yet and that this worker has not taken back. Never empty.
    pub(super) files: VecDeque<FileOrdinal>,
    /// Whether the worker that stole these files responded without results for them.
    is_returned: bool,
}

/// Files offered to another worker for work stealing, and the rules to scan them with.
#[derive(Debug)]
pub struct StealOffer {
    pub task: Arc<Task>,
    /// The ID of this offer. The other worker returns the ID with its results.
    pub steal_id: u64,
    pub program: Arc<Program>,
    pub files: Vec<FileOrdinal>,
}

/// Another worker's result for a stolen file. Every rule ran to completion on the file.
#[derive(Debug, Serialize, Deserialize)]
pub struct StolenFileResult {
    pub file: FileOrdinal,
    pub hashes: Option<ContentHashes>,
    /// See [`crate::pool::SegmentFiles::object_reads`].
    pub reads: ObjectReads,
    /// The rule hits. Each hit's `part` is the index of its ruleset in [`StealOffer::program`].
    pub hits: Vec<Hit>,
    /// `None` unless the file was opened as an archive.
    pub archive: Option<ArchiveReport>,
    /// See [`ScannedArchive::members`].
    pub members: Vec<MemberIdentity>,
    /// Number of UPX-packed programs among the file and its members.
    pub packed_programs: u32,
    /// The file's encoded signature. Empty unless the job builds a content index.
    #[serde(with = "rules::as_bytes")]
    pub signature: Vec<u8>,
}

impl Task {
    /// Returns whether another worker may scan a queued file. A container's members would not fit in the response.
    fn may_be_stolen(&self, downloads: &Downloads, file: FileOrdinal) -> bool {
        !self.files.is_oversized(file) && downloads.may_be_stolen(file)
    }

    /// Returns the number of bytes to scan in the queued files. Excludes files that are being scanned or have been
    /// stolen, and downloads that are not worth repeating.
    pub(in crate::pool) fn queued_weight(&self) -> u64 {
        let state = self.state.locked();
        let files = state.queue.iter().filter_map(|queued| match queued {
            Work::Files { files, .. } => Some(files),
            Work::Isolated { .. } => None,
        });
        files
            .flatten()
            .filter(|file| self.may_be_stolen(&state.downloads, **file))
            .map(|file| self.files.weight(*file))
            .fold(0, u64::saturating_add)
    }

    /// Takes files from the back of the queue for another worker to steal, stopping once they total `weight` bytes to
    /// scan.
    ///
    /// An offer has a single set of rules, so it takes files from only the last queue entry. It is small enough
    /// for its results to fit in one message.
    pub(in crate::pool) fn offer_steal(self: &Arc<Self>, steal_id: u64, weight: u64) -> Option<StealOffer> {
        let with_signatures = |percent: u8| STOLEN_SIGNATURE_BYTES * 100 / u64::from(percent);
        let weight = weight.min(self.files.index_percent.map_or(BASE_SEGMENT_BYTES, with_signatures));
        let mut state = self.state.locked();
        let State { queue, downloads, .. } = &mut *state;
        let Work::Files { pass, files: queued } = queue.back_mut()? else { return None };
        let (pass, mut files, mut taken) = (*pass, VecDeque::new(), 0_u64);
        while taken < weight
            && let Some(file) = queued.pop_back_if(|file| self.may_be_stolen(downloads, *file))
        {
            downloads.take(file);
            taken = taken.saturating_add(self.files.weight(file));
            files.push_front(file);
        }
        if queued.is_empty() {
            state.queue.pop_back();
        }
        if files.is_empty() {
            return None;
        }
        let PassState { pass_targets, program, .. } = &state.passes[pass];
        let (pass_targets, program) = (Arc::clone(pass_targets), Arc::clone(program));
        let offer = StealOffer { task: Arc::clone(self), steal_id, program, files: files.iter().copied().collect() };
        state.steals.push(Steal { id: steal_id, pass, pass_targets, files, is_returned: false });
        Some(offer)
    }

    /// Records the results from a worker that stole files. Ignores a result if a local scanner has already reclaimed
    /// the file, or if it lacks a signature that the task needs. Returns the number of results recorded.
    pub(in crate::pool) fn complete_steal(&self, steal_id: u64, results: Vec<StolenFileResult>) -> usize {
        let mut state = self.state.locked();
        let Some(index) = state.steals.iter().position(|offer| offer.id == steal_id) else { return 0 };
        let mut steal = state.steals.remove(index);
        let mut pending: BTreeSet<_> = steal.files.iter().copied().collect();
        let accept = |result: &StolenFileResult| {
            if pending.contains(&result.file) && self.files.index_percent.is_some() {
                let Some(signature) = self.decode_signature(result.file, &result.signature) else { return false };
                state.result.signatures.insert(result.file, signature);
            }
            pending.remove(&result.file)
        };
        let results: Vec<_> = results.into_iter().filter(accept).collect();
        let (count, pass_targets) = (results.len(), Arc::clone(&steal.pass_targets));
        (steal.files, steal.is_returned) = (pending.into_iter().collect(), true);
        if !steal.files.is_empty() {
            state.steals.insert(index, steal);
        }
        for StolenFileResult { file, hashes, reads, hits, archive, members, packed_programs, signature: _ } in results {
            if let Origin::Bucket(bucket) = &self.files.source {
                bucket.record_reads(&self.files.manifest.files[file.0 as usize], reads);
            }
            let archive =
                archive.map(|report| Box::new(ScannedArchive { report, members, ..ScannedArchive::default() }));
            let outcome = FileOutcome::Scanned {
                bytes: self.files.size(file),
                hashes,
                hits,
                rule_failures: Vec::new(),
                archive,
                packed_programs,
            };
            state.store_result(FileResult { file, pass_targets: Arc::clone(&pass_targets), outcome }, self);
        }
        self.finish_if_done(&mut state);
        count
    }

    /// Takes stolen files back for a local scanner. Prefers files that another worker returned without a result.
    /// Otherwise takes the files that were stolen first, because their worker is the most likely to have failed.
    pub(in crate::pool) fn reclaim_batch(self: &Arc<Self>, weight: u64) -> Option<Batch> {
        let has_steals = !self.state.locked().steals.is_empty();
        if !has_steals || !self.may_start() {
            return None;
        }
        let mut state = self.state.locked();
        let index = state.steals.iter().position(|steal| steal.is_returned).unwrap_or(0);
        if state.downloads.is_used() && index < state.steals.len() {
            // Objects must pass through the queue to be downloaded.
            let Steal { pass, files, .. } = state.steals.remove(index);
            state.push_front(Work::Files { pass, files });
            drop(state);
            return self.take_batch(weight);
        }
        let State { steals, downloads, .. } = &mut *state;
        let steal = steals.get_mut(index)?;
        let pass = steal.pass;
        let files = self.take_files(&mut steal.files, downloads, weight, false);
        if steal.files.is_empty() {
            state.steals.remove(index);
        }
        Some(self.dispatch(&mut state, pass, files, false))
    }
}
