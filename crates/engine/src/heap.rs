//! Tunes glibc's allocator for loading and compiling rules.

use rustix::process::{Resource, getrlimit};

/// Size of the heap that [`reserve_heap`] prepares. Analyzing 10,000 rules takes about this much.
const RESERVED_BYTES: i32 = 128 << 20;
/// glibc's largest threshold above which a block gets a mapping of its own.
const MAX_HEAP_BLOCK_BYTES: i32 = 32 << 20;
/// glibc's default for the amount by which the heap grows beyond a request.
const DEFAULT_PADDING_BYTES: i32 = 128 << 10;

/// Reserves address space for the main thread's heap, and requests huge pages for it. Page faults otherwise take a
/// third of the time to load rules.
///
/// The process keeps up to 256 MiB of freed memory afterwards, so this suits commands but not servers. Every step is
/// only a hint.
#[expect(unsafe_code, reason = "calls a C library")]
pub fn reserve_heap() {
    // Under a limit, the reservation would leave less room for mapped files and for the stacks of threads.
    if [Resource::As, Resource::Data].into_iter().any(|resource| getrlimit(resource).current.is_some()) {
        return keep_freed_memory();
    }
    // SAFETY: the calls change no memory in use, and `sbrk(0)` only returns the end of the heap.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MAX_HEAP_BLOCK_BYTES);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * RESERVED_BYTES);
        libc::mallopt(libc::M_TOP_PAD, RESERVED_BYTES);
        let start = libc::sbrk(0);
        libc::free(std::hint::black_box(libc::malloc(1 << 20)));
        libc::mallopt(libc::M_TOP_PAD, DEFAULT_PADDING_BYTES);
        libc::madvise(start, libc::sbrk(0).addr().saturating_sub(start.addr()), libc::MADV_HUGEPAGE);
    }
}

/// Speeds up repeated compilation by making glibc keep freed memory.
///
/// Each compiler allocates and frees megabytes. If that memory goes back to the kernel, zeroing it for reuse takes 10
/// times as long as compiling a small source.
///
/// This function relies on a glibc heuristic: after a mapped block of up to 32 MiB is freed, glibc keeps up to twice
/// that much free memory (the trim threshold). Allocating and freeing an unused block triggers it with only 2 system
/// calls.
pub fn keep_freed_memory() {
    // The block must stay below 32 MiB after glibc adds a header and rounds up to a page, which can have 64 KiB.
    const LARGEST_BLOCK: usize = (32 << 20) - (128 << 10);
    let mut block = Vec::<u8>::new();
    // If the allocation fails, continue without the optimisation.
    let _ = block.try_reserve_exact(LARGEST_BLOCK);
    drop(std::hint::black_box(block));
}
