//! Counts the requests and bytes that a cloud provider bills for.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// The object requests sent, including retries, and the content bytes received. Clones share the same totals.
#[derive(Clone, Debug, Default)]
pub struct Usage(Arc<Totals>);

#[derive(Debug, Default)]
struct Totals {
    requests: AtomicU64,
    bytes: AtomicU64,
    recent_requests: AtomicU64,
    recent_bytes: AtomicU64,
}

impl Usage {
    pub fn requests(&self) -> u64 {
        self.0.requests.load(Relaxed)
    }

    pub fn bytes(&self) -> u64 {
        self.0.bytes.load(Relaxed)
    }

    /// Adds what another process has downloaded for the same job.
    pub fn add(&self, requests: u64, bytes: u64) {
        self.0.requests.fetch_add(requests, Relaxed);
        self.0.bytes.fetch_add(bytes, Relaxed);
    }

    /// Returns the requests and bytes of this process's downloads since the last call.
    pub fn take_recent(&self) -> (u64, u64) {
        (self.0.recent_requests.swap(0, Relaxed), self.0.recent_bytes.swap(0, Relaxed))
    }

    pub(crate) fn record(&self, requests: u64, bytes: u64) {
        self.add(requests, bytes);
        self.0.recent_requests.fetch_add(requests, Relaxed);
        self.0.recent_bytes.fetch_add(bytes, Relaxed);
    }
}
