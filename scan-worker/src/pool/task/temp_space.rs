//! Gives scans their part of the temporary directory, and repeats those whose nested containers lacked space.
//!
//! | scan | if a nested container does not fit |
//! |---|---|
//! | While another file has all the space or waits for it, a scan gets none | It is repeated once it can have a share |
//! | A scan usually shares the space with others | It is repeated alone |
//! | Alone | The file has the problem `temporary_space` |
//!
//! The result of a scan that is repeated is discarded. Its file waits in the queue like one that is being downloaded, and
//! holds neither space nor a scanner. Files that need no space are therefore never delayed.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use download::{AllSpace, TempSpace};
use scanner::wire::{ScanOutcome, Unpack};
use tokio::{runtime::Handle, time::timeout};
use types::{ArchiveProblem, FileOrdinal, Lock as _};

use super::Task;

/// Maximum time that a scan outside a hunt waits for space, because its caller has a deadline. It then uses what is free.
const MAX_WAIT_OUTSIDE_HUNTS: Duration = Duration::from_mins(1);

/// The worker's temporary directory, and the runtime on which files wait for it.
#[derive(Clone, Debug)]
pub struct TempAccess {
    pub space: TempSpace,
    pub runtime: Handle,
}

/// The space that a file waits for before it is scanned again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::pool) enum SpaceRetry {
    Shared,
    Alone,
}

/// Any of the guards that [`TempSpace`] returns.
type Guard = Box<dyn Debug + Send>;
/// A guard that the files of a batch share, and that their task can release early.
type SharedGuard = Mutex<Option<Guard>>;

/// The space that a queued file has obtained.
#[derive(Debug, Default)]
pub(super) struct Claim {
    guard: Option<Guard>,
    is_last_attempt: bool,
}

impl Claim {
    pub(super) fn hold(&mut self, guard: impl Debug + Send + 'static) {
        self.guard = Some(Box::new(guard));
    }
}

/// The right of one scan to unpack nested containers. Drop it after the scan, and after closing the file.
#[derive(Clone, Debug, Default)]
pub(in crate::pool) struct FileSpace {
    _guard: Option<Arc<SharedGuard>>,
    /// The retry that follows a lack of space. `None` if the result is final.
    next: Option<SpaceRetry>,
}

impl FileSpace {
    /// Returns the settings for the scan, which allow no temporary file if another scan needs all the space.
    pub(in crate::pool) fn restrict(&self, unpack: Unpack) -> Unpack {
        if self.next == Some(SpaceRetry::Shared) { Unpack { min_free_bytes: u64::MAX, ..unpack } } else { unpack }
    }

    /// Returns the retry that must replace the scan's `outcome`, if any.
    pub(in crate::pool) fn retry_after(&self, outcome: &ScanOutcome) -> Option<SpaceRetry> {
        let ScanOutcome::Scanned { unpacked: Some(unpacked), .. } = outcome else { return None };
        let lacks_space = unpacked.report.problems.iter().any(|part| part.problem == ArchiveProblem::TemporarySpace);
        if lacks_space { self.next } else { None }
    }
}

/// The space for the files of a batch.
#[derive(Debug)]
pub(in crate::pool) struct BatchSpace {
    claimed: BTreeMap<FileOrdinal, FileSpace>,
    others: FileSpace,
}

impl BatchSpace {
    pub(in crate::pool) fn of(&self, file: FileOrdinal) -> FileSpace {
        self.claimed.get(&file).unwrap_or(&self.others).clone()
    }
}

/// The space that a task's batches hold.
#[derive(Debug, Default)]
pub(super) struct HeldSpace(Vec<Weak<SharedGuard>>);

impl HeldSpace {
    /// Returns the space for a batch. Its files without a claim share the directory, if that is possible now.
    pub(super) fn grant(&mut self, access: Option<&TempAccess>, claims: Vec<(FileOrdinal, Claim)>) -> BatchSpace {
        self.0.retain(|guard| guard.strong_count() > 0);
        let others = match access.map(|access| access.space.try_share()) {
            Some(Some(share)) => self.track(Some(Box::new(share)), Some(SpaceRetry::Alone)),
            Some(None) => self.track(None, Some(SpaceRetry::Shared)),
            None => FileSpace::default(),
        };
        let mut claimed = BTreeMap::new();
        for (file, Claim { guard, is_last_attempt }) in claims {
            if is_last_attempt || access.is_none() {
                claimed.insert(file, self.track(guard, None));
            } else if guard.is_some() {
                claimed.insert(file, self.track(guard, Some(SpaceRetry::Alone)));
            }
        }
        BatchSpace { claimed, others }
    }

    fn track(&mut self, guard: Option<Guard>, next: Option<SpaceRetry>) -> FileSpace {
        let guard = guard.map(|guard| Arc::new(Mutex::new(Some(guard))));
        self.0.extend(guard.as_ref().map(Arc::downgrade));
        FileSpace { _guard: guard, next }
    }

    /// Releases the space of all batches, even if their scanner threads are blocked forever.
    pub(super) fn release(&mut self) {
        for guard in self.0.drain(..).filter_map(|guard| guard.upgrade()) {
            guard.locked().take();
        }
    }
}

impl Task {
    /// Requeues a file whose scan lacked temporary space. Its [`FileSpace`] must be dropped too.
    pub(in crate::pool) fn retry_with_space(&self, pass: usize, file: FileOrdinal, retry: SpaceRetry) {
        // An oversized download takes a share itself, and waiting for a second one could deadlock.
        let retry = if self.is_oversized_object(file) { SpaceRetry::Alone } else { retry };
        self.state.locked().downloads.require_space(file, retry, self.files.manifest.files.len());
        self.requeue(pass, vec![file]);
    }

    /// Waits for the space of a retry. Also returns the whole directory if that was granted; the claim must then hold it.
    pub(super) async fn claim_space(&self, retry: Option<SpaceRetry>) -> (Claim, Option<AllSpace>) {
        let mut claim = Claim::default();
        let (Some(retry), Some(TempAccess { space, .. })) = (retry, &self.files.temp_access) else {
            return (claim, None);
        };
        let limit = if self.owner.job.is_some() { Duration::MAX } else { MAX_WAIT_OUTSIDE_HUNTS };
        if retry == SpaceRetry::Alone {
            claim.is_last_attempt = true;
            return (claim, timeout(limit, space.reserve_all()).await.ok());
        }
        match timeout(limit, space.share()).await {
            Ok(share) => claim.hold(share),
            Err(_) => claim.is_last_attempt = true,
        }
        (claim, None)
    }
}
