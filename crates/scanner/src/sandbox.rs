//! The sandbox for processes that handle untrusted files or rules. A sandboxed process can only compute, read from the
//! file descriptors that it receives, and send responses. A worker's scanners and inspectors can also write to a
//! temporary file that they receive.
//!
//! There are 4 layers: `no_new_privs`, resource limits, Landlock (no paths or ports) and a seccomp allowlist. System
//! calls outside the allowlist fail with `EPERM` instead of killing the process, so that a newer libc can fall back to
//! older calls.
//!
//! If seccomp is unavailable, the process reports an error and reads no input.

use landlock::{ABI, Access, AccessFs, AccessNet, Ruleset, RulesetAttr, RulesetStatus, Scope};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
};

use crate::{notices, wire::MAX_FILES_PER_BATCH};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to set {what}")]
    Limit { what: &'static str, source: rustix::io::Errno },
    #[error("failed to set up Landlock")]
    Landlock(#[from] landlock::RulesetError),
    #[error(
        "failed to apply the seccomp filter that is required to open untrusted rules and files; use a \
         kernel with seccomp (CONFIG_SECCOMP_FILTER), and a container runtime that allows prctl(PR_SET_SECCOMP)"
    )]
    Seccomp(#[from] seccompiler::Error),
    #[error("failed to build the seccomp filter")]
    SeccompFilter(#[from] seccompiler::BackendError),
}

/// The purpose of a sandboxed process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    /// Scan received files on one thread.
    Scan,
    /// Like `Scan`, with a second thread that counts the seconds for YARA-X's timeouts.
    ScanWithYaraX,
    /// Compile rules on several threads.
    Compile,
}

/// Resource limits of one scanner process.
#[derive(Clone, Copy, Debug)]
pub struct Sandbox {
    /// Limit on private memory (rules and working memory). Mapped files do not count.
    pub memory_limit_bytes: u64,
}

/// Maximum number of open file descriptors in a scanner. This allows for 4 queued batches of files, plus 16 descriptors
/// for the scanner itself.
const MAX_OPEN_FILES: u64 = 4 * MAX_FILES_PER_BATCH as u64 + 16;

/// Maximum size of the temporary file, which holds only unpacked bytes.
const MAX_SPILL_BYTES: u64 = types::ArchiveLimits::MAX.max_total_bytes;

impl Sandbox {
    /// Sandboxes this process for scanning. The process must be single-threaded.
    ///
    /// With `yara_x`, also starts the timer thread that YARA-X needs, which costs one compilation of about 5 ms. The
    /// sandboxed process cannot start it later.
    pub fn enter_as_scanner(&self, yara_x: bool) -> Result<(), Error> {
        self.enter_to_scan(yara_x, false)
    }

    /// Like [`Self::enter_as_scanner`]. With `may_spill`, the process can write to the writable files that it receives.
    pub fn enter_to_scan(&self, yara_x: bool, may_spill: bool) -> Result<(), Error> {
        self.restrict(if yara_x { Mode::ScanWithYaraX } else { Mode::Scan }, may_spill)
    }

    /// Sandboxes this process. Call this before reading any input, while the process is single-threaded.
    pub(crate) fn enter(&self, mode: Mode) -> Result<(), Error> {
        self.restrict(mode, false)
    }

