//! Finds and runs the programs that tests start.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::{env, thread};

use rustix::process::{Pid, Signal, kill_process};

use crate::{Outcome, Wait, eventually};

/// Number of log lines that a failing test prints for each process.
const PRINTED_LINES: usize = 100;

/// Returns the directory in which Cargo puts the workspace's programs, for the profile of the running test.
pub fn program_dir() -> PathBuf {
    let test = env::current_exe().expect("the test executable has a path");
    test.ancestors().nth(5).expect("the test executable is in `build/PACKAGE/HASH/out`").to_owned()
}

/// Returns the path of a program of another package in this workspace, which Cargo does not build for a test.
///
/// # Panics
/// If it has not been built.
#[track_caller]
pub fn workspace_program(name: &str) -> PathBuf {
    let program = program_dir().join(name);
    assert!(program.is_file(), "{} is missing; run `cargo build` in the workspace root first", program.display());
    program
}

/// Sends `signal` to a process. After SIGSTOP, it also waits until every thread has stopped.
///
/// Signals are delivered asynchronously. On a busy machine, a server can still answer requests that were sent after
/// its SIGSTOP.
#[track_caller]
pub fn send_signal(pid: u32, signal: Signal) {
    let process = Pid::from_raw(pid.cast_signed()).expect("the process ID is positive");
    kill_process(process, signal).expect("the process exists");
    if signal == Signal::STOP {
        eventually("all threads have stopped", || !has_running_thread(pid));
    }
}

/// Returns whether the process has a thread that has neither stopped nor exited.
fn has_running_thread(pid: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return false };
    let mut stats = threads.flatten().filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
    // The state follows the thread's name, which is in parentheses and may contain any character.
    stats.any(|stat| stat.rsplit_once(") ").is_some_and(|(_name, rest)| !rest.starts_with(['T', 'Z', 'X'])))
}

/// A child process that is killed on drop. Its output is captured, and printed if the test fails.
#[derive(Debug)]
pub struct Process {
    child: Child,
    command: String,
    log: File,
    stop_signal: Option<Signal>,
}

impl Process {
    /// Starts a process without input. Its standard output and standard error go to its log.
    #[track_caller]
    pub fn spawn(command: &mut Command) -> Self {
        Self::spawn_with_stdout(command, None)
    }

    /// Like [`Process::spawn`], but writes the standard output to `stdout` if that is given.
    #[track_caller]
    pub fn spawn_with_stdout(command: &mut Command, stdout: Option<File>) -> Self {
        let log = tempfile::tempfile().expect("the temporary directory is writable");
        let writer = || log.try_clone().expect("a file descriptor is available");
        match command.stdin(Stdio::null()).stdout(stdout.unwrap_or_else(writer)).stderr(writer()).spawn() {
            Ok(child) => Self { child, command: format!("{command:?}"), log, stop_signal: None },
            Err(error) => panic!("failed to start {command:?}: {error}; `make setup` installs the tests' tools"),
        }
    }

    /// Makes the drop send `signal` and wait for the process to exit before it resorts to SIGKILL.
    #[must_use]
    pub fn stopped_by(mut self, signal: Signal) -> Self {
        self.stop_signal = Some(signal);
        self
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the output so far.
    pub fn log(&self) -> String {
        let length = self.log.metadata().expect("the log is open").len();
        let mut bytes = vec![0; usize::try_from(length).expect("the log fits in memory")];
        // The process shares the file's position, so reading must not move it.
        self.log.read_exact_at(&mut bytes, 0).expect("the log is readable");
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Calls [`send_signal`].
    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        send_signal(self.id(), signal);
    }

    /// Sends `signal` and waits for the process to exit.
    #[track_caller]
    pub fn stop(&mut self, signal: Signal) -> ExitStatus {
        self.signal(signal);
        self.wait()
    }

    /// Sends SIGKILL unless the process has exited, and reaps it.
    pub fn kill(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }

    /// Returns the exit status, or `None` if the process is running.
    pub fn try_wait(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("the process is a child")
    }

    /// Waits for the process to exit, for up to [`TIMEOUT`](crate::TIMEOUT).
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        eventually("the process exits", || self.try_wait())
    }

    /// Like [`eventually`], but also panics if the process exits first.
    #[track_caller]
    pub fn wait_until<O: Outcome>(&mut self, what: &str, mut poll: impl FnMut() -> O) -> O::Value {
        self.poll_while_running(what, |_| poll())
    }

    /// Waits for a complete line of output that contains `text`, and returns the first such line.
    #[track_caller]
    pub fn wait_for_log(&mut self, text: &str) -> String {
        self.poll_while_running(&format!("{text:?} is logged"), |process| {
            let log = process.log();
            let mut lines = log.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
            lines.find(|line| line.contains(text)).map(str::to_owned)
        })
    }

    #[track_caller]
    fn poll_while_running<O: Outcome>(&mut self, what: &str, mut poll: impl FnMut(&Self) -> O) -> O::Value {
        let result = eventually(what, || {
            // Read the status first, so that the poll sees everything that the process did before it exited.
            let exited = self.try_wait();
            poll(self).into_result().map(Ok).or_else(|last| exited.map(Err).ok_or(last))
        });
        match result {
            Ok(value) => value,
            Err(status) => panic!("the process ended ({status}) while waiting until {what}"),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if thread::panicking() {
            let log = self.log();
            let lines: Vec<_> = log.lines().collect();
            eprintln!("--- {}\n{}", self.command, lines[lines.len().saturating_sub(PRINTED_LINES)..].join("\n"));
        }
        if let Some(signal) = self.stop_signal
            && self.try_wait().is_none()
        {
            _ = kill_process(Pid::from_child(&self.child), signal);
            _ = Wait::DEFAULT.until("the process exits", || self.try_wait());
        }
        self.kill();
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn shell(script: &str) -> Process {
        Process::spawn(Command::new("sh").args(["-c", script]))
    }

    #[test]
    fn captures_both_streams_and_kills_on_drop() {
        let mut process = shell("echo out; echo some error >&2; exec sleep 600");
        assert_eq!(process.wait_for_log("error"), "some error");
        assert_eq!(process.log(), "out\nsome error\n");
        let entry = format!("/proc/{}", process.id());
        drop(process);
        assert!(!Path::new(&entry).exists());
    }

    #[test]
    fn process_has_stopped_when_the_signal_returns() {
        let process = shell("while :; do :; done");
        for _ in 0..100 {
            process.signal(Signal::STOP);
            let status = fs::read_to_string(format!("/proc/{}/status", process.id())).unwrap();
            assert!(status.contains("T (stopped)"), "{status}");
            process.signal(Signal::CONT);
        }
    }

    #[test]
    #[should_panic(expected = "the process ended (exit status: 3) while waiting until it is ready")]
    fn wait_ends_when_the_process_exits() {
        shell("exit 3").wait_until("it is ready", || false);
    }
}
