//! Benchmarks sweeps with real workers and 3 orchestrators, all sharing this machine's cores.
//!
//! - Work stealing: the time for several workers (one per core) to finish a single segment, compared with
//!   `--no-work-stealing`.
//! - Leader stability: checks that no election occurs while scanners saturate every core.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::Value;
use tokio::{runtime::Runtime, time::Instant};

use crate::{
    launcher::{LocalCluster, Options},
    machine,
    measure::timed,
    report::{Better, Report, Row, median},
    scheduler::{control, members},
};

/// A rule that visits every byte in the engine's interpreter, so that a small segment takes seconds.
const SLOW_RULE: &str = "rule slow { condition: for any i in (0..filesize * 4) : (uint8(i) == 256) }";
/// A rule that keeps scanners busy by hashing every file. It never matches, so a long run cannot fill the disk with
/// findings.
const BUSY_RULE: &str = "import \"hash\"\nrule busy { condition: hash.md5(0, filesize) contains \"x\" }";
/// Number of files, chosen so that they just fit in a corpus's first segment.
const FILES: usize = 500;
const FILE_BYTES: usize = 32 << 10;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Measurements with and without work stealing; the median is reported
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=100))]
    rounds: u32,
    /// Duration of the full-load sweep, in minutes
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(0..=24 * 60))]
    minutes: u64,
    /// Directory to sweep repeatedly during the full-load sweep
    #[arg(long, value_name = "FOLDER", default_value = "/usr/lib")]
    files: PathBuf,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("failed to start the async runtime")?;
    let cores = machine::cores()?.get();
    let mut rows = Vec::new();
    if args.rounds > 0 {
        rows.push(last_segment(cores, args.rounds)?);
    }
    if args.minutes > 0 {
        rows.extend(long_sweep(&runtime, cores, args)?);
    }
    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("sweep")?.display());
    Ok(())
}

fn last_segment(cores: usize, rounds: u32) -> Result<Row> {
    let files = tempfile::tempdir().context("failed to create a temporary directory")?;
    for number in 0..FILES {
        fs::write(files.path().join(number.to_string()), vec![0; FILE_BYTES]).context("failed to write a file")?;
    }
    let fleets = [Fleet::start(cores, 1, &[])?, Fleet::start(cores, 1, &["--no-work-stealing"])?];
    for fleet in &fleets {
        fleet.hunt("last", files.path(), SLOW_RULE)?;
    }
    let mut seconds = [Vec::new(), Vec::new()];
    for _ in 0..rounds {
        for (fleet, seconds) in fleets.iter().zip(&mut seconds) {
            let (receipt, time) = timed(|| fleet.rescan("last"))?;
            ensure!(receipt["clean"] == FILES, "not every file was scanned: {receipt}");
            seconds.push(time.as_secs_f64());
        }
    }
    let label = format!("one segment, {cores} workers, with and without work stealing");
    Ok(Row::against_peer(&label, "s", median(&seconds[0]), median(&seconds[1]), Better::Lower))
}

fn long_sweep(runtime: &Runtime, cores: usize, args: &Args) -> Result<Vec<Row>> {
    let fleet = Fleet::start(1, cores, &[])?;
    // Use two hunts, so that one has work while the other is being restarted.
    let hunts = ["first", "second"];
    hunts.iter().try_for_each(|name| fleet.hunt(name, &args.files, BUSY_RULE))?;
    let (term, ticks) = (fleet.term(runtime)?, Ticks::now()?);
    let end = Instant::now() + Duration::from_secs(60 * args.minutes);
    let sweep = |name| {
        let mut bytes = 0.0;
        while Instant::now() < end {
            bytes += fleet.rescan(name)?["stored_bytes"].as_f64().context("the receipt has no stored_bytes field")?;
        }
        anyhow::Ok(bytes)
    };
    let bytes = std::thread::scope(|scope| {
        let sweeps = hunts.map(|name| scope.spawn(move || sweep(name)));
        sweeps.into_iter().map(|sweep| sweep.join().map_err(|_| anyhow!("a sweep panicked"))?).sum::<Result<f64>>()
    })?;
    let label = |label: &str| format!("{} min of sweeps: {label}", args.minutes);
    Ok(vec![
        Row::standalone(&label("elections"), "-", (fleet.term(runtime)? - term) as f64).with_ours_below(1.0),
        Row::standalone(&label("cores busy"), "%", Ticks::now()?.busy_since(ticks)),
        Row::standalone(&label("scanned"), "GB", bytes / 1e9),
    ])
}

struct Fleet {
    cluster: LocalCluster,
}

impl Fleet {
    fn start(workers: usize, scanners: usize, options: &[&str]) -> Result<Self> {
        let mut cluster = members::start(None, None)?;
        for number in 0..workers {
            let worker = Options::default()
                .flag("--name", format!("worker-{number}"))
                .flag("--scanners", scanners.to_string())
                .args(options);
            cluster.start_worker(&worker)?;
        }
        Ok(Self { cluster })
    }

    /// Adds a corpus and a ruleset called `name`, and waits until the hunt has caught up.
    fn hunt(&self, name: &str, files: &Path, rule: &str) -> Result<()> {
        let rules = self.cluster.path(name).with_extension("yar");
        fs::write(&rules, rule).context("failed to write a rule")?;
        let (files, rules) = files.to_str().zip(rules.to_str()).context("a path is not UTF-8")?;
        self.cluster.dragnet(&["corpus", "add", name, files, "--list-every", "48h", "--no-archives"])?;
        self.cluster.dragnet(&["rules", "push", rules, "--name", name, "--corpus", name])?;
        self.caught_up(name).map(drop)
    }

    /// Rescans every file of the hunt and returns the receipt.
    fn rescan(&self, name: &str) -> Result<Value> {
        self.cluster.dragnet(&["hunt", "rescan", name])?;
        self.caught_up(name)
    }

    fn caught_up(&self, name: &str) -> Result<Value> {
        self.cluster.dragnet(&["hunt", "watch", name, "--until-caught-up", "--timeout", "30m"])?;
        self.cluster.dragnet(&["receipt", name])?.pop().context("there is no receipt")
    }

    /// Returns the highest Raft term of any member. Each election starts a new term.
    fn term(&self, runtime: &Runtime) -> Result<u64> {
        let states = self.cluster.addresses.iter().filter_map(|address| runtime.block_on(control::status(address)));
        states.map(|status| status.term).max().context("no member responds")
    }
}

/// CPU ticks of all cores since boot.
#[derive(Clone, Copy)]
struct Ticks {
    idle: f64,
    all: f64,
}

impl Ticks {
    fn now() -> Result<Self> {
        let stat = fs::read_to_string("/proc/stat").context("failed to read /proc/stat")?;
        // The fields are user, nice, system, idle, iowait, irq, softirq and steal.
        let ticks: Vec<f64> = stat.split_whitespace().skip(1).take(8).filter_map(|ticks| ticks.parse().ok()).collect();
        ensure!(ticks.len() == 8, "failed to parse the first line of /proc/stat");
        Ok(Self { idle: ticks[3] + ticks[4], all: ticks.iter().sum() })
    }

    /// Returns the CPU utilization since `before`, in percent.
    fn busy_since(self, before: Self) -> f64 {
        100.0 * (1.0 - (self.idle - before.idle) / (self.all - before.all))
    }
}