    fn restrict(&self, mode: Mode, may_spill: bool) -> Result<(), Error> {
        let failed = |what| move |source| Error::Limit { what, source };
        rustix::thread::set_no_new_privs(true).map_err(failed("no_new_privs"))?;
        for (what, resource, limit) in [
            ("the core dump limit", Resource::Core, 0),
            ("the file size limit", Resource::Fsize, if may_spill { MAX_SPILL_BYTES } else { 0 }),
            ("the open files limit", Resource::Nofile, MAX_OPEN_FILES),
            // Limit data instead of address space, so that large mapped files do not count. The kernel can reclaim
            // their pages.
            ("the memory limit", Resource::Data, self.memory_limit_bytes),
        ] {
            // An inherited limit can be lowered but not raised.
            let limit = getrlimit(resource).maximum.map_or(limit, |inherited| inherited.min(limit));
            setrlimit(resource, Rlimit { current: Some(limit), maximum: Some(limit) }).map_err(failed(what))?;
        }
        forbid_paths_and_ports()?;
        let filter = syscall_filter(mode, may_spill)?;
        match mode {
            Mode::Scan => seccompiler::apply_filter(&filter)?,
            Mode::ScanWithYaraX => {
                // The thread inherits the Landlock domain, and must exist before the filter forbids `clone`.
                engine::start_yara_x_timer();
                seccompiler::apply_filter_all_threads(&filter)?;
            }
            Mode::Compile => {
                seccompiler::apply_filter(&deny_clone3_filter()?)?;
                seccompiler::apply_filter(&filter)?;
            }
        }
        Ok(())
    }
}

/// Makes the kernel kill this process when the thread that spawned it exits.
pub fn die_with_parent() -> Result<(), Error> {
    let failed = |source| Error::Limit { what: "the parent-death signal", source };
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL)).map_err(failed)
}

/// Denies access to all paths and ports with Landlock.
///
/// Kernels before 5.13 lack Landlock, and some are built without it. The seccomp filter also prevents opening paths and
/// sockets, so on those kernels the scanner prints a notice and continues.
fn forbid_paths_and_ports() -> Result<(), Error> {
    let status = Ruleset::default()
        .handle_access(AccessFs::from_all(ABI::V5))?
        .handle_access(AccessNet::from_all(ABI::V5))?
        .scope(Scope::from_all(ABI::V6))?
        .create()?
        .restrict_self()?;
    if status.ruleset == RulesetStatus::NotEnforced {
        eprintln!("{}", notices::NO_LANDLOCK);
    }
    Ok(())
}

const PROT_EXEC: u64 = 4;
const CLONE_THREAD: u64 = 0x1_0000;
const F_GETFD: u64 = 1;
const F_GETFL: u64 = 3;

/// Builds a filter that fails `clone3` with `ENOSYS`, so that glibc falls back to `clone`.
///
/// `clone3` passes its flags in memory, where seccomp cannot inspect them.
fn deny_clone3_filter() -> Result<BpfProgram, seccompiler::BackendError> {
    let enosys = 38;
    let rules = [(numbers::CLONE3, Vec::new())].into();
    let architecture = std::env::consts::ARCH.try_into()?;
    SeccompFilter::new(rules, SeccompAction::Allow, SeccompAction::Errno(enosys), architecture)?.try_into()
}

/// Builds the seccomp filter for the calling process.
///
/// The filter rejects `newfstatat` and `statx`, because they could be used to probe paths. Both calls accept a path
/// even with `AT_EMPTY_PATH`. seccomp cannot check that the path is empty, and Landlock does not restrict these calls.
///
/// Sandboxed code must use `rustix::fs::fstat`, because `File::metadata` and the `fstat` of some glibc versions make
/// the rejected calls.
fn syscall_filter(mode: Mode, may_spill: bool) -> Result<BpfProgram, seccompiler::BackendError> {
    let masked_eq = |argument, mask, value| {
        SeccompCondition::new(argument, SeccompCmpArgLen::Dword, SeccompCmpOp::MaskedEq(mask), value)
            .and_then(|condition| SeccompRule::new(vec![condition]))
    };
    let mut rules: std::collections::BTreeMap<i64, Vec<SeccompRule>> =
        numbers::ALWAYS_ALLOWED.iter().map(|number| (*number, Vec::new())).collect();
    // Both engines interpret conditions, so they never need new executable memory.
    rules.insert(numbers::MMAP, vec![masked_eq(2, PROT_EXEC, 0)?]);
    rules.insert(numbers::MPROTECT, vec![masked_eq(2, PROT_EXEC, 0)?]);
    // Other commands can make the kernel send signals, or affect other processes that share the descriptor.
    rules.insert(numbers::FCNTL, vec![masked_eq(1, u64::MAX, F_GETFD)?, masked_eq(1, u64::MAX, F_GETFL)?]);
    if may_spill {
        rules.insert(numbers::FTRUNCATE, Vec::new());
    }
    // A new thread makes these calls as it starts. YARA-X's timer thread may not have run yet.
    if mode != Mode::Scan {
        rules.extend(numbers::THREADS.iter().map(|number| (*number, Vec::new())));
    }
    if mode == Mode::Compile {
        rules.insert(numbers::CLONE3, Vec::new()); // see `deny_clone3_filter`
        rules.insert(numbers::CLONE, vec![masked_eq(0, CLONE_THREAD, CLONE_THREAD)?]);
    }
    // `abort` needs `tgkill`. Allow only this PID, because the worker and other scanners run as the same user.
    rules.insert(numbers::TGKILL, vec![masked_eq(0, u64::MAX, std::process::id().into())?]);
    let eperm = 1;
    let architecture = std::env::consts::ARCH.try_into()?;
    SeccompFilter::new(rules, SeccompAction::Errno(eperm), SeccompAction::Allow, architecture)?.try_into()
}

