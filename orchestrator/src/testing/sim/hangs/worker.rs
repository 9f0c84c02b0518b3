//! A simulated worker with ordinary and live slots, whose jobs can hang or take hours.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use openraft::{Instant as _, async_runtime::AsyncRuntime as _};
use protocol::v1::{
    self, grant::Job, leader_message::Message as LeaderMessage, ruleset_result::Verdict, worker_message::Message,
};
use testkit::Rng;
use tokio::sync::mpsc::{self, error::TryRecvError};
use types::{Digest, LeaseId, SessionId};

use super::{
    super::{cluster::Cluster, runtime::Runtime, stream::Inbox},
    Fault, SICK, VAST,
};
use crate::{
    leader::{Attached, Handle, Registration},
    raft::Instant,
};

const STEP: Duration = Duration::from_millis(500);
/// Number of ordinary slots, and of live slots.
const SLOTS: usize = 3;
const STALL_TIMEOUT: Duration = Duration::from_secs(40);
const MAX_QUIET_MS: u64 = 60_000;
/// Time between the restarts of [`Fault::Restarts`].
const LIFETIME: Duration = Duration::from_secs(7);
/// Number of segments that a corpus's first listing finds. Each later one finds 1.
const FIRST_SEGMENTS: u8 = 6;

pub(super) struct Worker {
    name: String,
    cluster: Arc<Cluster>,
    /// The fault that this worker has while `is_faulty` is set.
    fault: Option<Fault>,
    is_faulty: Arc<AtomicBool>,
    rng: Rng,
    session: Option<SessionId>,
    jobs: BTreeMap<LeaseId, RunningJob>,
    /// The outstanding credits for ordinary and for live slots.
    credits: [usize; 2],
}

struct RunningJob {
    job: Job,
    in_live_slot: bool,
    steps: u64,
    advanced_at: Instant,
    /// The time at which the job ends if nothing holds it up.
    ends_at: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Pace {
    Normal,
    /// The job advances, but does not end while the fault lasts.
    Endless,
    Hung,
}

impl Worker {
    pub(super) fn new(
        name: String,
        cluster: Arc<Cluster>,
        fault: Option<Fault>,
        is_faulty: Arc<AtomicBool>,
        rng: Rng,
    ) -> Self {
        Self { name, cluster, fault, is_faulty, rng, session: None, jobs: BTreeMap::new(), credits: [0; 2] }
    }

    pub(super) async fn run(mut self) {
        loop {
            for handle in self.cluster.processes().into_values().map(|process| process.handle) {
                let (to_worker, inbox) = mpsc::channel(64);
                let hello = v1::Hello {
                    worker: self.name.clone(),
                    resume: self.session.map(Into::into),
                    holding: self.jobs.keys().map(|lease| (*lease).into()).collect(),
                    ..v1::Hello::default()
                };
                if let Ok(attached) = handle.attach(Registration { hello, tenant: None }, to_worker).await {
                    self.serve(&handle, attached, inbox).await;
                    break;
                }
            }
            Runtime::sleep(STEP).await;
        }
    }

    fn current_fault(&self) -> Option<Fault> {
        if self.is_faulty.load(Ordering::Relaxed) { self.fault } else { None }
    }

    /// Runs jobs until the stream ends or the worker restarts.
    async fn serve(&mut self, handle: &Handle, attached: Attached, mut inbox: Inbox) {
        if self.session.replace(attached.session) != Some(attached.session) {
            self.jobs.clear();
        }
        self.credits = [0; 2];
        let started = Instant::now();
        while self.receive(&mut inbox) {
            let is_stopping = self.current_fault() == Some(Fault::Restarts) && started.elapsed() >= LIFETIME;
            let mut messages = vec![Message::Heartbeat(v1::Heartbeat {})];
            if is_stopping {
                messages.push(Message::Goodbye(v1::Goodbye {}));
            } else if self.current_fault() != Some(Fault::HungWorker) {
                self.advance_jobs(&mut messages);
                self.ask(&mut messages);
            }
            for message in messages {
                handle.send_worker_message(attached, message).await.expect("no member stops");
            }
            if is_stopping {
                self.session = None;
                self.jobs.clear();
                return;
            }
            Runtime::sleep(STEP).await;
        }
    }

    /// Handles the leader's messages. Returns `false` if the stream has ended.
    fn receive(&mut self, inbox: &mut Inbox) -> bool {
        loop {
            match inbox.try_recv().map(|message| message.message) {
                Ok(Some(LeaderMessage::Grant(grant))) => self.start_job(grant),
                Ok(Some(LeaderMessage::Revoke(revoke))) => drop(self.jobs.remove(&revoke.lease.unwrap().into())),
                Ok(Some(LeaderMessage::SessionEnded(_))) | Err(TryRecvError::Disconnected) => return false,
                Ok(_) => {}
                Err(TryRecvError::Empty) => return true,
            }
        }
    }

    fn start_job(&mut self, grant: v1::Grant) {
        let now = Instant::now();
        let in_live_slot = grant.in_live_slot;
        self.credits[usize::from(in_live_slot)] -= 1;
        let ends_at = now + self.rng.millis(1, 1_000);
        let job = RunningJob { job: grant.job.unwrap(), in_live_slot, steps: 0, advanced_at: now, ends_at };
        self.jobs.insert(grant.lease.unwrap().into(), job);
    }

