//! Measures an unthrottled move of a large tenant. The target cell starts without any of the tenant's objects.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::{
    Args,
    site::Site,
    tenant::{self, FULL_SEGMENT, RULESETS, TENANT},
    workers::{Workers, with_background},
};
use crate::report::Row;

pub(super) async fn measure(site: &Site, args: &Args) -> Result<Vec<Row>> {
    let [source, target] = &site.cells;
    tenant::create(site, source, args.segments, FULL_SEGMENT).await?;
    let before = receipts(&source.leader().await?).await?;

    let started = Instant::now();
    let moved = with_background(Workers::new(target, Duration::ZERO).run(), site.move_tenant(TENANT, target)).await?;
    let time = started.elapsed();

    ensure!(receipts(&target.leader().await?).await? == before, "the receipts changed during the move");
    println!("  copied {} objects with {} MiB", moved.objects_copied, moved.bytes_copied >> 20);
    let files = f64::from(args.segments) * f64::from(FULL_SEGMENT);
    let label = format!("move of {} million files and {RULESETS} rulesets", files / 1e6);
    Ok(vec![Row::standalone(&label, "s", time.as_secs_f64()).with_ours_below(120.0)])
}

/// Returns three counts for each hunt: stored files, pending files and findings.
async fn receipts(address: &str) -> Result<Vec<[u64; 3]>> {
    let hunts = tenant::hunts(address).await?;
    let mut receipts: Vec<_> = hunts.iter().map(|it| [it.stored_files, it.pending_files, it.findings]).collect();
    receipts.sort_unstable();
    Ok(receipts)
}