/// System call numbers from the kernel's tables. No crate in the workspace exposes them.
#[cfg(target_arch = "x86_64")]
mod numbers {
    pub(super) const MMAP: i64 = 9;
    pub(super) const MPROTECT: i64 = 10;
    pub(super) const TGKILL: i64 = 234;
    pub(super) const FCNTL: i64 = 72;
    pub(super) const FTRUNCATE: i64 = 77;
    pub(super) const CLONE: i64 = 56;
    pub(super) const CLONE3: i64 = 435;
    pub(super) const THREADS: &[i64] =
        &[204 /* sched_getaffinity */, 273 /* set_robust_list */, 334 /* rseq */];
    #[rustfmt::skip]
    pub(super) const ALWAYS_ALLOWED: &[i64] = &[
        0 /* read */, 1 /* write */, 3 /* close */, 5 /* fstat */, 7 /* poll */, 8 /* lseek */, 11 /* munmap */,
        12 /* brk */, 13 /* rt_sigaction */, 14 /* rt_sigprocmask */, 15 /* rt_sigreturn */, 17 /* pread64 */,
        19 /* readv */, 20 /* writev */, 24 /* sched_yield */, 25 /* mremap */, 28 /* madvise */,
        35 /* nanosleep */, 39 /* getpid */, 44 /* sendto */, 45 /* recvfrom */, 46 /* sendmsg */, 138 /* fstatfs */, 47 /* recvmsg */,
        60 /* exit */, 96 /* gettimeofday */, 131 /* sigaltstack */, 186 /* gettid */, 202 /* futex */,
        219 /* restart_syscall */, 228 /* clock_gettime */, 229 /* clock_getres */, 230 /* clock_nanosleep */,
        231 /* exit_group */, 271 /* ppoll */, 318 /* getrandom */,
    ];
}

