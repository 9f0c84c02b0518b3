//! Assigns one worker to watch each corpus whose event source is SQS or inotify. Assignments are not replicated.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1;
use scheduling::State;
use types::{CorpusId, EventSource, SessionId, Tenant, Timestamp};

use super::job;

/// How long a watch may keep failing before it is reassigned to another worker. The time doubles with each
/// reassignment, up to 68 minutes.
const MOVE_AFTER_MS: u64 = 2_000;
const MAX_DOUBLINGS: u32 = 11;

#[derive(Default)]
pub(super) struct Watches {
    /// The workers that can watch corpora for changes. The value is the worker's tenant, or `None` if the worker serves
    /// all tenants.
    workers: BTreeMap<SessionId, Option<Tenant>>,
    assigned: BTreeMap<CorpusId, Assignment>,
}

struct Assignment {
    session: SessionId,
    watch: v1::Watch,
    /// The last error that a worker reported; empty while the watch works.
    error: String,
    move_at: Option<Timestamp>,
    moves: u32,
}

impl Watches {
    /// Registers a worker's new stream. Clears the worker's watch assignments, because a new stream starts without any.
    pub(super) fn attach(&mut self, session: SessionId, tenant: Option<Tenant>, is_capable: bool) {
        self.assigned.retain(|_, assignment| assignment.session != session);
        match is_capable {
            true => self.workers.insert(session, tenant),
            false => self.workers.remove(&session),
        };
    }

    /// Returns the worker that watches a corpus, and the last error that the worker reported for the watch.
    pub(super) fn get(&self, corpus: CorpusId) -> Option<(SessionId, &str)> {
        self.assigned.get(&corpus).map(|assignment| (assignment.session, assignment.error.as_str()))
    }

    /// Records the health of a watch. Ignores the report unless it comes from the assigned worker.
    pub(super) fn report(&mut self, from: SessionId, corpus: CorpusId, error: String, now: Timestamp) {
        let Some(assignment) = self.assigned.get_mut(&corpus).filter(|it| it.session == from) else { return };
        let delay_ms = MOVE_AFTER_MS << assignment.moves.min(MAX_DOUBLINGS);
        assignment.move_at = (!error.is_empty()).then(|| assignment.move_at.unwrap_or(now.plus_ms(delay_ms)));
        assignment.error = error;
    }

    /// Updates which worker watches each corpus, to match the replicated state. Returns a message for each worker whose
    /// assignments changed.
    pub(super) fn reconcile(
        &mut self,
        state: &State,
        now: Timestamp,
        is_connected: &dyn Fn(SessionId) -> bool,
    ) -> Vec<(SessionId, v1::Watches)> {
        self.workers.retain(|session, _| is_connected(*session));
        let mut changed = BTreeSet::new();
        let wanted = wanted(state);
        self.assigned.retain(|corpus, assignment| {
            let is_current = wanted.get(corpus).is_some_and(|(_, watch)| *watch == assignment.watch);
            let is_kept = is_current && self.workers.contains_key(&assignment.session);
            if !is_kept {
                changed.insert(assignment.session);
            }
            is_kept
        });
        for (corpus, (tenant, watch)) in wanted {
            if self.assigned.contains_key(&corpus) {
                changed.extend(self.move_if_failing(corpus, tenant, now).into_iter().flatten());
            } else if let Some(session) = self.serving(tenant).min_by_key(|session| self.of(*session).count()) {
                let assignment = Assignment { session, watch, error: String::new(), move_at: None, moves: 0 };
                self.assigned.insert(corpus, assignment);
                changed.insert(session);
            }
        }
        changed.retain(|session| self.workers.contains_key(session));
        changed
            .into_iter()
            .map(|session| (session, v1::Watches { watches: self.of(session).cloned().collect() }))
            .collect()
    }

    /// Reassigns a corpus to the next worker if watching keeps failing. Another worker may have the directory or
    /// credentials that the current worker lacks.
    ///
    /// Returns the sessions of the old and the new worker.
    fn move_if_failing(&mut self, corpus: CorpusId, tenant: &Tenant, now: Timestamp) -> Option<[SessionId; 2]> {
        let from = self.assigned.get(&corpus).filter(|it| it.move_at.is_some_and(|at| at <= now))?.session;
        let to = self.serving(tenant).filter(|it| *it != from).min_by_key(|it| (*it < from, *it))?;
        let assignment = self.assigned.get_mut(&corpus)?;
        (assignment.session, assignment.move_at) = (to, None);
        assignment.moves += 1;
        Some([from, to])
    }

