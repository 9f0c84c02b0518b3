//! Measures `dragnet status` on three orchestrators that have many segments. The segments' objects do not exist.

use anyhow::Result;

use super::Measure;
use crate::measure::timed;
use crate::report::{Row, median};
use crate::scheduler::{control, members};

const ROUNDS: usize = 5;
const TARGET_STATUS_MS: f64 = 1000.0;

pub(super) fn measure(segments: u32) -> Result<Vec<Measure>> {
    println!("{segments} segments: registering");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let cluster = members::start(None, None)?;
    let ((), registering) =
        timed(|| runtime.block_on(control::corpus(&cluster.addresses, control::key("files"), segments)))?;
    let status = |round: usize| {
        // A changed state defeats any cache of the previous answer.
        runtime.block_on(control::ruleset(&cluster.addresses, control::key("rules"), &round.to_string()))?;
        Ok(timed(|| cluster.dragnet(&["status"]))?.1.as_secs_f64() * 1e3)
    };
    let times = (0..ROUNDS).map(status).collect::<Result<Vec<_>>>()?;
    let slowest = times.iter().copied().fold(0.0, f64::max);
    let rows = [
        Row::standalone("registering the segments", "s", registering.as_secs_f64()),
        Row::standalone("dragnet status, median", "ms", median(&times)).with_ours_below(TARGET_STATUS_MS),
        Row::standalone("dragnet status, slowest", "ms", slowest),
        Row::standalone("peak memory of an orchestrator", "MiB", members::peak_memory(&cluster)?),
    ];
    Ok(rows.map(Measure::new).into())
}
