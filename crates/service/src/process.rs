//! Settings of the current process and its host: the open file limit, thread priority and the hostname.

use std::{fs, io, thread};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Nice value of a low-priority thread, which leaves about 90% of a contended core to a normal thread.
///
/// The maximum of 19 would starve background work on a machine that is busy scanning.
#[cfg(target_os = "linux")]
const LOW_PRIORITY_NICE: i32 = 10;

/// Raises the soft limit on open files to the hard limit. Returns the limit in effect, or `None` if unlimited.
///
/// The usual soft limit of 1024 exists only for programs that use `select`.
pub fn raise_file_limit() -> Option<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current == maximum {
        return current;
    }
    match setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        Ok(()) => maximum,
        Err(error) => {
            tracing::warn!(%error, limit = ?current, "failed to raise the open file limit");
            current
        }
    }
}

/// Lowers the CPU priority of the calling thread, and with it the I/O priority. Failure is harmless and ignored.
pub fn lower_thread_priority() {
    // Niceness is per thread on Linux. Elsewhere the call would affect the whole process.
    #[cfg(target_os = "linux")]
    if rustix::process::getpriority_process(None).is_ok_and(|nice| nice < LOW_PRIORITY_NICE) {
        let _ = rustix::process::setpriority_process(None, LOW_PRIORITY_NICE);
    }
}

/// Runs `work` on a new thread at low priority, so that it does not delay request handling.
pub fn spawn_low_priority<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<thread::JoinHandle<T>> {
    thread::Builder::new().name(name.to_owned()).spawn(|| {
        lower_thread_priority();
        work()
    })
}

/// Returns the hostname, or `None` if it is empty or cannot be read.
pub fn hostname() -> Option<String> {
    let name = fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    let name = name.trim();
    (!name.is_empty()).then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_the_file_limit_in_effect() {
        assert_eq!(raise_file_limit(), getrlimit(Resource::Nofile).current);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn low_priority_affects_only_the_new_thread() {
        let nice = || rustix::process::getpriority_process(None).unwrap();
        let before = nice();
        let other = spawn_low_priority("test", nice).unwrap().join().unwrap();
        assert_eq!((other, nice()), (before.max(LOW_PRIORITY_NICE), before));
    }

    #[test]
    fn hostname_has_no_trailing_newline() {
        assert!(hostname().is_none_or(|name| !name.ends_with('\n')));
    }
}
