//! Keeps hash indexes consistent with the results of jobs.

use std::collections::BTreeSet;

use roaring::RoaringBitmap;
use types::{CorpusId, Exception, FileOrdinal, SegmentOrdinal};

use super::State;
use crate::{Coverage, HashIndexCommand, Lacking, Rejection};

/// The facts from which a look-up tells why a segment's files lack hashes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MissingHashCauses {
    /// The exceptions of all hunts, without `too_large` while a backfill may still open containers.
    pub excepted: BTreeSet<(FileOrdinal, Exception)>,
    /// Whether no hunt has scanned the segment, and a backfill has hashed every file that it can.
    pub hashed_without_hunt: bool,
}

impl State {
    pub fn missing_hash_causes(&self, id: CorpusId, segment: SegmentOrdinal) -> MissingHashCauses {
        let Some(corpus) = self.corpus(id) else { return MissingHashCauses::default() };
        let is_identified = corpus.identities.level_of(segment).contains(corpus.spec.identity_level());
        // Workers take `too_large` as proof that a file is no container, but it may be from a lower limit.
        let may_open = !is_identified && corpus.spec.max_container_bytes() > corpus.spec.max_file_bytes;
        let excepted = self.coverage_of(id).flat_map(|(_, hunt)| hunt.excepted_of(segment));
        MissingHashCauses {
            excepted: excepted.filter(|(_, exception)| !may_open || *exception != Exception::TooLarge).collect(),
            hashed_without_hunt: is_identified
                && self.coverage_of(id).all(|(_, hunt)| hunt.done_version(segment).is_none()),
        }
    }

    pub(super) fn apply_to_hash_index(&mut self, id: CorpusId, command: HashIndexCommand) -> Result<(), Rejection> {
        self.corpus_mut(id).ok_or(Rejection::UnknownCorpus)?.apply_to_hash_index(command);
        Ok(())
    }

    /// Returns the causes on which the counts of a covered segment depend, or `None` if it is not covered.
    pub(super) fn indexed_causes(&self, id: CorpusId, segment: SegmentOrdinal) -> Option<MissingHashCauses> {
        let is_complete = self.corpus(id)?.hash_index.segment(segment)?.lacking == Lacking::Nothing;
        Some(if is_complete { MissingHashCauses::default() } else { self.missing_hash_causes(id, segment) })
    }

    /// Uncovers the segment of a job that has ended, unless its [`Self::indexed_causes`] still equal `before`.
    ///
    /// Pass `None` if the job did not succeed, because it may have changed the segment's objects. If a successful job
    /// changes them, the leader proposes [`HashIndexCommand::Uncover`] ahead of its result.
    pub(super) fn uncover_after_job(
        &mut self,
        id: CorpusId,
        segment: SegmentOrdinal,
        before: Option<MissingHashCauses>,
    ) {
        if (before.is_none() || before != self.indexed_causes(id, segment))
            && let Some(corpus) = self.corpus_mut(id)
        {
            corpus.hash_index.uncover(segment);
        }
    }

    /// Uncovers the segments whose [`MissingHashCauses`] came from a `deleted` hunt and from no other.
    pub(super) fn uncover_after_deletion(&mut self, id: CorpusId, deleted: &Coverage) {
        let mut changed = deleted.done_bitmaps().fold(RoaringBitmap::new(), |all, done| all | done);
        for done in self.coverage_of(id).flat_map(|(_, hunt)| hunt.done_bitmaps()) {
            changed -= done;
        }
        for (segment, files) in deleted.excepted() {
            let remaining = self.missing_hash_causes(id, segment).excepted;
            if files.iter().any(|(file, exception)| !remaining.contains(&(*file, *exception))) {
                changed.insert(segment.0);
            }
        }
        let Some(corpus) = self.corpus_mut(id) else { return };
        for segment in changed.into_iter().map(SegmentOrdinal) {
            if corpus.hash_index.segment(segment).is_none_or(|record| record.lacking != Lacking::Nothing) {
                corpus.hash_index.uncover(segment);
            }
        }
    }

    /// Uncovers the segments whose counts depend on scan results, after a hunt has lost all of its results.
    pub(super) fn uncover_lacking(&mut self, id: CorpusId) {
        if let Some(corpus) = self.corpus_mut(id) {
            corpus.hash_index.uncover_lacking();
        }
    }
}
