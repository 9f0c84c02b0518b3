//! Decides which records to update and when to save them. Tenants run concurrently, and their reports take turns.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use objects::Object;
use scheduling::{RECORDS_FORMAT, RulesetState, State};
use service::budget;
use store::keys;
use tokio::{
    sync::{Mutex, Notify, OwnedMutexGuard, Semaphore},
    task::JoinSet,
    time::Instant,
};
use types::{Backoff, Digest, Lock as _, RulesetArtifact, RulesetId, Tenant};

use super::{
    Record, Records, Subject,
    definition::Definition,
    saved_digest,
    update::{self, Skipped, Update},
};
use crate::{
    jobs::{Failure, Pass},
    low_priority::run_blocking,
    storage::cache::SharedCache,
};

/// Time after which a turn starts no more work, and a task no more turns.
const TURN_TIME: Duration = Duration::from_secs(2);
/// Time between the look-ups that no reader has requested. It grows while some of them fail.
const INTERVAL: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(3600));
/// Time for which a changing record stays unsaved if it has new findings, because retention waits for those.
const FINDINGS_SAVE_DELAY: Duration = Duration::from_secs(60);
/// The same without new findings. Each save leaves an object to garbage collection.
const SAVE_DELAY: Duration = Duration::from_secs(600);
/// Time after which findings that arrive faster than they are read count as a failure.
const MAX_FINDINGS_LAG: Duration = Duration::from_secs(3600);
/// Number of tenants whose turns run at once. Each holds a copy of one record.
const CONCURRENT_TENANTS: usize = 8;

type Definitions = SharedCache<Arc<Definition>>;
type Requests = BTreeMap<RulesetId, u64>;
type Schedules = BTreeMap<RulesetId, Schedule>;
type IdleTenants = BTreeMap<Tenant, OwnedMutexGuard<Schedules>>;

/// The job's progress.
pub(crate) struct Recorder {
    /// A tenant's schedules are locked while it has a task.
    tenants: BTreeMap<Tenant, Arc<Mutex<Schedules>>>,
    failures: BTreeMap<Tenant, Vec<Failure>>,
    tasks: JoinSet<()>,
    slots: Arc<Semaphore>,
    definitions: Arc<Definitions>,
}

/// The inputs of the tasks that one step starts.
struct Turns {
    records: Arc<Records>,
    definitions: Arc<Definitions>,
    slots: Arc<Semaphore>,
    /// Starts the job's next step.
    wake: Arc<Notify>,
    state: State,
    requests: Requests,
}

/// The progress for one report. A round is a series of turns that ends when nothing more can be done.
#[derive(Default)]
struct Schedule {
    last_turn: Option<Instant>,
    is_in_round: bool,
    /// Whether the round includes look-ups.
    with_look_ups: bool,
    /// The digest of the findings objects at the last turn.
    findings: Option<Digest>,
    /// The start of the next round, unless a request or new findings come first.
    next_round: Option<Instant>,
    unsaved_since: Option<Instant>,
    /// The end of the first of the consecutive turns that have left findings unread.
    unread_since: Option<Instant>,
    skipped: Skipped,
    /// Number of consecutive rounds that have skipped some work.
    incomplete_rounds: u32,
    failure: Option<Failure>,
}

impl Default for Recorder {
    fn default() -> Self {
        let (tenants, failures, tasks, definitions) = Default::default();
        Self { tenants, failures, tasks, slots: Arc::new(Semaphore::new(CONCURRENT_TENANTS)), definitions }
    }
}

