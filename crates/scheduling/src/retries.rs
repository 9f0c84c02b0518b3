//! Times the automatic retries of unreadable and abandoned files, and of containers that lacked temporary space, also in
//! hunts that never stay caught up.
//!
//! The state records which files failed, but not when. The leader therefore starts a timer when it first sees a
//! failure. A new leader counts from the start of the hunt instead, so a change of leader can only make a retry early.

use std::collections::{BTreeMap, BTreeSet};

use types::{ArchiveProblem, CorpusId, FileOrdinal, RulesetId, SegmentOrdinal, Timestamp};

use crate::{
    Command, Corpus, Coverage, RescanScope, State,
    archive_rescans::SEGMENTS_PER_COMMAND,
    state::{TRANSIENT_EXCEPTIONS, retry_delay_ms},
};

/// The retry timers of one leader.
#[derive(Debug, Default)]
pub struct RetryTimers {
    /// `None` before the first check.
    hunts: Option<BTreeMap<(CorpusId, RulesetId), Timer>>,
}

#[derive(Clone, Copy, Debug)]
struct Timer {
    due_at: Timestamp,
    /// The hunt's number of automatic retries. When it changes, a retry has been committed.
    retries: u32,
    /// Number of failed files. When it grows, a file has failed that was never retried.
    files: usize,
}

impl RetryTimers {
    /// Returns the hunts whose automatic retry is due, and the scope of that retry. A hunt is returned until its retry
    /// is committed. Commit their [`State::container_retries`] first.
    ///
    /// `wait_ms` is the delay before a file's first retry. It doubles with each consecutive retry of the hunt. Runs in
    /// O(exceptions).
    pub fn due(&mut self, state: &State, now: Timestamp, wait_ms: u64) -> (Vec<(CorpusId, RulesetId)>, RescanScope) {
        let (caught_up, scope) = state.due_retries(now, wait_ms);
        let (mut due, mut timers) = (BTreeSet::from_iter(caught_up), BTreeMap::new());
        for (corpus, stored) in state.corpora().filter(|(id, _)| state.is_corpus_writable(*id)) {
            for (ruleset, version, coverage) in state.active_hunts(corpus) {
                let failed =
                    coverage.segments_with_unscanned().flat_map(|segment| coverage.plain_exceptions_of(segment));
                let files = failed.filter(|(_, exception)| TRANSIENT_EXCEPTIONS.contains(exception)).count();
                let containers = lacking_space(coverage, stored);
                let files = files + containers.iter().map(|(_, files)| files.len()).sum::<usize>();
                let Some(hunt) = coverage.hunt(version).filter(|_| files > 0) else { continue };
                let (retries, first_retry_at) = (coverage.automatic_retries(), now.plus_ms(wait_ms));
                let delay_ms = retry_delay_ms(wait_ms, retries);
                let due_at = match self.hunts.as_ref().map(|hunts| hunts.get(&(corpus, ruleset))) {
                    None => hunt.started_at.plus_ms(delay_ms),
                    Some(None) => first_retry_at,
                    Some(Some(timer)) => {
                        // A timer is later than `latest` only if the log's time has been rewound.
                        let latest = now.plus_ms(delay_ms);
                        let due_at = if timer.retries == retries { timer.due_at.min(latest) } else { latest };
                        if files > timer.files { due_at.min(first_retry_at) } else { due_at }
                    }
                };
                timers.insert((corpus, ruleset), Timer { due_at, retries, files });
                let mut segments =
                    coverage.segments_with(&TRANSIENT_EXCEPTIONS).chain(containers.iter().map(|(segment, _)| *segment));
                if due_at <= now && segments.any(|segment| !coverage.is_pending(segment, version)) {
                    due.insert((corpus, ruleset));
                }
            }
        }
        self.hunts = Some(timers);
        (due.into_iter().collect(), scope)
    }
}

impl State {
    /// Returns the commands that retry the containers of `hunts` that lacked temporary space.
    ///
    /// A retry of exceptions skips incomplete archives, and these commands skip the segments that it has made pending.
    pub fn container_retries(&self, hunts: &[(CorpusId, RulesetId)]) -> Vec<Command> {
        let mut commands = Vec::new();
        for (corpus, ruleset) in hunts.iter().copied() {
            let (Some(stored), Some(coverage)) = (self.corpus(corpus), self.coverage(corpus, ruleset)) else {
                continue;
            };
            let command = |segments: &[_]| Command::RescanArchives { corpus, ruleset, segments: segments.to_vec() };
            commands.extend(lacking_space(coverage, stored).chunks(SEGMENTS_PER_COMMAND).map(command));
        }
        commands
    }
}

/// Returns the existing files whose nested containers lacked temporary space, by segment.
fn lacking_space(coverage: &Coverage, corpus: &Corpus) -> Vec<(SegmentOrdinal, Vec<FileOrdinal>)> {
    let mut segments = Vec::new();
    // Such a file is excepted or partly scanned, so most segments need no visit.
    for segment in coverage.segments_with_unscanned() {
        let archives = coverage.archives_of(segment).into_iter().flat_map(|archives| archives.incomplete());
        let lacking = archives.filter(|(_, archive)| archive.problems.contains(&ArchiveProblem::TemporarySpace));
        let files: Vec<_> = lacking.map(|(file, _)| file).filter(|file| !corpus.is_gone(segment, *file)).collect();
        if !files.is_empty() {
            segments.push((segment, files));
        }
    }
    segments
}
