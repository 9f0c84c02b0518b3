//! Decides which problems are consequences of a shared cause, in the same way for every interface.
//!
//! A failure's own error goes first. Work that has stalled without an error is attributed to a current outage, unless
//! it had stalled before that began. Workers report errors as text, so this module also has the phrases that mark them.

use types::Mount;

use crate::v1::{BackgroundJob, Cause, CauseKind, Corpus, Stall, StallPhase, StalledWork};

/// The name of the background job that probes the cluster's storage.
pub const STORAGE_PROBE_JOB: &str = "storage_probe";
/// The start of a worker's error if the cluster's own storage is silent.
pub const STORAGE_SILENT: &str = "the cluster's storage does not answer";
/// A part of a worker's error if a corpus's bucket can be listed, but all reads fail.
pub const NO_OBJECT: &str = "the bucket returns none of the objects that were tried";
/// Follows the path in a worker's error if a directory seems to be unmounted.
pub const SEEMS_UNMOUNTED: &str = " is empty and does not seem to be the directory that held the listed files";

/// The problems of a gate that another problem can cause.
pub mod gate {
    pub const LISTING_FAILED: &str = "the last listing failed";
    pub const JOB_FAILING: &str = "the background job verdicts is failing";
    pub const NO_WORKER: &str = "no worker has been connected for more than 1 minute";
    pub const OVERDUE: &str = "files have been pending for more than 5 minutes";
}

/// Time without progress after which the leader reports a stall.
const STALL_AFTER_MS: u64 = 60_000;
/// Time by which a failure must precede the last successful probe to be independent. The two run concurrently.
const PROBE_OVERLAP_MS: u64 = 2_000;

const CORPUS_PHRASES: [&str; 6] = [
    "failed to read the corpus",
    "failed to open the corpus",
    "failed to access the corpus",
    "failed to compare files",
    "no answer for ",
    " does not answer, and ",
];
/// A part of the errors of backups.
const BACKUP_LOCATION: &str = "the backup location";
/// Apart from backups, Dragnet writes only to the cluster's storage.
const WRITE_PHRASES: [&str; 2] = ["failed to write object ", "failed to remove object "];
const READ_PHRASES: [&str; 5] = [
    "failed to read object ",
    "failed to list objects ",
    " from the object storage: ",
    "failed to open object storage",
    "lacks this cluster's marker",
];
/// The failures of background jobs that only an outage attributes to the storage.
const VAGUE_PHRASES: [&str; 4] = ["running for more than", "timed out", "storage", "object"];
/// The errors of a bucket that concern all of its prefixes. Only a failed connection keeps the words of the request.
const BUCKET_PHRASES: [&str; 8] =
    ["no answer for ", NO_OBJECT, "Error performing ", ": 429 ", ": 500 ", ": 502 ", ": 503 ", ": 504 "];
const NO_SPACE_PHRASES: [&str; 2] = ["No space left on device", "(os error 122)"];

impl Cause {
    fn new(kind: CauseKind, name: &str) -> Self {
        Self { kind: kind.into(), name: name.to_owned() }
    }
}

/// The results of a member's probes of the cluster's storage.
#[derive(Clone, Copy, Debug, Default)]
pub struct StorageProbe {
    is_failing: bool,
    last_success_ms: u64,
}

impl StorageProbe {
    /// Reads the results from the health of a member's `jobs`.
    pub fn from_jobs(jobs: &[BackgroundJob]) -> Self {
        match jobs.iter().find(|job| job.name == STORAGE_PROBE_JOB) {
            Some(job) => Self { is_failing: job.error.is_some(), last_success_ms: job.last_success_ms },
            None => Self::default(),
        }
    }

    /// Returns whether a probe has succeeded since a problem appeared at `since_ms`.
    fn has_passed_since(self, since_ms: u64) -> bool {
        since_ms.saturating_add(PROBE_OVERLAP_MS) < self.last_success_ms
    }

    /// Returns whether the current outage can have caused a problem that appeared at `since_ms`.
    fn explains(self, since_ms: u64) -> bool {
        self.is_failing && !self.has_passed_since(since_ms)
    }

