//! Decides which records to update and when to save them. Reports take turns.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use objects::Object;
use scheduling::{RECORDS_FORMAT, RulesetState, State};
use store::keys;
use tokio::time::Instant;
use types::{Backoff, Digest, Lock as _, RulesetArtifact, RulesetId, WeightedCache};

use super::{
    Record, Records, Subject,
    definition::Definition,
    saved_digest,
    update::{Skipped, Update},
};
use crate::{
    jobs::{Failure, Pass},
    low_priority::run_blocking,
};

/// Time after which a turn starts no more work, and a step no more turns.
const TURN_TIME: Duration = Duration::from_secs(2);
/// Time between the look-ups that no reader has requested. It grows while some of them fail.
const INTERVAL: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(3600));
/// Time for which a changing record stays unsaved if it has new findings, because retention waits for those.
const FINDINGS_SAVE_DELAY: Duration = Duration::from_secs(60);
/// The same without new findings. Each save leaves an object to garbage collection.
const SAVE_DELAY: Duration = Duration::from_secs(600);
const DEFINITION_BYTES: usize = 16 << 20;

type Definitions = WeightedCache<Arc<Definition>, DEFINITION_BYTES>;

/// The job's progress.
#[derive(Default)]
pub(crate) struct Recorder {
    schedules: BTreeMap<RulesetId, Schedule>,
    definitions: Definitions,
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
    skipped: Skipped,
    /// Number of consecutive rounds that have skipped some work.
    incomplete_rounds: u32,
    failure: Option<Failure>,
}

impl Recorder {
    /// Gives a turn to the reports that have waited longest. Leader only.
    pub(crate) async fn step(&mut self, records: &Records, pass: &mut Pass) -> Result<(), Failure> {
        // The snapshot must be at least as new as those of the readers that made the requests.
        let requests = records.requests.borrow().clone();
        let (started, (_, state)) = (Instant::now(), records.replica.view.clone_state());
        let due = run_blocking(|| self.due(&state, &requests));
        // Looking for work may take 5% of the time.
        pass.next_in((started.elapsed() * 20).max(Duration::from_secs(1)));
        records.unsaved.locked().retain(|id, it| state.ruleset(*id).is_some() && it.base == saved_digest(&state, *id));
        let answer = |id: RulesetId| {
            records.requests.send_if_modified(|now| now.get(&id) == requests.get(&id) && now.remove(&id).is_some());
        };
        requests.keys().copied().filter(|id| !self.schedules.contains_key(id)).for_each(answer);

        let deadline = Instant::now() + TURN_TIME;
        for id in due {
            let Some((subject, schedule)) = Subject::new(&state, id).zip(self.schedules.get_mut(&id)) else { continue };
            let turn = schedule.turn(records, &self.definitions, subject, requests.contains_key(&id));
            let failure = Box::pin(turn).await.err();
            if failure.is_some() {
                (schedule.is_in_round, schedule.next_round) = (false, Some(Instant::now() + INTERVAL.initial));
            }
            schedule.failure = failure;
            if !schedule.is_in_round {
                answer(id);
            }
            if Instant::now() >= deadline {
                pass.next_in(Duration::ZERO);
                break;
            }
        }
        self.schedules.values().filter_map(|it| it.failure.clone()).for_each(|failure| pass.fail(failure));
        Ok(())
    }

    /// Returns the reports that need a turn. A new request comes first.
    fn due(&mut self, state: &State, requests: &BTreeMap<RulesetId, u64>) -> Vec<RulesetId> {
        let (mut earlier, mut due) = (std::mem::take(&mut self.schedules), Vec::new());
        for (id, _) in
            state.rulesets().filter(|(_, it)| it.report.is_some() && state.check_write(&it.key.tenant).is_ok())
        {
            let (schedule, is_requested) = (earlier.remove(&id).unwrap_or_default(), requests.contains_key(&id));
            if is_requested
                || schedule.is_in_round
                || schedule.is_time()
                || schedule.findings != Some(state.report_findings(id))
            {
                due.push((!is_requested || schedule.is_in_round, schedule.last_turn, id));
            }
            self.schedules.insert(id, schedule);
        }
        due.sort_unstable();
        due.into_iter().map(|(.., id)| id).collect()
    }
}

impl Schedule {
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
