//! Tracks the scan of one segment: batches, retries and results.

mod deferral;
mod downloads;
mod hangs;
mod results;
mod steals;
mod temp_space;
#[cfg(test)]
mod temp_space_tests;

pub use results::{FileOutcome, FileResult, TaskResult};
pub use steals::{StealOffer, StolenFileResult};
pub(super) use temp_space::FileSpace;
pub use temp_space::TempAccess;

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex},
};

use scanner::wire::{CompileFailure, MAX_BYTES_PER_BATCH, MAX_FILES_PER_BATCH};
use tokio::sync::oneshot;
use types::{FileOrdinal, LeaseId, Lock as _, Tenant};

use super::{
    files::SegmentFiles,
    findings_budget::FindingsBudget,
    meter::Meter,
    plan::{Pass, PassTarget},
    program::{AnalyzedRules, Program},
    reuse::ReusedFile,
};
use crate::origin::Origin;
use crate::stall::Activity;
use deferral::Deferral;
use downloads::{Arrival, Downloaded, Downloads};
use steals::Steal;
use temp_space::{BatchSpace, HeldSpace};

/// Maximum number of scanner crashes while compiling the same rules. After that, the task stops retrying those rules.
const MAX_LOAD_CRASHES: u32 = 2;

/// The state of one segment's scan: queued files, files in flight and results. All scanner threads share this state.
#[derive(Debug)]
pub struct Task {
    pub owner: TaskOwner,
    pub files: SegmentFiles,
    /// The rules of each ruleset, indexed by the ruleset's position in the job.
    parts: Vec<TargetRules>,
    /// The job that created the task.
    pub(super) activity: Option<Activity>,
    deferral: Deferral,
    state: Mutex<State>,
}

/// The owner of a task.
#[derive(Clone, Debug)]
pub struct TaskOwner {
    /// The tenant that owns the files and rules.
    pub tenant: Tenant,
    pub meter: Meter,
    /// The job's lease, if this worker holds it. Other workers can steal files only from a task that has a lease.
    pub lease: Option<LeaseId>,
    /// The lease of the scan job whose priority applies. Unlike `lease`, it is also set if files must not be stolen.
    pub job: Option<LeaseId>,
}

/// The two sets of rules that a job may run for one ruleset. The new rules run on files that have a previous result.
/// The full ruleset runs on all other files.
#[derive(Clone, Debug)]
pub struct TargetRules {
    pub delta: Arc<AnalyzedRules>,
    /// The full ruleset version. May be `None` if every file has a previous result.
    pub full: Option<Arc<AnalyzedRules>>,
    /// Whether the ruleset is a query, whose costs are not recorded.
    pub is_query: bool,
}

impl TargetRules {
    /// Returns the full ruleset or only its new rules, as `pass_target` specifies.
    pub fn part(&self, pass_target: &PassTarget) -> &Arc<AnalyzedRules> {
        if pass_target.full {
            self.full.as_ref().expect("the full version is loaded if a file has no previous result")
        } else {
            &self.delta
        }
    }

    /// Returns the ruleset's new rules, and also the full ruleset if it is loaded.
    pub fn loaded(&self) -> impl Iterator<Item = &Arc<AnalyzedRules>> {
        std::iter::once(&self.delta).chain(&self.full)
    }

    /// Returns the compile error that a scanner reported, if any. The error may come from the new rules or from the
    /// full ruleset.
    pub fn failure(&self) -> Option<&String> {
        self.loaded().find_map(|part| part.failure.get())
    }
}

