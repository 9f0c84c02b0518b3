//! Starts this program again as a scanner or compiler, and selects the role of a process that was started so.

use std::{
    fs::{self, File},
    io,
    os::{
        fd::{OwnedFd, RawFd},
        unix::process::{CommandExt as _, ExitStatusExt as _},
    },
    path::Path,
    process::{Command, ExitCode, ExitStatus},
    sync::{Arc, Mutex, Weak},
};

use rustix::{
    io::retry_on_intr,
    process::{Pid, Signal, WaitOptions, kill_process, waitpid},
};
use types::Lock as _;

use crate::{compiler, fork_server, inspector, namespaces, notices, sandbox::Sandbox, spawner};

/// A path to this program that stays valid if its file is replaced.
pub(crate) const THIS_PROGRAM: &str = "/proc/self/exe";
/// First argument that selects scanner mode.
pub(crate) const SCANNER: &str = "scanner";
/// The flag that sets a scanner's memory limit. It is the second command-line argument, in the form `FLAG=NUMBER`.
pub(crate) const MEMORY_FLAG: &str = "--memory-limit-bytes";
/// The flag that lets a scanner run YARA-X as well as libyara. It is the optional third command-line argument.
pub(crate) const YARA_X_FLAG: &str = "--yara-x";
/// The flag that keeps a scanner from writing to any file. It is the optional last command-line argument.
pub(crate) const NO_SPILL_FLAG: &str = "--no-spill";
/// glibc tunables that keep freed memory in the process. Compiling a small program uses megabytes of memory for about 1
/// ms. If that memory were returned, the kernel would have to zero it again for every compilation.
///
/// `hugetlb` requests transparent huge pages, which saves most page faults while the rules are loaded.
const MALLOC_TUNABLES: &str =
    "glibc.malloc.mmap_threshold=4194304:glibc.malloc.trim_threshold=33554432:glibc.malloc.hugetlb=1";

/// A child process. Unlike [`std::process::Child`], it may come from the [`fork_server`].
#[derive(Debug)]
pub(crate) struct Child {
    pid: Pid,
    /// The exit status, once the process has been reaped. Its ID may then belong to another process.
    status: Option<ExitStatus>,
    /// The ID for [`KillSwitch`]es. It is removed before the process is reaped.
    killable: Arc<Mutex<Option<Pid>>>,
}

/// A handle with which another thread can kill a scanner whose owner is blocked. The owner still has to reap it.
#[derive(Clone, Debug)]
pub struct KillSwitch(Weak<Mutex<Option<Pid>>>);

impl KillSwitch {
    /// Returns whether the owner still has the process.
    pub fn is_connected(&self) -> bool {
        self.0.strong_count() > 0
    }

    pub fn kill(&self) {
        let Some(killable) = self.0.upgrade() else { return };
        let pid = killable.locked();
        if let Some(pid) = *pid {
            let _ = kill_process(pid, Signal::KILL); // fails only if the process is gone
        }
    }
}

impl Child {
    /// Starts a process without environment variables, which may hold credentials. `stdio` has its standard input,
    /// output and error; `None` stands for `/dev/null`.
    pub(crate) fn spawn(
        executable: &Path,
        name: &str,
        arguments: &[String],
        stdio: [Option<OwnedFd>; 3],
    ) -> io::Result<Self> {
        let null = || File::options().read(true).write(true).open("/dev/null").map(OwnedFd::from);
        let [stdin, stdout, stderr] = stdio.map(|stream| stream.map_or_else(null, Ok));
        let stdio = [stdin?, stdout?, stderr?];
        if executable == THIS_PROGRAM
            && let Some(pid) = fork_server::fork(arguments, &stdio)
        {
            return Ok(Self::from_pid(pid));
        }
        let mut command = Command::new(executable);
        command.arg0(name).args(arguments).env_clear().env("GLIBC_TUNABLES", MALLOC_TUNABLES);
        spawner::spawn(command, stdio).map(Self::from_pid)
    }

    pub(crate) fn from_pid(pid: Pid) -> Self {
        Self { pid, status: None, killable: Arc::new(Mutex::new(Some(pid))) }
    }

    pub(crate) fn kill_switch(&self) -> KillSwitch {
        KillSwitch(Arc::downgrade(&self.killable))
    }

    pub(crate) fn id(&self) -> u32 {
        self.pid.as_raw_nonzero().get().cast_unsigned()
    }

