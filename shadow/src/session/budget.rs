//! Limits the memory that all sessions together use for queued requests and for unsent values from the candidate.
//!
//! The limit is shared and large because many clients write a whole pipeline before they read any reply. A small limit
//! for each connection would deadlock them.

use std::sync::atomic::{AtomicUsize, Ordering};

/// Memory use in bytes above which comparisons are dropped, and reads from the candidate are no longer batched.
const SOFT_LIMIT: usize = 64 << 20;

/// Memory use in bytes above which clients that already have queued requests must wait. This allows about 900,000
/// queued `GET` requests of about 300 bytes each.
const MAX_BYTES: usize = 256 << 20;

#[derive(Debug, Default)]
pub(super) struct Budget {
    used: AtomicUsize,
}

/// Bytes that count against a [`Budget`] until this value is dropped.
#[derive(Debug)]
pub(super) struct Reservation<'a> {
    budget: &'a Budget,
    bytes: usize,
}

impl Budget {
    /// Reserves `bytes`, even beyond the limit. Callers check the limit before they read more requests.
    pub(super) fn reserve(&self, bytes: usize) -> Reservation<'_> {
        self.used.fetch_add(bytes, Ordering::Relaxed);
        Reservation { budget: self, bytes }
    }

    pub(super) fn is_low(&self) -> bool {
        self.used.load(Ordering::Relaxed) >= SOFT_LIMIT
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.used.load(Ordering::Relaxed) >= MAX_BYTES
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
