//! Hashes scanned files several at a time, in the vector lanes of the CPU.
//!
//! ```text
//!  scanner ── result without hashes ──► Backlog ──► Turn: read, fingerprint and hash ── result ──► Task
//!                                          ▲                      │
//!                                          └── unfinished files ──┘
//! ```
//!
//! One scanner's batches have too few files of similar sizes to fill the lanes, so the backlog collects the files of
//! all scanners and jobs. A scanner thread takes a turn at them only while its scanner is idle, so hashing needs no
//! extra core. Hashing parses nothing, and needs no sandbox.

mod file;
mod turn;

pub(super) use file::{Changed, Unhashed};
pub(super) use turn::Turn;

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, thread};

use download::Buffer;
use hashing::{LANES, Lanes};
use tracing::warn;
use types::{CorpusId, Lock as _};

use super::{Queue, QueueState, Task};
use crate::stall::Call;

/// Maximum number of bytes that a turn hashes in one lane. That takes about 40 ms, like a batch of scans.
const TURN_BYTES: u64 = 4 << 20;

/// The scanned files that wait for their hashes.
///
/// Its corpus's scans pause once it can fill the lanes. It therefore holds at most [`LANES`] files for each corpus, and
/// one pipeline of batches for each scanner.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// `None` if the scanners compute all hashes themselves.
    pub(super) lanes: Option<Lanes>,
    files: Vec<Unhashed>,
}

/// The decision to hash a corpus's files before scanning more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Due {
    corpus: CorpusId,
    /// The turn ends when it has fewer files than this.
    min_files: usize,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// Takes the longest files of a corpus, so that short ones fill the other lanes while those advance.
    pub(super) fn take_turn(&mut self, due: Due) -> Option<Turn> {
        let lanes = self.lanes?;
        let is_wanted = |file: &mut Unhashed| file.corpus() == due.corpus && file.task().may_start();
        let mut files: Vec<_> = self.files.extract_if(.., is_wanted).collect();
        if files.is_empty() {
            return None;
        }
        files.sort_by_key(|file| Reverse(file.remaining_bytes()));
        let mut work = 0;
        let is_full = |file: &Unhashed| {
            work += file.remaining_bytes().min(TURN_BYTES);
            work >= LANES as u64 * TURN_BYTES
        };
        // Too few files for the lanes are hashed one by one, so other threads may as well take the rest.
        let last = if files.len() < lanes.break_even() { Some(0) } else { files.iter().position(is_full) };
        if let Some(last) = last {
            self.files.extend(files.drain(last + 1..));
        }
        Some(Turn::new(lanes, files, due.min_files))
    }

    /// Returns the corpus of a file that has waited too long.
    pub(super) fn overdue(&self) -> Option<Due> {
        let file = self.files.iter().find(|file| file.is_overdue() && file.task().may_start())?;
        Some(Due { corpus: file.corpus(), min_files: 1 })
    }

    /// Removes the files of the tasks that `is_ended` accepts.
    ///
    /// Closing a file can hang, so each task's files are closed on a thread of their own. It cannot be joined.
    pub(super) fn discard(&mut self, is_ended: impl Fn(&Task) -> bool) {
        while let Some(task) = self.files.iter().map(Unhashed::task).find(|task| is_ended(task)).cloned() {
            let files: Vec<_> = self.files.extract_if(.., |file| Arc::ptr_eq(file.task(), &task)).collect();
            let close = move || {
                let call = task.directory_activity().map(Call::start);
                for file in files {
                    drop(file);
                    if let Some(call) = &call {
                        call.heartbeat().beat();
                    }
                }
            };
            if let Err(error) = thread::Builder::new().name("close-files".to_owned()).spawn(close) {
                warn!(%error, "failed to start a thread for closing files");
            }
        }
    }
}

impl QueueState {
    /// Returns the corpus whose files are to be hashed now, if any.
    ///
    /// Fewer files than lanes wait for more, unless the corpus has none ready to scan, they overfill the `buffer`, or
    /// they are overdue.
    pub(super) fn due_hashes(&self, buffer: &Buffer) -> Option<Due> {
        let startable = || self.unhashed.files.iter().filter(|file| file.task().may_start());
        let mut counts = BTreeMap::<CorpusId, usize>::new();
        for file in startable() {
            *counts.entry(file.corpus()).or_default() += 1;
        }
        // Unfinished files return to the end of the backlog, so corpora take turns.
        for file in startable() {
            let corpus = file.corpus();
            let Some(count) = counts.remove(&corpus) else { continue };
            let group = self.turns.group_of(file.task());
            let has_more = self.tasks.iter().any(|task| self.turns.group_of(task) == group && task.has_ready_files());
            if !has_more || (file.is_download() && buffer.is_overdrawn()) {
                return Some(Due { corpus, min_files: 1 });
            }
            if count >= LANES {
                return Some(Due { corpus, min_files: LANES });
            }
        }
        self.unhashed.overdue()
    }
}

impl Queue {
    /// Returns whether the pool uses lanes, and a file of `task` could share them with another.
    pub(super) fn has_lanes_for(&self, task: &Task) -> bool {
        let state = self.state.locked();
        let group = state.turns.group_of(task);
        let corpus_tasks = state.tasks.iter().filter(|other| state.turns.group_of(other) == group).count();
        state.unhashed.lanes.is_some() && (task.files.manifest.files.len() > 1 || corpus_tasks > 1)
    }

    /// Adds files to the backlog. They still count as in flight in their tasks.
    pub(super) fn add_unhashed(&self, mut files: Vec<Unhashed>) {
        if files.is_empty() {
            return;
        }
        let mut state = self.state.locked();
        // Under this lock, a file cannot become unready while a batch is being taken.
        files.iter_mut().for_each(Unhashed::hold_back_copies);
        state.unhashed.files.extend(files);
        let is_stopping = state.stopping;
        state.unhashed.discard(|task| is_stopping || task.is_done());
        drop(state);
        self.ready.notify_all();
    }
}

#[cfg(test)]
mod tests;
