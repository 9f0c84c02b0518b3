//! The simulated workers of one cell. They scan nothing, but store a findings object for some of their jobs.

use std::{cell::Cell as Counter, collections::VecDeque, time::Duration};

use anyhow::{Context as _, Result, bail};
use protocol::{
    client::channel,
    v1::{
        self, WorkerMessage, leader_message, on_demand_client::OnDemandClient, scan_report::Report,
        worker_client::WorkerClient, worker_message::Message,
    },
};
use store::keys;
use tokio::{
    sync::mpsc,
    time::{Instant, interval, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;
use types::{CorpusKey, LeaseId, RulesetKey, RulesetVersion, SegmentOrdinal};

use super::site::Cell;
use crate::synthetic::write_object;

/// Number of jobs that run at once.
const SLOTS: u32 = 20;
/// Each ruleset has findings in 1 of every `FINDINGS_EVERY` segments.
const FINDINGS_EVERY: u32 = 10;
const FINDINGS_BYTES: usize = 8 << 10;
const HEARTBEAT: Duration = Duration::from_secs(1);
const NAME: &str = "simulated";

pub(super) struct Workers<'a> {
    cell: &'a Cell,
    /// Minimum time between two finished jobs.
    pace: Duration,
    finished: Counter<u32>,
}

/// Runs `work` and `background` concurrently. Returns the result of `work`, or the error if `background` fails first.
pub(super) fn with_background<T>(
    background: impl Future<Output = Result<!>>,
    work: impl Future<Output = Result<T>>,
) -> impl Future<Output = Result<T>> {
    let (background, work) = (Box::pin(background), Box::pin(work)); // nested futures would grow large
    async {
        tokio::select! {
            Err(error) = background => Err(error),
            result = work => result,
        }
    }
}

impl<'a> Workers<'a> {
    pub(super) fn new(cell: &'a Cell, pace: Duration) -> Self {
        Self { cell, pace, finished: Counter::new(0) }
    }

    /// Returns the number of jobs that have finished.
    pub(super) fn finished(&self) -> u32 {
        self.finished.get()
    }

    pub(super) async fn run(&self) -> Result<!> {
        let leader = self.cell.leader().await?;
        let result = with_background(confirm_probes(&leader), self.work(&leader)).await;
        result.with_context(|| format!("the simulated workers of cell {} failed", self.cell.name))
    }

    async fn work(&self, leader: &str) -> Result<!> {
        let (outbox, messages) = mpsc::channel(2 * SLOTS as usize);
        let send = async |message| outbox.send(WorkerMessage { message: Some(message) }).await;
        send(Message::Hello(v1::Hello { worker: NAME.to_owned(), ..Default::default() })).await?;
        let mut inbox = WorkerClient::new(channel(leader)?).work(ReceiverStream::new(messages)).await?.into_inner();
        send(Message::Ask(v1::Ask { jobs: SLOTS })).await?;
        let mut heartbeat = interval(HEARTBEAT);
        // Held jobs and their completion times.
        let mut held: VecDeque<(Instant, v1::Grant)> = VecDeque::new();
        loop {
            let next = held.front().map(|(done, _)| *done);
            tokio::select! {
                _ = heartbeat.tick() => send(Message::Heartbeat(v1::Heartbeat {})).await?,
                () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                    let (_, grant) = held.pop_front().context("no job is held")?;
                    send(self.finish(grant)?).await?;
                }
                message = inbox.message() => match message?.context("the stream ended")?.message {
                    Some(leader_message::Message::Grant(grant)) => {
                        let starts_at = held.back().map_or(Instant::now(), |(done, _)| Instant::now().max(*done));
                        held.push_back((starts_at + self.pace, grant));
                    }
                    Some(leader_message::Message::Revoke(_)) => bail!("the leader unexpectedly revoked a job"),
                    Some(leader_message::Message::SessionEnded(_)) => bail!("the leader ended the session"),
                    _ => {}
                },
            }
        }
    }

    /// Stores a job's findings. Returns the message that reports the job's result and requests the next job.
    fn finish(&self, grant: v1::Grant) -> Result<Message> {
        let (Some(lease), Some(v1::grant::Job::Scan(job))) = (grant.lease, grant.job) else {
            bail!("expected a scan job")
        };
        let corpus = job.corpus.and_then(|corpus| corpus.key).context("a job has no corpus")?;
        let corpus = CorpusKey { tenant: corpus.tenant.parse()?, name: corpus.name.parse()? };
        let segment = job.segment.context("a job has no segment")?.ordinal;
        let mut results = Vec::new();
        for target in job.targets {
            let to = target.to.map_or(0, |to| to.number);
            let findings = u32::from((segment + target.ruleset_id) % FINDINGS_EVERY == 0);
            if findings > 0 {
                let name = target.ruleset.context("a job has no ruleset")?.name.parse()?;
                let ruleset = RulesetKey { tenant: corpus.tenant.clone(), name };
                let lease = LeaseId { index: lease.index, slot: lease.slot };
                let key = keys::findings(&ruleset, RulesetVersion(to), &corpus, SegmentOrdinal(segment), lease);
                write_object(&self.cell.members.local_storage(), &key, &[0; FINDINGS_BYTES])?;
            }
            let done = v1::ScanDone { matched: findings, findings, ..Default::default() };
            let verdict = Some(v1::ruleset_result::Verdict::Done(done));
            results.push(v1::RulesetResult { ruleset_id: target.ruleset_id, to, verdict });
        }
        self.finished.set(self.finished.get() + 1);
        let request = self.finished.get().into();
        Ok(Message::Settle(v1::Settle { request, lease: Some(lease), results, ask: 1, cost_ms: None }))
    }
}

/// Responds to every probe scan with success. A cell uses probes to check that its workers can read the files of a
/// tenant that is moving in.
async fn confirm_probes(leader: &str) -> Result<!> {
    let (outbox, reports) = mpsc::channel(4);
    let send = async |report| outbox.send(v1::ScanReport { report: Some(report) }).await;
    send(Report::Ready(v1::ScanReady { worker: NAME.to_owned(), opens_archives: true, ..Default::default() })).await?;
    let orders = OnDemandClient::new(channel(leader)?).serve_scans(ReceiverStream::new(reports)).await;
    let mut orders = orders?.into_inner();
    loop {
        let order = orders.message().await?.context("the stream of on-demand scans ended")?;
        if let Some(v1::scan_order::Part::Begin(_)) = order.part {
            // The probe's rule matches every file.
            let response = v1::ScanFileResponse { findings: vec![v1::FileFinding::default()], ..Default::default() };
            let result = Some(v1::scan_done_report::Result::Answer(response));
            send(Report::Done(v1::ScanDoneReport { order: order.order, result })).await?;
        }
    }
}
