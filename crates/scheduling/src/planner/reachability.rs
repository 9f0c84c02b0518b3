//! Steers a corpus's jobs away from workers that cannot reach the corpus's files.
//!
//! Such a worker fails quickly, so it always has a free slot. Without this steering, most of its failed jobs would be
//! retried on the same worker.

use std::collections::BTreeMap;

use types::{CorpusId, Exception, LeaseId, SessionId, Timestamp};

use super::FreeSlots;
use crate::{AttemptResult, Command, IndexResult, ListingResult, State, Work};

/// Initial backoff after a worker fails to reach a corpus. It doubles with each failure, up to 64 s.
///
/// During the backoff, the worker gets no jobs for that corpus if a healthy worker could run them.
const BACKOFF_MS: u64 = 1_000;
const MAX_DOUBLINGS: u32 = 6;

/// Tracks, for each corpus, the workers whose last job failed to reach its files.
#[derive(Clone, Debug, Default)]
pub(super) struct Reachability {
    suspects: BTreeMap<CorpusId, BTreeMap<SessionId, Suspect>>,
    /// A counter that orders job results, even if they arrive within the same millisecond.
    sequence: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Suspect {
    last_failure: u64,
    pauses: u32,
    paused_until: Timestamp,
}

/// The evidence that a job's result gives about its worker's access to the corpus.
enum Evidence {
    Reached,
    /// The corpus may really be empty, or the worker may have listed an empty mount point.
    Empty,
    Failed,
}

impl Reachability {
    /// Records whether a job's worker could reach the corpus. Call this before applying `command`, which holds the
    /// job's result.
    pub(super) fn observe(&mut self, state: &State, lease: LeaseId, command: &Command) {
        let Some(lease) = state.lease(lease) else { return };
        let Some(evidence) = evidence(state, &lease.work, command) else { return };
        let corpus = &lease.work.corpus();
        if matches!(evidence, Evidence::Reached) {
            if let Some(suspects) = self.suspects.get_mut(corpus) {
                suspects.remove(&lease.session);
            }
            return;
        }
        self.sequence += 1;
        let suspect = self.suspects.entry(*corpus).or_default().entry(lease.session).or_default();
        suspect.last_failure = self.sequence;
        // Jobs that fail together count once.
        if matches!(evidence, Evidence::Failed) && state.now() >= suspect.paused_until {
            suspect.paused_until = state.now().plus_ms(BACKOFF_MS << suspect.pauses.min(MAX_DOUBLINGS));
            suspect.pauses = suspect.pauses.saturating_add(1);
        }
    }

    /// Forgets the failures that were recorded for ended sessions or deleted corpora.
    pub(super) fn prune(&mut self, state: &State) {
        self.suspects.retain(|corpus, suspects| {
            suspects.retain(|session, _| state.session(*session).is_some());
            !suspects.is_empty() && state.corpus(*corpus).is_some()
        });
    }

    /// Returns whether a corpus's jobs should go to another worker because `session` failed to reach the corpus.
    ///
    /// The jobs prefer any worker with a free slot that has not failed, or that failed longer ago. While `session` is
    /// in backoff, they also wait for a busy worker that has not failed. With no such alternative, `session` still gets
    /// them.
    ///
    /// Only workers that `can_serve` accepts count as alternatives.
    pub(super) fn avoids(
        &self,
        state: &State,
        now: Timestamp,
        free: &[FreeSlots],
        can_serve: impl Fn(SessionId) -> bool,
        session: SessionId,
        corpus: CorpusId,
    ) -> bool {
        let Some(suspects) = self.suspects.get(&corpus) else { return false };
        let Some(own) = suspects.get(&session) else { return false };
        let is_peer = |other: SessionId| state.session(other).is_some() && can_serve(other);
        let is_better = |other| suspects.get(&other).is_none_or(|other| other.last_failure < own.last_failure);
        let is_healthy = |other| is_peer(other) && !suspects.contains_key(&other);
        free.iter().any(|other| other.slots > 0 && is_peer(other.session) && is_better(other.session))
            || (now < own.paused_until && state.sessions().any(|(other, _)| is_healthy(other)))
    }
}

fn evidence(state: &State, work: &Work, command: &Command) -> Option<Evidence> {
    match (work, command) {
        (_, Command::SettleListing { result: ListingResult::Failed { .. }, .. })
        | (_, Command::SettleIndex { result: IndexResult::Failed { .. }, .. }) => Some(Evidence::Failed),
        (
            Work::List { corpus } | Work::ListRange { corpus, .. } | Work::LookUp { corpus },
            Command::SettleListing { .. },
        ) => {
            let corpus = state.corpus(*corpus)?;
            Some(if corpus.files == corpus.gone_files { Evidence::Empty } else { Evidence::Reached })
        }
        (Work::Scan { corpus: id, segment, .. }, Command::SettleAttempt { results, .. }) if !results.is_empty() => {
            let corpus = state.corpus(*id)?;
            let failed = results.iter().any(|result| match &result.outcome {
                AttemptResult::TransientFailure { .. } => true,
                AttemptResult::Failed { .. } => false,
                // Files also vanish on healthy workers. Count a missing file against this worker only if an earlier
                // scan of the segment already had missing files.
                AttemptResult::Done(done) => {
                    let mut not_found = done.excepted.iter().filter(|(_, exception)| *exception == Exception::Gone);
                    not_found.any(|(file, _)| !corpus.is_gone(*segment, *file))
                        && state.coverage(*id, result.ruleset).is_some_and(|coverage| coverage.has_missing(*segment))
                }
            });
            Some(if failed { Evidence::Failed } else { Evidence::Reached })
        }
        _ => None,
    }
}
