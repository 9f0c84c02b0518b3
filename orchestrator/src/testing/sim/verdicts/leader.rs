//! Proposes the commands of a gated corpus. Each may be lost, repeated or late.

use std::{collections::BTreeSet, sync::Arc};

use openraft::async_runtime::AsyncRuntime as _;
use scheduling::{AlertCommand, Command, Corpus, Gate, HandledVerdicts, State, VerdictCommand};
use testkit::Rng;
use types::{AlertFormat, CorpusId, DestinationSpec, Lock as _, Sealed, SegmentOrdinal};

use super::{GatedCorpus, is_released, is_too_large, sha256};
use crate::testing::sim::{cluster::Cluster, runtime::Runtime};

/// The memory that lets a step skip unchanged segments.
#[derive(Default)]
struct Tracker {
    seen: Option<(CorpusId, Gate)>,
    /// The segments in the commands that can still take effect.
    proposed: BTreeSet<SegmentOrdinal>,
}

impl GatedCorpus {
    /// Maintains the verdicts whenever `cluster` serves the corpus. Never returns.
    pub(in crate::testing::sim) async fn run(self: Arc<Self>, cluster: Arc<Cluster>, mut rng: Rng) {
        let mut tracker = Tracker::default();
        loop {
            Runtime::sleep(rng.millis(200, 1_200)).await;
            let commands = cluster.with_state(|state| self.step(state, &mut tracker, &mut rng));
            for command in commands {
                cluster.propose(command).await;
            }
        }
    }

    fn step(&self, state: &State, tracker: &mut Tracker, rng: &mut Rng) -> Vec<Command> {
        let Some(id) = state.corpus_id(&self.key).filter(|id| state.is_corpus_writable(*id)) else { return Vec::new() };
        let key = self.destination();
        if state.destination(&key).is_none() {
            let spec = DestinationSpec::new(AlertFormat::Json, "https://a.test".to_owned(), Sealed::new([1]));
            let spec = Box::new(DestinationSpec { verdicts: true, ..spec });
            return vec![Command::Alerts(AlertCommand::Put {
                key,
                spec,
                by: "ada".to_owned(),
                approve: true,
                since: None,
            })];
        }
        let gate = state.gate(id).unwrap();
        // In this order, a verdict can change between its delivery and the record of that delivery.
        let commands = [self.decide(id, &gate, tracker), self.deliver(&gate.corpus), self.curate(&gate.corpus, rng)];
        commands.into_iter().flatten().map(|command| Command::Verdicts { corpus: id, command }).collect()
    }

    fn decide(&self, id: CorpusId, gate: &Gate, tracker: &mut Tracker) -> Option<VerdictCommand> {
        let (mut stale, after) = (gate.corpus.live(), gate.corpus.verdicts.sequence());
        if let Some((seen_id, seen)) = tracker.seen.replace((id, gate.clone()))
            && seen_id == id
            && seen.corpus.verdicts.releases() == gate.corpus.verdicts.releases()
        {
            let mut changed = gate.changes_since(&seen, &Default::default());
            changed.insert_range(seen.corpus.next_ordinal().0..gate.corpus.next_ordinal().0);
            changed.extend(tracker.proposed.iter().map(|segment| segment.0));
            stale &= changed;
            if seen.corpus.verdicts.sequence() != after {
                tracker.proposed.clear();
            }
        }
        let stale = stale.into_iter().map(SegmentOrdinal);
        let segments: Vec<_> = stale.filter_map(|it| Some((it, self.changed_verdicts(gate, it)?))).collect();
        tracker.proposed.extend(segments.iter().map(|(segment, _)| *segment));
        (!segments.is_empty()).then_some(VerdictCommand::Decide { after, segments })
    }

    fn deliver(&self, corpus: &Corpus) -> Option<VerdictCommand> {
        let (destination, mut handled) = (self.destination().name, Vec::new());
        for (segment, queued) in corpus.verdicts.queue(&destination)?.iter() {
            let (sequence, delivered) = (queued.sequence, queued.files.clone());
            for (file, version) in self.files_of(corpus, segment) {
                if delivered.contains(file.0) {
                    self.history.locked().receive(version, sequence, corpus.verdicts_of(segment).of(file));
                }
            }
            handled.push(HandledVerdicts { segment, sequence, delivered, ..HandledVerdicts::default() });
        }
        (!handled.is_empty()).then_some(VerdictCommand::Delivered { destination, handled })
    }

    /// Sometimes releases a file or withdraws its release. A few of the files are not incomplete.
    fn curate(&self, corpus: &Corpus, rng: &mut Rng) -> Option<VerdictCommand> {
        let mut history = self.history.locked();
        if history.is_curator_done || rng.one_in(2) {
            return None;
        }
        let versions = corpus.segments().flat_map(|(_, segment)| self.files.versions(segment.manifest));
        let candidates: Vec<_> = versions.filter(|version| is_too_large(*version) || rng.one_in(10)).collect();
        let version = rng.try_pick(&candidates)?;
        if is_released(corpus, version) {
            return Some(VerdictCommand::Withdraw { sha256: sha256(version) });
        }
        history.released.insert(version);
        Some(VerdictCommand::Release { sha256: sha256(version), by: "ada".to_owned(), reason: "known".to_owned() })
    }
}
