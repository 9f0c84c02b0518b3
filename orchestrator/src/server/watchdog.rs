//! Detects that the event loop or the Raft log has stalled. The member then fails its health checks and steps down, and
//! later exits. The log is watched separately, because a leader commits without its own disk if its followers have theirs.
//!
//! The watchdog has its own thread, because the runtime may be stuck too. It counts its own checks instead of reading a
//! clock, so the time for which a machine is paused does not count. While other threads want to run, a check counts only
//! by the share of a core that a thread gets, so a loop that lacks CPU time gets longer.

use std::{
    fs, io,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use cpu_time::ThreadTime;
use service::routes::Unhealthy;
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{Replica, transfer_leadership},
    raft::log_store::Syncs,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time without progress after which the member is unhealthy and steps down.
const UNHEALTHY_AFTER: Duration = Duration::from_secs(15);
/// Time without progress after which the process exits.
const EXIT_AFTER: Duration = Duration::from_secs(45);
/// CPU time of one measurement of the available share. It spans several of the kernel's time slices.
const PROBE_CPU_TIME: Duration = Duration::from_millis(30);
/// Minimum share by which a check counts, so that a deadlock on an overloaded machine is still detected.
const MIN_CPU_SHARE: f64 = 0.1;
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

/// The watchdog's verdict, for the health checks.
#[derive(Clone, Debug, Default)]
pub(super) struct Watchdog {
    is_stalled: Arc<AtomicBool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Healthy,
    Stalled,
    Exit,
}

/// The time for which the pulse has not changed, as far as it counts.
#[derive(Debug, Default)]
struct Silence {
    pulse: u64,
    counted: Duration,
}

impl Watchdog {
    /// Starts the thread, which ends when `pulse` is dropped.
    pub(super) fn start(&self, pulse: Weak<AtomicU64>, syncs: Arc<Syncs>) -> io::Result<()> {
        let watchdog = self.clone();
        thread::Builder::new().name("watchdog".to_owned()).spawn(move || watchdog.watch(&pulse, &syncs)).map(drop)
    }

    /// Returns the text of a health check, or the reason why it fails.
    pub(super) fn check(&self) -> Result<&'static str, Unhealthy> {
        if self.is_stalled() { Err(Unhealthy::new("the event loop or the Raft log has stalled")) } else { Ok("ok") }
    }

    /// Hands leadership to another voter whenever the member is stalled. Never returns.
    pub(super) async fn step_down_while_stalled(self, replica: Arc<Replica>) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let is_other_voter = |id, is_voter: bool| is_voter && id != replica.identity.node_id;
            let has_other_voters = || replica.members().iter().any(|member| is_other_voter(member.id, member.voter));
            if self.is_stalled() && replica.raft.is_leader() && has_other_voters() {
                match transfer_leadership(&replica, None, TRANSFER_TIMEOUT).await {
                    Ok(to) => tracing::warn!(to, "stepped down because this member has stalled"),
                    Err(error) => tracing::warn!(error, "failed to step down"),
                }
            }
        }
    }

    fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    fn watch(&self, pulse: &Weak<AtomicU64>, syncs: &Syncs) {
        let mut event_loop = Silence::default();
        let mut log = Silence::default();
        loop {
            thread::sleep(CHECK_INTERVAL);
            let Some(pulse) = pulse.upgrade().map(|pulse| pulse.load(Ordering::Relaxed)) else { return };
            let of_log = log.check_if_busy(syncs.completed_while_pending(), available_cpu_share);
            let verdict = event_loop.check(pulse, available_cpu_share).max(of_log);
            let was_stalled = self.is_stalled.swap(verdict != Verdict::Healthy, Ordering::Relaxed);
            let seconds = event_loop.counted.max(log.counted).as_secs();
            let kind = if of_log == Verdict::Healthy { "event_loop" } else { "raft_log" };
            match (verdict, was_stalled) {
                (Verdict::Healthy, true) => tracing::info!("this member has recovered from a stall"),
                (Verdict::Stalled, false) => tracing::error!(kind, seconds, "this member has stalled"),
                (Verdict::Healthy, false) | (Verdict::Stalled, true) => {}
                (Verdict::Exit, _) => {
                    tracing::error!(kind, seconds, "exiting because this member has stalled; check the disk of --dir");
                    // An orderly shutdown would wait for the loop. All acknowledged entries are on disk.
                    telemetry::exit::now(telemetry::exit::FAILURE);
                }
            }
        }
    }
}