impl Recorder {
    /// Starts a task for each idle tenant whose reports need a turn. Leader only.
    pub(crate) fn step(&mut self, records: &Arc<Records>, wake: Arc<Notify>, pass: &mut Pass) {
        while let Some(ended) = self.tasks.try_join_next() {
            pass.check(ended.map_err(|error| error.to_string()));
        }
        // The snapshot must include the saves of earlier tasks, and all that the requesting readers have seen.
        let (idle, requests) = (self.lock_idle(), records.requests.borrow().clone());
        let (started, (_, state)) = (Instant::now(), records.replica.view.clone_state());
        let due = run_blocking(|| self.plan(idle, &state, &requests));
        // Looking for work may take 5% of the time.
        pass.next_in((started.elapsed() * 20).max(Duration::from_secs(1)));
        records.unsaved.locked().retain(|id, it| state.ruleset(*id).is_some() && it.base == saved_digest(&state, *id));
        let (definitions, slots) = (Arc::clone(&self.definitions), Arc::clone(&self.slots));
        let turns = Arc::new(Turns { records: Arc::clone(records), definitions, slots, wake, state, requests });
        turns.requests.keys().filter(|id| !is_served(&turns.state, **id)).for_each(|id| turns.answer(*id));
        for (schedules, ids) in due {
            self.tasks.spawn(Arc::clone(&turns).run(schedules, ids));
        }
        self.failures.values().flatten().for_each(|failure| pass.fail(failure.clone()));
    }

    fn lock_idle(&self) -> IdleTenants {
        let all = self.tenants.iter();
        all.filter_map(|(tenant, it)| Some((tenant.clone(), Arc::clone(it).try_lock_owned().ok()?))).collect()
    }

    /// Returns the reports that need a turn, for each idle or new tenant that has any.
    fn plan(
        &mut self,
        mut idle: IdleTenants,
        state: &State,
        requests: &Requests,
    ) -> Vec<(OwnedMutexGuard<Schedules>, Vec<RulesetId>)> {
        let (mut reports, mut planned) = (BTreeMap::<&Tenant, Vec<RulesetId>>::new(), Vec::new());
        for (id, ruleset) in state.rulesets().filter(|(id, _)| is_served(state, *id)) {
            reports.entry(&ruleset.key.tenant).or_default().push(id);
        }
        for (tenant, ids) in reports {
            let schedules = if self.tenants.contains_key(tenant) {
                idle.remove(tenant)
            } else {
                Arc::clone(self.tenants.entry(tenant.clone()).or_default()).try_lock_owned().ok()
            };
            let Some(mut schedules) = schedules else { continue };
            let due = due_reports(&mut schedules, ids, state, requests);
            let failures =
                schedules.iter().filter_map(|(id, it)| it.problem(Subject::new(state, *id)?, Instant::now()));
            self.failures.insert(tenant.clone(), failures.collect());
            if !due.is_empty() {
                planned.push((schedules, due));
            }
        }
        for tenant in idle.keys() {
            self.tenants.remove(tenant);
            self.failures.remove(tenant);
        }
        planned
    }
}

fn is_served(state: &State, id: RulesetId) -> bool {
    Subject::new(state, id).is_some_and(|it| state.check_write(&it.ruleset.key.tenant).is_ok())
}

/// Keeps the schedules of `ids`, and returns the reports that need a turn. A new request comes first.
fn due_reports(schedules: &mut Schedules, ids: Vec<RulesetId>, state: &State, requests: &Requests) -> Vec<RulesetId> {
    let (mut earlier, mut due) = (std::mem::take(schedules), Vec::new());
    for id in ids {
        let (schedule, is_requested) = (earlier.remove(&id).unwrap_or_default(), requests.contains_key(&id));
        if is_requested
            || schedule.is_in_round
            || schedule.is_time()
            || schedule.findings != Some(state.report_findings(id))
        {
            due.push((!is_requested || schedule.is_in_round, schedule.last_turn, id));
        }
        schedules.insert(id, schedule);
    }
    due.sort_unstable();
    due.into_iter().map(|(.., id)| id).collect()
}

