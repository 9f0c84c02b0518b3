//! A scanned file that is read again for its hashes.
//!
//! The file may have changed since its scan. Its hashes count only if the bytes that were hashed have the fingerprint
//! of those that were scanned.

use std::{io, os::unix::fs::FileExt as _, sync::Arc, time::Duration};

use hashing::{BLOCK_BYTES, Lanes, Partial};
use scanner::{
    one_pass::content_hashes,
    wire::{FINGERPRINT_CHUNK_BYTES, Fingerprint, Fingerprinter, ScanOutcome},
};
use tokio::time::Instant;
use types::CorpusId;

use crate::{
    origin::Origin,
    pool::{Task, reuse::SizeClaim, scanners::InFlight},
};

/// Time after which a small file is overdue.
const MIN_WAIT: Duration = Duration::from_secs(2);
/// A larger file gets more time, as if its lane advanced at this rate. A busy one is about 3 times as fast.
const MIN_LANE_BYTES_PER_SECOND: u64 = 64 << 20;
/// Time after which any file is overdue. Its likely copies wait for twice as long.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// Returns the time after which a file of this size is overdue.
pub(super) fn allowed_wait(size: u64) -> Duration {
    (MIN_WAIT + Duration::from_secs(size / MIN_LANE_BYTES_PER_SECOND)).min(MAX_WAIT)
}

/// A file with its scan's result, and the progress of its hashes.
#[derive(Debug)]
pub(in crate::pool) struct Unhashed(Box<State>);

#[derive(Debug)]
struct State {
    context: InFlight,
    outcome: ScanOutcome,
    corpus: CorpusId,
    scanned: Fingerprint,
    scanned_at: Instant,
    claim: Option<SizeClaim>,
    /// The number of bytes that were read, including `chunk`.
    offset: u64,
    /// Never larger than [`FINGERPRINT_CHUNK_BYTES`]. Empty until the first read.
    chunk: Vec<u8>,
    /// The number of bytes of `chunk` that were hashed.
    hashed: usize,
    partial: Partial,
    fingerprinter: Fingerprinter,
    error: Option<io::Error>,
}

/// The error for a file that no longer has the content that was scanned.
#[derive(Debug)]
pub(in crate::pool) struct Changed;

impl Unhashed {
    /// Returns whether a scanner has left out a file's hashes, as it was allowed to.
    pub(in crate::pool) fn is_deferred(context: &InFlight, outcome: &ScanOutcome) -> bool {
        context.defers_hashes && matches!(outcome, ScanOutcome::Scanned { hashes: None, cacheable: Some(_), .. })
    }

    /// # Panics
    ///
    /// Panics unless [`Self::is_deferred`] accepts the arguments.
    pub(in crate::pool) fn new(context: InFlight, outcome: ScanOutcome) -> Self {
        let ScanOutcome::Scanned { cacheable: Some(cacheable), .. } = &outcome else {
            panic!("a deferred file has a fingerprint");
        };
        let reuse = context.task.files.reuse.as_ref().expect("only a job that caches results defers hashes");
        context.task.add_unhashed(&outcome);
        Self(Box::new(State {
            corpus: reuse.corpus,
            scanned: cacheable.fingerprint,
            scanned_at: Instant::now(),
            claim: None,
            offset: 0,
            chunk: Vec::new(),
            hashed: 0,
            partial: Partial::default(),
            fingerprinter: reuse.key.fingerprinter(),
            error: None,
            context,
            outcome,
        }))
    }

    pub(super) fn task(&self) -> &Arc<Task> {
        &self.0.context.task
    }

    pub(super) fn corpus(&self) -> CorpusId {
        self.0.corpus
    }

    /// Returns whether the file should no longer wait for others to fill the lanes. Later scans may add none.
    pub(super) fn is_overdue(&self) -> bool {
        self.0.scanned_at.elapsed() >= allowed_wait(self.size())
    }

    pub(super) fn is_download(&self) -> bool {
        matches!(self.task().files.source, Origin::Bucket(_))
    }

    /// Returns the number of bytes that have yet to be hashed.
    pub(super) fn remaining_bytes(&self) -> u64 {
        self.size() - self.0.offset + (self.0.chunk.len() - self.0.hashed) as u64
    }

    fn size(&self) -> u64 {
        self.task().files.size(self.0.context.file)
    }

    /// Keeps the file's likely copies in their queues until its result is cached, which needs its SHA-256.
    ///
    /// An object does not wait, because it would occupy the buffer.
    pub(super) fn hold_back_copies(&mut self) {
        if self.0.offset == 0 && self.0.claim.is_none() && !self.is_download() {
            self.0.claim = self.task().files.reuse.as_ref().and_then(|reuse| reuse.claim_size(self.size()));
        }
    }

    /// Returns whether the bytes that were read include a whole block that was not hashed yet.
    pub(super) fn has_blocks(&self) -> bool {
        self.0.error.is_none() && self.0.chunk.len() - self.0.hashed >= BLOCK_BYTES
    }

    /// Returns the hashes so far, and the bytes that follow. Pass the number of bytes used to [`Self::consume`].
    pub(super) fn lane(&mut self) -> (&mut Partial, &[u8]) {
        (&mut self.0.partial, &self.0.chunk[self.0.hashed..])
    }

    pub(super) fn consume(&mut self, bytes: usize) {
        self.0.hashed += bytes;
    }

    /// Reads the next chunk, unless the file has ended. Call this only if the file has no blocks left. It blocks.
    pub(super) fn read(&mut self) {
        let unread = usize::try_from(self.size() - self.0.offset).unwrap_or(usize::MAX);
        if unread == 0 || self.0.error.is_some() {
            return;
        }
        let State { context, offset, chunk, hashed, fingerprinter, error, .. } = &mut *self.0;
        // Only the last chunk ends with an incomplete block, so no byte is lost here.
        chunk.resize(unread.min(FINGERPRINT_CHUNK_BYTES), 0);
        context.task.files.set_accessed(Some(context.file));
        *error = context.open.file.read_exact_at(chunk, *offset).err();
        context.task.files.set_accessed(None);
        fingerprinter.update(chunk);
        *offset += chunk.len() as u64;
        *hashed = 0;
    }

    /// Passes the file's context and its complete result to `record`. Call this once a read has left no blocks.
    pub(super) fn finish(self, lanes: Lanes, record: impl FnOnce(InFlight, Result<ScanOutcome, Changed>)) {
        let State { context, mut outcome, scanned, claim, chunk, hashed, partial, fingerprinter, error, .. } = *self.0;
        context.task.remove_unhashed(&outcome);
        let result = match error {
            Some(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(Changed),
            Some(_) => Ok(ScanOutcome::Unreadable),
            None if fingerprinter.finish() != scanned => Err(Changed),
            None => {
                if let ScanOutcome::Scanned { hashes, .. } = &mut outcome {
                    *hashes = Some(content_hashes(lanes.finish(partial, &chunk[hashed..])));
                }
                Ok(outcome)
            }
        };
        record(context, result);
        // The copies can now find the result in the cache.
        drop(claim);
    }
}
