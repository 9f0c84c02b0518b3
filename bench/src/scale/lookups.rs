//! Measures look-ups by hash in a synthetic corpus whose hash index is complete, against SQLite on a local disk.

use std::slice;

use anyhow::Result;

use super::bucket::Bucket;
use super::{FACTOR, Measure};
use crate::lookup::{Client, LIST_HASHES, check, peers::Peers, places};
use crate::measure::timed;
use crate::report::{Better, Row, median};
use crate::synthetic::{self, Files, Wanted};

const FILES_PER_SEGMENT: u32 = 4096;
/// Number of present hashes that are looked up alone, and of absent ones.
const SINGLE_HASHES: u32 = 9;
const LIST_ROUNDS: usize = 3;
const TARGET_ONE_REQUESTS: f64 = 40.0;
const TARGET_ONE_MS: f64 = 500.0;
const TARGET_ONE_GROWTH: f64 = 2.0;
const TARGET_LIST_MS: f64 = 5000.0;

/// The cost of one look-up.
struct Cost {
    milliseconds: f64,
    requests: f64,
    megabytes: f64,
}

pub(super) fn measure(total: u32) -> Result<Vec<Measure>> {
    let files = Files::new();
    let single = synthetic::wanted(&files, total, SINGLE_HASHES, SINGLE_HASHES);
    let list = synthetic::wanted(&files, total, LIST_HASHES / 2, LIST_HASHES / 2);
    let (present, absent) = single.split_at(SINGLE_HASHES as usize);
    let queries: [Vec<&[Wanted]>; 3] = [
        present.iter().map(slice::from_ref).collect(),
        absent.iter().map(slice::from_ref).collect(),
        vec![list.as_slice(); LIST_ROUNDS],
    ];
    let [present, absent, list] = look_up(&files, total, &queries)?;
    println!("{total} files: SQLite");
    let peers = Peers::create(&files, total)?;
    let time = |label: &str, costs: &[Cost], queries: &[&[Wanted]]| {
        let peer = queries.iter().map(|wanted| Ok(timed(|| peers.sqlite(wanted))?.1.as_secs_f64() * 1e3));
        let peer = median(&peer.collect::<Result<Vec<_>>>()?);
        let ours = median(&costs.iter().map(|cost| cost.milliseconds).collect::<Vec<_>>());
        anyhow::Ok(Row::against_peer(&format!("{label} (peer: SQLite)"), "ms", ours, peer, Better::Lower))
    };
    let most = |costs: &[Cost], value: fn(&Cost) -> f64| costs.iter().map(value).fold(0.0, f64::max);
    let requests = most(&present, |cost| cost.requests).max(most(&absent, |cost| cost.requests));
    let one = |row: Row, limit| Measure::with_growth_below(row.with_ours_below(limit), TARGET_ONE_GROWTH);
    let list_time = time("10,000 hashes", &list, &queries[2])?.with_ours_below(TARGET_LIST_MS);
    Ok(vec![
        one(time("one present hash", &present, &queries[0])?, TARGET_ONE_MS),
        one(time("one absent hash", &absent, &queries[1])?, TARGET_ONE_MS),
        one(Row::standalone("one hash, most requests", "requests", requests), TARGET_ONE_REQUESTS + 1.0),
        Measure::with_growth_below(list_time, FACTOR.into()),
        Measure::new(Row::standalone("10,000 hashes, requests", "requests", most(&list, |cost| cost.requests))),
        Measure::new(Row::standalone("10,000 hashes, read", "MB", most(&list, |cost| cost.megabytes))),
    ])
}

/// Runs each group of queries on a new cluster, and checks the answers. The first query finds the caches empty.
fn look_up(files: &Files, total: u32, groups: &[Vec<&[Wanted]>; 3]) -> Result<[Vec<Cost>; 3]> {
    println!("{total} files: building the hash index");
    let bucket = Bucket::start()?;
    let cluster = bucket.start_synthetic_cluster(files, total, FILES_PER_SEGMENT)?;
    let (written, time) = timed(|| bucket.wait_for_background_work(&cluster))?;
    println!("  {written} objects written, and idle again after {time:.0?}");
    let client = Client::new(cluster.address())?;
    bucket.set_delayed(true);
    let cost = |wanted: &&[Wanted]| {
        let hashes: Vec<_> = wanted.iter().map(|it| it.hash).collect();
        let ((report, time), requests) = bucket.observe(|| timed(|| client.look_up(&hashes)))?;
        check(wanted, &places(report, total)?)?;
        let (milliseconds, traffic) = (time.as_secs_f64() * 1e3, requests.worker);
        anyhow::Ok(Cost {
            milliseconds,
            requests: traffic.requests.len() as f64,
            megabytes: traffic.bytes as f64 / 1e6,
        })
    };
    let [present, absent, list] = groups.each_ref().map(|queries| queries.iter().map(cost).collect::<Result<Vec<_>>>());
    Ok([present?, absent?, list?])
}
