//! The threads that probe a directory.
//!
//! At most 2 threads look for a file that answers on the suspect's mount, and a dead mount keeps only those. After an
//! answer, up to 3 more read files ever closer to the suspect, which shows whether a whole subdirectory hangs.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    ffi::OsStr,
    fs::{self, File},
    io,
    os::unix::{ffi::OsStrExt as _, fs::FileExt as _},
    path::Path,
    sync::{Arc, Mutex, atomic::Ordering::Relaxed},
    thread,
    time::Duration,
};

use corpus::{FileEntry, Presence, Source};
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use tokio::time::Instant;
use tracing::warn;
use types::Lock as _;

use super::{
    Activity, Call, Phase,
    candidates::{self, SilentKeys, directory_at, nearness, shared_depth},
    mounts::{MountTable, Submounts},
    probe::{Access, MAX_PROBED_FILES},
};

/// Number of files that are sampled in each directory around the suspect, each by its own thread.
const DESCENTS: usize = 3;
/// Maximum number of directories and files that the search outside the segment visits.
const MAX_SEARCH_STEPS: usize = 32;
/// Maximum number of entries that the search takes from one directory.
const MAX_SEARCHED_CHILDREN: usize = 32;

/// The results of a probe so far.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// The greatest [`shared_depth`] of the suspect and a file that has answered. `None` without an answer.
    pub(super) answered_depth: Option<usize>,
    /// The files around the suspect that are being read, by key.
    pending: BTreeMap<Vec<u8>, Call>,
}

/// The state that the threads of one probe share. The job may start another probe once it is dropped.
struct Prober {
    job: Activity,
    source: Source,
    suspect: Access,
    silent: SilentKeys,
    evidence: Arc<Mutex<Evidence>>,
    deadline: Instant,
}

/// A buffer with the alignment that `O_DIRECT` requires.
#[repr(align(4096))]
struct Page([u8; 4096]);

impl Evidence {
    /// Returns the key of the directory around `suspect` that hangs as a whole, if there is one.
    pub(super) fn hung_directory<'k>(&self, suspect: &'k [u8]) -> Option<&'k [u8]> {
        let blocked = self.pending.iter().filter(|(_, call)| call.phase() != Phase::Answering);
        let silent: SilentKeys = blocked.map(|(key, _)| key.clone()).collect();
        candidates::hung_directory(suspect, self.answered_depth?, &silent)
    }
}

/// Starts a probe that avoids the `silent` files, and adds the answers within `limit` to `evidence`.
pub(super) fn start(
    job: &Activity,
    source: &Source,
    suspect: &Access,
    silent: SilentKeys,
    evidence: &Arc<Mutex<Evidence>>,
    limit: Duration,
) {
    job.0.is_probing.store(true, Relaxed);
    let prober = Arc::new(Prober {
        job: job.clone(),
        source: source.clone(),
        suspect: suspect.clone(),
        silent,
        evidence: Arc::clone(evidence),
        deadline: Instant::now() + limit,
    });
    prober.spawn(|prober, _| prober.find_answer());
}

impl Prober {
    fn key(&self) -> &[u8] {
        &self.suspect.entry().key
    }

    /// Runs `work` on a thread that counts toward the limits on stuck threads, but cannot stall the job.
    fn spawn(self: &Arc<Self>, work: impl FnOnce(&Arc<Self>, &Call) + Send + 'static) {
        let prober = Arc::clone(self);
        let run = move || {
            let activity = prober.job.0.watchdog.side_activity();
            let location = prober.job.0.location.locked().clone();
            *activity.0.location.locked() = location;
            let call = Call::start(&activity);
            let _entered = call.enter();
            work(&prober, &call);
        };
        if let Err(error) = thread::Builder::new().name("probe".to_owned()).spawn(run) {
            warn!(%error, "failed to start a thread that probes a directory");
        }
    }