#[derive(Debug)]
struct State {
    passes: Vec<PassState>,
    queue: VecDeque<Work>,
    downloads: Downloads,
    held_space: HeldSpace,
    /// The groups of files that other workers have stolen, oldest first.
    steals: Vec<Steal>,
    in_flight: usize,
    /// The part of `in_flight` that has been scanned, and waits for its hashes.
    unhashed: usize,
    /// The memory that the findings of those files will take.
    unhashed_bytes: usize,
    /// Number of member hashes in `result`.
    member_hashes: usize,
    /// The number of times that each file was scanned again because reading it for its hashes had failed.
    read_retries: BTreeMap<FileOrdinal, u32>,
    result: TaskResult,
    /// The sender for the task's result. Becomes `None` when the task finishes or is cancelled.
    done: Option<oneshot::Sender<TaskResult>>,
}

#[derive(Debug)]
struct PassState {
    /// The rulesets to run, in the same order as in the compiled program.
    pass_targets: Arc<[PassTarget]>,
    program: Arc<Program>,
    load_crashes: u32,
    /// Whether the pass still has to run. Becomes `false` once all its rulesets have failed. A pass that never had any
    /// rulesets still runs, to hash or index the files.
    is_needed: bool,
}

#[derive(Debug)]
enum Work {
    Files {
        pass: usize,
        files: VecDeque<FileOrdinal>,
    },
    /// A file on which a scanner died, to be retried in isolation.
    Isolated {
        pass: usize,
        file: FileOrdinal,
    },
}

impl Work {
    fn files(&self) -> impl Iterator<Item = FileOrdinal> {
        let (first, rest) = match self {
            Self::Files { files, .. } => files.as_slices(),
            Self::Isolated { file, .. } => (std::slice::from_ref(file), &[][..]),
        };
        first.iter().chain(rest).copied()
    }
}

/// A group of files that is sent to one scanner in a single message.
#[derive(Debug)]
pub struct Batch {
    pub task: Arc<Task>,
    pub pass: usize,
    pub pass_targets: Arc<[PassTarget]>,
    pub program: Arc<Program>,
    pub files: Vec<FileOrdinal>,
    /// Whether the batch is a single file suspected of crashing scanners. Nothing else may be in flight with it.
    pub isolated: bool,
    /// The objects among `files`, which have already been downloaded.
    pub(super) downloads: BTreeMap<FileOrdinal, Downloaded>,
    pub(super) space: BatchSpace,
}

impl Task {
    pub fn new(
        owner: TaskOwner,
        files: SegmentFiles,
        parts: Vec<TargetRules>,
        passes: Vec<Pass>,
        budget: FindingsBudget,
    ) -> (Arc<Self>, oneshot::Receiver<TaskResult>) {
        Self::resume(owner, files, parts, passes, Vec::new(), TaskResult::new(budget))
    }

    /// Creates a task that continues an earlier one: it scans more files with the same rulesets, and adds their results
    /// and those of the `reused` files to `earlier`.
    pub fn resume(
        owner: TaskOwner,
        files: SegmentFiles,
        parts: Vec<TargetRules>,
        passes: Vec<Pass>,
        reused: Vec<ReusedFile>,
        earlier: TaskResult,
    ) -> (Arc<Self>, oneshot::Receiver<TaskResult>) {
        let (done, result) = oneshot::channel();
        let mut work = VecDeque::new();
        let mut states = Vec::new();
        for Pass { pass_targets, files: mut queued } in passes.into_iter().filter(|pass| !pass.files.is_empty()) {
            files.put_long_files_first(&mut queued);
            work.push_back(Work::Files { pass: states.len(), files: queued.into() });
            states.push(PassState::new(pass_targets, &parts));
        }
        let mut state = State {
            passes: states,
            queue: work,
            downloads: Downloads::new(&files),
            held_space: HeldSpace::default(),
            steals: Vec::new(),
            in_flight: 0,
            unhashed: 0,
            unhashed_bytes: 0,
            member_hashes: 0,
            read_retries: BTreeMap::new(),
            result: earlier,
            done: Some(done),
        };
        for (target, message) in state.result.failed.clone() {
            state.fail_target(target, &message, &parts);
        }
        let task = Arc::new(Self {
            owner,
            files,
            parts,
            activity: Activity::current(),
            deferral: Deferral::default(),
            state: Mutex::new(state),
        });
        task.store_reused(reused);
        task.finish_if_done(&mut task.state.locked());
        (task, result)
    }

