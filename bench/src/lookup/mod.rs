//! Benchmarks look-ups by hash in a synthetic corpus, against SQLite and `grep`.

mod long_lists;
pub(crate) mod peers;

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::look_up::{FilePlace, HashCoverage, HashReport, LookUpOptions};
use testcluster::{Checkout, Deadline, Delays, S3Proxy, S3Server, eventually};
use tokio::runtime::Runtime;
use types::{FileHash, Tenant};

use self::peers::Peers;
use crate::cluster::Environments;
use crate::machine;
use crate::measure::timed;
use crate::report::{Better, Report, Row, median};
use crate::synthetic::{self, BUCKET, Files, Segments, Sizes, Wanted};

/// Number of hashes in the long list. Half of them are present.
pub(crate) const LIST_HASHES: u32 = 10_000;
const TARGET_ONE_MS: f64 = 1000.0;
const TARGET_LIST_MS: f64 = 5000.0;
const LIST_ROUNDS: usize = 3;
/// Time after which a measurement starts no further round.
const MAX_ROUNDS_TIME: Duration = Duration::from_secs(3);
const LATENCY: Duration = Duration::from_millis(20);
const INDEX_TIMEOUT: Duration = Duration::from_secs(3600);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of attempts while the worker connects (about 30 s).
const MAX_POLLS: u32 = 300;

/// The storage and the segment size of a cluster.
struct Setting {
    label: &'static str,
    files_per_segment: u32,
    /// Whether the storage is a bucket with [`LATENCY`], instead of a directory.
    is_remote: bool,
}

/// The setting for which the targets hold.
const LOCAL: Setting = Setting { label: "directory", files_per_segment: 4096, is_remote: false };
const REMOTE: [Setting; 2] = [
    Setting { label: "20 ms bucket", files_per_segment: 4096, is_remote: true },
    Setting { label: "20 ms bucket, small segments", files_per_segment: 256, is_remote: true },
];

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    sizes: Sizes,
}

/// A corpus, and the hashes to look up in it.
struct Workload {
    files: Files,
    total: u32,
    /// One present and one absent hash of each kind.
    single: Vec<Wanted>,
    list: Vec<Wanted>,
}

/// The median times of one program, in milliseconds.
#[derive(Clone, Copy)]
struct Times {
    one: f64,
    list: f64,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    println!("SQLite {}, {}", rusqlite::version(), machine::version_of("grep")?);
    Checkout::find()?.s3_server()?;
    let mut rows = Vec::new();
    for &total in &args.sizes.files {
        rows.extend(measure(total)?.into_iter().map(|row| Row { what: format!("{total} files: {}", row.what), ..row }));
    }
    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("lookup")?.display());
    Ok(())
}

fn measure(total: u32) -> Result<Vec<Row>> {
    let files = Files::new();
    let single = synthetic::wanted(&files, total, 3, 3);
    let list = synthetic::wanted(&files, total, LIST_HASHES / 2, LIST_HASHES / 2);
    let workload = Workload { files, total, single, list };

    let (local, long_lists) = measure_cluster(&workload, &LOCAL)?;
    println!("{total} files: SQLite and grep");
    let peers = Peers::create(&workload.files, total)?;
    let sqlite = workload.time(|wanted| peers.sqlite(wanted))?;
    let grep = workload.time(|wanted| peers.grep(wanted))?;
    drop(peers);

    let [one, list] = compare(&LOCAL, local, "SQLite", sqlite);
    let mut rows = vec![one.with_ours_below(TARGET_ONE_MS), list.with_ours_below(TARGET_LIST_MS)];
    rows.extend(compare(&LOCAL, local, "grep", grep));
    rows.extend(long_lists);
    for setting in &REMOTE {
        rows.extend(compare(setting, measure_cluster(&workload, setting)?.0, "SQLite", sqlite));
    }
    Ok(rows)
}

fn compare(setting: &Setting, ours: Times, peer_name: &str, peer: Times) -> [Row; 2] {
    [("1 hash", ours.one, peer.one), ("10,000 hashes", ours.list, peer.list)].map(|(what, ours, peer)| {
        Row::against_peer(&format!("{what}, {} (peer: {peer_name})", setting.label), "ms", ours, peer, Better::Lower)
    })
}

