//! Detects that the kernel has evicted a mapped page, without a system call per page.
//!
//! Linux counts the file pages that a process has mapped, and unmaps a page before it evicts it. So a mapping whose
//! pages were all mapped stays resident for as long as that count stays the same. An increase also counts as a change,
//! because it could hide an eviction.
#![expect(clippy::disallowed_types, reason = "this crate has no async runtime, and the clock is only a rate limit")]

use std::{
    fs::File,
    os::unix::fs::FileExt as _,
    sync::{
        LazyLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

/// Time in microseconds for which a reading is reused. A reading takes 2 µs, so readings cost at most 2% of a core.
const MAX_AGE_MICROS: u64 = 100;
/// Number of low bits of a stamp that hold the page count. The others count its changes.
const PAGE_BITS: u32 = 36;
const PAGE_MASK: u64 = (1 << PAGE_BITS) - 1;
const MAX_PAGE_BYTES: u64 = 64 << 10;

static WATCH: LazyLock<Option<Watch>> = LazyLock::new(|| {
    let statm = File::open("/proc/self/statm").ok()?;
    Some(Watch { statm, started: Instant::now(), stamp: AtomicU64::new(0), read_at_micros: AtomicU64::new(0) })
});

/// Identifies a period in which the number of mapped file pages did not change. It is never 0.
pub(crate) type Stamp = u64;

struct Watch {
    statm: File,
    started: Instant,
    stamp: AtomicU64,
    read_at_micros: AtomicU64,
}

/// Returns the current stamp, or `None` if the kernel does not report mapped pages.
pub(crate) fn stamp() -> Option<Stamp> {
    let watch = WATCH.as_ref()?;
    watch.read(watch.now_micros())
}

/// Like [`stamp`], but may return a reading from the last 100 µs.
#[inline]
pub(crate) fn recent_stamp() -> Option<Stamp> {
    let watch = WATCH.as_ref()?;
    let now = watch.now_micros();
    match now.saturating_sub(watch.read_at_micros.load(Ordering::Acquire)) < MAX_AGE_MICROS {
        true => Some(watch.stamp.load(Ordering::Relaxed)),
        false => watch.read(now),
    }
}

/// Returns whether the count in `stamp` can include `bytes` of mapped files. Some sandboxes always report 0.
pub(crate) fn covers(stamp: Stamp, bytes: u64) -> bool {
    stamp & PAGE_MASK >= bytes.div_ceil(MAX_PAGE_BYTES)
}

impl Watch {
    fn now_micros(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn read(&self, now_micros: u64) -> Option<Stamp> {
        let mut text = [0; 160];
        let length = self.statm.read_at(&mut text, 0).ok()?;
        // The third field counts resident pages that are backed by files.
        let pages = str::from_utf8(&text[..length]).ok()?.split(' ').nth(2)?.parse().ok()?;
        let (Ok(last) | Err(last)) = self.stamp.try_update(Ordering::Relaxed, Ordering::Relaxed, |last| {
            Some(advance(last, pages)).filter(|&next| next != last)
        });
        self.read_at_micros.store(now_micros, Ordering::Release);
        Some(advance(last, pages)).filter(|&stamp| stamp != 0)
    }
}

/// Returns the stamp that follows `last` when `pages` pages are mapped.
fn advance(last: Stamp, pages: u64) -> Stamp {
    match last & PAGE_MASK == pages {
        true => last,
        false => (last & !PAGE_MASK).wrapping_add(1 << PAGE_BITS) | pages & PAGE_MASK,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamp_does_not_return_with_the_page_count() {
        let first = advance(0, 100);
        assert_eq!(advance(first, 100), first);
        assert_ne!(advance(advance(first, 99), 100), first);
        assert_ne!(advance(first, 101), first);
        assert!(covers(first, 100 * 4096) && !covers(advance(first, 0), 1));
    }
}
