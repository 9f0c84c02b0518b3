//! Compares the per-metric cost of three forwarders: `statsd-filter`, a minimal Node.js filter and `statsdproxy`.
//!
//! They take turns on one core, while the sender and sink share another. Results are medians over the rounds. Loss is
//! the kernel's drop count for the forwarder's socket.
//!
//! Each datagram has one line, and the filters drop every fourth line by name. `statsdproxy` cannot do that, so for
//! comparable work it strips a tag from those lines, using the same number of rules.

mod forwarder;
mod load;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use self::forwarder::{Forwarder, Kind, Programs, Rules, bind_sink, on_core, socket};
use self::load::{
    FORWARDER_PORT, SINK_PORT, Sink, lines, names, passing_lines, send_at_rate, send_timestamps, tags, wait_until,
};
use crate::machine;
use crate::report::{Better, Report, Row, median};

/// Datagrams per second during the CPU measurement, a rate typical of a busy host. Lost datagrams are excluded when
/// computing the CPU time per line.
const STEADY_RATE: f64 = 100_000.0;
const STEADY_TIME: Duration = Duration::from_secs(2);
/// Starting rate for the throughput measurement, which raises the rate until datagrams are lost.
const FIRST_RATE: f64 = 1_000.0;
const RATE_STEP: f64 = 1.4;
const RATE_TIME: Duration = Duration::from_millis(500);
/// Maximum rate to try. One sender cannot exceed it.
const MAX_RATE: f64 = 1_000_000.0;
const LATENCY_SAMPLES: usize = 2_000;
const SAMPLE_INTERVAL: Duration = Duration::from_micros(700);
/// Time to wait after the last timestamped line, because statsdproxy buffers lines for 1 s.
const FLUSH_WAIT: Duration = Duration::from_millis(1_200);
const FEW_RULES: usize = 10;
const MANY_RULES: usize = 10_000;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Measurements per program; the median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Filter binary to measure [default: built with the `sidecar` profile]
    #[arg(long, value_name = "PROGRAM")]
    filter: Option<PathBuf>,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let programs = Programs::find(args.filter.as_deref())?;
    println!("one core for each forwarder; {}", programs.versions);
    let dir = tempfile::tempdir().context("failed to create a directory for rules")?;
    let rules = [FEW_RULES, MANY_RULES].map(|count| Rules::write(dir.path(), &names(count), &tags(count)));
    let [few, many] = rules;
    let bench = Bench { programs, few: few?, many: many? };

    let mut rounds = Vec::new();
    for round in 1..=args.rounds {
        println!("round {round} of {}", args.rounds);
        rounds.push(on_core(0, || bench.round())?);
    }
    let report = Report(rows(&rounds));
    println!("\n{report}");
    println!("written to {}", report.save("statsd")?.display());
    Ok(())
}

struct Bench {
    programs: Programs,
    few: Rules,
    many: Rules,
}

/// One forwarder's results in one round.
#[derive(Clone, Copy, Debug, Default)]
struct Measurement {
    cpu_few: f64,
    cpu_many: f64,
    /// Resident memory with `MANY_RULES` rules, after the load.
    megabytes: f64,
    rate_few: f64,
    rate_many: f64,
    /// The first send rate at which datagrams were lost, using the small set of filter rules. `None` if the sender
    /// could not send fast enough to cause loss.
    first_lossy_rate: Option<f64>,
    /// Median latency added by the forwarder, in microseconds.
    p50: f64,
    p99: f64,
}

struct Round {
    measurements: [Measurement; 3],
    /// Number of datagrams that statsd-filter lost at the send rate where the Node.js filter began to lose them.
    lost_at_node_limit: f64,
}

