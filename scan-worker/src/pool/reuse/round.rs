//! Gives cached results to the files whose SHA-256 is stored, without reading them.
//!
//! A job scans in rounds. In each, it claims the contents that have no result and scans one file of each. Their other
//! copies, and the files whose content another job has claimed, wait for the next round.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use corpus::Opener;
use tokio_util::sync::CancellationToken;
use types::{FileOrdinal, Lock as _};

use super::{
    Reuse, context,
    result::{CachedResult, FileContext, Matcher},
};
use crate::{origin::Origin, pool::SegmentFiles, stall};

/// Number of rounds in which copies wait. The second replaces the files that had changed or were stolen in the first.
const DEFERRING_ROUNDS: u32 = 2;
/// Maximum wait for other jobs per round, so that their slow files do not keep scanners idle.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// A job's announcement that its current round scans some contents.
#[derive(Debug, Default)]
pub(super) struct Claim {
    ended: CancellationToken,
    /// Whether the job has the memory for its scan. Until then, it may itself wait for a job that has some.
    has_memory: AtomicBool,
}

impl Claim {
    pub(super) fn has_ended(&self) -> bool {
        self.ended.is_cancelled()
    }
}

/// A file with the result of an identical one.
#[derive(Debug)]
pub struct ReusedFile {
    pub(in crate::pool) file: FileOrdinal,
    pub(in crate::pool) result: Arc<CachedResult>,
}

/// The plan for one round. Dropping it ends its claim.
#[derive(Debug, Default)]
pub struct Round {
    pub to_scan: BTreeSet<FileOrdinal>,
    pub reused: Vec<ReusedFile>,
    deferred: BTreeSet<FileOrdinal>,
    claim: Arc<Claim>,
    /// The claims on the contents of `deferred`.
    awaited: Vec<Arc<Claim>>,
}

impl Round {
    /// Plans the round with this `number`, counted from 0. It blocks if [`Self::uses_cache`].
    pub fn plan(files: &SegmentFiles, mut pending: BTreeSet<FileOrdinal>, number: u32) -> Self {
        let mut round = Self::default();
        if let Some(reuse) = files.reuse.as_deref().filter(|reuse| reuse.is_trusted()) {
            let mut directory = match &files.source {
                Origin::Directory(source) => Some(source.opener()),
                Origin::Bucket(_) | Origin::Uploaded(_) => None,
            };
            pending.retain(|file| !round.take(reuse, files, *file, directory.as_mut(), number < DEFERRING_ROUNDS));
        }
        round.to_scan = pending;
        round
    }

    /// Returns whether any of the files may be left unread.
    pub fn uses_cache(files: &SegmentFiles) -> bool {
        files.reuse.as_ref().is_some_and(|reuse| !reuse.stored.is_empty())
    }

    /// Gives `file` a result or defers it. Returns `false` if this round must scan it.
    fn take(
        &mut self,
        reuse: &Reuse,
        files: &SegmentFiles,
        file: FileOrdinal,
        directory: Option<&mut Opener<'_>>,
        may_defer: bool,
    ) -> bool {
        let Some(key) = reuse.stored_key(files, file) else { return false };
        let path = files.path(file);
        // Without results, the lock is held until the claim, so that no other job can finish the scan in between.
        let mut cache = reuse.cache.locked();
        let results = cache.visit(key, reuse.scope, &path);
        if !results.is_empty() {
            drop(cache);
            let Some(copy) = context_if_unchanged(files, file, path, directory) else { return false };
            let matcher = Matcher::new(&reuse.program, &copy);
            if let Some(result) = results.into_iter().find(|result| matcher.accepts(result)) {
                let is_reused = result.per_copy_units.is_empty() && !reuse.cache.locked().is_check_due();
                self.reused.extend(is_reused.then_some(ReusedFile { file, result }));
                return is_reused;
            }
            cache = reuse.cache.locked();
        }
        let Some(claim) = cache.claim(key, &self.claim).filter(|_| may_defer) else { return false };
        if !self.awaited.iter().any(|awaited| Arc::ptr_eq(awaited, &claim)) {
            self.awaited.push(claim);
        }
        self.deferred.insert(file);
        true
    }

    /// Returns whether no file waits for a later round.
    pub fn is_last(&self) -> bool {
        self.deferred.is_empty()
    }

    /// Records that the round's scan no longer waits for memory.
    pub fn start(&self) {
        self.claim.has_memory.store(true, Ordering::Relaxed);
    }

    /// Ends the round's claim, waits for those of other jobs, and returns the files for the next round.
    ///
    /// A live job does not wait, because the other job may belong to a retrohunt.
    pub async fn finish(mut self, is_live: bool, holds_memory: bool) -> BTreeSet<FileOrdinal> {
        self.claim.ended.cancel();
        self.awaited.retain(|claim| !is_live && (!holds_memory || claim.has_memory.load(Ordering::Relaxed)));
        let deadline = tokio::time::Instant::now() + MAX_WAIT;
        for claim in &self.awaited {
            let _ = tokio::time::timeout_at(deadline, claim.ended.cancelled()).await;
        }
        std::mem::take(&mut self.deferred)
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        self.claim.ended.cancel();
    }
}

/// Returns the context of a file that still has its stored hash.
///
/// A local file must have the listed inode, size and times. Its change time also covers its permissions. An object's
/// entry stands for the version that was hashed, and a listing finds any later one.
fn context_if_unchanged(
    files: &SegmentFiles,
    file: FileOrdinal,
    path: Vec<u8>,
    directory: Option<&mut Opener<'_>>,
) -> Option<FileContext> {
    match files.source {
        Origin::Directory(_) => {
            let entry = &files.manifest.files[file.0 as usize];
            if stall::is_hung(entry) {
                return None;
            }
            let directory = directory?;
            files.set_accessed(Some(file));
            let status = directory.status(entry);
            files.set_accessed(None);
            let status = status?;
            (files.ctimes.as_ref()?.get(file)? == status.ctime_ns).then(|| context(files, file, path, status.owner))
        }
        Origin::Bucket(_) => Some(context(files, file, path, None)),
        Origin::Uploaded(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn job_waits_for_a_claim_unless_it_is_live_or_may_block_the_claimant() {
        let other = Round::default();
        let claim = Arc::clone(&other.claim);
        let waits = || {
            [(false, false), (false, true), (true, false)].map(|(is_live, holds_memory)| {
                let mut round = Round::default();
                round.awaited.push(Arc::clone(&claim));
                round.finish(is_live, holds_memory).now_or_never().is_none()
            })
        };
        assert_eq!(waits(), [true, false, false]);
        other.start();
        assert_eq!(waits(), [true, true, false]);
        drop(other);
        assert_eq!(waits(), [false; 3]);
    }
}
