//! Per-tenant scanners. A file or rule that compromises one tenant's scanner cannot affect another tenant's results.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
    time::Duration,
};

use download::Reservation;
use scanner::{
    driver::{Driver, Limits, WatchedFile},
    wire::ProgramId,
};
use service::memory;
use types::{FileOrdinal, Tenant};

use super::{
    plan::PassTarget,
    program::{AnalyzedRules, Program, ProgramKey},
    reuse::Probe,
    task::{FileSpace, Task},
};

/// Interval at which a busy scanner thread checks for scanner progress and for a stop request.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum total source size of the rules loaded in one scanner, enough for 2 rulesets of the maximum size. Once
/// compiled, the rules take about 3 times as much memory.
const MAX_LOADED_BYTES: usize = 2 * types::MAX_RULESET_BYTES;
const MAX_LOADED: usize = 64;
/// Maximum number of idle scanner processes per pool thread. Stopping the excess is cheap: a replacement starts and
/// compiles its rules within 1 s.
const MAX_IDLE: usize = 16;

/// One tenant's scanner.
#[derive(Debug)]
pub(super) struct Scanner {
    /// The tenant that this scanner serves. `None` until the pool thread gets its first batch of files.
    pub(super) tenant: Option<Tenant>,
    pub(super) driver: Driver<InFlight>,
    /// The compiled rules that are loaded in the current scanner process.
    pub(super) loaded: LoadedPrograms,
}

impl Scanner {
    pub(super) fn new(tenant: Option<Tenant>, limits: Limits) -> Self {
        Self { tenant, driver: Driver::new(limits, POLL_INTERVAL), loaded: LoadedPrograms::default() }
    }
}

/// A file that was sent to a scanner and has no result yet.
#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) task: Arc<Task>,
    pub(super) pass: usize,
    pub(super) pass_targets: Arc<[PassTarget]>,
    pub(super) program: Arc<Program>,
    pub(super) file: FileOrdinal,
    /// The file handle. It stays open so that the file can be checked for changes after the scan.
    pub(super) open: WatchedFile,
    /// Set if `open` is a private copy of a file that has changed.
    pub(super) copied: Option<crate::origin::Copied>,
    /// Set if the file may reuse a cached result, or add its own.
    pub(super) probe: Option<Probe>,
    /// The temporary space for nested containers, and for `open` if it is an oversized download.
    pub(super) space: FileSpace,
    /// Whether the scanner may leave the file's hashes to the pool.
    pub(super) defers_hashes: bool,
    /// The room in the buffer for an object that may wait for its hashes.
    pub(super) reservation: Option<Reservation>,
}

/// A thread's idle scanners, least recently used first.
#[derive(Debug, Default)]
pub(super) struct IdleScanners(VecDeque<Scanner>);

impl IdleScanners {
    pub(super) fn take(&mut self, tenant: &Tenant) -> Option<Scanner> {
        let index = self.0.iter().position(|scanner| scanner.tenant.as_ref() == Some(tenant))?;
        self.0.remove(index)
    }

    /// Keeps an idle scanner for reuse.
    ///
    /// Stops the oldest idle scanners as necessary to stay within `MAX_IDLE` and to leave `needed` bytes of memory for
    /// the active scanner.
    pub(super) fn park(&mut self, scanner: Scanner, needed: u64) {
        if scanner.tenant.is_some() {
            self.0.push_back(scanner);
        }
        while self.0.len() > MAX_IDLE || (!self.0.is_empty() && memory::available().is_some_and(|bytes| bytes < needed))
        {
            self.0.pop_front().into_iter().for_each(stop_idle);
        }
    }

    pub(super) fn stop(&mut self) {
        self.0.drain(..).for_each(stop_idle);
    }
}

/// Stops an idle scanner immediately, since it has no files in flight.
fn stop_idle(scanner: Scanner) {
    scanner.driver.stop(Duration::ZERO);
}

/// The programs loaded in a scanner, least recently used first.
#[derive(Debug, Default)]
pub(super) struct LoadedPrograms {
    programs: VecDeque<LoadedProgram>,
    last_id: u32,
}

#[derive(Debug)]
struct LoadedProgram {
    key: ProgramKey,
    id: ProgramId,
    bytes: usize,
    /// The rules with which the program was last used. The worker drops those of a superseded version or a draft.
    parts: Vec<Weak<AnalyzedRules>>,
}

impl LoadedPrograms {
    pub(super) fn find(&mut self, program: &Program) -> Option<ProgramId> {
        let key = program.key();
        let index = self.programs.iter().position(|loaded| loaded.key == key)?;
        let found = self.programs.remove(index)?;
        let id = found.id;
        self.programs.push_back(LoadedProgram { parts: program.parts.iter().map(Arc::downgrade).collect(), ..found });
        Some(id)
    }

    /// Assigns an ID to `program`. Also returns the programs to unload: those whose rules the worker has dropped, and
    /// those evicted to make room.
    pub(super) fn insert(&mut self, program: &Program) -> (ProgramId, Vec<ProgramId>) {
        let bytes = program.source_bytes();
        let is_obsolete = |loaded: &&LoadedProgram| loaded.parts.iter().any(|part| part.strong_count() == 0);
        let mut evicted: Vec<_> = self.programs.iter().filter(is_obsolete).map(|loaded| loaded.id).collect();
        self.programs.retain(|loaded| !evicted.contains(&loaded.id));
        while !self.programs.is_empty()
            && (self.programs.len() >= MAX_LOADED
                || self.programs.iter().map(|loaded| loaded.bytes).sum::<usize>() + bytes > MAX_LOADED_BYTES)
        {
            evicted.extend(self.programs.pop_front().map(|loaded| loaded.id));
        }
        self.last_id += 1;
        let (id, parts) = (ProgramId(self.last_id), program.parts.iter().map(Arc::downgrade).collect());
        self.programs.push_back(LoadedProgram { key: program.key(), id, bytes, parts });
        (id, evicted)
    }

    pub(super) fn remove(&mut self, program: ProgramId) {
        self.programs.retain(|loaded| loaded.id != program);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_is_unloaded_once_the_worker_has_dropped_its_rules() {
        let (mut loaded, programs) = (LoadedPrograms::default(), ["a", "b", "c"].map(Program::of_rule));
        let [a, b, c] = programs.each_ref().map(|program| loaded.insert(program).0);
        let [current, superseded, draft] = programs;
        drop((superseded, draft));
        let same_draft = Program::of_rule("c");
        assert_eq!(loaded.find(&same_draft), Some(c));

        assert_eq!(loaded.insert(&Program::of_rule("d")).1, [b]);
        assert_eq!(loaded.find(&current), Some(a));
    }
}
