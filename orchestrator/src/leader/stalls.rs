//! Gives the [`StallDetector`] the leader's events and the workers' reports, and logs and publishes its results.

use std::collections::BTreeSet;

use protocol::v1::{self, worker_message::Message};
use scheduling::{Event, Stall, StallDetector, State};
use types::{CorpusId, LeaseId, SessionId, Timestamp};

use crate::{metrics::Stalls, raft::machine::StateView};

const UPDATE_INTERVAL_MS: u64 = 2_000;

#[derive(Debug, Default)]
pub(super) struct StallReporter {
    detector: StallDetector,
    updated_at: Timestamp,
}

impl StallReporter {
    pub(super) fn on_events<'a>(&mut self, view: &StateView, events: impl Iterator<Item = &'a Event>) {
        let now = view.time();
        view.read(|state| events.for_each(|event| self.detector.on_event(state, event, now)));
    }

    /// Records what a worker's message says about the progress of its own jobs.
    pub(super) fn on_message(&mut self, view: &StateView, session: SessionId, message: &Message) {
        if !matches!(message, Message::Activity(_) | Message::Progress(_)) {
            return;
        }
        let now = view.time();
        view.read(|state| {
            let own_lease = |lease: Option<v1::LeaseId>| {
                lease.map(LeaseId::from).filter(|id| state.lease(*id).is_some_and(|lease| lease.session == session))
            };
            if let Message::Activity(activity) = message {
                for job in &activity.jobs {
                    let Some(lease) = own_lease(job.lease) else { continue };
                    self.detector.on_steps(lease, job.steps, activity.max_quiet_ms, now);
                }
            } else if let Message::Progress(progress) = message {
                for job in &progress.jobs {
                    let Some(lease) = own_lease(job.lease) else { continue };
                    self.detector.on_bytes(lease, job.bytes, now);
                }
            }
        });
    }

    /// Updates `published` if that is due. `look_ups` are the corpora with keys to look up.
    pub(super) fn tick(&mut self, view: &StateView, look_ups: &BTreeSet<CorpusId>, published: &Stalls) {
        let now = view.time();
        if now.0.abs_diff(self.updated_at.0) < UPDATE_INTERVAL_MS {
            return;
        }
        self.updated_at = now;
        let before = published.all();
        let stalls = view.read(|state| {
            let stalls = self.detector.update(state, look_ups, now);
            log_new(state, &before, &stalls);
            stalls
        });
        published.set(stalls);
    }
}

fn log_new(state: &State, before: &[Stall], stalls: &[Stall]) {
    let known: BTreeSet<_> = before.iter().map(|stall| (stall.corpus, stall.work)).collect();
    for stall in stalls.iter().filter(|stall| !known.contains(&(stall.corpus, stall.work))) {
        let Some(key) = state.corpus(stall.corpus).map(|corpus| &corpus.key) else { continue };
        let Stall { work, phase, worker, lost_jobs, .. } = stall;
        let worker = worker.as_deref();
        tracing::warn!(tenant = %key.tenant, corpus = %key.name, ?work, ?phase, worker, lost_jobs, "work has stalled");
    }
}