    /// Takes the next batch of queued files that are ready, if any. `weight` limits the number of bytes to scan. A batch
    /// always has at least one file, even if that file exceeds the limit.
    pub(super) fn take_batch(self: &Arc<Self>, weight: u64) -> Option<Batch> {
        if !self.may_start() {
            return None;
        }
        let mut state = self.state.locked();
        let State { queue, downloads, .. } = &mut *state;
        let index = queue.iter().position(|work| self.is_ready(work, downloads))?;
        // With several entries, a file may be queued again, and must then be downloaded again.
        let started_prefix = if queue.len() == 1 { downloads.started_prefix } else { 0 };
        let (pass, files, isolated) = match &mut queue[index] {
            Work::Isolated { pass, file } => (*pass, vec![*file], true),
            Work::Files { pass, files } => (*pass, self.take_files(files, downloads, weight, true), false),
        };
        if !matches!(&queue[index], Work::Files { files, .. } if !files.is_empty()) {
            queue.remove(index);
        }
        let batch = self.dispatch(&mut state, pass, files, isolated);
        state.downloads.started_prefix = started_prefix.saturating_sub(batch.files.len());
        Some(batch)
    }

    /// Returns whether any files are neither in flight nor stolen.
    pub(super) fn has_queued_files(&self) -> bool {
        !self.state.locked().queue.is_empty()
    }

    /// Returns whether [`Self::take_batch`] would return a batch.
    pub(super) fn has_ready_files(&self) -> bool {
        if !self.may_start() {
            return false;
        }
        let state = self.state.locked();
        state.queue.iter().any(|work| self.is_ready(work, &state.downloads))
    }

    /// Returns whether queued files may be waiting for a download or for temporary space.
    pub(super) fn awaits_downloads(&self) -> bool {
        let state = self.state.locked();
        !state.queue.is_empty() && state.downloads.is_used()
    }

    fn is_ready(&self, work: &Work, downloads: &Downloads) -> bool {
        downloads.ready(work.files()).any(|(_, file)| !self.awaits_copy(file))
    }

    pub(super) fn has_files_in_flight(&self) -> bool {
        self.state.locked().in_flight > 0
    }

    fn dispatch(self: &Arc<Self>, state: &mut State, pass: usize, files: Vec<FileOrdinal>, isolated: bool) -> Batch {
        state.in_flight += files.len();
        let PassState { pass_targets, program, load_crashes: _, is_needed: _ } = &state.passes[pass];
        let (pass_targets, program) = (Arc::clone(pass_targets), Arc::clone(program));
        let mut downloads = BTreeMap::new();
        let mut claims = Vec::new();
        for file in files.iter().copied() {
            if let Some(Arrival { downloaded, claim, .. }) = state.downloads.take(file) {
                downloads.extend(downloaded.map(|downloaded| (file, downloaded)));
                claims.push((file, claim));
            }
        }
        let space = state.held_space.grant(self.files.temp_access.as_ref(), claims);
        Batch { task: Arc::clone(self), pass, pass_targets, program, files, isolated, downloads, space }
    }

    fn take_files(
        &self,
        files: &mut VecDeque<FileOrdinal>,
        downloads: &Downloads,
        max_weight: u64,
        skips_copies: bool,
    ) -> Vec<FileOrdinal> {
        let (mut bytes, mut weight) = (0_u64, 0_u64);
        let mut positions = Vec::new();
        let ready =
            downloads.ready(files.iter().copied()).filter(|(_, file)| !(skips_copies && self.awaits_copy(*file)));
        for (position, file) in ready.take(MAX_FILES_PER_BATCH) {
            bytes = bytes.saturating_add(self.files.size(file));
            weight = weight.saturating_add(self.files.weight(file));
            if !positions.is_empty() && (bytes > MAX_BYTES_PER_BATCH || weight > max_weight) {
                break;
            }
            positions.push(position);
        }
        positions.into_iter().enumerate().filter_map(|(removed, position)| files.remove(position - removed)).collect()
    }

