//! Measures how fairly scanner time is shared among 50 tenants with unequal demand.
//!
//! The simulated workers queue jobs like real workers. Each has 1 scanner and holds 2 jobs. The workers measure scanner
//! time themselves instead of relying on the leader.

use std::{cell::RefCell, collections::VecDeque, time::Duration};

use anyhow::{Context as _, Result, bail};
use futures::future::try_join_all;
use protocol::{
    client::channel,
    v1::{self, WorkerMessage, leader_message, worker_client::WorkerClient, worker_message::Message},
};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;

use super::control;
use crate::report::Row;

const TENANTS: u32 = 50;
const WORKERS: u32 = 100;
const MEASURED: Duration = Duration::from_secs(20);
/// Scanner time needed for all jobs of a heavy tenant. It is 3 times what the tenant would get if capacity were split
/// equally.
const HEAVY_DEMAND: Duration = Duration::from_secs(120);
/// Scanner time needed for all jobs of a light tenant. Every fifth tenant is light.
const LIGHT_DEMAND: Duration = Duration::from_secs(10);

struct Tenant {
    job: Duration,
    /// Number of jobs not yet started.
    remaining: u32,
    demand: Duration,
    used: Duration,
    /// The end time of the tenant's latest job. This time may be in the future.
    served_until: Instant,
    longest_wait: Duration,
}

pub(super) async fn measure(members: &[String]) -> Result<Vec<Row>> {
    let key = |number: u32, name: &str| v1::Key { tenant: format!("t{number}"), name: name.to_owned() };
    let mut demands = Vec::new();
    for number in 0..TENANTS {
        // Job durations range from 10 ms to about 1 s.
        let job = Duration::from_millis(u64::from(10 + number * number * 2 / 5));
        let demand = if number % 5 == 4 { LIGHT_DEMAND } else { HEAVY_DEMAND };
        let jobs = u32::try_from(demand.as_millis() / job.as_millis()).context("too many jobs")?;
        control::corpus(members, key(number, "files"), jobs).await?;
        demands.push((job, jobs));
    }
    for number in 0..TENANTS {
        control::ruleset(members, key(number, "rules"), "").await?;
    }
    let leader = control::leader(members).await.context("the cluster has no leader")?;
    let start = Instant::now();
    let tenant = |(job, remaining): (Duration, u32)| Tenant {
        job,
        remaining,
        demand: job * remaining,
        used: Duration::ZERO,
        served_until: start,
        longest_wait: Duration::ZERO,
    };
    let tenants = RefCell::new(demands.into_iter().map(tenant).collect());
    try_join_all((0..WORKERS).map(|number| work(&leader, number, &tenants, start + MEASURED))).await?;
    Ok(rows(&tenants.into_inner(), start + MEASURED))
}

async fn work(leader: &str, number: u32, tenants: &RefCell<Vec<Tenant>>, end: Instant) -> Result<()> {
    let (outbox, messages) = mpsc::channel(16);
    let send = async |message| outbox.send(WorkerMessage { message: Some(message) }).await.context("a stream ended");
    send(Message::Hello(v1::Hello { worker: format!("shared-{number}"), ..Default::default() })).await?;
    let mut inbox = WorkerClient::new(channel(leader)?).work(ReceiverStream::new(messages)).await?.into_inner();
    send(Message::Ask(v1::Ask { jobs: 2 })).await?;
    // Held jobs and their completion times.
    let mut held: VecDeque<(Instant, v1::Settle)> = VecDeque::new();
    loop {
        let next = held.front().map_or(end, |(done, _)| end.min(*done));
        tokio::select! {
            () = sleep_until(next) => match held.pop_front().filter(|_| next < end) {
                Some((_, settle)) => send(Message::Settle(settle)).await?,
                None => return Ok(()),
            },
            message = inbox.message() => match message?.context("a stream ended")?.message {
                Some(leader_message::Message::Grant(grant)) => {
                    let starts_at = held.back().map_or(Instant::now(), |(done, _)| Instant::now().max(*done));
                    held.push_back(scan(grant, &mut tenants.borrow_mut(), starts_at, end)?);
                }
                Some(leader_message::Message::SessionEnded(_)) => bail!("the leader ended a session"),
                _ => {}
            },
        }
    }
}