    pub(crate) fn kill(&mut self) {
        if self.status.is_none() {
            let _ = kill_process(self.pid, Signal::KILL); // fails only if the process is gone
        }
    }

    pub(crate) fn wait(&mut self) -> io::Result<ExitStatus> {
        *self.killable.locked() = None;
        loop {
            if let Some(status) = self.status {
                return Ok(status);
            }
            let exited = retry_on_intr(|| waitpid(Some(self.pid), WaitOptions::empty()))?;
            self.status = exited.map(|(_, status)| ExitStatus::from_raw(status.as_raw()));
        }
    }
}

/// The function that runs in a child process, which is `sandboxed::serve`. It enters the sandbox, does the work and
/// returns the exit code.
pub type Serve = fn(Role<'_>) -> ExitCode;

/// The task of a child process.
#[derive(Debug)]
pub enum Role<'a> {
    Compiler { operation: &'a str, memory_limit: Option<&'a str> },
    Scanner { sandbox: Sandbox, yara_x: bool, may_spill: bool },
    Inspector(Sandbox),
}

impl<'a> Role<'a> {
    /// Parses a command line without the program's name. Returns `None` if it is not that of a child.
    pub(crate) fn parse(mut arguments: impl Iterator<Item = &'a str>) -> Option<Self> {
        let (first, second, third) = (arguments.next()?, arguments.next()?, arguments.next());
        let limit = second.strip_prefix(MEMORY_FLAG).and_then(|rest| rest.strip_prefix('=')?.parse().ok());
        let sandbox = limit.map(|memory_limit_bytes| Sandbox { memory_limit_bytes });
        let may_spill = arguments.next().or(third) != Some(NO_SPILL_FLAG);
        match first {
            compiler::SUBCOMMAND => Some(Self::Compiler { operation: second, memory_limit: third }),
            SCANNER => Some(Self::Scanner { sandbox: sandbox?, yara_x: third == Some(YARA_X_FLAG), may_spill }),
            inspector::SUBCOMMAND => sandbox.map(Self::Inspector),
            _ => None,
        }
    }

    pub(crate) fn needs_namespaces(&self) -> bool {
        !matches!(self, Self::Compiler { .. })
    }

    /// Calls `serve`. `is_isolated` tells whether the process has its own namespaces.
    pub(crate) fn run(self, serve: Serve, is_isolated: bool) -> ExitCode {
        if self.needs_namespaces() && !is_isolated {
            eprintln!("{}", notices::NO_NAMESPACES);
        }
        serve(self)
    }
}

/// Runs this process as a scanner, inspector or compiler if it was started as one. Otherwise returns `None`.
///
/// Call this before parsing arguments, opening a file or starting a thread.
pub fn run_if_child(serve: Serve) -> Option<ExitCode> {
    let arguments: Vec<_> = std::env::args_os().skip(1).take(4).collect();
    let role = Role::parse(arguments.iter().map_while(|argument| argument.to_str()))?;
    if role.needs_namespaces() {
        close_inherited_descriptors();
    }
    Some(match role.needs_namespaces().then(namespaces::enter) {
        Some(Ok(Some(child))) => namespaces::exit_like(child),
        Some(Ok(None)) => role.run(serve, true),
        Some(Err(_)) | None => role.run(serve, false),
    })
}

/// Restores the default action of `SIGCHLD`. Call this at the start of `main`, before any handler is installed.
///
/// A program inherits an ignored `SIGCHLD` from its parent. The kernel then discards the exit status of its children,
/// and waiting for them fails.
#[expect(unsafe_code, reason = "the standard library cannot set the action of a signal")]
pub fn reset_sigchld() {
    // SAFETY: no handler runs.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_DFL) };
}

/// Closes all descriptors but the standard streams. The parent may have inherited writable files, such as a shell
/// script's log, and the sandbox does not protect open files.
#[expect(unsafe_code, reason = "the standard library cannot close a descriptor that has no owner")]
fn close_inherited_descriptors() {
    let Ok(entries) = fs::read_dir("/proc/self/fd") else { return };
    let open: Vec<RawFd> = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect();
    for descriptor in open.into_iter().filter(|descriptor| *descriptor > libc::STDERR_FILENO) {
        // SAFETY: the process has one thread and owns no file yet. The directory's descriptor is closed already.
        unsafe { libc::close(descriptor) };
    }
}
