//! Measures how much a tenant move delays job grants for other tenants. The delay is measured during the throttled
//! backfill, in both the source cell and the target cell.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use protocol::v1;
use tokio::{task::spawn_blocking, time::sleep, try_join};

use super::{
    Args,
    site::{Cell, Site},
    tenant::{self, FULL_SEGMENT, TENANT},
};
use crate::{
    report::Row,
    scheduler::{
        control::{self, LeaderTracker},
        load::{self, Plan},
    },
};

const WORKERS: usize = 50;
const JOBS_PER_SECOND: f64 = 200.0;
/// Number of segments per neighbouring tenant. This is enough for two load runs with the maximum `--seconds`.
const SEGMENTS: u32 = 30_000;
const WARM_UP: Duration = Duration::from_secs(1);
const START_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn measure(site: &Site, args: &Args) -> Result<Vec<Row>> {
    let [source, target] = &site.cells;
    tenant::create(site, source, args.segments, FULL_SEGMENT).await?;
    for cell in &site.cells {
        let key = |name: &str| v1::Key { tenant: format!("neighbour-{}", cell.name), name: name.to_owned() };
        site.place(key("files"), cell).await?;
        control::corpus(&cell.members.addresses, key("files"), SEGMENTS).await?;
        control::ruleset(&cell.members.addresses, key("rules"), "").await?;
    }
    let measured = Duration::from_secs(args.seconds);
    let plan = Plan { sessions: WORKERS, rate: JOBS_PER_SECOND, warm_up: WARM_UP, measured };
    let baseline = try_join!(grant_p95(source, plan), grant_p95(target, plan))?;

    let limit = format!("{}KiB", args.backfill_kib);
    site.dragnet(&["tenant", "move", TENANT, "--to", target.name, "--rate", &limit, "--hold", "--no-wait"]).await?;
    let (copied_before, started) = (await_backfill(site).await?, Instant::now());
    let during = try_join!(grant_p95(source, plan), grant_p95(target, plan))?;
    let progress = site.move_of(TENANT).await?;
    ensure!(progress.stage == "copying", "the backfill ended during the measurement; lower --backfill-kib");
    let rate = progress.bytes_copied.saturating_sub(copied_before) as f64 / started.elapsed().as_secs_f64();

    let row = |role: &str, baseline: f64, during: f64| {
        println!("  {role}: p95 of {baseline:.2} ms before, and {during:.2} ms during the backfill");
        let label = format!("neighbours in the {role}: grant p95 during a backfill / baseline");
        Row::standalone(&label, "x", during / baseline).with_ours_below(2.0)
    };
    Ok(vec![
        row("source", baseline.0, during.0),
        row("target", baseline.1, during.1),
        Row::standalone(&format!("backfill limited to {limit}/s: actual rate"), "KiB/s", rate / 1024.0),
    ])
}

/// Waits until the backfill has started, and returns the bytes copied so far.
async fn await_backfill(site: &Site) -> Result<u64> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        let progress = site.move_of(TENANT).await?;
        if progress.bytes_copied > 0 {
            return Ok(progress.bytes_copied);
        }
        ensure!(Instant::now() < deadline, "the backfill did not start within {START_TIMEOUT:?}: {progress:?}");
        sleep(Duration::from_millis(100)).await;
    }
}

/// Runs the `bench scheduler` workload in a cell, and returns the p95 latency in milliseconds.
async fn grant_p95(cell: &Cell, plan: Plan) -> Result<f64> {
    let leader = LeaderTracker::follow(cell.members.addresses.clone(), cell.leader().await?);
    let outcome = spawn_blocking(move || load::run(plan, leader, None)).await.context("the load panicked")??;
    Ok(outcome.latency(0.95))
}
