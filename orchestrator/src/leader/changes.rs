//! Handles workers' reports of changed files.

use protocol::v1;
use scheduling::{Command, State, Work};
use store::keys;
use types::{CorpusId, Digest, LeaseId, MAX_SEGMENT_FILES, SegmentOrdinal, SessionId, Timestamp};

use super::{replaced::ReplacedSegments, rescan_backoff::RescanBackoff, unverified::Unverified};

/// Maximum number of lost manifests to record for one corpus, which takes about 400 kB of state. The files of further
/// ones repeat their alerts.
const MAX_LOST_MANIFESTS: usize = 16_384;

/// Maximum number of findings objects that a scan reads for each ruleset to find the earlier findings of touched files.
const MAX_EARLIER_OBJECTS: usize = 256;

/// The leader's memory of changed files.
#[derive(Default)]
pub(super) struct ChangedFiles {
    pub(super) backoff: RescanBackoff,
    pub(super) unverified: Unverified,
    replaced: ReplacedSegments,
}

impl ChangedFiles {
    /// Takes the report from a message and records it. Ignores it unless `from` runs a listing or look-up under the
    /// message's lease.
    ///
    /// Returns the command that records the report's lost manifests. It must be applied before the message's segments.
    pub(super) fn record(
        &mut self,
        state: &State,
        from: SessionId,
        append: &mut v1::AppendSegments,
        now: Timestamp,
    ) -> Option<Command> {
        let v1::FileChanges { replacements, stored, postponed, lost_segments, unverified } = append.changes.take()?;
        let lease = state.lease(LeaseId::from(append.lease?)).filter(|it| it.session == from)?;
        let (Work::List { corpus: id } | Work::ListRange { corpus: id, .. } | Work::LookUp { corpus: id }) = lease.work
        else {
            return None;
        };
        let corpus = state.corpus(id)?;
        // A backoff would keep the verdict of a replaced file, and delay that of its new version.
        self.backoff.record(id, if corpus.spec.is_gated() { Vec::new() } else { stored }, postponed, now);
        for files in unverified {
            if corpus.segment(SegmentOrdinal(files.segment)).is_some() {
                self.unverified.record(state, id, files);
            }
        }
        self.record_replacements(state, id, replacements);
        let room = MAX_LOST_MANIFESTS.saturating_sub(corpus.predecessors.lost_count());
        let segments: Vec<_> = lost_segments.into_iter().take(room).map(SegmentOrdinal).collect();
        (!segments.is_empty()).then_some(Command::RecordLostManifests { corpus: id, segments })
    }

    /// Adds the findings of earlier versions of a segment's files to its first scan. A file that was only touched
    /// inherits their IDs and first-found times. A worker that compares versions ignores them in a tracked segment.
    pub(super) fn add_earlier_findings(&self, state: &State, lease: LeaseId, job: &mut v1::ScanJob) {
        if let Some(earlier) = self.earlier_findings(state, lease).filter(|it| !it.is_empty()) {
            job.predecessors.get_or_insert_default().findings_keys.extend(earlier);
        }
    }

    /// Returns the storage keys for [`Self::add_earlier_findings`].
    fn earlier_findings(&self, state: &State, lease: LeaseId) -> Option<Vec<String>> {
        let Work::Scan { corpus: id, segment, targets } = &state.lease(lease)?.work else { return None };
        let corpus = state.corpus(*id)?;
        let manifest = corpus.segment(*segment)?.manifest;
        let mut earlier = Vec::new();
        for target in targets.iter().filter(|target| target.from.is_none()) {
            let ruleset = state.ruleset(target.ruleset)?;
            let objects = self.replaced.findings(state, (*id, target.ruleset), manifest);
            for (old, object) in objects.into_iter().take(MAX_EARLIER_OBJECTS) {
                earlier.push(keys::findings(&ruleset.key, object.version, &corpus.key, old, object.lease));
            }
        }
        Some(earlier)
    }

    fn record_replacements(&mut self, state: &State, corpus: CorpusId, replacements: Vec<v1::Replacements>) {
        for v1::Replacements { manifest, old_segments, .. } in replacements {
            let Ok(manifest) = manifest.try_into().map(Digest::from_bytes) else { continue };
            let old = old_segments.into_iter().take(MAX_SEGMENT_FILES).map(SegmentOrdinal).collect();
            self.replaced.record(state, corpus, manifest, &old);
        }
    }
}
