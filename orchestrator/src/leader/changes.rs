//! Handles workers' reports of changed files.

use std::sync::Arc;

use ::alerts::Replacements;
use protocol::v1;
use scheduling::{State, Work};
use types::{Digest, FileOrdinal, LeaseId, MAX_SEGMENT_FILES, SegmentOrdinal, SessionId, Timestamp};

use super::rescan_backoff::RescanBackoff;

/// The leader's memory of changed files.
pub(super) struct ChangedFiles {
    pub(super) backoff: RescanBackoff,
    /// Shared with alert delivery.
    replacements: Arc<Replacements>,
}

impl ChangedFiles {
    pub(super) fn new(replacements: Arc<Replacements>) -> Self {
        Self { backoff: RescanBackoff::default(), replacements }
    }

    /// Takes the report from a message and records it. Ignores it unless `from` runs a listing or look-up under the
    /// message's lease.
    pub(super) fn record(&mut self, state: &State, from: SessionId, append: &mut v1::AppendSegments, now: Timestamp) {
        let Some(v1::FileChanges { replacements, stored, postponed }) = append.changes.take() else { return };
        let lease = append.lease.and_then(|lease| state.lease(LeaseId::from(lease))).filter(|it| it.session == from);
        let Some(Work::List { corpus } | Work::ListRange { corpus, .. } | Work::LookUp { corpus }) =
            lease.map(|lease| &lease.work)
        else {
            return;
        };
        self.backoff.record(*corpus, stored, postponed, now);
        if state.corpus(*corpus).and_then(|corpus| state.alerts(&corpus.key.tenant)).is_none() {
            return;
        }
        for v1::Replacements { manifest, files, old_segments, old_files } in replacements {
            let Ok(manifest) = manifest.try_into().map(Digest::from_bytes) else { continue };
            let old = old_segments.into_iter().map(SegmentOrdinal).zip(old_files.into_iter().map(FileOrdinal));
            let files = files.into_iter().map(FileOrdinal).zip(old).take(MAX_SEGMENT_FILES).collect();
            self.replacements.record(state, *corpus, manifest, files);
        }
    }
}
