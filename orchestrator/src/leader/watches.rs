//! Assigns one worker to watch each corpus whose event source is SQS or inotify. Assignments are not replicated.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1;
use scheduling::{Corpus, State};
use types::{CorpusId, EventSource, SessionId, Tenant, Timestamp};

use super::job;
use crate::metrics::{EventStatus, EventStatuses};

/// How long a watch may keep failing before it is reassigned to another worker. The time doubles with each
/// reassignment, up to 68 minutes.
const MOVE_AFTER_MS: u64 = 2_000;
const MAX_DOUBLINGS: u32 = 11;
/// How long a watch may keep failing before listings take its place.
const LIST_AFTER_MS: u64 = 10_000;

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
    failing_since: Option<Timestamp>,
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
        assignment.failing_since = (!error.is_empty()).then(|| assignment.failing_since.unwrap_or(now));
        assignment.error = error;
    }

    /// Returns the corpora whose watch may be missing events.
    ///
    /// That includes an empty directory that several workers could watch. Until it has files, no worker can tell it
    /// from an empty mount point.
    pub(super) fn unreliable(&self, state: &State, now: Timestamp) -> impl Iterator<Item = CorpusId> {
        let is_ambiguous = move |corpus: &Corpus| {
            let is_empty = corpus.listing.last_done_at.is_some() && !has_files(corpus);
            is_empty && corpus.spec.events == Some(EventSource::Inotify) && self.serving(&corpus.key.tenant).count() > 1
        };
        let unreliable = self.assigned.iter().filter(move |(id, assignment)| {
            assignment.failing_since.is_some_and(|since| since.plus_ms(LIST_AFTER_MS) <= now)
                || state.corpus(**id).is_some_and(is_ambiguous)
        });
        unreliable.map(|(id, _)| *id)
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
            let watch = wanted.get(corpus).filter(|_| self.workers.contains_key(&assignment.session));
            if watch.is_some_and(|(_, watch)| *watch == assignment.watch) {
                return true;
            }
            changed.insert(assignment.session);
            // New mounts do not restart the watch, so it keeps its worker and its health.
            let kept = watch.filter(|(_, watch)| without_mounts(watch) == without_mounts(&assignment.watch));
            kept.map(|(_, watch)| assignment.watch.clone_from(watch)).is_some()
        });
        for (corpus, (tenant, watch)) in wanted {
            if self.assigned.contains_key(&corpus) {
                changed.extend(self.move_if_failing(corpus, tenant, now).into_iter().flatten());
            } else if let Some(session) = self.serving(tenant).min_by_key(|session| self.of(*session).count()) {
                let (error, failing_since, move_at) = Default::default();
                let assignment = Assignment { session, watch, error, failing_since, move_at, moves: 0 };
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

/// Returns the reason why the events of `corpus` are not being processed, if one is known.
pub(crate) fn event_error<'a>(status: &'a EventStatus, corpus: &'a Corpus) -> Option<&'a str> {
    let source = corpus.spec.events.as_ref()?;
    match &status.watch {
        None if needs_watch(source) => Some("no worker is watching for events; connect a worker of this release"),
        Some((_, error)) if !error.is_empty() => Some(error),
        Some(_) | None => status.received.refusal.as_deref().or(corpus.discovery.look_up_error.as_deref()),
    }
}

/// Returns the tenants that need a worker to watch for events, or to look up queued keys.
pub(crate) fn tenants_needing_workers(state: &State, statuses: &EventStatuses) -> BTreeSet<Tenant> {
    let needs_worker = |id: CorpusId, source: Option<&EventSource>| {
        let has_work = source.is_some_and(needs_watch) || statuses.get(id).is_some_and(|status| status.queued_keys > 0);
        has_work && state.is_corpus_active(id) && job::corpus_ref(state, id).is_some()
    };
    let corpora = state.corpora().filter(|(id, it)| needs_worker(*id, it.spec.events.as_ref()));
    corpora.map(|(_, corpus)| corpus.key.tenant.clone()).collect()
}

/// Returns whether this kind of event source needs a worker to watch it.
fn needs_watch(source: &EventSource) -> bool {
    match source {
        EventSource::Sqs { .. } | EventSource::Inotify => true,
        EventSource::Webhook => false,
    }
}

/// Returns the watches that should run, each with its tenant.
fn wanted(state: &State) -> BTreeMap<CorpusId, (&Tenant, v1::Watch)> {
    let watches = state.corpora().filter_map(|(id, corpus)| {
        let source = corpus.spec.events.as_ref().filter(|it| needs_watch(it) && state.is_corpus_active(id))?;
        // The mounts let the worker notice that it lacks a volume.
        let mounts = corpus.listing.mounts.iter().filter(|_| has_files(corpus)).cloned().map(Into::into).collect();
        let reference = v1::CorpusRef { mounts, ..job::corpus_ref(state, id)? };
        Some((id, (&corpus.key.tenant, v1::Watch { corpus: Some(reference), source: Some(Some(source).into()) })))
    });
    watches.collect()
}

fn has_files(corpus: &Corpus) -> bool {
    corpus.files > corpus.gone_files
}

fn without_mounts(watch: &v1::Watch) -> v1::Watch {
    let corpus = watch.corpus.clone().map(|corpus| v1::CorpusRef { mounts: Vec::new(), ..corpus });
    v1::Watch { corpus, source: watch.source.clone() }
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

    #[test]
    fn watch_is_unreliable_if_it_keeps_failing_or_may_be_on_an_empty_mount_point() {
        for segments in [0, 1] {
            let (mut state, mut watches) = (state_with(&[("red", segments)]), Watches::default());
            set_events(&mut state, Some(EventSource::Inotify));
            let is_unreliable = |watches: &Watches, now| watches.unreliable(&state, Timestamp(now)).eq([CORPUS]);
            watches.attach(session(1), None, true);
            watches.reconcile(&state, Timestamp(0), &|_| true);
            watches.report(session(1), CORPUS, "too many watches".to_owned(), Timestamp(0));
            assert_eq!([9_999, 10_000].map(|now| is_unreliable(&watches, now)), [false, true]);
            watches.report(session(1), CORPUS, String::new(), Timestamp(10_000));
            assert!(!is_unreliable(&watches, 10_000));
            watches.attach(session(2), None, true);
            assert_eq!(is_unreliable(&watches, 10_000), segments == 0);
        }
    }

    #[test]
    fn tenant_needs_a_worker_for_a_watch_or_for_queued_events() {
        let (mut state, statuses) = (state_with(&[("red", 0), ("blue", 0)]), EventStatuses::default());
        for (events, queued_keys, expected) in [
            (None, 0, vec![]),
            (None, 1, vec!["red"]),
            (Some(EventSource::Inotify), 0, vec!["red"]),
            (Some(EventSource::Webhook), 0, vec![]),
            (Some(EventSource::Webhook), 1, vec!["red"]),
        ] {
            set_events(&mut state, events);
            statuses.replace([(CORPUS, EventStatus { queued_keys, ..EventStatus::default() })].into());
            let tenants = tenants_needing_workers(&state, &statuses);
            assert_eq!(tenants.iter().map(|tenant| tenant.0.as_str()).collect::<Vec<_>>(), expected);
        }
    }
}
