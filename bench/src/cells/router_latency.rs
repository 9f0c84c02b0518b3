//! Measures the latency that the router adds to a read, by alternating between the router and the cell's leader.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use protocol::{
    client::channel,
    v1::{self, scan_client::ScanClient},
};

use super::{
    Args,
    site::Site,
    tenant::{self, RULESETS, TENANT},
};
use crate::report::{Row, median};

/// Number of warm-up calls on each connection before the measurement.
const WARM_UP_CALLS: usize = 20;

pub(super) async fn measure(site: &Site, args: &Args) -> Result<Vec<Row>> {
    let cell = &site.cells[0];
    tenant::create(site, cell, 1, 1).await?;
    let mut clients = [channel(&cell.leader().await?)?, channel(&site.router_address)?].map(ScanClient::new);
    let mut times = [Vec::new(), Vec::new()];
    let end = Instant::now() + Duration::from_secs(args.seconds);
    while Instant::now() < end || times[0].len() <= WARM_UP_CALLS {
        for (client, times) in clients.iter_mut().zip(&mut times) {
            let started = Instant::now();
            let request = v1::ListHuntsRequest { tenant: TENANT.to_owned(), ..Default::default() };
            let hunts = client.list_hunts(request).await?.into_inner().hunts;
            times.push(started.elapsed().as_secs_f64() * 1e3);
            ensure!(hunts.len() == RULESETS as usize, "expected {RULESETS} hunts, found {}", hunts.len());
        }
    }
    let [direct, routed] = times.map(|times| median(&times[WARM_UP_CALLS..]));
    println!("  median of {direct:.3} ms directly, and {routed:.3} ms through the router");
    Ok(vec![Row::standalone("latency added by the router: median", "ms", routed - direct).with_ours_below(1.0)])
}