impl Turns {
    /// Gives a turn to the first of one tenant's `due` reports.
    async fn run(self: Arc<Self>, mut schedules: OwnedMutexGuard<Schedules>, due: Vec<RulesetId>) {
        let _slot = self.slots.acquire().await; // the semaphore is never closed
        let deadline = Instant::now() + TURN_TIME;
        for id in due {
            let Some((subject, schedule)) = Subject::new(&self.state, id).zip(schedules.get_mut(&id)) else { continue };
            let turn = schedule.turn(&self.records, &self.definitions, subject, self.requests.contains_key(&id));
            let failure = Box::pin(budget::process().background().scope(turn)).await.err();
            if failure.is_some() {
                (schedule.is_in_round, schedule.next_round) = (false, Some(Instant::now() + INTERVAL.initial));
            }
            schedule.failure = failure;
            if !schedule.is_in_round {
                self.answer(id);
            }
            if Instant::now() >= deadline {
                break;
            }
        }
        drop(schedules);
        // The step that a new request started has skipped this tenant.
        let has_request = self.records.requests.borrow().iter().any(|(id, count)| self.requests.get(id) != Some(count));
        if has_request || Instant::now() >= deadline {
            self.wake.notify_one();
        }
    }

    /// Ends the wait of a report's readers, unless another has come since the snapshot.
    fn answer(&self, id: RulesetId) {
        self.records
            .requests
            .send_if_modified(|now| now.get(&id) == self.requests.get(&id) && now.remove(&id).is_some());
    }
}

impl Schedule {
    /// Returns the reason why the saved record does not advance. Retention waits for it.
    fn problem(&self, subject: Subject<'_>, now: Instant) -> Option<Failure> {
        let is_lagging = self.unread_since.is_some_and(|since| since + MAX_FINDINGS_LAG <= now);
        let lag = is_lagging.then(|| Failure::from("its findings arrive faster than they are read".to_owned()));
        let (failure, key) = (self.failure.clone().or(lag)?, &subject.ruleset.key);
        Some(failure.context(&format!("gone files may not expire until report {key} is recorded or removed")))
    }

    fn is_time(&self) -> bool {
        self.last_turn.is_none() || self.next_round.is_some_and(|at| at <= Instant::now())
    }

    async fn turn(
        &mut self,
        records: &Records,
        definitions: &Definitions,
        subject: Subject<'_>,
        is_requested: bool,
    ) -> Result<(), Failure> {
        let is_time = self.is_time();
        (self.last_turn, self.findings) = (Some(Instant::now()), Some(subject.state.report_findings(subject.id)));
        if records.is_full() && !records.has_unsaved(subject.id) {
            return Err(Failure::transient("too many records of reports wait for an upgrade or the object storage"));
        }
        let mut record = records.get(subject).await?;
        let is_followed = |record: &Record| subject.ruleset.state == RulesetState::Active || !record.is_settled;
        if !self.is_in_round && (is_requested || is_time) {
            (self.skipped, self.next_round) = (Skipped::default(), None);
        }
        self.with_look_ups =
            is_requested || (is_time && is_followed(&record)) || (self.is_in_round && self.with_look_ups);
        self.is_in_round = false;
        if self.has_work(records, subject, &record) {
            let definition = read_definition(records, definitions, subject).await?;
            let _charge = budget::charge(run_blocking(|| update::memory_for(subject, &record))).await;
            let (copy, deadline) = (run_blocking(|| Record::clone(&record)), Instant::now() + TURN_TIME);
            let mut update =
                Update { records, subject, definition, record: copy, skipped: &mut self.skipped, deadline };
            let is_finished = update.run(self.with_look_ups).await;
            if let Some(changed) = run_blocking(|| Some(update.finish()).filter(|updated| *updated != *record)) {
                record = Arc::new(changed);
                records.publish(subject, Arc::clone(&record));
            }
            self.is_in_round = !is_finished?;
        }
        let has_unread = record.findings_read.map(|(digest, _)| digest) != self.findings;
        self.unread_since = has_unread.then(|| self.unread_since.unwrap_or_else(Instant::now));
        if self.should_save(records, subject, &record) {
            Box::pin(records.save(subject, Arc::clone(&record))).await?;
            self.unsaved_since = None;
        }
        if !self.is_in_round {
            self.end_round(is_followed(&record));
        }
        Ok(())
    }

