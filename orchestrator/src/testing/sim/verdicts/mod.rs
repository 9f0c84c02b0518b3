//! Simulates the verdicts of one gated corpus, their delivery, and a curator who releases files.
//!
//! The gate's rules and the state are the real code. The leader's reads of findings and its sender are a model. The
//! simulation checks these invariants:
//!
//! 1. No matching version of a file is ever clean, nor an unscanned one that was never released.
//! 2. The sequence number of a version's deliveries never falls.
//! 3. Once faults stop, each present file's recorded verdict is the right one, and the last one that was delivered.

mod leader;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use scheduling::{Command, Corpus, Event, Evidence, FindingsObject, Gate, SegmentVerdicts, State, invariants::Step};
use types::{Cause, CorpusKey, DestinationKey, Digest, FileOrdinal, FileVerdict, Lock as _, SegmentOrdinal};

use super::tally;

const MATCHED: &str = "a match was delivered";
const RELEASED: &str = "a released file was delivered as clean";
const WITHDRAWN: &str = "a withdrawal blocked a file again";
const MERGED: &str = "a merge copied verdicts";
pub(super) const EVENTS: &[&str] = &[MATCHED, RELEASED, WITHDRAWN, MERGED];
pub(super) const MOVED: &str = "releases moved to another cell";

/// The stored objects of a corpus. Each version of a file has a unique number, which stands for its content.
pub(super) trait Files: Send + Sync {
    /// Returns the versions in a manifest, in order.
    fn versions(&self, manifest: Digest) -> Vec<u64>;

    /// Returns whether a findings object names a version in its segment.
    fn is_found(&self, segment: SegmentOrdinal, object: &FindingsObject, version: u64) -> bool;
}

pub(super) struct GatedCorpus {
    pub(super) key: CorpusKey,
    files: Arc<dyn Files>,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    /// The versions for which a release was ever proposed.
    released: BTreeSet<u64>,
    /// The sequence number and verdict of each version's last delivery.
    delivered: BTreeMap<u64, (u64, FileVerdict)>,
    is_curator_done: bool,
}

/// Returns whether the rules match a version of a file.
pub(super) fn is_match(version: u64) -> bool {
    version.is_multiple_of(2)
}

/// Returns whether a version is too large to be scanned in a gated corpus. Such a version never matches.
pub(super) fn is_too_large(version: u64) -> bool {
    version % 4 == 1
}

fn sha256(version: u64) -> Digest {
    Digest::of(&version.to_le_bytes())
}

fn is_released(corpus: &Corpus, version: u64) -> bool {
    corpus.verdicts.releases().contains_key(&sha256(version))
}

/// Returns the right verdict of a version that has a result.
fn expected(version: u64, is_released: bool) -> FileVerdict {
    if is_match(version) {
        FileVerdict::Matched
    } else if is_too_large(version) && !is_released {
        FileVerdict::Incomplete
    } else {
        FileVerdict::Clean
    }
}

impl GatedCorpus {
    pub(super) fn new(key: CorpusKey, files: Arc<dyn Files>) -> Arc<Self> {
        Arc::new(Self { key, files, history: Mutex::default() })
    }

    pub(super) fn stop_curator(&self) {
        self.history.locked().is_curator_done = true;
    }

    /// Checks invariant 1 after a committed command.
    pub(super) fn check(&self, step: &Step<'_>) {
        let may_record = matches!(step.command, Command::Verdicts { .. } | Command::Compaction(_) | Command::Cell(_));
        let Some(id) = step.after.corpus_id(&self.key).filter(|_| may_record) else { return };
        let (corpus, history) = (step.after.corpus(id).unwrap(), self.history.locked());
        for (segment, _) in corpus.segments() {
            let recorded = corpus.verdicts_of(segment);
            for (file, version) in self.files_of(corpus, segment) {
                let may_be_clean = expected(version, history.released.contains(&version)) == FileVerdict::Clean;
                assert!(may_be_clean || recorded.of(file) != FileVerdict::Clean, "version {version} must not be clean");
            }
            let is_merge =
                |event: &Event| matches!(event, Event::SegmentsMerged { segment: merged, .. } if *merged == segment);
            if !recorded.matched.is_empty() && step.events.iter().any(is_merge) {
                tally::count(MERGED);
            }
        }
        if step.before.corpus_id(&self.key).is_none() && !corpus.verdicts.releases().is_empty() {
            tally::count(MOVED);
        }
    }

