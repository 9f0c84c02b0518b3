//! Moves a tenant back and forth while its jobs run and a client calls it through the router.

use std::{
    cell::RefCell,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use protocol::{
    client::channel,
    v1::{self, scan_client::ScanClient},
};
use tokio::time::{sleep, timeout};

use super::{
    Args,
    site::Site,
    tenant::{self, TENANT},
    workers::{Workers, with_background},
};
use crate::{
    report::Row,
    scheduler::{control, load::quantile},
};

const JOBS_PER_SECOND: u32 = 200;
/// Number of files per segment, kept small so that copying is quick. The tenant's replicated state is still full-sized,
/// because the size of that state depends only on the number of segments.
const FILES_PER_SEGMENT: u32 = 16;
/// Time for which jobs run before each move.
const WARM_UP: Duration = Duration::from_millis(500);
/// Pause between the client's calls.
const PAUSE: Duration = Duration::from_millis(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Calls {
    count: u32,
    failures: Vec<String>,
    longest: Duration,
}

pub(super) async fn measure(site: &Site, args: &Args) -> Result<Vec<Row>> {
    tenant::create(site, &site.cells[0], args.segments, FILES_PER_SEGMENT).await?;
    let workers = site.cells.each_ref().map(|cell| Workers::new(cell, Duration::from_secs(1) / JOBS_PER_SECOND));
    let calls = RefCell::default();
    let load = with_background(with_background(workers[0].run(), workers[1].run()), call(&site.router_address, &calls));
    let started = Instant::now();
    let mut fences = with_background(load, move_repeatedly(site, args.moves)).await?;

    let Calls { count, failures, longest } = calls.into_inner();
    let jobs: u32 = workers.iter().map(Workers::finished).sum();
    let rate = f64::from(jobs) / started.elapsed().as_secs_f64();
    println!("  {count} calls; {rate:.0} jobs/s, including the pauses for cut-overs; fences {fences:?} ms");
    failures.iter().take(5).for_each(|failure| println!("  failed: {failure}"));
    fences.sort_by(f64::total_cmp);
    let moves = args.moves;
    Ok(vec![
        Row::standalone(&format!("write fence at {JOBS_PER_SECOND} jobs/s: p99"), "ms", quantile(&fences, 0.99))
            .with_ours_below(500.0),
        Row::standalone(&format!("failed client calls in {moves} moves"), "calls", failures.len() as f64)
            .with_ours_below(1.0),
        Row::standalone(&format!("longest client call in {moves} moves"), "ms", longest.as_secs_f64() * 1e3),
    ])
}

/// Moves the tenant `moves` times. Returns how long each move blocked writes (the write fence), in milliseconds.
async fn move_repeatedly(site: &Site, moves: u32) -> Result<Vec<f64>> {
    let mut fences = Vec::new();
    for (number, target) in (0..moves).zip(site.cells.iter().cycle().skip(1)) {
        // A new version makes every segment pending again.
        control::ruleset(std::slice::from_ref(&site.router_address), tenant::key("r0"), &number.to_string()).await?;
        sleep(WARM_UP).await;
        let fence_ms = site.move_tenant(TENANT, target).await?.fence_ms.context("the move reported no fence_ms")?;
        fences.push(fence_ms as f64);
    }
    Ok(fences)
}

/// Alternates between a write and a read. Calls are not retried.
async fn call(router: &str, calls: &RefCell<Calls>) -> Result<!> {
    let client = ScanClient::new(channel(router)?);
    loop {
        let (started, is_write, mut client) = (Instant::now(), calls.borrow().count.is_multiple_of(2), client.clone());
        let call = async {
            if is_write {
                let put = client.put_corpus(control::put_corpus_request(tenant::key("files"))).await?;
                ensure!(!put.into_inner().created, "the corpus did not exist");
            } else {
                let listed = client.list_corpora(v1::ListCorporaRequest { tenant: TENANT.to_owned() }).await?;
                ensure!(listed.into_inner().corpora.len() == 1, "the corpus is not listed exactly once");
            }
            Ok(())
        };
        let result = timeout(CALL_TIMEOUT, call).await.context("the call timed out").and_then(|result| result);
        calls.borrow_mut().record(started.elapsed(), result);
        sleep(PAUSE).await;
    }
}

impl Calls {
    fn record(&mut self, time: Duration, result: Result<()>) {
        self.count += 1;
        self.longest = self.longest.max(time);
        self.failures.extend(result.err().map(|error| format!("{error:#}")));
    }
}
