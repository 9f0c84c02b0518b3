//! Isolates a scanner in its own PID and network namespaces, if the kernel allows unprivileged user namespaces.
//!
//! A new PID namespace applies only to children of the process that creates it. The original process therefore waits
//! while its child scans:
//!
//! ```text
//!  supervisor ──► scanner (waits) ── new PID and network namespaces ──► scanner (scans)
//! ```
//!
//! The seccomp filter also blocks access to other processes and the network. The namespaces are a second defence
//! against a kernel bug in an allowed system call.

use std::{
    env, io,
    os::unix::process::{CommandExt as _, ExitStatusExt as _},
    process::{Command, ExitCode},
};

use rustix::{
    process::{Signal, getpid, kill_process},
    thread::UnshareFlags,
};

use crate::sandbox;

/// Runs this program again with `arguments` in new namespaces, and passes on its exit code or fatal signal.
///
/// Fails if namespaces are unavailable. The caller then scans in the current process.
pub(crate) fn run(arguments: &[&str]) -> io::Result<ExitCode> {
    let flags = UnshareFlags::NEWUSER | UnshareFlags::NEWPID | UnshareFlags::NEWNET | UnshareFlags::NEWIPC;
    #[expect(deprecated, reason = "unsafe only with CLONE_FILES, which is not used here")]
    rustix::thread::unshare(flags)?;
    sandbox::die_with_parent().map_err(io::Error::other)?;
    let name = env::args_os().next().unwrap_or_default();
    let status = Command::new("/proc/self/exe").arg0(name).args(arguments).spawn()?.wait()?;
    if let Some(signal) = status.signal().and_then(Signal::from_named_raw) {
        // Raise the same signal so that the supervisor sees the cause of death.
        let _ = kill_process(getpid(), signal);
    }
    Ok(status.code().and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from))
}
