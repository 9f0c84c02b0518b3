//! Checks the corpus's invariants after every command, and decides whether it has converged.

use std::collections::BTreeSet;

use scheduling::{Corpus, Event, FindingsObject, State, Work, invariants::Step};
use types::{CorpusId, FileOrdinal, Lock as _, SegmentOrdinal};

use super::{Bucket, Contents, File, find_corpus, is_match};
use crate::testing::sim::tally;

const MERGED: &str = "segments were merged";
const OMITTED: &str = "a merge omitted expired files";
const DROPPED: &str = "an expired segment was dropped";
const RESCANNED: &str = "a merged segment was scanned again";
const KEPT: &str = "a rescan kept the finding of a deleted file";
const PARALLEL: &str = "ranges were listed in parallel";
const BESIDE: &str = "a look-up ran beside a range listing";
const MISSED: &str = "a listing found a file whose event was lost";
const LOST_RANGES: &str = "a range listing was lost with its worker";
const LOST_LOOK_UP: &str = "a look-up was lost with its worker";
const LOST_MERGE: &str = "a merge was lost with its worker";
const LOST_INDEX: &str = "an index job was lost with its worker";
pub(super) const EVENTS: &[&str] = &[
    MERGED,
    OMITTED,
    DROPPED,
    RESCANNED,
    KEPT,
    PARALLEL,
    BESIDE,
    MISSED,
    LOST_RANGES,
    LOST_LOOK_UP,
    LOST_MERGE,
    LOST_INDEX,
];

impl Bucket {
    /// Checks the next committed command.
    ///
    /// # Panics
    /// If an invariant does not hold.
    pub(in crate::testing::sim) fn check(&self, step: &Step<'_>) {
        let Some((id, corpus)) = find_corpus(step.after) else { return };
        let mut contents = self.0.locked();
        for event in step.events {
            match *event {
                Event::SegmentsAppended { corpus: of, .. } | Event::SegmentsMerged { corpus: of, .. } if of == id => {
                    contents.check_stored(corpus);
                }
                Event::HuntDeleted { corpus: of, .. } if of == id => contents.alerted.clear(),
                _ => {}
            }
            rare_cases(step, id, corpus, event).into_iter().for_each(tally::count);
        }
        contents.check_alerts(step, corpus);
        contents.check_findings(step, id, corpus);
    }

    /// Returns whether the corpus has converged. The state must list exactly the files that exist, and no compaction,
    /// index job or push may remain.
    pub(in crate::testing::sim) fn has_converged(&self, state: &State) -> bool {
        let contents = self.0.locked();
        let Some((id, corpus)) = find_corpus(state) else { return false };
        let present = contents.present(corpus);
        let objects = state.coverage_of(id).flat_map(|(_, coverage)| coverage.findings());
        let found: Vec<_> = objects.flat_map(|(segment, object)| contents.found(segment, object)).collect();
        let is_reported =
            |version: &u64| found.iter().filter(|it| *it == version).count() == 1 && contents.alerted.contains(version);
        present.len() == contents.files.len()
            && present.iter().all(|file| contents.exists(file))
            && contents.files.values().filter(|version| is_match(**version)).all(is_reported)
            && corpus.index.count() == corpus.segment_count()
            && corpus.unidentified().is_empty()
            && corpus.compaction.lease.is_none()
            && state.compaction_candidates(id, state.now(), true).is_none()
            && !super::client::needs_final_version(state)
    }
}

impl Contents {
    /// Returns the stored files that are not gone.
    fn present(&self, corpus: &Corpus) -> Vec<File> {
        let files = corpus.segments().flat_map(|(ordinal, segment)| {
            self.files_of(segment.manifest).filter(move |stored| !corpus.is_gone(ordinal, FileOrdinal(stored.index)))
        });
        files.map(|stored| stored.file).collect()
    }

    fn found(&self, segment: SegmentOrdinal, object: &FindingsObject) -> Vec<u64> {
        let found = self.findings[&(segment, object.lease)].clone();
        assert_eq!(found.len(), object.findings as usize, "the findings of segment {segment} are miscounted");
        found
    }

    /// Returns the file versions that have a readable finding, or `None` if the corpus has no hunt.
    fn readable(&self, state: &State, id: CorpusId) -> Option<BTreeSet<u64>> {
        let (_, coverage) = state.coverage_of(id).next()?;
        Some(coverage.findings().flat_map(|(segment, object)| self.found(segment, object)).collect())
    }

