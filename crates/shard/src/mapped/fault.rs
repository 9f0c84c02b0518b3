//! Turns `SIGBUS` from a truncated or unreadable mapped file into an error.
//!
//! The signal handler marks the current thread's [`FaultGuard`], and replaces the page with zeros so that the read can
//! finish. The guard then discards the result, and those of all later reads.

use std::{
    cell::Cell,
    ffi::{c_int, c_void},
    ptr,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering, compiler_fence, fence},
    },
};

use nix::{
    libc,
    sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction},
};
use rustix::mm::{self, MapFlags, ProtFlags};

thread_local! {
    /// The flag of the guard that this thread is running, or null.
    static RUNNING: Cell<*const AtomicBool> = const { Cell::new(ptr::null()) };
}

static HANDLER: OnceLock<Handler> = OnceLock::new();

struct Handler {
    previous: SigAction,
    page_bytes: usize,
}

/// Protects the reads of one set of mapped files.
pub(crate) struct FaultGuard {
    has_faulted: AtomicBool,
}

impl FaultGuard {
    /// Creates a guard. The first call installs the signal handler.
    pub(crate) fn new() -> Self {
        HANDLER.get_or_init(install);
        Self { has_faulted: AtomicBool::new(false) }
    }

    #[inline]
    pub(crate) fn has_faulted(&self) -> bool {
        // Another thread's fault may have replaced a page that this thread has just read.
        fence(Ordering::Acquire);
        self.has_faulted.load(Ordering::Relaxed)
    }

    /// Calls `read`. Returns `None` if it, or any other call on this guard, has touched a page that cannot be read.
    #[inline]
    pub(crate) fn run<R>(&self, read: impl FnOnce() -> R) -> Option<R> {
        if self.has_faulted() {
            return None;
        }
        let outer = Restore(RUNNING.replace(&self.has_faulted));
        compiler_fence(Ordering::SeqCst);
        let result = read();
        compiler_fence(Ordering::SeqCst);
        drop(outer);
        (!self.has_faulted()).then_some(result)
    }
}

/// Restores `RUNNING`, also during a panic.
struct Restore(*const AtomicBool);

impl Drop for Restore {
    #[inline]
    fn drop(&mut self) {
        RUNNING.set(self.0);
    }
}

fn install() -> Handler {
    let action = SigAction::new(SigHandler::SigAction(handle), SaFlags::SA_ONSTACK, SigSet::empty());
    // SAFETY: `handle` uses only atomics, a constant thread-local and system calls.
    let previous = unsafe { sigaction(Signal::SIGBUS, &action) }.expect("SIGBUS can be handled");
    let page_bytes = super::page_bytes();
    Handler { previous, page_bytes }
}

extern "C" fn handle(_signal: c_int, info: *mut libc::siginfo_t, _context: *mut c_void) {
    // While another thread installs the handler, returning repeats the fault.
    let Some(handler) = HANDLER.get() else { return };
    // SAFETY: The kernel passes a valid `siginfo_t`. `RUNNING` points to a guard only while `run` borrows it.
    let (info, flag) = unsafe { (&*info, RUNNING.get().as_ref()) };
    if info.si_code <= 0 {
        return; // sent by a process, so there is no fault to repeat
    }
    if let Some(flag) = flag.filter(|_| info.si_code == libc::BUS_ADRERR) {
        flag.store(true, Ordering::SeqCst);
        // SAFETY: With this code, `si_addr` is the address that could not be read.
        let page = unsafe { info.si_addr() }.map_addr(|address| address & !(handler.page_bytes - 1));
        let flags = MapFlags::PRIVATE | MapFlags::FIXED;
        // SAFETY: The page belongs to a file mapping and has no contents. Unmapping the file also unmaps this page.
        if unsafe { mm::mmap_anonymous(page, handler.page_bytes, ProtFlags::READ, flags) }.is_ok() {
            return;
        }
    }
    // The fault is not ours. It repeats after the return, and reaches the previous handler.
    // SAFETY: The previous action was installed before.
    let _ = unsafe { sigaction(Signal::SIGBUS, &handler.previous) };
}
