//! Finds changed files for which inotify sends no event, by reading the change time (ctime) of every file in turn.
//!
//! A directory's watch misses writes through a hard link elsewhere, through a memory map and from other machines. It
//! also misses writes to a file that stays open, and volumes that are mounted later.

use std::{
    collections::HashMap,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rustix::fs::{AtFlags, Dir, FileType, Stat, statat};
use tokio::time::Instant;

use super::{
    Error,
    backlog::MAX_KEYS,
    tree::{Revisited, Tree},
};

/// Minimum time between the starts of two passes.
const INTERVAL: Duration = Duration::from_secs(5);
/// Some file systems round times down by up to 2 s.
const TIME_RESOLUTION_NS: i128 = 2_000_000_000;

/// An endless series of passes over a tree, which advances in short steps.
pub(super) struct Sweep {
    /// The key prefixes of the directories that this pass has yet to read.
    pending: Vec<Vec<u8>>,
    current: Option<(Vec<u8>, Dir)>,
    started_at: Instant,
    started_ns: i128,
    /// Files with an earlier change time were handled by the previous pass, or by the listing that starts a watch.
    since_ns: i128,
    /// The change time with which each recently changed file was reported. A file without an entry is reported again,
    /// which costs only a look-up.
    reported: HashMap<Vec<u8>, i128>,
}

impl Sweep {
    pub(super) fn new() -> Self {
        let (started_ns, reported) = (now_ns(), HashMap::new());
        Self { pending: Vec::new(), current: None, started_at: Instant::now(), started_ns, since_ns: 0, reported }
    }

    /// Records that a file is about to be reported, so that the sweep ignores it until it changes again.
    pub(super) fn record_reported(&mut self, tree: &Tree<'_>, key: &[u8]) {
        if self.reported.len() < MAX_KEYS
            && let Ok(stat) = rustix::fs::lstat(tree.path(key))
        {
            self.reported.insert(key.to_vec(), ctime_ns(&stat));
        }
    }

    /// Continues for about `duration`, and passes the keys of changed files to `found`. Returns whether a directory was
    /// replaced, in which case only a listing can find the files that are gone.
    pub(super) fn advance(
        &mut self,
        tree: &mut Tree<'_>,
        duration: Duration,
        found: &mut dyn FnMut(Vec<u8>),
    ) -> Result<bool, Error> {
        if self.current.is_none() && self.pending.is_empty() && self.started_at.elapsed() >= INTERVAL {
            self.start_pass();
        }
        let (deadline, mut is_replaced) = (Instant::now() + duration, false);
        while Instant::now() < deadline {
            if self.current.is_some() {
                self.check_next_entry(found);
                continue;
            }
            let Some(prefix) = self.pending.pop() else { break };
            match tree.revisit(&prefix, found)? {
                Revisited::Same(dir) => self.current = Some((prefix, dir)),
                Revisited::Replaced => is_replaced = true,
                Revisited::Added | Revisited::Skipped => {}
            }
        }
        Ok(is_replaced)
    }

    fn start_pass(&mut self) {
        self.since_ns = std::mem::replace(&mut self.started_ns, now_ns()) - TIME_RESOLUTION_NS;
        self.started_at = Instant::now();
        self.reported.retain(|_, ctime| *ctime >= self.since_ns);
        self.pending.push(Vec::new());
    }

    fn check_next_entry(&mut self, found: &mut dyn FnMut(Vec<u8>)) {
        let Some((prefix, dir)) = &mut self.current else { return };
        let Some(Ok(entry)) = dir.next() else {
            self.current = None;
            return;
        };
        let name = entry.file_name().to_bytes();
        let stat = dir.fd().and_then(|dir| statat(dir, entry.file_name(), AtFlags::SYMLINK_NOFOLLOW));
        let Some(stat) = stat.ok().filter(|_| !matches!(name, b"." | b"..")) else { return };
        let (kind, ctime) = (FileType::from_raw_mode(stat.st_mode), ctime_ns(&stat));
        if kind == FileType::Directory {
            self.pending.push([prefix.as_slice(), name, b"/"].concat());
        // A time in the future, from a file server whose clock is ahead, is left for a later pass.
        } else if kind == FileType::RegularFile && ctime >= self.since_ns && ctime <= now_ns() {
            let key = [prefix.as_slice(), name].concat();
            if self.reported.get(&key) != Some(&ctime) {
                found(key);
            }
        }
    }
}

fn ctime_ns(stat: &Stat) -> i128 {
    i128::from(stat.st_ctime) * 1_000_000_000 + i128::from(stat.st_ctime_nsec)
}

fn now_ns() -> i128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().cast_signed()
}
