//! Converts inotify events into the keys (relative paths) of changed files. The watcher blocks, so it runs on its own
//! thread.

use std::{
    collections::HashMap,
    fs,
    mem::MaybeUninit,
    os::{fd::AsFd as _, unix::fs::MetadataExt as _},
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::inotify::{self, CreateFlags, ReadFlags, Reader},
    io::Errno,
};
use tokio::time::Instant;

use super::{
    Directory, Error,
    backlog::{Backlog, MAX_KEYS},
    sweep::Sweep,
    tree::Tree,
};

/// Interval at which the watcher checks the root directory, the stop flag, and files that may still be open for
/// writing.
const TICK: Duration = Duration::from_millis(250);
/// Time after which a file that has stopped changing is reported, even without a close event.
const QUIET_PERIOD: Duration = Duration::from_millis(500);
/// Time after which a file that keeps changing is reported anyway.
const MAX_DEFERRAL: Duration = Duration::from_secs(10);
/// Time that the sweep may take in each tick: 2% of a core.
const SWEEP_STEP: Duration = Duration::from_millis(5);
const BUFFER_BYTES: usize = 64 << 10;

/// Watches the tree until `stop` is set. Calls `started` once every directory is watched.
pub(super) fn run(
    directory: &Directory,
    backlog: &Backlog,
    stop: &AtomicBool,
    started: impl FnOnce(),
) -> Result<(), Error> {
    let inotify =
        inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).map_err(|errno| Error::Init(errno.into()))?;
    let tree = Tree::new(inotify.as_fd(), directory, stop)?;
    let mut watcher = Watcher { tree, backlog, maybe_open: HashMap::new(), sweep: Sweep::new() };
    // Request a full listing, because changes made before the watches existed caused no events.
    backlog.relist();
    started();
    let mut buffer = vec![MaybeUninit::uninit(); BUFFER_BYTES];
    let mut events = Reader::new(&inotify, &mut buffer);
    let (timeout, mut checked_at) = (Timespec { tv_sec: 0, tv_nsec: TICK.subsec_nanos().into() }, Instant::now());
    while !stop.load(Ordering::Relaxed) {
        match events.next() {
            Ok(event) => watcher.handle(event.wd(), event.events(), event.file_name().map(|name| name.to_bytes()))?,
            Err(Errno::AGAIN | Errno::INTR) => {
                // Ignore errors here. If an error persists, the next read reports it.
                let _ = poll(&mut [PollFd::new(&inotify, PollFlags::IN)], Some(&timeout));
            }
            Err(errno) => return Err(Error::Io(errno.into())),
        }
        if checked_at.elapsed() >= TICK {
            watcher.tree.check_root()?;
            watcher.advance_sweep()?;
            watcher.report_quiet_files();
            checked_at = Instant::now();
        }
    }
    Ok(())
}

struct Watcher<'w> {
    tree: Tree<'w>,
    backlog: &'w Backlog,
    /// Files that are not reported yet, because they may still be open for writing. Each is reported when it is closed,
    /// or else after a quiet period, since `link` and `utimes` cause no close event. The value is the time at which
    /// the file was added.
    maybe_open: HashMap<Vec<u8>, Instant>,
    sweep: Sweep,
}

impl Watcher<'_> {
    fn handle(&mut self, watch: i32, flags: ReadFlags, name: Option<&[u8]>) -> Result<(), Error> {
        if flags.contains(ReadFlags::QUEUE_OVERFLOW) {
            return Err(Error::Overflow);
        }
        if flags.contains(ReadFlags::IGNORED) {
            self.tree.forget(watch);
        }
        let Some(key) = name.and_then(|name| self.tree.key(watch, name)) else { return Ok(()) };
        if flags.contains(ReadFlags::ISDIR) {
            return self.handle_directory([key, vec![b'/']].concat(), flags);
        }
        if flags.intersects(ReadFlags::CREATE | ReadFlags::ATTRIB) {
            defer(&mut self.maybe_open, self.backlog, key);
        } else {
            self.maybe_open.remove(&key);
            self.sweep.record_reported(&self.tree, &key);
            self.backlog.push(key);
        }
        Ok(())
    }

    fn handle_directory(&mut self, prefix: Vec<u8>, flags: ReadFlags) -> Result<(), Error> {
        // A change of permissions may have made the directory readable.
        let is_new = flags.intersects(ReadFlags::CREATE | ReadFlags::MOVED_TO)
            || (flags.contains(ReadFlags::ATTRIB) && !self.tree.contains(&prefix));
        if is_new {
            self.tree.add(prefix, &mut |key| defer(&mut self.maybe_open, self.backlog, key))?;
        } else if flags.contains(ReadFlags::MOVED_FROM) {
            // Only a listing can find the keys that are now gone.
            self.tree.remove(&prefix);
            self.backlog.relist();
        }
        Ok(())
    }

    fn advance_sweep(&mut self) -> Result<(), Error> {
        if self.sweep.advance(&mut self.tree, SWEEP_STEP, &mut |key| defer(&mut self.maybe_open, self.backlog, key))? {
            self.backlog.relist();
        }
        Ok(())
    }

    fn report_quiet_files(&mut self) {
        let is_due = |key: &Vec<u8>, since: &mut Instant| {
            since.elapsed() >= MAX_DEFERRAL || !changed_recently(&self.tree.path(key))
        };
        for (key, _) in self.maybe_open.extract_if(is_due) {
            self.sweep.record_reported(&self.tree, &key);
            self.backlog.push(key);
        }
    }
}

fn defer(maybe_open: &mut HashMap<Vec<u8>, Instant>, backlog: &Backlog, key: Vec<u8>) {
    if maybe_open.len() < MAX_KEYS {
        maybe_open.entry(key).or_insert_with(Instant::now);
    } else {
        backlog.relist();
    }
}

fn changed_recently(path: &Path) -> bool {
    let Ok(metadata) = fs::symlink_metadata(path) else { return false };
    let changed = Duration::from_secs(metadata.ctime().unsigned_abs())
        .saturating_add(Duration::from_nanos(metadata.ctime_nsec().unsigned_abs()));
    // The change time is in the future if a file server's clock is ahead.
    SystemTime::now().duration_since(UNIX_EPOCH).is_ok_and(|now| now.abs_diff(changed) < QUIET_PERIOD)
}
