//! Makes glibc's allocator return freed memory to the operating system.
//!
//! Work runs on many threads, and each of their arenas would otherwise stay as large as it ever was.

#[cfg(feature = "task")]
pub(crate) use self::trimming::{note_freed, start_trimming};

#[cfg(target_env = "gnu")]
mod glibc {
    use std::ffi::c_int;

    pub(super) const M_TRIM_THRESHOLD: c_int = -1;
    pub(super) const M_MMAP_THRESHOLD: c_int = -3;

    #[expect(unsafe_code, reason = "declares functions of the C library")]
    unsafe extern "C" {
        // Both lock the allocator, and take no pointers.
        pub(super) safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
        pub(super) safe fn malloc_trim(pad: usize) -> c_int;
    }
}

/// Limits the free memory at the end of each arena to 1 MiB. Call this before starting threads.
///
/// By default, glibc raises that limit to twice the largest freed block, up to 64 MiB, and [`trim`] does not release
/// that memory. A fixed limit also stops it from adjusting the size at which it maps a block, so that is set too.
pub fn configure() {
    #[cfg(target_env = "gnu")]
    {
        glibc::mallopt(glibc::M_TRIM_THRESHOLD, 1 << 20);
        glibc::mallopt(glibc::M_MMAP_THRESHOLD, 4 << 20);
    }
}

/// Releases the free pages within all arenas. Blocks the calling thread.
pub fn trim() {
    #[cfg(target_env = "gnu")]
    glibc::malloc_trim(0);
}

#[cfg(feature = "task")]
mod trimming {
    use std::{
        sync::{
            OnceLock,
            atomic::{AtomicUsize, Ordering},
        },
        thread::{self, Thread},
        time::Duration,
    };

    /// Amount of freed memory that justifies a pass over the arenas.
    const MIN_FREED_BYTES: usize = 32 << 20;
    const MIN_INTERVAL: Duration = Duration::from_millis(500);

    static FREED_BYTES: AtomicUsize = AtomicUsize::new(0);
    static THREAD: OnceLock<Option<Thread>> = OnceLock::new();

    /// Starts the thread that trims. It has normal priority, because it holds the allocator's locks.
    pub(crate) fn start_trimming() {
        THREAD.get_or_init(|| {
            let spawned = thread::Builder::new().name("heap".to_owned()).spawn(run);
            let spawned = spawned.inspect_err(|error| tracing::warn!(%error, "failed to start the heap's thread"));
            Some(spawned.ok()?.thread().clone())
        });
    }

    /// Reports that about `bytes` have been freed.
    pub(crate) fn note_freed(bytes: usize) {
        if let Some(Some(thread)) = THREAD.get()
            && FREED_BYTES.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes) >= MIN_FREED_BYTES
        {
            thread.unpark();
        }
    }

    fn run() {
        loop {
            thread::park();
            // A charge may also be released just before its memory.
            thread::sleep(MIN_INTERVAL);
            FREED_BYTES.store(0, Ordering::Relaxed);
            super::trim();
        }
    }
}

#[cfg(all(test, target_env = "gnu"))]
mod tests {
    use std::{env, fs::File, hint::black_box, os::unix::fs::FileExt as _, process::Command};

    use super::*;

    /// Uses a new process, because the allocations of other tests can keep an arena from shrinking.
    #[test]
    fn memory_that_a_thread_has_freed_is_released() {
        let mut child = Command::new(env::current_exe().unwrap());
        let output = child.args(["--ignored", "child_process_frees_memory"]).output().unwrap();
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && report.contains(" 1 passed"), "{output:?}");
    }

    #[test]
    #[ignore = "started by another test"]
    fn child_process_frees_memory() {
        configure();
        let getconf = Command::new("getconf").arg("PAGESIZE").output().unwrap();
        let page_bytes: u64 = String::from_utf8_lossy(&getconf.stdout).trim().parse().unwrap();
        let pagemap = File::open("/proc/self/pagemap").unwrap();
        let is_resident = |address: usize| {
            let mut entry = [0; 8];
            pagemap.read_exact_at(&mut entry, address as u64 / page_bytes * 8).unwrap();
            u64::from_le_bytes(entry) >> 63 == 1
        };
        let allocate = || {
            drop(black_box(vec![1_u8; 16 << 20])); // would raise the default limit
            let blocks: Vec<_> = (0..128).map(|_| black_box(vec![1_u8; 64 << 10])).collect();
            let address = blocks[127][32 << 10..].as_ptr().addr();
            let before = is_resident(address);
            drop(blocks);
            (before, is_resident(address))
        };
        assert_eq!(std::thread::scope(|scope| scope.spawn(allocate).join().unwrap()), (true, false));
    }
}