    fn has_work(&self, records: &Records, subject: Subject<'_>, record: &Record) -> bool {
        record.findings_read.map(|(digest, _)| digest) != self.findings
            || record.is_settled == subject.state.is_searching(subject.id)
            || record.may_lack_replacements(subject)
            || ((self.with_look_ups || self.incomplete_rounds > 0) && !records.backlog(subject, record).is_done())
    }

    fn should_save(&mut self, records: &Records, subject: Subject<'_>, record: &Record) -> bool {
        let Subject { state, id, ruleset, report } = subject;
        self.unsaved_since = records.has_unsaved(id).then(|| self.unsaved_since.unwrap_or_else(Instant::now));
        let Some(since) = self.unsaved_since.filter(|_| state.format() >= RECORDS_FORMAT) else { return false };
        let has_new_findings = record.findings_read.map(|(digest, _)| digest) != report.record.map(|it| it.findings);
        let is_final = !self.is_in_round && ruleset.is_inactive_report() && !state.is_searching(id);
        is_final
            || records.is_full()
            || since.elapsed() >= if has_new_findings { FINDINGS_SAVE_DELAY } else { SAVE_DELAY }
    }

    /// Plans the next round, if the record needs one.
    fn end_round(&mut self, is_followed: bool) {
        self.incomplete_rounds = if self.skipped.is_empty() { 0 } else { self.incomplete_rounds.saturating_add(1) };
        if is_followed || self.incomplete_rounds > 0 || self.unsaved_since.is_some() {
            self.next_round.get_or_insert(Instant::now() + INTERVAL.after(self.incomplete_rounds));
        }
    }
}

async fn read_definition(
    records: &Records,
    cache: &Definitions,
    subject: Subject<'_>,
) -> Result<Arc<Definition>, String> {
    let digest = subject.ruleset.current().digest;
    if let Some(definition) = cache.get(digest) {
        return Ok(definition);
    }
    let artifact = Object::new(keys::ruleset(&digest), |bytes| serde_json::from_slice::<RulesetArtifact>(&bytes));
    let definition = records.read(artifact.map(|artifact| Definition::new(&artifact))).await?;
    let definition =
        definition.ok_or_else(|| format!("the sources of report {} are lost; add it again", subject.ruleset.key))?;
    let bytes = definition.memory();
    Ok(cache.get_or_insert(digest, Arc::new(definition), bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::tests::{REPORT, add_report, state_with_report};

    #[test]
    fn running_turn_delays_only_its_own_tenant() {
        let (mut state, mut recorder) = (state_with_report(1), Recorder::default());
        let mut plan = |state: &State| recorder.plan(recorder.lock_idle(), state, &Requests::new());
        let running = plan(&state);
        assert_eq!(running[0].1, [REPORT]);
        add_report(&mut state, 51, "blue");
        let others: Vec<_> = plan(&state).into_iter().flat_map(|(_, ids)| ids).collect();
        assert_eq!(others, [RulesetId(4)]);
        drop(running);
        assert_eq!(plan(&state).len(), 2);
    }

    #[test]
    fn report_that_delays_retention_is_named() {
        let (state, now) = (state_with_report(1), Instant::now());
        let subject = Subject::new(&state, REPORT).unwrap();
        let lagging = Schedule { unread_since: Some(now), ..Schedule::default() };
        assert!(lagging.problem(subject, now).is_none());
        for schedule in [lagging, Schedule { failure: Some(Failure::transient("timed out")), ..Schedule::default() }] {
            let problem = format!("{:?}", schedule.problem(subject, now + MAX_FINDINGS_LAG));
            assert!(problem.contains(&format!("may not expire until report {}", subject.ruleset.key)), "{problem}");
        }
    }
}