    fn ask(&mut self, messages: &mut Vec<Message>) {
        for is_live in [false, true] {
            let held = self.jobs.values().filter(|job| job.in_live_slot == is_live).count();
            let credits = &mut self.credits[usize::from(is_live)];
            let free = SLOTS - held - *credits;
            *credits += free;
            let jobs = u32::try_from(free).unwrap();
            if is_live && jobs > 0 {
                messages.push(Message::AskLive(v1::AskLive { jobs, withdraw: false }));
            } else if jobs > 0 {
                messages.push(Message::Ask(v1::Ask { jobs }));
            }
        }
    }

    fn advance_jobs(&mut self, messages: &mut Vec<Message>) {
        let now = Instant::now();
        let is_old = self.fault == Some(Fault::OldWorker);
        let mut reports = Vec::new();
        let paces: Vec<_> = self.jobs.iter().map(|(lease, running)| (*lease, self.pace(&running.job))).collect();
        for (lease, pace) in paces {
            let mut running = self.jobs.remove(&lease).unwrap();
            if pace != Pace::Hung {
                (running.steps, running.advanced_at) = (running.steps + 1, now);
            }
            if pace == Pace::Normal && running.ends_at <= now {
                messages.extend(self.results(lease, &running.job));
            } else if !is_old && running.advanced_at + STALL_TIMEOUT <= now {
                messages.extend(give_up(lease, &running.job));
            } else {
                let steps = running.steps;
                let in_live_slot = running.in_live_slot;
                reports.push(v1::JobActivity { lease: Some(lease.into()), steps, in_live_slot });
                self.jobs.insert(lease, running);
            }
        }
        if !is_old && !reports.is_empty() {
            messages.push(Message::Activity(v1::Activity { jobs: reports, max_quiet_ms: MAX_QUIET_MS }));
        }
    }

    fn pace(&self, job: &Job) -> Pace {
        let corpus = corpus_of(job).key.as_ref().unwrap().name.as_str();
        let is_scan = matches!(job, Job::Scan(_));
        match self.current_fault() {
            Some(Fault::DeadMount | Fault::DeadMountOnOneWorker) if corpus == SICK => Pace::Hung,
            // The dead mount blocks its scanners, and so the scans of all corpora.
            Some(Fault::OldWorker) if corpus == SICK || is_scan => Pace::Hung,
            Some(Fault::LongJobs | Fault::Restarts) if corpus == SICK && is_scan => Pace::Endless,
            Some(Fault::LongJobs) if corpus == VAST && !is_scan => Pace::Endless,
            _ => Pace::Normal,
        }
    }

    fn results(&self, lease: LeaseId, job: &Job) -> Vec<Message> {
        if let Job::Scan(scan) = job {
            return vec![settle_scan(lease, scan, &Verdict::Done(v1::ScanDone::default()))];
        }
        let id = types::CorpusId(corpus_of(job).id);
        let is_first = self.cluster.with_state(|state| state.corpus(id).unwrap().files == 0);
        let segment = |number: u8| {
            let manifest = Digest::of(format!("{lease} {number}").as_bytes()).as_bytes().to_vec();
            v1::Segment { ordinal: 0, manifest, files: 1, bytes: 1 }
        };
        let segments = (0..if is_first { FIRST_SEGMENTS } else { 1 }).map(segment).collect();
        let append = v1::AppendSegments { lease: Some(lease.into()), segments, ..Default::default() };
        let done = v1::settle_listing::Result::Done(v1::Skipped::default());
        vec![Message::AppendSegments(append), settle_listing(lease, done)]
    }
}

fn corpus_of(job: &Job) -> &v1::CorpusRef {
    match job {
        Job::Scan(scan) => scan.corpus.as_ref().unwrap(),
        Job::List(list) => list.corpus.as_ref().unwrap(),
        job => panic!("a worker without capabilities got {job:?}"),
    }
}

fn give_up(lease: LeaseId, job: &Job) -> [Message; 2] {
    let reason = "the storage does not respond".to_owned();
    let result = match job {
        Job::Scan(scan) => settle_scan(lease, scan, &Verdict::Hindered(reason.clone())),
        _ => settle_listing(lease, v1::settle_listing::Result::Failed(reason.clone())),
    };
    [Message::JobStalled(v1::JobStalled { lease: Some(lease.into()), reason }), result]
}

fn settle_scan(lease: LeaseId, scan: &v1::ScanJob, verdict: &Verdict) -> Message {
    let result = |target: &v1::ScanTarget| v1::RulesetResult {
        ruleset_id: target.ruleset_id,
        to: target.to.as_ref().unwrap().number,
        verdict: Some(verdict.clone()),
    };
    let results = scan.targets.iter().map(result).collect();
    Message::Settle(v1::Settle { lease: Some(lease.into()), results, ..Default::default() })
}

fn settle_listing(lease: LeaseId, result: v1::settle_listing::Result) -> Message {
    Message::SettleListing(v1::SettleListing { lease: Some(lease.into()), result: Some(result), ..Default::default() })
}