    /// Returns the cause of a [storage error](is_storage_error) whose problem appeared at `since_ms`.
    fn cause_of(self, error: &str, since_ms: u64) -> Option<Cause> {
        let kind = if contains_any(error, &NO_SPACE_PHRASES) {
            CauseKind::DiskFull
        } else if self.explains(since_ms) {
            CauseKind::StorageUnavailable
        } else if self.is_failing && !contains_any(error, &WRITE_PHRASES) {
            // The outage has only replaced the error of an older problem.
            return None;
        } else {
            CauseKind::StorageFailing
        };
        Some(Cause::new(kind, ""))
    }
}

/// Returns whether `error` describes a failed request to the cluster's own storage.
pub fn is_storage_error(error: &str) -> bool {
    if error.starts_with(STORAGE_SILENT) {
        return true;
    }
    !contains_any(error, &CORPUS_PHRASES) && (contains_any(error, &WRITE_PHRASES) || contains_any(error, &READ_PHRASES))
}

/// Sets the causes of one member's failing `jobs`. Call this before their errors are hidden from the caller.
pub fn attribute_jobs(jobs: &mut [BackgroundJob]) {
    let probe = StorageProbe::from_jobs(jobs);
    for job in jobs {
        job.cause = cause_of_job(job, probe);
    }
}

fn cause_of_job(job: &BackgroundJob, probe: StorageProbe) -> Option<Cause> {
    let error = job.error.as_deref()?;
    let since_ms = job.failing_since_ms;
    if job.name == STORAGE_PROBE_JOB {
        return Some(Cause::new(CauseKind::StorageUnavailable, ""));
    }
    // Backups may be elsewhere, so only an outage or a full disk can explain their errors.
    if error.contains(BACKUP_LOCATION) && !probe.explains(since_ms) && !contains_any(error, &NO_SPACE_PHRASES) {
        return None;
    }
    if contains_any(error, &NO_SPACE_PHRASES) || contains_any(error, &WRITE_PHRASES) {
        return probe.cause_of(error, since_ms);
    }
    // The probe only reads. If it has succeeded since, a failed read concerns one object.
    if probe.has_passed_since(since_ms) {
        return None;
    }
    if is_storage_error(error) || (probe.is_failing && contains_any(error, &VAGUE_PHRASES)) {
        return probe.cause_of(error, since_ms);
    }
    None
}

/// Sets the causes of a corpus's failed listing, its stalls and its gate's problems. `probe` is the leader's.
pub fn attribute_corpus(corpus: &mut Corpus, probe: StorageProbe, now_ms: u64) {
    let listing = corpus.stalls.iter().find(|stall| stall.work() == StalledWork::Listing);
    let listing_since_ms = listing.map_or(now_ms, |stall| appeared_at_ms(stall, now_ms));
    corpus.listing_cause = match corpus.listing_error.as_str() {
        "" => None,
        error if is_storage_error(error) => probe.cause_of(error, listing_since_ms),
        error => Some(corpus_access(&corpus.url, error)),
    };
    let context = Context { corpus, probe, listing_since_ms, now_ms };
    let causes: Vec<_> = corpus.stalls.iter().map(|stall| context.cause_of_stall(stall)).collect();
    for (stall, cause) in corpus.stalls.iter_mut().zip(causes) {
        stall.cause = cause;
    }
    corpus.gate_cause = cause_of_gate(corpus, probe);
}

/// Returns the cause of a corpus's failed look-ups and delayed checks, while one of its datasets is unavailable.
pub fn unavailable_dataset(corpus: &Corpus) -> Option<Cause> {
    let note = corpus.dataset_notes.iter().find(|note| note.passing)?;
    Some(Cause::new(CauseKind::DatasetUnavailable, &note.dataset))
}

/// The facts that decide the causes of a corpus's stalls.
struct Context<'c> {
    corpus: &'c Corpus,
    probe: StorageProbe,
    listing_since_ms: u64,
    now_ms: u64,
}

