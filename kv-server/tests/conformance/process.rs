//! Starts and stops child processes for tests.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, SystemTime};

/// Timeout for a server to start or a client to finish. Allows for a heavily loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A child process that is killed on drop.
pub(crate) struct Running {
    child: Child,
    log: PathBuf,
}

impl Running {
    pub(crate) fn start(mut command: Command, log: &Path) -> Self {
        let output = File::create(log).unwrap();
        command.stdin(Stdio::null()).stdout(output.try_clone().unwrap()).stderr(output);
        let child = command.spawn().unwrap_or_else(|error| panic!("failed to start {command:?}: {error}"));
        Self { child, log: log.to_owned() }
    }

    /// Waits until `is_ready` returns true. Panics with the program's log if it exits or the wait times out.
    pub(crate) fn wait_until(&mut self, what: &str, mut is_ready: impl FnMut() -> bool) {
        let done = wait_for(|| {
            let ended = self.child.try_wait().unwrap();
            assert!(ended.is_none(), "{what}: the program exited with {ended:?}:\n{}", self.logged());
            is_ready()
        });
        assert!(done, "timed out waiting until {what}:\n{}", self.logged());
    }

    /// Waits for the program to exit and returns whether it succeeded.
    pub(crate) fn finish(&mut self, what: &str) -> bool {
        let mut status = None;
        wait_for(|| {
            status = self.child.try_wait().unwrap();
            status.is_some()
        });
        status.unwrap_or_else(|| panic!("{what} did not exit in time:\n{}", self.logged())).success()
    }

    pub(crate) fn logged(&self) -> String {
        let log = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Polls until `condition` holds. Returns `false` on timeout.
pub(crate) fn wait_for(mut condition: impl FnMut() -> bool) -> bool {
    let started = SystemTime::now();
    while !condition() {
        if started.elapsed().unwrap_or(Duration::ZERO) > TIMEOUT {
            return false;
        }
        sleep(Duration::from_millis(10));
    }
    true
}

/// Returns distinct ports that are currently free.
pub(crate) fn free_ports<const COUNT: usize>() -> [u16; COUNT] {
    std::array::from_fn(|_| testkit::free_port())
}

/// Finds a program on `PATH` or in Go's default installation directory.
pub(crate) fn program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&path).chain([PathBuf::from("/usr/local/go/bin")]);
    dirs.map(|dir| dir.join(name)).find(|file| file.is_file())
}

/// Reports that a test is skipped because `program` is missing. Fails in CI, where skipping would hide failures.
pub(crate) fn skip(test: &str, program: &str) {
    println!("skipped: {test}: {program} is missing; `make setup` installs it");
    assert!(std::env::var_os("CI").is_none(), "tests must not be skipped in CI");
}

/// Runs a command to completion. The error includes its output.
pub(crate) fn run(command: &mut Command) -> io::Result<()> {
    let output = command.stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    let printed = [output.stdout, output.stderr].concat();
    Err(io::Error::other(format!("{command:?} exited with {}: {}", output.status, String::from_utf8_lossy(&printed))))
}