impl Bench {
    fn round(&self) -> Result<Round> {
        let mut measurements = [Measurement::default(); 3];
        let (direct_p50, direct_p99) = latency(SINK_PORT)?;
        for (measurement, kind) in measurements.iter_mut().zip(Kind::ALL) {
            (measurement.cpu_few, _) = self.steady(kind, &self.few, FEW_RULES)?;
            (measurement.cpu_many, measurement.megabytes) = self.steady(kind, &self.many, MANY_RULES)?;
            (measurement.rate_few, measurement.first_lossy_rate) = self.ramp_up(kind, &self.few, FEW_RULES)?;
            (measurement.rate_many, _) = self.ramp_up(kind, &self.many, MANY_RULES)?;
            let _forwarder = self.programs.start(kind, &self.few)?;
            let (p50, p99) = latency(FORWARDER_PORT)?;
            (measurement.p50, measurement.p99) = (p50 - direct_p50, p99 - direct_p99);
            println!("  {}: {measurement:.2?}", kind.name());
        }
        let lost_at_node_limit = match measurements[1].first_lossy_rate {
            None => 0.0,
            Some(rate) => {
                let _sink = bind_sink()?;
                let forwarder = self.programs.start(Kind::Ours, &self.few)?;
                as_f64(send_and_drain(&forwarder, &lines(FEW_RULES), rate, Duration::from_secs(2))?.lost)
            }
        };
        Ok(Round { measurements, lost_at_node_limit })
    }

    /// Returns the CPU seconds per million lines, and the resident megabytes afterwards.
    fn steady(&self, kind: Kind, rules: &Rules, count: usize) -> Result<(f64, f64)> {
        let sink = Sink::open()?;
        let forwarder = self.programs.start(kind, rules)?;
        let lines = lines(count);
        let warm = send_and_drain(&forwarder, &lines, STEADY_RATE, STEADY_TIME / 4)?; // warms up Node's JIT
        let cpu_before = forwarder.cpu_seconds()?;
        let SendStats { sent, lost, .. } = send_and_drain(&forwarder, &lines, STEADY_RATE, STEADY_TIME)?;
        let cpu = forwarder.cpu_seconds()? - cpu_before;
        if kind == Kind::Ours && lost + warm.lost == 0 {
            let expected = passing_lines(warm.sent) + passing_lines(sent);
            wait_until("all unblocked lines arrive", || Ok(sink.lines() >= expected))?;
            ensure!(sink.lines() == expected, "more lines arrived than the filter should pass");
        }
        ensure!(sent > lost, "{} lost every datagram", kind.name());
        Ok((cpu / as_f64(sent - lost) * 1e6, forwarder.resident_megabytes()?))
    }

    /// Returns the highest rate without loss and the first rate with loss.
    fn ramp_up(&self, kind: Kind, rules: &Rules, count: usize) -> Result<(f64, Option<f64>)> {
        let _sink = bind_sink()?; // reading would take CPU from the sender
        let forwarder = self.programs.start(kind, rules)?;
        let lines = lines(count);
        send_and_drain(&forwarder, &lines, FIRST_RATE, RATE_TIME)?;
        let (mut best, mut rate) = (0.0, FIRST_RATE);
        while rate < MAX_RATE {
            let SendStats { lost, rate: actual_rate, .. } = send_and_drain(&forwarder, &lines, rate, RATE_TIME)?;
            if lost > 0 {
                return Ok((best, Some(actual_rate)));
            }
            best = actual_rate;
            if actual_rate < 0.9 * rate {
                break; // the sender is saturated
            }
            rate *= RATE_STEP;
        }
        Ok((best, None))
    }
}

struct SendStats {
    sent: u64,
    lost: u64,
    rate: f64,
}

/// Sends at `rate` for `time`, then waits until the forwarder has drained its socket.
fn send_and_drain(_running: &Forwarder, lines: &[Vec<u8>], rate: f64, time: Duration) -> Result<SendStats> {
    let socket_stats = || socket(FORWARDER_PORT)?.context("the forwarder's socket is closed");
    let before = socket_stats()?;
    let (sent, took) = send_at_rate(lines, rate, time)?;
    wait_until("the forwarder drains its socket", || Ok(socket_stats()?.queued == 0))?;
    Ok(SendStats { sent, lost: socket_stats()?.drops - before.drops, rate: as_f64(sent) / took.as_secs_f64() })
}

