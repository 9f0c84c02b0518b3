//! Generates StatsD traffic at a given rate and counts what arrives.

#![expect(clippy::disallowed_types, reason = "benchmarks measure real time")]

use std::net::UdpSocket;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::forwarder::bind_sink;

pub(super) const FORWARDER_PORT: u16 = 28_125;
pub(super) const SINK_PORT: u16 = 28_126;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The filter rules block 1 of every `BLOCKED_EVERY` lines.
const BLOCKED_EVERY: usize = 4;
/// Number of distinct lines to send. The lines vary so that no forwarder benefits from cached results.
const LINES: usize = 4096;

/// Returns `count` metric name prefixes to block.
pub(super) fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("service{:02}.unwanted.metric{number:05}.", number % 100)).collect()
}

/// Returns `count` tag prefixes to strip.
pub(super) fn tags(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("unwanted{number:05}")).collect()
}

/// Returns one-line datagrams of about 75 bytes, with the tags that DogStatsD clients add automatically.
pub(super) fn lines(rules: usize) -> Vec<Vec<u8>> {
    let (names, tags) = (names(rules), tags(rules));
    let line = |number: usize| {
        let chosen = (number * 7919) % rules;
        if number.is_multiple_of(BLOCKED_EVERY) {
            format!("{}count:{}|c|#env:prod,{}:x,host:web-{}", names[chosen], number % 97, tags[chosen], number % 40)
        } else {
            let (service, value) = (number % 100, number % 1013);
            format!(
                "service{service:02}.requests.latency:{value}.5|ms|@0.5|#env:prod,version:1.2,host:web-{}",
                number % 40
            )
        }
    };
    (0..LINES).map(|number| line(number).into_bytes()).collect()
}

/// Returns how many of the first `sent` lines pass the rules.
pub(super) fn passing_lines(sent: u64) -> u64 {
    sent - sent.div_ceil(BLOCKED_EVERY as u64)
}

/// Sends `rate` evenly spaced datagrams per second for `time`, from one thread. Returns the number sent and the actual
/// duration.
pub(super) fn send_at_rate(lines: &[Vec<u8>], rate: f64, time: Duration) -> Result<(u64, Duration)> {
    let socket = client()?;
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the count is at most a few million")]
    let count = (rate * time.as_secs_f64()) as u64;
    let started = Instant::now();
    for (number, line) in (0..count).zip(lines.iter().cycle()) {
        let due = time.mul_f64(as_f64(number) / as_f64(count));
        while started.elapsed() < due {
            thread::yield_now(); // the sink may be on the same core
        }
        socket.send(line).context("failed to send")?;
    }
    Ok((count, started.elapsed()))
}

/// Sends `count` timestamped lines, `pause` apart.
pub(super) fn send_timestamps(to: u16, epoch: Instant, count: usize, pause: Duration) -> Result<()> {
    let socket = UdpSocket::bind("127.0.0.1:0").context("failed to open a socket")?;
    socket.connect(("127.0.0.1", to)).context("failed to connect")?;
    for _ in 0..count {
        let line = format!("stamp:{}|g|#env:prod", epoch.elapsed().as_nanos());
        socket.send(line.as_bytes()).context("failed to send")?;
        thread::sleep(pause);
    }
    Ok(())
}

fn client() -> Result<UdpSocket> {
    let socket = UdpSocket::bind("127.0.0.1:0").context("failed to open a socket")?;
    socket.connect(("127.0.0.1", FORWARDER_PORT)).context("failed to connect")?;
    Ok(socket)
}

/// A background thread that counts received lines.
pub(super) struct Sink {
    lines: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Vec<u64>>>,
    pub(super) epoch: Instant,
}

impl Sink {
    pub(super) fn open() -> Result<Self> {
        let socket = bind_sink()?;
        socket.set_read_timeout(Some(Duration::from_millis(50))).context("failed to set a read timeout")?;
        let (lines, stop, epoch) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default(), Instant::now());
        let (counter, is_over) = (lines.clone(), stop.clone());
        let thread = thread::spawn(move || {
            let mut buffer = vec![0; 1 << 16];
            let mut latencies = Vec::new();
            while !is_over.load(Ordering::Relaxed) {
                let Ok(length) = socket.recv(&mut buffer) else { continue };
                let now = u64::try_from(epoch.elapsed().as_nanos()).unwrap_or(u64::MAX);
                for line in buffer[..length].split(|byte| *byte == b'\n') {
                    counter.fetch_add(1, Ordering::Relaxed);
                    latencies.extend(parse_timestamp(line).map(|sent| now.saturating_sub(sent)));
                }
            }
            latencies
        });
        Ok(Self { lines, stop, thread: Some(thread), epoch })
    }

    pub(super) fn lines(&self) -> u64 {
        self.lines.load(Ordering::Relaxed)
    }

    /// Stops the thread and returns the latency of each timestamped line, in nanoseconds.
    pub(super) fn close(mut self) -> Vec<u64> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().and_then(|thread| thread.join().ok()).unwrap_or_default()
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _joined = thread.join();
        }
    }
}

fn parse_timestamp(line: &[u8]) -> Option<u64> {
    let digits = line.strip_prefix(b"stamp:")?.split(|byte| *byte == b'|').next()?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// Polls `condition` until it returns true, for at most `TIMEOUT`.
pub(super) fn wait_until(label: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + TIMEOUT;
    while !condition()? {
        ensure!(Instant::now() < end, "timed out waiting until {label}");
        thread::sleep(Duration::from_millis(2));
    }
    Ok(())
}

#[expect(clippy::cast_precision_loss, reason = "far below 2^53")]
fn as_f64(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fourth_line_has_a_blocked_name() {
        for rules in [10, 10_000] {
            let names = names(rules);
            let is_dropped = |line: &Vec<u8>| names.iter().any(|name| line.starts_with(name.as_bytes()));
            let dropped = lines(rules).iter().step_by(BLOCKED_EVERY).filter(|line| is_dropped(line)).count();
            assert_eq!(dropped, LINES / BLOCKED_EVERY);
            assert!(!lines(rules).iter().skip(1).step_by(BLOCKED_EVERY).any(is_dropped));
        }
    }

    #[test]
    fn three_of_four_lines_pass() {
        assert_eq!([0, 1, 4, 5, 8].map(passing_lines), [0, 0, 3, 3, 6]);
    }

    #[test]
    fn parses_timestamps() {
        assert_eq!(parse_timestamp(b"stamp:123|g|#env:prod"), Some(123));
        assert_eq!(parse_timestamp(b"other:1|c"), None);
    }
}
