//! Distinguishes a hung file from hung storage, by reading another file of the segment while the first does not answer.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    ffi::OsStr,
    fs::{self, File},
    io,
    os::unix::{
        ffi::OsStrExt as _,
        fs::{FileExt as _, MetadataExt as _},
    },
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use corpus::{FileEntry, Manifest, Source};
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use tokio::time::{Instant, timeout};
use tracing::warn;
use types::{FileOrdinal, Lock as _};

use super::{Activity, Call};
use crate::origin::{Bucket, Origin};

/// Maximum number of files that one probe tries.
const MAX_PROBED_FILES: usize = 4;

/// A file of a segment that a job is reading.
#[derive(Clone, Debug)]
pub(super) struct Access {
    pub(super) origin: Origin,
    pub(super) manifest: Arc<Manifest>,
    pub(super) file: FileOrdinal,
}

/// A test of the storage on which some accesses wait.
#[derive(Debug)]
pub(super) struct Probe {
    suspects: Vec<Access>,
    has_answer: Arc<AtomicBool>,
}

/// A buffer with the alignment that `O_DIRECT` requires.
#[repr(align(4096))]
struct Page([u8; 4096]);

impl Access {
    pub(super) fn entry(&self) -> &FileEntry {
        &self.manifest.files[self.file.0 as usize]
    }

    /// Returns other files of the segment to read. Those in the same directory come first, because they share its
    /// mount. Among them the most distant come first, because neighbors often fail together.
    fn files_to_probe(&self, silent_keys: &BTreeSet<Vec<u8>>) -> Vec<FileEntry> {
        let own = self.entry();
        let mut files: Vec<_> = self.manifest.files.iter().enumerate().collect();
        files.retain(|(_, entry)| entry.size > 0 && entry.key != own.key && !silent_keys.contains(&entry.key));
        files.sort_by_key(|(position, entry)| {
            (parent_key(entry) != parent_key(own), Reverse(position.abs_diff(self.file.0 as usize)))
        });
        files.into_iter().take(MAX_PROBED_FILES).map(|(_, entry)| entry.clone()).collect()
    }
}

impl Probe {
    /// Starts reading a file that is not among `silent_keys`. An answer counts only within `limit`, because a later one
    /// may mark the end of an outage.
    pub(super) fn start(
        job: &Activity,
        suspects: Vec<Access>,
        silent_keys: &BTreeSet<Vec<u8>>,
        limit: Duration,
    ) -> Self {
        let probe = Self { suspects, has_answer: Arc::default() };
        if let Some(suspect) = probe.suspects.first() {
            let files = suspect.files_to_probe(silent_keys);
            match &suspect.origin {
                Origin::Directory(source) => probe.read_directory(job, source, suspect.entry(), files, limit),
                Origin::Bucket(bucket) => probe.read_bucket(bucket, files, limit),
                Origin::Uploaded(_) => {}
            }
        }
        probe
    }

    /// Returns the files that were waiting when the storage answered the probe.
    pub(super) fn hung_files(&self) -> impl Iterator<Item = &Access> {
        let has_answer = self.has_answer.load(Relaxed);
        self.suspects.iter().filter(move |_| has_answer)
    }

    fn read_bucket(&self, bucket: &Bucket, files: Vec<FileEntry>, limit: Duration) {
        for entry in files {
            let reader = bucket.clone();
            let has_answer = Arc::clone(&self.has_answer);
            bucket.runtime.spawn(async move {
                if matches!(timeout(limit, Box::pin(reader.returns_content(&entry))).await, Ok(true)) {
                    has_answer.store(true, Relaxed);
                }
            });
        }
    }

    fn read_directory(
        &self,
        job: &Activity,
        source: &Source,
        suspect: &FileEntry,
        files: Vec<FileEntry>,
        limit: Duration,
    ) {
        let source = source.clone();
        let suspect = suspect.clone();
        let has_answer = Arc::clone(&self.has_answer);
        let shared = job.clone();
        let started = Instant::now();
        let read = move || {
            // The thread counts toward the corpus's limits, but cannot stall the job.
            let activity = shared.0.watchdog.side_activity();
            let location = shared.0.location.locked().clone();
            *activity.0.location.locked() = location;
            let _entered = Call::start(&activity).enter();
            let is_read = files.iter().any(|entry| matches!(read_beside(&source, entry, &suspect), Ok(true)));
            has_answer.store(is_read && started.elapsed() <= limit, Relaxed);
            shared.0.is_probing.store(false, Relaxed);
        };
        job.0.is_probing.store(true, Relaxed);
        if let Err(error) = thread::Builder::new().name("probe".to_owned()).spawn(read) {
            warn!(%error, "failed to start a thread that probes a directory");
        }
    }
}

/// Opens, reads and closes `entry`. Returns `false` if it cannot be opened, or is on another mount than `suspect`.
fn read_beside(source: &Source, entry: &FileEntry, suspect: &FileEntry) -> io::Result<bool> {
    let Ok((file, metadata)) = source.opener().open_file(entry, u64::MAX) else { return Ok(false) };
    if parent_key(entry) != parent_key(suspect) {
        let path = PathBuf::from(OsStr::from_bytes(&source.path_of(suspect)));
        if fs::metadata(path.parent().unwrap_or(Path::new("/")))?.dev() != metadata.dev() {
            return Ok(false);
        }
    }
    read_uncached(&file)?;
    Ok(true)
}

/// Reads the first page from the storage itself, because the page cache also answers for a dead mount.
fn read_uncached(file: &File) -> io::Result<usize> {
    let _ = fcntl_setfl(file, fcntl_getfl(file)? | OFlags::DIRECT); // a few local file systems lack the flag
    let mut page = Page([0; 4096]);
    file.read_at(&mut page.0, 0)
}

fn parent_key(entry: &FileEntry) -> &[u8] {
    &entry.key[..entry.key.iter().rposition(|byte| *byte == b'/').unwrap_or(0)]
}