#[cfg(target_arch = "aarch64")]
mod numbers {
    pub(super) const MMAP: i64 = 222;
    pub(super) const MPROTECT: i64 = 226;
    pub(super) const TGKILL: i64 = 131;
    pub(super) const FCNTL: i64 = 25;
    pub(super) const FTRUNCATE: i64 = 46;
    pub(super) const CLONE: i64 = 220;
    pub(super) const CLONE3: i64 = 435;
    pub(super) const THREADS: &[i64] =
        &[123 /* sched_getaffinity */, 99 /* set_robust_list */, 293 /* rseq */];
    #[rustfmt::skip]
    pub(super) const ALWAYS_ALLOWED: &[i64] = &[
        63 /* read */, 64 /* write */, 57 /* close */, 80 /* fstat */, 73 /* ppoll */, 62 /* lseek */, 215 /* munmap */,
        214 /* brk */, 134 /* rt_sigaction */, 135 /* rt_sigprocmask */, 139 /* rt_sigreturn */, 67 /* pread64 */,
        65 /* readv */, 66 /* writev */, 124 /* sched_yield */, 216 /* mremap */, 233 /* madvise */,
        101 /* nanosleep */, 172 /* getpid */, 206 /* sendto */, 207 /* recvfrom */, 211 /* sendmsg */, 44 /* fstatfs */, 212 /* recvmsg */,
        93 /* exit */, 169 /* gettimeofday */, 132 /* sigaltstack */, 178 /* gettid */, 98 /* futex */,
        128 /* restart_syscall */, 113 /* clock_gettime */, 114 /* clock_getres */, 115 /* clock_nanosleep */,
        94 /* exit_group */, 278 /* getrandom */,
    ];
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Interprets the BPF program as the kernel would. Supports only the instructions that the filter uses.
    fn is_allowed(filter: &BpfProgram, number: i64, arguments: [u32; 6]) -> bool {
        let architecture = if cfg!(target_arch = "x86_64") { 0xc000_003e } else { 0xc000_00b7 };
        let mut call = vec![u32::try_from(number).unwrap(), architecture, 0, 0];
        call.extend(arguments.into_iter().flat_map(|argument| [argument, 0]));
        let (mut pc, mut value) = (0, 0);
        loop {
            let instruction = &filter[pc];
            let (operand, jump) = (instruction.k, [instruction.jf, instruction.jt]);
            pc += 1;
            match instruction.code {
                0x20 => value = call[operand as usize / 4],
                0x54 => value &= operand,
                0x05 => pc += operand as usize,
                0x15 => pc += usize::from(jump[usize::from(value == operand)]),
                0x06 => return operand == 0x7fff_0000,
                other => panic!("{other:#x} is an unsupported instruction"),
            }
        }
    }

    #[test]
    fn scanner_can_signal_only_itself() {
        let filter = syscall_filter(Mode::Scan, true).unwrap();
        let own = std::process::id();
        let kill = |process| is_allowed(&filter, numbers::TGKILL, [process, process, 6, 0, 0, 0]);
        assert!(kill(own));
        assert!(![1, own - 1, own + 1].into_iter().any(kill));
    }

    #[test]
    fn only_a_process_with_a_spill_can_truncate() {
        for may_spill in [false, true] {
            let filter = syscall_filter(Mode::Scan, may_spill).unwrap();
            assert_eq!(is_allowed(&filter, numbers::FTRUNCATE, [0; 6]), may_spill);
        }
    }

    #[test]
    fn fcntl_allows_only_reading_flags() {
        let filter = syscall_filter(Mode::Scan, true).unwrap();
        let commands = (0..2048).filter(|command| is_allowed(&filter, numbers::FCNTL, [3, *command, 0, 0, 0, 0]));
        assert_eq!(commands.collect::<Vec<_>>(), [1, 3], "F_GETFD and F_GETFL");
    }

    #[test]
    fn compiler_can_start_threads_but_not_processes() {
        let clone =
            |mode, flags| is_allowed(&syscall_filter(mode, true).unwrap(), numbers::CLONE, [flags, 0, 0, 0, 0, 0]);
        let (thread, process) = (0x003d_0f00, 0x0120_0011);
        assert!(clone(Mode::Compile, thread) && !clone(Mode::Compile, process));
        for mode in [Mode::Scan, Mode::ScanWithYaraX] {
            assert!(!clone(mode, thread) && !clone(mode, process), "{mode:?}");
        }
        assert!(!is_allowed(&deny_clone3_filter().unwrap(), numbers::CLONE3, [0; 6]));
    }

    #[test]
    fn memory_does_not_become_executable() {
        for mode in [Mode::Scan, Mode::ScanWithYaraX, Mode::Compile] {
            let filter = syscall_filter(mode, true).unwrap();
            let protect = |protection| is_allowed(&filter, numbers::MPROTECT, [0, 4096, protection, 0, 0, 0]);
            assert!(protect(3) && !protect(7), "{mode:?}");
        }
    }
}