    fn serving(&self, tenant: &Tenant) -> impl Iterator<Item = SessionId> {
        let serving = self.workers.iter().filter(move |(_, own)| own.as_ref().is_none_or(|own| own == tenant));
        serving.map(|(session, _)| *session)
    }

    fn of(&self, session: SessionId) -> impl Iterator<Item = &v1::Watch> {
        self.assigned.values().filter(move |it| it.session == session).map(|it| &it.watch)
    }
}

/// Returns whether this kind of event source needs a worker to watch it.
pub(crate) fn needs_watch(source: &EventSource) -> bool {
    match source {
        EventSource::Sqs { .. } | EventSource::Inotify => true,
        EventSource::Webhook => false,
    }
}

/// Returns the watches that should run, each with its tenant.
fn wanted(state: &State) -> BTreeMap<CorpusId, (&Tenant, v1::Watch)> {
    let watches = state.corpora().filter_map(|(id, corpus)| {
        let source = corpus.spec.events.as_ref().filter(|it| needs_watch(it) && state.is_corpus_active(id))?;
        // Omit the mounts. Listings update them, and such an update must not restart the watch.
        let reference = v1::CorpusRef { mounts: Vec::new(), ..job::corpus_ref(state, id)? };
        Some((id, (&corpus.key.tenant, v1::Watch { corpus: Some(reference), source: Some(Some(source).into()) })))
    });
    watches.collect()
}

#[cfg(test)]
mod tests {
    use scheduling::{Command, Stamp};
    use types::CorpusSpec;

    use super::*;
    use crate::testing::fixtures::state_with;

    const CORPUS: CorpusId = CorpusId(1);

    fn session(index: u64) -> SessionId {
        SessionId { index, slot: 0 }
    }

    fn set_events(state: &mut State, events: Option<EventSource>) {
        let corpus = state.corpus(CORPUS).unwrap().clone();
        let command = Command::PutCorpus { key: corpus.key, spec: CorpusSpec { events, ..corpus.spec } };
        state.apply(Stamp { index: 100, at: state.now(), first_slot: 0 }, command);
    }

    #[test]
    fn watch_goes_to_one_eligible_worker_and_moves_when_it_fails_or_disconnects() {
        let (mut state, mut watches) = (state_with(&[("red", 0)]), Watches::default());
        set_events(&mut state, Some(EventSource::Inotify));
        let sent = |watches: &mut Watches, state: &State, now, gone| {
            let messages = watches.reconcile(state, Timestamp(now), &|it| it != session(gone));
            messages.into_iter().map(|(to, message)| (to.index, message.watches.len())).collect::<Vec<_>>()
        };
        watches.attach(session(1), None, false);
        watches.attach(session(2), Some("blue".parse().unwrap()), true);
        assert_eq!(sent(&mut watches, &state, 0, 0), []);
        watches.attach(session(3), Some("red".parse().unwrap()), true);
        watches.attach(session(4), None, true);
        assert_eq!(sent(&mut watches, &state, 0, 0), [(3, 1)]);

        watches.report(session(2), CORPUS, "not its watch".to_owned(), Timestamp(0));
        assert_eq!(watches.get(CORPUS), Some((session(3), "")));
        watches.report(session(3), CORPUS, "no such directory".to_owned(), Timestamp(0));
        assert_eq!(sent(&mut watches, &state, 1_999, 0), []);
        assert_eq!(sent(&mut watches, &state, 2_000, 0), [(3, 0), (4, 1)]);
        assert_eq!(sent(&mut watches, &state, 2_000, 4), [(3, 1)]);

        watches.attach(session(3), None, true);
        assert_eq!(sent(&mut watches, &state, 2_000, 0), [(3, 1)], "a new stream starts without watches");
        set_events(&mut state, Some(EventSource::Webhook));
        assert_eq!(sent(&mut watches, &state, 2_000, 0), [(3, 0)]);
    }
}