impl Silence {
    /// Like [`Self::check`], for a part that has a pulse only while it has work.
    fn check_if_busy(&mut self, pulse: Option<u64>, cpu_share: impl FnOnce() -> f64) -> Verdict {
        let Some(pulse) = pulse else {
            self.counted = Duration::ZERO;
            return Verdict::Healthy;
        };
        self.check(pulse, cpu_share)
    }

    /// Counts one check. `cpu_share` is called only if the pulse has not changed.
    fn check(&mut self, pulse: u64, cpu_share: impl FnOnce() -> f64) -> Verdict {
        if std::mem::replace(&mut self.pulse, pulse) == pulse {
            self.counted += CHECK_INTERVAL.mul_f64(cpu_share().clamp(MIN_CPU_SHARE, 1.0));
        } else {
            self.counted = Duration::ZERO;
        }
        if self.counted >= EXIT_AFTER {
            Verdict::Exit
        } else if self.counted >= UNHEALTHY_AFTER {
            Verdict::Stalled
        } else {
            Verdict::Healthy
        }
    }
}

/// Returns whether no thread of this process but the caller is running or waiting for a core.
fn are_other_threads_asleep() -> bool {
    let Ok(threads) = fs::read_dir("/proc/self/task") else { return false };
    // The state follows the parenthesized name, which may contain anything.
    let is_runnable = |stat: &String| stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('R'));
    let stats = threads.flatten().filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
    stats.filter(is_runnable).count() <= 1
}

/// Measures the share of a core that a busy thread gets now. Returns 1 if the process needs no CPU time.
fn available_cpu_share() -> f64 {
    if are_other_threads_asleep() {
        return 1.0;
    }
    let started = Instant::now();
    let Ok(cpu_started) = ThreadTime::try_now() else { return 1.0 };
    while cpu_started.try_elapsed().is_ok_and(|used| used < PROBE_CPU_TIME) {}
    PROBE_CPU_TIME.div_duration_f64(started.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the numbers of the silent checks at which the member becomes unhealthy and exits.
    fn checks_until_failure(cpu_share: f64) -> [usize; 2] {
        let mut silence = Silence::default();
        let verdicts: Vec<_> = (0..1_000).map(|_| silence.check(0, || cpu_share)).collect();
        [Verdict::Stalled, Verdict::Exit]
            .map(|wanted| verdicts.iter().position(|verdict| *verdict == wanted).unwrap() + 1)
    }

    #[test]
    fn loop_that_lacks_cpu_time_gets_longer() {
        assert_eq!([1.0, 0.25, 0.0].map(checks_until_failure), [[15, 45], [60, 180], [150, 450]]);
    }

    #[test]
    fn log_stalls_only_while_a_sync_is_pending() {
        let mut silence = Silence::default();
        let mut worst_verdict = |pulse, checks| (0..checks).map(|_| silence.check_if_busy(pulse, || 1.0)).max();
        assert_eq!(worst_verdict(None, 100), Some(Verdict::Healthy));
        assert_eq!(worst_verdict(Some(7), 16), Some(Verdict::Stalled));
        assert_eq!(worst_verdict(None, 1), Some(Verdict::Healthy));
        assert_eq!(worst_verdict(Some(7), 14), Some(Verdict::Healthy));
    }

    #[test]
    fn any_progress_restores_health_and_restarts_the_count() {
        let mut silence = Silence::default();
        for pulse in 1..4 {
            assert_eq!(silence.check(pulse, || unreachable!()), Verdict::Healthy);
            let verdicts: Vec<_> = (0..44).map(|_| silence.check(pulse, || 1.0)).collect();
            assert_eq!(verdicts, [vec![Verdict::Healthy; 14], vec![Verdict::Stalled; 30]].concat());
        }
    }
}