    /// Reads files on the suspect's mount until one answers.
    fn find_answer(self: &Arc<Self>) {
        let Some(submounts) = self.submounts() else { return };
        let mount = submounts.mount_of(self.key());
        let ranked = candidates::ranked(&self.suspect.manifest.files, self.suspect.file.0 as usize, &self.silent);
        let on_mount = ranked.into_iter().filter(|entry| submounts.mount_of(&entry.key) == mount);
        let files: Arc<[FileEntry]> = on_mount.cloned().collect();

        // All of the segment's files may be in the directory that hangs.
        let best_nearness = files.first().map_or(usize::MAX, |entry| nearness(&entry.key, &self.silent));
        if best_nearness > submounts.depth_of(self.key()) {
            let files = Arc::clone(&files);
            self.spawn(move |prober, _| {
                if let Some(entry) = prober.search(&submounts, best_nearness) {
                    prober.read_first(&entry, &files);
                }
            });
        }
        for entry in files.iter().take(MAX_PROBED_FILES) {
            if self.read_first(entry, &files) {
                return;
            }
        }
    }

    fn submounts(&self) -> Option<Submounts> {
        let path = self.source.path_of(self.suspect.entry());
        let root = Path::new(OsStr::from_bytes(path.strip_suffix(self.key())?));
        MountTable::read().below(&fs::canonicalize(root).ok()?)
    }

    /// Returns any file of the corpus on the suspect's mount whose [`nearness`] is below `limit`.
    fn search(&self, submounts: &Submounts, limit: usize) -> Option<FileEntry> {
        let mount = submounts.mount_of(self.key());
        let mut keys = vec![directory_at(self.key(), submounts.depth_of(self.key())).to_vec()];
        let is_directory = |key: &[u8]| key.is_empty() || key.ends_with(b"/");
        for _ in 0..MAX_SEARCH_STEPS {
            let key = keys.pop()?;
            if is_directory(&key) {
                let mut children = self.source.children(&key, MAX_SEARCHED_CHILDREN).ok()?;
                children.retain(|child| {
                    submounts.mount_of(child) == mount
                        && !self.silent.contains(child)
                        && nearness(child, &self.silent) < limit
                });
                keys.extend(children);
                // The last key is visited next.
                keys.sort_by_cached_key(|key| Reverse((nearness(key, &self.silent), is_directory(key))));
            } else if let Some(Presence::Present(file)) = self.source.look_up(&[key], &[]).ok()?.pop()
                && file.entry.size > 0
            {
                return Some(file.entry);
            }
        }
        None
    }

    /// Returns whether `entry` answers. The probe's first answer starts the descents through `files`.
    fn read_first(self: &Arc<Self>, entry: &FileEntry, files: &[FileEntry]) -> bool {
        if !self.read(entry) {
            return false;
        }
        if self.record_answer(entry) {
            let depth = shared_depth(&entry.key, self.key());
            for descent in candidates::descents(files, self.key(), depth, DESCENTS) {
                self.spawn(move |prober, call| prober.descend(&descent, call));
            }
        }
        true
    }

    fn descend(&self, files: &[FileEntry], call: &Call) {
        call.0.follows_answer.store(true, Relaxed);
        for entry in files {
            self.evidence.locked().pending.insert(entry.key.clone(), call.clone());
            if self.read(entry) {
                self.record_answer(entry);
            }
            self.evidence.locked().pending.remove(&entry.key);
        }
    }

    /// Opens, reads and closes `entry`. Returns whether that succeeded before the deadline.
    fn read(&self, entry: &FileEntry) -> bool {
        if Instant::now() > self.deadline {
            return false;
        }
        let is_read = self.source.open_file(entry, u64::MAX).is_ok_and(|file| read_uncached(&file).is_ok());
        is_read && Instant::now() <= self.deadline
    }

    /// Returns whether this is the probe's first answer.
    fn record_answer(&self, entry: &FileEntry) -> bool {
        let mut evidence = self.evidence.locked();
        let before = evidence.answered_depth;
        evidence.answered_depth = before.max(Some(shared_depth(&entry.key, self.key())));
        before.is_none()
    }
}

impl Drop for Prober {
    fn drop(&mut self) {
        self.job.0.is_probing.store(false, Relaxed);
    }
}

/// Reads the first page from the storage itself, because the page cache also answers for a dead mount.
///
/// Fails on a file system without `O_DIRECT`, where no read proves that the storage answers.
fn read_uncached(file: &File) -> io::Result<usize> {
    fcntl_setfl(file, fcntl_getfl(file)? | OFlags::DIRECT)?;
    let mut page = Page([0; 4096]);
    file.read_at(&mut page.0, 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_system_without_direct_reads_gives_no_answer() {
        let file = File::open("/proc/version").unwrap();
        assert!(file.read_at(&mut [0; 1], 0).is_ok());
        assert_eq!(read_uncached(&file).unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
}