    fn check_findings(&self, step: &Step<'_>, id: CorpusId, corpus: &Corpus) {
        let (Some(before), Some(after)) = (self.readable(step.before, id), self.readable(step.after, id)) else {
            return;
        };
        for version in before.difference(&after) {
            let mut stored = corpus.segments().flat_map(|(_, segment)| self.files_of(segment.manifest));
            assert!(
                stored.all(|it| it.file.version != *version),
                "invariant 5: the finding of version {version} is lost"
            );
        }
    }

    fn check_stored(&self, corpus: &Corpus) {
        let mut versions = BTreeSet::new();
        for (ordinal, segment) in corpus.segments() {
            for stored in self.files_of(segment.manifest) {
                assert!(versions.insert(stored.file.version), "invariant 1: {stored:?} is stored twice");
                let is_gone = corpus.is_gone(ordinal, FileOrdinal(stored.index));
                assert!(!is_gone || !self.exists(&stored.file), "invariant 1: {stored:?} exists and is marked as gone");
            }
        }
    }

    /// Checks that an acknowledged change event took effect. `key` and `version` identify the file version that the
    /// state must now contain. Skips the check if the file has changed again since the event.
    pub(super) fn check_acknowledged(&self, state: &State, key: &[u8], version: Option<u64>) {
        if self.files.get(key).copied() != version {
            return;
        }
        let present = self.present(find_corpus(state).unwrap().1);
        let is_stored = |version| present.iter().any(|file| file.version == version);
        assert!(version.is_none_or(is_stored), "invariant 2: version {version:?} was acknowledged and is not stored");
    }

    fn check_alerts(&mut self, step: &Step<'_>, corpus: &Corpus) {
        let [Some(before), Some(after)] = [step.before, step.after].map(|it| it.alerts(&corpus.key.tenant)) else {
            return;
        };
        let added = |lane| after.outbox_of(lane).entries_from(before.outbox_of(lane).end().sequence);
        for entry in scheduling::Lane::ALL.into_iter().flat_map(added) {
            let previous: Vec<_> = entry.previous.iter().flat_map(|object| self.found(entry.segment, object)).collect();
            let found: Vec<_> = entry.findings.iter().flat_map(|object| self.found(entry.segment, object)).collect();
            for version in found.into_iter().filter(|version| !previous.contains(version)) {
                assert!(self.alerted.insert(version), "invariant 3: version {version} caused a second alert");
            }
        }
    }
}

/// Returns the names of the rare scenarios that this event exercises. Each scenario must be covered by at least one
/// simulation run.
fn rare_cases(step: &Step<'_>, id: CorpusId, corpus: &Corpus, event: &Event) -> Vec<&'static str> {
    let (discovery, range_jobs) = (&corpus.discovery, corpus.discovery.range_leases().len());
    let cases = match *event {
        Event::SegmentsMerged { omitted, .. } => vec![(MERGED, true), (OMITTED, omitted > 0)],
        Event::SegmentsDropped { .. } => vec![(DROPPED, true)],
        Event::SegmentDone { corpus: of, segment, .. } if of == id => {
            let mut objects = step.after.coverage_of(id).filter_map(|(_, coverage)| coverage.findings_of(segment));
            vec![
                (RESCANNED, corpus.segment(segment).unwrap().files as usize > super::listing::FILES_PER_SEGMENT),
                (KEPT, objects.any(|object| object.findings > object.files)),
            ]
        }
        Event::LeaseGranted { .. } => {
            vec![(PARALLEL, range_jobs > 1), (BESIDE, range_jobs > 0 && discovery.look_up.is_some())]
        }
        Event::ListingSettled { .. } => vec![(MISSED, discovery.files_missed_by_events > 0)],
        Event::LeaseEnded { lease, session } if step.after.session(session).is_none() => {
            match step.before.lease(lease).unwrap().work {
                Work::ListRange { .. } => vec![(LOST_RANGES, true)],
                Work::LookUp { .. } => vec![(LOST_LOOK_UP, true)],
                Work::Compact { .. } => vec![(LOST_MERGE, true)],
                Work::Index { .. } => vec![(LOST_INDEX, true)],
                Work::Scan { .. } | Work::List { .. } => Vec::new(),
            }
        }
        _ => Vec::new(),
    };
    cases.into_iter().filter(|(_, applies)| *applies).map(|(name, _)| name).collect()
}