impl Context<'_> {
    fn cause_of_stall(&self, stall: &Stall) -> Option<Cause> {
        let since_ms = appeared_at_ms(stall, self.now_ms);
        if stall.work() == StalledWork::Listing && !self.corpus.listing_error.is_empty() {
            return self.corpus.listing_cause.clone();
        }
        if !stall.error.is_empty() {
            return self.cause_of_error(&stall.error, since_ms);
        }
        let is_waiting_scan = stall.work() == StalledWork::Scan && stall.phase() == StallPhase::Waiting;
        if stall.phase() == StallPhase::Queued {
            None
        } else if stall.phase() == StallPhase::NoWorkers {
            Some(Cause::new(CauseKind::NoWorkers, ""))
        } else if is_waiting_scan && let Some(dataset) = unavailable_dataset(self.corpus) {
            Some(dataset)
        } else if self.probe.explains(since_ms) {
            Some(Cause::new(CauseKind::StorageUnavailable, ""))
        } else if since_ms.saturating_add(STALL_AFTER_MS) >= self.listing_since_ms {
            self.corpus.listing_cause.clone()
        } else {
            None
        }
    }

    fn cause_of_error(&self, error: &str, since_ms: u64) -> Option<Cause> {
        if is_storage_error(error) {
            return self.probe.cause_of(error, since_ms);
        }
        if !contains_any(error, &CORPUS_PHRASES) {
            return None;
        }
        let own = corpus_access(&self.corpus.url, error);
        match &self.corpus.listing_cause {
            // The listing's error may name the mount although this one does not.
            Some(listing) if listing.kind() == CauseKind::CorpusAccess && own.name.is_empty() => Some(listing.clone()),
            Some(_) | None => Some(own),
        }
    }
}

/// Returns the cause of the gate's first problem, unless one of its problems has no known cause.
fn cause_of_gate(corpus: &Corpus, probe: StorageProbe) -> Option<Cause> {
    let outage = if probe.is_failing { Some(Cause::new(CauseKind::StorageUnavailable, "")) } else { None };
    let of_scan = corpus.stalls.iter().find(|stall| stall.work() == StalledWork::Scan).map(|stall| stall.cause.clone());
    let cause_of = |problem: &String| match problem.as_str() {
        gate::LISTING_FAILED => corpus.listing_cause.clone(),
        gate::JOB_FAILING => outage.clone(),
        gate::NO_WORKER => Some(Cause::new(CauseKind::NoWorkers, "")),
        gate::OVERDUE => of_scan.clone().unwrap_or_else(|| outage.clone().or_else(|| unavailable_dataset(corpus))),
        _own => None,
    };
    let causes: Option<Vec<_>> = corpus.gate_problems.iter().map(cause_of).collect();
    causes?.into_iter().next()
}

/// Returns the cause of a failure to list or read the corpus at `url`.
fn corpus_access(url: &str, error: &str) -> Cause {
    let name = match (mount_point(error), url.split_once("://")) {
        (Some(mount), _) => format!("mount {mount}"),
        (None, Some((scheme, rest))) if scheme != "file" && contains_any(error, &BUCKET_PHRASES) => {
            format!("bucket {scheme}://{}", rest.split_once('/').map_or(rest, |(bucket, _)| bucket))
        }
        (None, _) => String::new(),
    };
    Cause::new(CauseKind::CorpusAccess, &name)
}

/// Returns the mount point that a worker's error names.
fn mount_point(error: &str) -> Option<&str> {
    let path = match error.split_once(SEEMS_UNMOUNTED) {
        // The failed operation may precede the path.
        Some((start, _)) => &start[start.find('/')?..],
        None => error.rsplit_once(Mount::ADVICE)?.1,
    };
    Some(path.trim_end_matches('/'))
}

/// Returns the time from which a stall was reported.
fn appeared_at_ms(stall: &Stall, now_ms: u64) -> u64 {
    now_ms.saturating_sub(stall.stalled_ms.saturating_sub(STALL_AFTER_MS))
}

fn contains_any(text: &str, phrases: &[&str]) -> bool {
    phrases.iter().any(|phrase| text.contains(phrase))
}

#[cfg(test)]
mod tests;
