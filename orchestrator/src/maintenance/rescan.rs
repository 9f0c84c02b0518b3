//! Rescans requested by users and workers, and automatic retries of files that failed.

use std::{sync::Arc, time::Duration};

use scheduling::{ArchiveRescans, AuditAction, Command, Event, RescanScope, RetryTimers, RulesetState, Stamp, State};
use tonic::Status;
use types::{CorpusId, CorpusKey, Exception, IdentityLevel, RulesetId, RulesetKey, SegmentOrdinal};

use crate::{
    cluster::{LogVersions, Replica},
    jobs::Failure,
    proposer::Proposer,
};

/// Maximum number of segments in one command. At 5 bytes each, it takes 250 kB.
const SEGMENTS_PER_COMMAND: usize = 50_000;
/// Log format required by [`RescanScope::Incomplete`].
const RULE_FAILURE_RESCAN_FORMAT: u32 = 5;

/// Requests rescans, which make scanned segments pending again. Works only on the leader.
pub(crate) struct Rescans {
    replica: Arc<Replica>,
    proposer: Arc<Proposer>,
    log_versions: Arc<LogVersions>,
}

impl Rescans {
    pub(crate) fn new(replica: Arc<Replica>, proposer: Arc<Proposer>, log_versions: Arc<LogVersions>) -> Self {
        Self { replica, proposer, log_versions }
    }

    /// Proposes a rescan of `hunts`. Returns the number of segments that will be scanned again.
    pub(crate) async fn request(
        &self,
        hunts: Vec<(CorpusId, RulesetId)>,
        scope: RescanScope,
        action: Option<AuditAction>,
    ) -> Result<u64, Status> {
        if hunts.is_empty() {
            return Ok(0);
        }
        let events = self.proposer.propose(Command::Rescan { hunts, scope }, action).await?;
        let segments = events.iter().filter_map(|event| match event {
            Event::RescanScheduled { segments, .. } => Some(u64::from(*segments)),
            _ => None,
        });
        Ok(segments.sum())
    }

    /// Requests a check of the dataset values that `hunts` saw. Returns the number of segments that will be checked.
    pub(crate) async fn check_datasets(
        &self,
        mut hunts: Vec<(CorpusId, RulesetId)>,
        action: AuditAction,
    ) -> Result<u64, Status> {
        // A request without any effect must not add a log entry that older releases cannot read.
        self.replica.view.read(|state| {
            hunts.retain(|(id, _)| state.corpus(*id).is_some_and(|corpus| !corpus.spec.datasets.is_empty()));
        });
        self.request(hunts, RescanScope::Datasets, Some(action)).await
    }

    /// Returns the scope for rescanning files that were not fully scanned. Chooses the widest scope that all members
    /// support.
    ///
    /// Older releases can rescan files that have no result at all, but not files on which only some rules failed.
    pub(crate) async fn widest_exception_scope(&self) -> RescanScope {
        match self.log_versions.require_format(RULE_FAILURE_RESCAN_FORMAT).await {
            Ok(()) => RescanScope::Incomplete,
            Err(_) => RescanScope::Exceptions { kinds: Exception::ALL.to_vec(), automatic: false },
        }
    }

    /// Repeats the backfill of every segment of a corpus. The jobs read only the files that lack a hash.
    ///
    /// Release 0.4 recorded a backfill as complete even if files were absent, so the levels cannot select the segments.
    pub(crate) async fn repeat_backfill(&self, corpus: CorpusId) -> Result<(), Status> {
        let complete = |state: &State| Some(state.corpus(corpus)?.identities.containing(IdentityLevel::ALL_HASHES));
        let segments: Vec<_> = self.replica.view.read(complete).into_iter().flatten().map(SegmentOrdinal).collect();
        for lost_identities in segments.chunks(SEGMENTS_PER_COMMAND).map(<[_]>::to_vec) {
            let command = Command::Repair { corpus, rescan: Vec::new(), list_now: false, lost_identities };
            self.proposer.propose(command, None).await?;
        }
        Ok(())
    }

