//! Hashes an oversized container on a thread of the parent process, while the scanner unpacks it.
//!
//! Hashing parses nothing, so it needs no sandbox. The file is read, because truncating a mapped file kills the process.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
};

use engine::ReadBuffer;
use tracing::warn;
use types::ContentHashes;

use crate::{
    one_pass::{CHUNK_BYTES, OnePass},
    wire::{HashPolicy, ScanOutcome},
};

/// The computation of one container's hashes. Dropping it stops and joins the thread.
#[derive(Debug)]
pub(super) struct ContainerHash {
    hash: HashPolicy,
    all_hashes: HashPolicy,
    shared: Arc<Shared>,
    /// `None` if the thread failed to start, or was joined.
    thread: Option<JoinHandle<io::Result<ContentHashes>>>,
}

#[derive(Debug, Default)]
struct Shared {
    offset: AtomicU64,
    is_cancelled: AtomicBool,
}

impl ContainerHash {
    /// Starts on the hashes that a match would need. Returns `None` if there are none.
    pub(super) fn start(file: &Arc<File>, size: u64, hash: HashPolicy, all_hashes: HashPolicy) -> Option<Self> {
        let all = all_hashes.applies(true);
        if !all && !hash.applies(true) {
            return None;
        }
        let shared = Arc::new(Shared::default());
        let (file, state) = (Arc::clone(file), Arc::clone(&shared));
        let spawned =
            thread::Builder::new().name("container-hash".to_owned()).spawn(move || state.hash(&file, size, all));
        let thread = spawned.inspect_err(|error| warn!(%error, "failed to start hashing a container")).ok();
        Some(Self { hash, all_hashes, shared, thread })
    }

    /// Returns the number of bytes hashed so far.
    pub(super) fn offset(&self) -> u64 {
        self.shared.offset.load(Relaxed)
    }

    /// Returns whether [`Self::add_to`] would block.
    pub(super) fn delays(&self, outcome: &ScanOutcome) -> bool {
        matches!(outcome, ScanOutcome::Scanned { hits, .. } if self.is_requested(!hits.is_empty()))
            && self.thread.as_ref().is_some_and(|thread| !thread.is_finished())
    }

    /// Adds the requested hashes to `outcome`. The file is unreadable if they cannot be computed.
    pub(super) fn add_to(mut self, outcome: &mut ScanOutcome) {
        let ScanOutcome::Scanned { hashes, hits, .. } = &mut *outcome else { return };
        let is_matched = !hits.is_empty();
        if !self.is_requested(is_matched) {
            return;
        }
        match self.join() {
            Some(all) if self.all_hashes.applies(is_matched) => *hashes = Some(all),
            Some(all) => *hashes = Some(ContentHashes::new(all.sha256)),
            None => *outcome = ScanOutcome::Unreadable,
        }
    }

    fn is_requested(&self, is_matched: bool) -> bool {
        self.hash.applies(is_matched) || self.all_hashes.applies(is_matched)
    }

    fn join(&mut self) -> Option<ContentHashes> {
        self.thread.take()?.join().ok()?.ok()
    }
}

impl Drop for ContainerHash {
    fn drop(&mut self) {
        self.shared.is_cancelled.store(true, Relaxed);
        self.join();
    }
}

impl Shared {
    fn hash(&self, file: &File, size: u64, all: bool) -> io::Result<ContentHashes> {
        let mut pass = OnePass::new(all);
        let mut buffer = ReadBuffer::default();
        for offset in (0..size).step_by(CHUNK_BYTES) {
            if self.is_cancelled.load(Relaxed) {
                return Err(io::ErrorKind::Interrupted.into());
            }
            let chunk = buffer.first(usize::try_from(size - offset).unwrap_or(usize::MAX).min(CHUNK_BYTES));
            file.read_exact_at(chunk, offset)?;
            pass.update(chunk);
            self.offset.store(offset + chunk.len() as u64, Relaxed);
        }
        Ok(pass.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_span_chunks_and_fail_for_a_truncated_file() {
        let (file, content) = (Arc::new(tempfile::tempfile().unwrap()), b"abc".repeat(CHUNK_BYTES / 2));
        file.write_all_at(&content, 0).unwrap();
        let hash = |size: usize| {
            ContainerHash::start(&file, size as u64, HashPolicy::Never, HashPolicy::Always).unwrap().join()
        };
        assert_eq!(hash(content.len()), Some(OnePass::hash(&content, true, &|| ())));
        assert_eq!(hash(content.len() + 1), None);
    }

    #[test]
    fn failed_scan_cancels_hashing() {
        let endless = Arc::new(File::open("/dev/zero").unwrap());
        let hash = ContainerHash::start(&endless, 1 << 60, HashPolicy::Always, HashPolicy::Never).unwrap();
        assert!(!hash.delays(&ScanOutcome::TimedOut));
        hash.add_to(&mut ScanOutcome::TimedOut);
        assert_eq!(Arc::strong_count(&endless), 1);
    }
}