/// Records a job that starts at `starts_at`. Returns its completion time and its `Settle` message.
fn scan(grant: v1::Grant, tenants: &mut [Tenant], starts_at: Instant, end: Instant) -> Result<(Instant, v1::Settle)> {
    let Some(v1::grant::Job::Scan(job)) = grant.job else { bail!("expected a scan job") };
    let number = job.corpus.and_then(|corpus| corpus.key?.tenant.strip_prefix('t')?.parse::<usize>().ok());
    let tenant = number.and_then(|number| tenants.get_mut(number)).context("received a job for an unknown tenant")?;
    let done = starts_at + tenant.job;
    tenant.remaining = tenant.remaining.checked_sub(1).context("a segment was assigned twice")?;
    tenant.used += done.min(end).saturating_duration_since(starts_at);
    tenant.longest_wait = tenant.longest_wait.max(starts_at.min(end).saturating_duration_since(tenant.served_until));
    tenant.served_until = tenant.served_until.max(done);
    let result = |target: v1::ScanTarget| v1::RulesetResult {
        ruleset_id: target.ruleset_id,
        to: target.to.map_or(0, |to| to.number),
        verdict: Some(v1::ruleset_result::Verdict::Done(v1::ScanDone::default())),
    };
    let results = job.targets.into_iter().map(result).collect();
    let cost_ms = u64::try_from(tenant.job.as_millis()).ok();
    Ok((done, v1::Settle { request: 0, lease: grant.lease, results, ask: 1, cost_ms }))
}

fn rows(tenants: &[Tenant], end: Instant) -> Vec<Row> {
    let demand: Vec<_> = tenants.iter().map(|tenant| tenant.demand.as_secs_f64()).collect();
    let level = fair_level(&demand, tenants.iter().map(|tenant| tenant.used.as_secs_f64()).sum());
    let shares = |tenant: &Tenant| tenant.used.as_secs_f64() / level.min(tenant.demand.as_secs_f64());
    let shares: Vec<_> = tenants.iter().map(shares).collect();
    let waited = |tenant: &Tenant| match tenant.remaining {
        0 => tenant.longest_wait,
        _ => tenant.longest_wait.max(end.saturating_duration_since(tenant.served_until)),
    };
    let longest_wait = tenants.iter().map(waited).max().unwrap_or_default();
    vec![
        Row::standalone("50 tenants: Jain's index of scanner time", "-", jain(&shares)).with_ours_at_least(0.98),
        Row::standalone(
            "50 tenants: lowest fraction of the fair share",
            "%",
            100.0 * shares.into_iter().fold(1.0, f64::min),
        ),
        Row::standalone("50 tenants: longest wait for a scanner", "s", longest_wait.as_secs_f64()),
    ]
}

/// Returns the max-min fair share of the total capacity `all`. Tenants that demand less than this share get their full
/// demand, and every other tenant gets exactly this share.
fn fair_level(demand: &[f64], mut all: f64) -> f64 {
    let mut demand = demand.to_vec();
    demand.sort_by(f64::total_cmp);
    for (served, next) in demand.iter().enumerate() {
        let level = all / (demand.len() - served) as f64;
        if *next >= level {
            return level;
        }
        all -= next;
    }
    f64::INFINITY
}

/// Returns Jain's fairness index: 1 if all values are equal, and 1/n if only one is nonzero. Source: Jain, Chiu and
/// Hawe, DEC-TR-301, 1984.
fn jain(values: &[f64]) -> f64 {
    let squares: f64 = values.iter().map(|value| value * value).sum();
    values.iter().sum::<f64>().powi(2) / (values.len() as f64 * squares)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_share_goes_to_the_other_tenants() {
        assert_eq!(fair_level(&[100.0, 2.0, 100.0, 8.0], 30.0), 10.0);
        assert_eq!(fair_level(&[1.0, 2.0], 30.0), f64::INFINITY);
        assert_eq!([jain(&[3.0; 4]), jain(&[7.0, 0.0, 0.0, 0.0])], [1.0, 0.25]);
    }
}