    /// Requeues files that were not started, or whose results were lost when a scanner died.
    pub(super) fn requeue(&self, pass: usize, files: Vec<FileOrdinal>) {
        let mut state = self.state.locked();
        state.in_flight -= files.len();
        state.push_front(Work::Files { pass, files: files.into() });
        self.finish_if_done(&mut state);
    }

    pub(super) fn retry_isolated(&self, pass: usize, file: FileOrdinal) {
        let mut state = self.state.locked();
        state.in_flight -= 1;
        state.push_front(Work::Isolated { pass, file });
        self.finish_if_done(&mut state);
    }

    /// Records results for files that were in flight.
    ///
    /// If a scan with several rulesets timed out, crashed or produced too many findings in archive members, the file is
    /// retried with each ruleset separately. One ruleset's bad rule then does not affect the others.
    pub(super) fn record_results(&self, pass: usize, results: Vec<FileResult>) {
        let mut state = self.state.locked();
        state.in_flight -= results.len();
        for result in results {
            if result.outcome.may_be_caused_by_rules() && result.pass_targets.len() > 1 {
                state.split(pass, vec![result.file], &self.parts);
            } else {
                state.store_result(result, self);
            }
        }
        self.finish_if_done(&mut state);
    }

    /// Marks the rulesets that do not compile as failed, and continues scanning with the other rulesets.
    pub(super) fn rules_failed(&self, batch: Batch, failures: &[CompileFailure]) {
        let Batch { task: _, pass, pass_targets, program, files, isolated: _, downloads: _, space: _ } = batch;
        let mut state = self.state.locked();
        state.in_flight -= files.len();
        if failures.len() >= pass_targets.len() && pass_targets.len() > 1 {
            // The rulesets may fail to compile only in combination, so try each separately.
            let rest = state.take_queued_files(pass);
            state.split(pass, files.into_iter().chain(rest).collect(), &self.parts);
        } else {
            state.push_front(Work::Files { pass, files: files.into() });
            for CompileFailure { part, message } in failures {
                if let (Some(pass_target), Some(part)) = (pass_targets.get(*part), program.parts.get(*part)) {
                    let _ = part.failure.set(message.clone());
                    state.fail_target(pass_target.target, message, &self.parts);
                }
            }
        }
        self.finish_if_done(&mut state);
    }

    /// Handles a scanner that crashed or hung while compiling this batch's program.
    pub(super) fn load_crashed(&self, batch: Batch, reason: &str) {
        let Batch { task: _, pass, pass_targets, program: _, files, isolated: _, downloads: _, space: _ } = batch;
        let mut state = self.state.locked();
        state.in_flight -= files.len();
        state.passes[pass].load_crashes += 1;
        if state.passes[pass].load_crashes < MAX_LOAD_CRASHES {
            state.push_front(Work::Files { pass, files: files.into() });
        } else if pass_targets.len() > 1 {
            let rest = state.take_queued_files(pass);
            state.split(pass, files.into_iter().chain(rest).collect(), &self.parts);
        } else {
            for pass_target in pass_targets.iter() {
                state.fail_target(pass_target.target, &format!("failed to compile the rules: {reason}"), &self.parts);
            }
        }
        self.finish_if_done(&mut state);
    }

    /// Ends the task with a transient failure.
    pub(super) fn fail_transient(&self, reason: String) {
        let mut state = self.state.locked();
        state.clear_queue();
        state.steals.clear();
        state.result.transient_failure.get_or_insert(reason);
        self.finish_if_done(&mut state);
    }

