//! Uses Linux's parent-death signal to ensure that child processes never outlive this process.
//!
//! A parent cannot set this signal for a child without unsafe code, so each child sets its own. The child starts as
//! this executable with a special `argv[0]`, sets the signal, and then calls `exec` on the real program, which keeps
//! the setting and the process ID. For this to work, `main` must call [`exec_if_child`] first.

use std::{
    ffi::OsString,
    io::{Write as _, stderr},
    os::unix::process::CommandExt as _,
    process::{Command, ExitCode},
};

use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};

/// The `argv[0]` that tells a child process to run one of this executable's built-in programs.
const NAME: &str = "dragnet-child";
/// The `argv[0]` of a child that will execute an external program from `PATH`.
const EXTERNAL_NAME: &str = "dragnet-external";
/// The exit code that shells use for a program that cannot be started.
const NOT_STARTED: u8 = 127;

/// The path of the running executable. The path stays valid even if the executable is replaced on disk.
const EXECUTABLE: &str = "/proc/self/exe";

/// Returns a command that runs this executable as `program`. When this process exits, the child gets SIGTERM and can
/// shut down gracefully.
///
/// Spawn the command from a thread that lives as long as the process. The kernel sends the signal as soon as the
/// spawning thread ends.
pub fn command(program: &str, args: &[OsString]) -> Command {
    let mut command = Command::new(EXECUTABLE);
    let parent_pid = std::process::id().to_string();
    command.arg0(NAME).arg(parent_pid).arg(program).args(args);
    command
}

/// Returns a command that runs the external executable `program`. The child is killed when the spawning thread ends.
///
/// Uses SIGKILL, because the child may inherit a signal mask that blocks SIGTERM.
pub fn external(program: &str) -> Command {
    let mut command = Command::new(EXECUTABLE);
    command.arg0(EXTERNAL_NAME).arg(std::process::id().to_string()).arg(program);
    command
}

/// If this process was started through [`command`] or [`external`], sets the parent-death signal and executes the real
/// program. Otherwise returns `None`.
pub fn exec_if_child() -> Option<ExitCode> {
    let mut args = std::env::args_os();
    let is_external = match args.next()?.to_str()? {
        NAME => false,
        EXTERNAL_NAME => true,
        _ => return None,
    };
    let parent = args.next()?.to_str()?.parse().ok().and_then(Pid::from_raw)?;
    let program = args.next()?;
    let failed = |problem: &str, error: &dyn std::fmt::Display| {
        let _ = writeln!(stderr(), "{problem} {program:?}: {error}");
        Some(ExitCode::from(NOT_STARTED))
    };
    let (executable, signal) =
        if is_external { (program.clone(), Signal::KILL) } else { (EXECUTABLE.into(), Signal::TERM) };
    if let Err(error) = set_parent_process_death_signal(Some(signal)) {
        return failed("failed to set the parent-death signal for", &error);
    }
    // The parent may have exited before the signal was set.
    if getppid() != Some(parent) {
        return failed("failed to start", &"its parent has exited");
    }
    let error = Command::new(executable).arg0(&program).args(args).exec();
    failed("failed to start", &error)
}