/// Returns the times of the client library, and for a directory also the rows for long lists.
fn measure_cluster(workload: &Workload, setting: &Setting) -> Result<(Times, Vec<Row>)> {
    let Workload { files, total, .. } = workload;
    println!("{total} files: {}", setting.label);
    let server = S3Server::start_with_keep_alive_or_skip(BUCKET).context("failed to start the S3 server")?;
    let proxy = S3Proxy::start(server.address())?;
    let put = |key: &str, content: &[u8]| server.put(&format!("storage/{key}"), content);
    let segments = Segments::write(files, *total, setting.files_per_segment, put)?;
    // The server keeps its objects as plain files, so they also form a storage directory.
    let directory = fs::canonicalize(server.bucket().join("storage"))?;
    let storage =
        if setting.is_remote { format!("s3://{BUCKET}/storage") } else { format!("file://{}", directory.display()) };
    let cluster = segments.start_cluster(&storage, Environments::same(&proxy.environment()))?;

    let client = Client::connect(cluster.address(), workload.single[0].hash)?;
    eventually("the hash index is built", Deadline::after(INDEX_TIMEOUT), || {
        Ok(cluster.dragnet(&["status"])?.iter().all(|status| status["background"].is_null()).then_some(()))
    })?;
    proxy.set_delays(Delays::cloud(LATENCY));
    let times = workload.time(|wanted| {
        let hashes: Vec<_> = wanted.iter().map(|it| it.hash).collect();
        places(client.look_up(&hashes)?, *total)
    })?;
    Ok((times, if setting.is_remote { Vec::new() } else { long_lists::measure(cluster.address(), files, *total)? }))
}

/// Returns the places of each hash in `report`, and checks that it covers every file and member.
pub(crate) fn places(report: HashReport, total: u32) -> Result<Vec<Vec<String>>> {
    let HashReport { results, coverage, errors, cursor, .. } = report;
    ensure!(errors.is_empty() && cursor.is_none(), "the look-up is incomplete: {errors:?}");
    let members = Files::members(total).into();
    let expected = HashCoverage { files: total.into(), members, ..HashCoverage::default() };
    ensure!(coverage == expected, "the look-up covered {coverage:?} instead of {expected:?}");
    let name = |place: &FilePlace| synthetic::place(&place.path, place.member.iter().map(String::as_str));
    Ok(results.iter().map(|result| result.places.iter().map(name).collect()).collect())
}

impl Workload {
    /// Times `search`, which returns the places of each hash, and checks its answers.
    fn time(&self, search: impl Fn(&[Wanted]) -> Result<Vec<Vec<String>>>) -> Result<Times> {
        let rounds = |queries: Vec<&[Wanted]>| -> Result<f64> {
            let (mut times, mut spent) = (Vec::new(), Duration::ZERO);
            for wanted in queries {
                let (found, time) = timed(|| search(wanted))?;
                check(wanted, &found)?;
                times.push(time.as_secs_f64() * 1e3);
                spent += time;
                if spent >= MAX_ROUNDS_TIME {
                    break;
                }
            }
            Ok(median(&times))
        };
        Ok(Times {
            one: rounds(self.single.chunks(1).collect())?,
            list: rounds(vec![self.list.as_slice(); LIST_ROUNDS])?,
        })
    }
}

pub(crate) fn check(wanted: &[Wanted], found: &[Vec<String>]) -> Result<()> {
    ensure!(found.len() == wanted.len(), "got {} answers for {} hashes", found.len(), wanted.len());
    for (Wanted { hash, place, .. }, found) in wanted.iter().zip(found) {
        ensure!(found.as_slice() == place.as_slice(), "{hash} was found in {found:?} instead of {place:?}");
    }
    Ok(())
}

/// A blocking wrapper of the client that the CLI and the web server use.
pub(crate) struct Client {
    cluster: client::Cluster,
    runtime: Runtime,
}

impl Client {
    pub(crate) fn new(address: &str) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let cluster = runtime.block_on(async { client::Cluster::new(vec![address.to_owned()], Tenant::default()) });
        Ok(Self { cluster, runtime })
    }

    /// Looks up `warm_up` until that succeeds, because the worker may still be connecting.
    fn connect(address: &str, warm_up: FileHash) -> Result<Self> {
        let client = Self::new(address)?;
        for _ in 1..MAX_POLLS {
            if client.look_up(&[warm_up]).is_ok() {
                return Ok(client);
            }
            sleep(POLL_INTERVAL);
        }
        client.look_up(&[warm_up])?;
        Ok(client)
    }

    pub(crate) fn look_up(&self, hashes: &[FileHash]) -> Result<HashReport> {
        Ok(self.runtime.block_on(self.cluster.look_up_hashes(hashes, &LookUpOptions::default()))?)
    }
}
