//! Starts child processes from a thread that has its own, nearly empty descriptor table.
//!
//! A new process gets a copy of every descriptor of the thread that starts it, and closes them when it executes its
//! program. Closing a file on a FUSE mount waits for the server. One open file on a hung mount would therefore keep every
//! new scanner from starting.

use std::{
    io,
    os::fd::{AsRawFd as _, OwnedFd},
    process::Command,
    sync::{Mutex, OnceLock, mpsc},
    thread,
};

use rustix::{
    net::{AddressFamily, RecvFlags, SocketFlags, SocketType, socketpair},
    process::Pid,
};
use types::Lock as _;

use crate::fork_server;

/// The lock is held from a request to its response.
static SPAWNER: OnceLock<Mutex<Spawner>> = OnceLock::new();

struct Spawner {
    /// Carries the standard streams of each child into the thread's table.
    socket: OwnedFd,
    commands: mpsc::Sender<Command>,
    results: mpsc::Receiver<io::Result<Pid>>,
}

/// Starts the thread that will start this process's scanners and compilers. Call this before opening any file to scan.
///
/// The children then end with this process, instead of with the thread that asked for them.
pub fn start_spawner() -> io::Result<()> {
    let (socket, thread_end) = socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
    let (commands, requests) = mpsc::channel();
    let (responses, results) = mpsc::channel();
    let (unshared, has_unshared) = mpsc::channel();
    thread::Builder::new().name("spawner".to_owned()).spawn(move || {
        unshare_descriptors(&thread_end);
        let _ = unshared.send(());
        for command in requests {
            let stdio = fork_server::receive(&thread_end, &mut [0], RecvFlags::CMSG_CLOEXEC).ok_or_else(has_failed);
            let _ = responses.send(stdio.and_then(|(_, stdio)| spawn_here(command, stdio)));
        }
    })?;
    has_unshared.recv().map_err(|_| has_failed())?;
    let _ = SPAWNER.set(Mutex::new(Spawner { socket, commands, results })); // a second thread just exits
    Ok(())
}

/// Starts `command` with the standard streams `stdio`, on the current thread unless [`start_spawner`] was called.
pub(crate) fn spawn(command: Command, stdio: [OwnedFd; 3]) -> io::Result<Pid> {
    let Some(spawner) = SPAWNER.get() else { return spawn_here(command, stdio) };
    let spawner = spawner.locked();
    fork_server::send_request(&spawner.socket, &[0], &stdio)?;
    spawner.commands.send(command).map_err(|_| has_failed())?;
    spawner.results.recv().map_err(|_| has_failed())?
}

fn spawn_here(mut command: Command, [stdin, stdout, stderr]: [OwnedFd; 3]) -> io::Result<Pid> {
    Ok(Pid::from_child(&command.stdin(stdin).stdout(stdout).stderr(stderr).spawn()?))
}

fn has_failed() -> io::Error {
    io::Error::other("the thread that starts processes has failed")
}

/// Gives the current thread a private table with the descriptors up to `last`. Before Linux 5.9, it keeps sharing one.
///
/// Unlike `unshare`, `close_range` is allowed by the default seccomp profiles of container runtimes.
#[expect(unsafe_code, reason = "the standard library cannot unshare the descriptor table")]
fn unshare_descriptors(last: &OwnedFd) {
    let first = last.as_raw_fd().cast_unsigned() + 1;
    // SAFETY: no other thread loses a descriptor. This thread uses only `last` and those that it creates afterwards, and
    // hands none of them to another thread.
    unsafe { libc::syscall(libc::SYS_close_range, first, u32::MAX, libc::CLOSE_RANGE_UNSHARE) };
}
