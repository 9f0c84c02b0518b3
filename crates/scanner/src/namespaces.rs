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

use std::{io, os::unix::process::ExitStatusExt as _, process::ExitCode};

use rustix::{
    process::{Signal, getpid, kill_process},
    thread::UnshareFlags,
};

use crate::{child::Child, fork_server::forked, sandbox};

pub(crate) const FLAGS: UnshareFlags =
    UnshareFlags::NEWUSER.union(UnshareFlags::NEWPID).union(UnshareFlags::NEWNET).union(UnshareFlags::NEWIPC);

/// Forks into new namespaces. Returns the child in the original process, and `None` in the child.
///
/// Fails if namespaces are unavailable. The caller then scans in the current process.
#[expect(unsafe_code, reason = "the standard library cannot fork without executing a program")]
pub(crate) fn enter() -> io::Result<Option<Child>> {
    #[expect(deprecated, reason = "unsafe only with CLONE_FILES, which is not used here")]
    rustix::thread::unshare(FLAGS)?;
    sandbox::die_with_parent().map_err(io::Error::other)?;
    // SAFETY: the process has one thread, or it could not have entered a user namespace.
    Ok(forked(unsafe { libc::fork() }.into())?.map(Child::from_pid))
}

/// Waits for `child`, and passes on its exit code or fatal signal.
pub(crate) fn exit_like(mut child: Child) -> ExitCode {
    let Ok(status) = child.wait() else { return ExitCode::FAILURE };
    if let Some(signal) = status.signal().and_then(Signal::from_named_raw) {
        // Raise the same signal so that the supervisor sees the cause of death.
        let _ = kill_process(getpid(), signal);
    }
    status.code().and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from)
}
