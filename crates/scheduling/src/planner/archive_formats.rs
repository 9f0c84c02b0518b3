//! Decides when a corpus moves to newer archive formats, and keeps older workers from scanning it afterwards.
//!
//! A result does not record the formats of the worker that produced it. Instead, a corpus has a minimum version for its
//! workers, and raising that minimum restarts its hunts. A new corpus is raised before its first scan, so it has
//! nothing to rescan.

use std::collections::BTreeMap;

use types::{CorpusId, LeaseId, SessionId, Tenant, Timestamp};

use super::Planner;
use crate::{Command, Corpus, State, Work};

#[derive(Clone, Debug, Default)]
pub(super) struct ArchiveFormats {
    /// The formats version of each connected worker, or 0 if the worker cannot open archives.
    pub(super) sessions: BTreeMap<SessionId, u32>,
    /// The version that was last requested for each corpus. The command may not be applied yet.
    pub(super) requested: BTreeMap<CorpusId, u32>,
    /// The log's time when this leader took over.
    since: Timestamp,
}

impl ArchiveFormats {
    pub(super) fn new(since: Timestamp) -> Self {
        Self { since, ..Self::default() }
    }

    /// Returns whether a session's worker opens enough formats for `work`. `None` stands for any scan of the corpus.
    pub(super) fn can_run(&self, session: SessionId, corpus: &Corpus, work: Option<&Work>) -> bool {
        let is_scan = matches!(work, None | Some(Work::Scan { .. }));
        let required = if is_scan { corpus.archive_formats.max(1) } else { 1 };
        corpus.spec.archives.is_none() || self.sessions.get(&session).is_none_or(|version| *version >= required)
    }

    /// Returns whether a recent listing reached the corpus's files. A listing from before this leader counts only until
    /// the next one is due, because the cluster may have been stopped for a long time.
    fn is_reachable(&self, corpus: &Corpus, now: Timestamp) -> bool {
        let listing = &corpus.listing;
        listing.failed == 0 && (listing.due_at > now || listing.last_done_at > Some(self.since))
    }
}

impl Planner {
    /// Records the archive formats version of a session's worker, or 0 if it cannot open archives. Such a worker gets
    /// no jobs for corpora with archive scanning enabled. By default, a worker may scan every corpus.
    pub fn set_archive_formats(&mut self, session: SessionId, version: u32) {
        self.archive_formats.sessions.insert(session, version);
    }

    /// Returns whether a lease is for a scan that needs archive formats or containers that its worker cannot open.
    ///
    /// This happens if a corpus changes between planning a grant and applying it.
    pub fn lacks_formats_for(&self, state: &State, lease: LeaseId) -> bool {
        let Some(lease) = state.lease(lease).filter(|it| matches!(it.work, Work::Scan { .. })) else { return false };
        state.corpus(lease.work.corpus()).is_some_and(|it| {
            !self.archive_formats.can_run(lease.session, it, None)
                || self.fleet.misses_containers(lease.session, it, None)
        })
    }

    /// Returns commands that raise corpora to the formats that all their workers open, each command only once. Call
    /// this before every [plan](Self::plan), and commit the commands before its grants.
    ///
    /// `newest` is the version of this release. No corpus is raised above it, so that one faulty worker cannot exclude
    /// all others.
    ///
    /// A corpus that has results waits until every session's worker has connected, because an absent one may be older.
    /// It also waits while its files cannot be reached, because its results could not be replaced. The results of
    /// paused hunts count too, because they are discarded as soon as the hunts resume.
    ///
    /// Runs in O(corpora), plus O(sessions) while any corpus is below `newest`.
    pub fn take_formats_raises(&mut self, state: &State, now: Timestamp, newest: u32) -> Vec<Command> {
        let is_behind = |corpus: &Corpus| corpus.spec.archives.is_some() && corpus.archive_formats < newest;
        let mut commands = Vec::new();
        if !state.corpora().any(|(_, corpus)| is_behind(corpus)) {
            return commands;
        }
        let formats = &mut self.archive_formats;
        let mut oldest: BTreeMap<Option<&Tenant>, u32> = BTreeMap::new();
        for (session, version) in formats.sessions.iter().filter(|(_, version)| **version > 0) {
            let lowest = oldest.entry(self.dedicated.get(session)).or_insert(newest);
            *lowest = (*lowest).min(*version);
        }
        let are_connected = state.sessions().all(|(session, _)| formats.sessions.contains_key(&session));
        for (id, corpus) in state.corpora().filter(|(_, corpus)| is_behind(corpus)) {
            let serving = [None, Some(&corpus.key.tenant)].into_iter().filter_map(|tenant| oldest.get(&tenant));
            let version = serving.copied().min().unwrap_or(0);
            // Every worker that opens archives has version 1, so that version needs no command.
            let current = corpus.archive_formats.max(formats.requested.get(&id).copied().unwrap_or(1));
            if version <= current || !state.is_corpus_writable(id) {
                continue;
            }
            let has_results = state.coverage_of(id).any(|(_, coverage)| coverage.done_bitmaps().next().is_some());
            if !has_results || (are_connected && state.is_schedulable(id) && formats.is_reachable(corpus, now)) {
                formats.requested.insert(id, version);
                commands.push(Command::RaiseArchiveFormats { corpus: id, version });
            }
        }
        commands
    }
}