    /// Returns whether invariant 3 holds. It does in a state without the corpus.
    pub(super) fn has_converged(&self, state: &State) -> bool {
        let Some(gate) = state.corpus_id(&self.key).and_then(|id| state.gate(id)) else { return true };
        let is_queued =
            gate.corpus.verdicts.queue(&self.destination().name).is_some_and(|it| it.iter().next().is_some());
        !is_queued && gate.corpus.segments().all(|(segment, _)| self.is_settled(&gate, segment))
    }

    fn is_settled(&self, gate: &Gate, segment: SegmentOrdinal) -> bool {
        let (corpus, hunt, history) = (&gate.corpus, &gate.hunts[0], self.history.locked());
        let is_abandoned = hunt.unscanned(segment).any(|(_, cause)| cause == Cause::Failed);
        let has_result = hunt.obstacle.is_none() && hunt.has_scanned(segment) && !is_abandoned;
        let is_right = |(file, version): (FileOrdinal, u64)| {
            let recorded = corpus.verdicts_of(segment).of(file);
            recorded == history.delivered.get(&version).map_or(FileVerdict::Pending, |(_, verdict)| *verdict)
                && (!has_result || recorded == expected(version, is_released(corpus, version)))
        };
        let mut present =
            self.files_of(corpus, segment).into_iter().filter(|(file, _)| !corpus.is_gone(segment, *file));
        present.all(is_right) && self.changed_verdicts(gate, segment).is_none()
    }

    /// Derives a segment's verdicts, and returns them unless they are the recorded ones.
    fn changed_verdicts(&self, gate: &Gate, segment: SegmentOrdinal) -> Option<SegmentVerdicts> {
        let object = gate.hunts[0].coverage.as_ref().and_then(|it| it.findings_of(segment));
        let mut evidence = Evidence::default();
        for (FileOrdinal(file), version) in self.files_of(&gate.corpus, segment) {
            evidence
                .blocking
                .extend(object.is_some_and(|it| self.files.is_found(segment, it, version)).then_some(file));
            evidence.released.extend(is_released(&gate.corpus, version).then_some(file));
        }
        let verdicts = gate.verdicts(segment, &evidence);
        verdicts.differs_from(&gate.corpus.verdicts_of(segment)).then_some(verdicts)
    }

    fn files_of(&self, corpus: &Corpus, segment: SegmentOrdinal) -> Vec<(FileOrdinal, u64)> {
        (0..).map(FileOrdinal).zip(self.files.versions(corpus.segment(segment).unwrap().manifest)).collect()
    }

    fn destination(&self) -> DestinationKey {
        DestinationKey { tenant: self.key.tenant.clone(), name: "verdicts".parse().unwrap() }
    }
}

impl History {
    /// Records a delivery, and checks invariant 2.
    fn receive(&mut self, version: u64, sequence: u64, verdict: FileVerdict) {
        let (last, before) = self.delivered.insert(version, (sequence, verdict)).unwrap_or_default();
        assert!(last <= sequence, "version {version} got the sequence number {sequence} after {last}");
        match (before, verdict, is_too_large(version)) {
            (_, FileVerdict::Matched, _) => tally::count(MATCHED),
            (_, FileVerdict::Clean, true) => tally::count(RELEASED),
            (FileVerdict::Clean, FileVerdict::Incomplete, true) => tally::count(WITHDRAWN),
            _ => {}
        }
    }
}