/// Returns the p50 and p99 latency from `port` to the sink, in microseconds.
fn latency(port: u16) -> Result<(f64, f64)> {
    let sink = Sink::open()?;
    send_timestamps(port, sink.epoch, LATENCY_SAMPLES, SAMPLE_INTERVAL)?;
    std::thread::sleep(FLUSH_WAIT);
    send_timestamps(port, sink.epoch, 1, Duration::ZERO)?; // makes a buffering forwarder flush
    wait_until("the timestamped lines arrive", || Ok(sink.lines() >= LATENCY_SAMPLES as u64))?;
    let mut latencies = sink.close();
    latencies.truncate(LATENCY_SAMPLES);
    latencies.sort_unstable();
    let at = |percent: usize| as_f64(latencies[(latencies.len() - 1) * percent / 100]) / 1e3;
    Ok((at(50), at(99)))
}

fn rows(rounds: &[Round]) -> Vec<Row> {
    let median_of = |kind: Kind, value: &dyn Fn(&Measurement) -> f64| {
        let values: Vec<f64> = rounds.iter().map(|round| value(&round.measurements[kind as usize])).collect();
        median(&values)
    };
    let compare = |label: &str, unit: &str, peer: Kind, value: &dyn Fn(&Measurement) -> f64, better| {
        let label = format!("{label}, against {}", peer.name());
        Row::against_peer(&label, unit, median_of(Kind::Ours, value), median_of(peer, value), better)
    };
    let (node, proxy) = (Kind::Node, Kind::Statsdproxy);
    let (cpu_few, cpu_many) =
        (|measurement: &Measurement| measurement.cpu_few, |measurement: &Measurement| measurement.cpu_many);
    let (rate_few, rate_many) =
        (|measurement: &Measurement| measurement.rate_few, |measurement: &Measurement| measurement.rate_many);
    let megabytes = |measurement: &Measurement| measurement.megabytes;
    let lost: Vec<f64> = rounds.iter().map(|round| round.lost_at_node_limit).collect();
    vec![
        compare("10 prefixes: CPU", "s/million", node, &cpu_few, Better::Lower).with_ratio_at_least(3.0),
        compare("10 prefixes: CPU", "s/million", proxy, &cpu_few, Better::Lower).with_ratio_at_least(1.0),
        compare("10,000 prefixes: CPU", "s/million", node, &cpu_many, Better::Lower),
        compare("10,000 prefixes: CPU", "s/million", proxy, &cpu_many, Better::Lower).with_ratio_at_least(20.0),
        compare("10 prefixes: without loss", "datagrams/s", node, &rate_few, Better::Higher),
        compare("10 prefixes: without loss", "datagrams/s", proxy, &rate_few, Better::Higher),
        compare("10,000 prefixes: without loss", "datagrams/s", node, &rate_many, Better::Higher),
        compare("10,000 prefixes: without loss", "datagrams/s", proxy, &rate_many, Better::Higher),
        Row::standalone("lost at the lowest rate at which Node loses", "datagrams", median(&lost)).with_ours_below(1.0),
        compare("10,000 prefixes: resident", "MB", node, &megabytes, Better::Lower).with_ours_below(5.0),
        compare("10,000 prefixes: resident", "MB", proxy, &megabytes, Better::Lower),
        compare("added latency, p50", "us", node, &|measurement| measurement.p50, Better::Lower),
        compare("added latency, p99", "us", node, &|measurement| measurement.p99, Better::Lower),
        compare("added latency, p50", "us", proxy, &|measurement| measurement.p50, Better::Lower),
        compare("added latency, p99", "us", proxy, &|measurement| measurement.p99, Better::Lower),
    ]
}

#[expect(clippy::cast_precision_loss, reason = "far below 2^53")]
fn as_f64(count: u64) -> f64 {
    count as f64
}
