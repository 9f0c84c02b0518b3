//! Fault injection for a member's snapshot directory. The files are real. A simulated full disk or crash interrupts the
//! production code while it saves a snapshot.
//!
//! A saved snapshot is never lost, because saving syncs both the file and its directory. A crash that undoes the rename
//! leaves a complete temporary file. [`Fault::Torn`] at 100% simulates that case.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use types::Lock as _;

use super::tally;
use crate::raft::snapshot::{Faults, SnapshotDir};

const FULL: &str = "a full disk failed a snapshot";
const TORN: &str = "a crash left a temporary snapshot file";
const RENAMED: &str = "a crash came before older snapshots were removed";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The write fails, and the real code cleans up.
    Full,
    /// The process dies after writing this percentage of the temporary file.
    Torn { percent: usize },
    /// The process dies after the rename, before it deletes older snapshots or notifies Raft.
    Renamed,
}

#[derive(Debug, Default)]
struct Inner {
    fault: Option<Fault>,
    /// The path and content of the temporary file that a crash would leave behind. Kept here because the production
    /// code deletes the file on an error, whereas a crashed process could not.
    torn: Option<(PathBuf, Vec<u8>)>,
}

/// A snapshot directory that persists across restarts of its process.
#[derive(Debug)]
pub(super) struct FaultyDir {
    path: PathBuf,
    inner: Mutex<Inner>,
}

impl FaultyDir {
    pub(super) fn new(path: PathBuf) -> Arc<Self> {
        Arc::new(Self { path, inner: Mutex::default() })
    }

    /// Opens the directory for a new process.
    pub(super) fn open(self: Arc<Self>) -> SnapshotDir {
        let snapshots = SnapshotDir::open(self.path.clone()).unwrap();
        snapshots.with_faults(self)
    }

    /// Makes every snapshot fail with `fault` until the next crash. Raft stops at the first failure.
    pub(super) fn fail(&self, fault: Fault) {
        self.inner.locked().fault = Some(fault);
    }

    pub(super) fn crash(&self) {
        let mut inner = self.inner.locked();
        inner.fault = None;
        if let Some((path, bytes)) = inner.torn.take() {
            fs::write(path, bytes).unwrap();
            tally::count(TORN);
        }
    }
}

impl Faults for FaultyDir {
    fn before_rename(&self, temporary: &Path) -> io::Result<()> {
        let fault = self.inner.locked().fault;
        match fault {
            Some(Fault::Full) => {
                tally::count(FULL);
                Err(io::ErrorKind::StorageFull.into())
            }
            Some(Fault::Torn { percent }) => {
                let mut bytes = fs::read(temporary)?;
                bytes.truncate(bytes.len() * percent / 100);
                self.inner.locked().torn = Some((temporary.to_owned(), bytes));
                Err(io::Error::other("the process dies"))
            }
            Some(Fault::Renamed) | None => Ok(()),
        }
    }

    fn after_rename(&self) -> io::Result<()> {
        if self.inner.locked().fault != Some(Fault::Renamed) {
            return Ok(());
        }
        tally::count(RENAMED);
        Err(io::Error::other("the process dies"))
    }
}

#[test]
fn crashes_and_full_disks_interrupt_snapshots() {
    tally::assert_all_occur(&[4, 2], &[FULL, TORN, RENAMED]);
}
