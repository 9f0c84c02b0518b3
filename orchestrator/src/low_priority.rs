//! Runs background work on a low-priority thread so that it does not delay scheduling.

use std::{io, thread};

use tokio::sync::oneshot;

/// Nice value of the thread, which leaves about 90% of a contended core to other threads. At the maximum of 19, the
/// work would starve on a machine that is busy with scans while the log keeps growing.
#[cfg(target_os = "linux")]
const NICE: i32 = 10;

/// Runs `work` on a new low-priority thread. The work completes even if the future is dropped.
pub(crate) async fn spawn_low_priority<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (done, result) = oneshot::channel();
    let work = move || drop(done.send(work())); // the caller may have stopped waiting
    if cfg!(test) {
        work(); // another thread would not use the simulator's clock
    } else {
        thread::Builder::new().name("quiet".to_owned()).spawn(|| {
            lower_priority();
            work();
        })?;
    }
    result.await.map_err(|_| io::Error::other("a thread ended in the middle of its work"))?
}

/// Lowers the priority of the calling thread. Failure is harmless and ignored.
fn lower_priority() {
    // Niceness is per thread on Linux. Elsewhere the call would affect the whole process.
    #[cfg(target_os = "linux")]
    if rustix::process::getpriority_process(None).is_ok_and(|nice| nice < NICE) {
        let _ = rustix::process::setpriority_process(None, NICE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn lowers_only_the_calling_thread() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let before = niceness();
        let other = thread::spawn(move || {
            lower_priority();
            niceness()
        });
        assert_eq!((other.join().unwrap(), niceness()), (before.max(NICE), before));
    }
}