    /// Stops handing out files and discards the result.
    pub(super) fn cancel(&self) {
        let mut state = self.state.locked();
        state.clear_queue();
        state.steals.clear();
        state.done = None;
        state.result = TaskResult::default(); // a stuck thread may keep the task for good
        // A dead mount may keep the files in flight forever, and other corpora would wait for their space.
        if matches!(self.files.source, Origin::Directory(_)) {
            state.held_space.release();
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.state.locked().done.is_none()
    }

    fn finish_if_done(&self, state: &mut State) {
        if state.in_flight == 0
            && state.queue.is_empty()
            && state.steals.is_empty()
            && let Some(done) = state.done.take()
        {
            let _ = done.send(std::mem::take(&mut state.result));
        }
        self.report_end_of_scans(state);
    }
}

impl State {
    fn clear_queue(&mut self) {
        self.queue.clear();
        self.downloads.retain_queued(&self.queue);
    }

    /// Adds files to the front of the queue. Does nothing if all rulesets for those files have failed, or if the task
    /// has failed or ended.
    fn push_front(&mut self, work: Work) {
        let (Work::Files { pass, .. } | Work::Isolated { pass, .. }) = &work;
        let wanted = self.passes[*pass].is_needed && self.result.transient_failure.is_none() && self.done.is_some();
        if wanted && !matches!(&work, Work::Files { files, .. } if files.is_empty()) {
            self.queue.push_front(work);
            self.downloads.started_prefix = 0;
        }
    }

    /// Requeues `files` once for each ruleset of `pass`, so that a failing ruleset cannot affect the others.
    fn split(&mut self, pass: usize, files: Vec<FileOrdinal>, parts: &[TargetRules]) {
        let pass_targets = Arc::clone(&self.passes[pass].pass_targets);
        for pass_target in pass_targets.iter().copied() {
            let single = vec![pass_target];
            let same = |pass: &PassState| *pass.pass_targets == *single;
            let pass = self.passes.iter().position(same).unwrap_or_else(|| {
                self.passes.push(PassState::new(single.clone(), parts));
                self.passes.len() - 1
            });
            let work = Work::Files { pass, files: files.clone().into() };
            if self.result.transient_failure.is_none() && self.done.is_some() {
                self.queue.push_back(work);
            }
        }
    }

    fn take_queued_files(&mut self, wanted: usize) -> Vec<FileOrdinal> {
        self.downloads.started_prefix = 0;
        let mut taken = Vec::new();
        self.queue.retain(|work| match work {
            Work::Files { pass, files } if *pass == wanted => {
                taken.extend(files);
                false
            }
            Work::Isolated { pass, file } if *pass == wanted => {
                taken.push(*file);
                false
            }
            Work::Files { .. } | Work::Isolated { .. } => true,
        });
        taken.extend(self.steals.extract_if(.., |steal| steal.pass == wanted).flat_map(|steal| steal.files));
        taken
    }

    fn fail_target(&mut self, target: usize, message: &str, parts: &[TargetRules]) {
        self.result.failed.entry(target).or_insert_with(|| message.to_owned());
        for pass in &mut self.passes {
            if pass.pass_targets.iter().any(|pass_target| pass_target.target == target) {
                let remaining =
                    pass.pass_targets.iter().copied().filter(|pass_target| pass_target.target != target).collect();
                *pass = PassState::new(remaining, parts);
                pass.is_needed = !pass.pass_targets.is_empty();
            }
        }
        let passes = &self.passes;
        self.queue.retain(|work| {
            let (Work::Files { pass, .. } | Work::Isolated { pass, .. }) = work;
            passes[*pass].is_needed
        });
        self.downloads.retain_queued(&self.queue);
        self.steals.retain(|steal| passes[steal.pass].is_needed);
    }
}

impl PassState {
    fn new(mut pass_targets: Vec<PassTarget>, parts: &[TargetRules]) -> Self {
        let program = Arc::new(Program::of_pass(&mut pass_targets, parts));
        Self { pass_targets: pass_targets.into(), program, load_crashes: 0, is_needed: true }
    }
}