    /// Predicts the rescans that the new limits in `put` will require, so that they can be proposed together with it.
    /// The leader would find them later, but until then the hunts would wrongly appear to be caught up.
    ///
    /// Returns `None` if `put` would be rejected.
    pub(crate) fn plan_rescans(&self, put: &Command, is_size_raised: bool) -> Option<Vec<Command>> {
        let (index, mut state) = self.replica.view.clone_state();
        let corpus = changed_corpus(&state.apply(Stamp { index, at: state.now(), first_slot: 0 }, put.clone()))?;
        let mut rescans = ArchiveRescans::due_by_limits(&state, corpus);
        rescans.extend(state.backfills_for_new_limits(corpus));
        if is_size_raised {
            rescans.extend(too_large_rescan(&state, corpus));
        }
        Some(rescans)
    }

    /// Retries the unreadable and abandoned files that are due, and the containers that lacked temporary space. Waits for
    /// `delay` before a file's first retry. Later retries use exponential backoff.
    pub(crate) async fn retry_failed_files(&self, delay: Duration, timers: &mut RetryTimers) -> Result<(), Failure> {
        self.replica.ensure_leader().await?;
        let (now, (_, state)) = (self.replica.view.time(), self.replica.view.clone_state());
        let (hunts, scope) = timers.due(&state, now, u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
        for command in state.container_retries(&hunts) {
            self.proposer.propose(command, None).await?;
        }
        self.request(hunts, scope, None).await?;
        Ok(())
    }
}

fn changed_corpus(events: &[Event]) -> Option<CorpusId> {
    events.iter().find_map(|event| match event {
        Event::CorpusPut { corpus, .. } => Some(*corpus),
        _ => None,
    })
}

/// Returns the command that rescans a corpus's `too_large` files. Returns `None` if no active hunt in the corpus has
/// such files.
fn too_large_rescan(state: &State, corpus: CorpusId) -> Option<Command> {
    let too_large = |(ruleset, coverage): (RulesetId, &scheduling::Coverage)| {
        let mut files = coverage.excepted().flat_map(|(_, files)| files.values());
        let is_active = !state.has_ended((corpus, ruleset));
        (is_active && files.any(|exception| *exception == Exception::TooLarge)).then_some((corpus, ruleset))
    };
    let hunts: Vec<_> = state.coverage_of(corpus).filter_map(too_large).collect();
    let scope = RescanScope::Exceptions { kinds: vec![Exception::TooLarge], automatic: false };
    (!hunts.is_empty()).then_some(Command::Rescan { hunts, scope })
}

/// Returns a ruleset's hunt in `corpus`, or its hunts in all corpora if `corpus` is `None`. Skips hunts that have
/// ended, because they would not produce new results.
///
/// Fails if the ruleset is unknown or retired, or has no hunt in `corpus`.
pub(crate) fn select_hunts(
    state: &State,
    ruleset: &RulesetKey,
    corpus: Option<CorpusKey>,
) -> Result<Vec<(CorpusId, RulesetId)>, Status> {
    let id =
        state.ruleset_id(ruleset).ok_or_else(|| Status::not_found(format!("there is no ruleset {}", ruleset.name)))?;
    if state.ruleset(id).is_some_and(|ruleset| ruleset.state == RulesetState::Retired) {
        let text = format!("the ruleset {} is retired; push it again to resume scanning", ruleset.name);
        return Err(Status::failed_precondition(text));
    }
    let hunts_in =
        |corpus: CorpusId| state.coverage(corpus, id).map(|_| (corpus, id)).filter(|it| !state.has_ended(*it));
    let Some(key) = corpus else {
        return Ok(state.corpora().filter_map(|(corpus, _)| hunts_in(corpus)).collect());
    };
    let corpus = state.corpus_id(&key).ok_or_else(|| Status::not_found(format!("there is no corpus {}", key.name)))?;
    let hunt = hunts_in(corpus);
    hunt.map(|hunt| vec![hunt])
        .ok_or_else(|| Status::not_found(format!("ruleset {} has no hunt in corpus {}", ruleset.name, key.name)))
}
