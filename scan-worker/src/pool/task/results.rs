//! A task's results, and the limits on the memory that they use.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use content_index::Signature;
use scanner::wire::{Hit, MAX_MEMBER_HASHES, RuleFailure};
use types::{
    ArchiveProblem, ContentHashes, Decision, Digest, Exception, FileOrdinal, FileVerdict, Lock as _, ScanFacts,
};

use super::{PassTarget, State, Task};
use crate::{
    metrics::Outcome,
    origin::Copied,
    pool::{
        FindingsBudget, ReusedFile, ScannedArchive,
        archives::{self, MemberBudgets},
    },
};

const TOO_MANY_FINDINGS: &str =
    "the ruleset has too many findings in one segment; remove the rules that match nearly every file";
/// Number of archive member hashes after which a task starts no more scans. This bounds the memory for looking the
/// hashes up in datasets, which is about 40 MB at the limit.
const MEMBER_HASHES_SOFT_LIMIT: usize = 100_000;

/// The result of scanning a segment's files in the scanner pool.
///
/// Some files may have no result, because a task stops early if it collects too many archive member hashes.
#[derive(Debug, Default)]
pub struct TaskResult {
    pub results: Vec<FileResult>,
    /// The error message for each ruleset that failed, such as a compile error. Keyed by the ruleset's index in the
    /// job.
    pub failed: BTreeMap<usize, String>,
    /// The rulesets that failed only because the combined findings of all rulesets exceeded the memory budget. These
    /// rulesets should be retried.
    pub over_budget: BTreeSet<usize>,
    /// A transient failure, which invalidates the whole result.
    pub transient_failure: Option<String>,
    /// The signatures of the scanned files, if the task builds or updates a content index.
    pub signatures: BTreeMap<FileOrdinal, Signature>,
    /// The files whose change time (ctime) has moved since a listing verified them.
    pub touched: BTreeSet<FileOrdinal>,
    /// The private copies that were scanned in place of changed files, by file and SHA-256.
    pub copies: BTreeMap<(FileOrdinal, Digest), Copied>,
    /// The files that got the result of an identical file instead of a scan.
    pub reused: BTreeSet<FileOrdinal>,
    /// The files whose scan was ended because it had waited too long for storage or a core.
    pub starved: BTreeSet<FileOrdinal>,
    /// The files that changed while they were scanned in place, and must be copied.
    unstable: BTreeSet<FileOrdinal>,
    /// The budget that remains for further findings.
    budget: FindingsBudget,
    /// `None` until the first archive.
    member_budgets: Option<MemberBudgets>,
}

impl TaskResult {
    /// Creates a result without any files.
    pub fn new(budget: FindingsBudget) -> Self {
        Self { budget, ..Self::default() }
    }

    /// Returns whether a job may hold this result without reserving a findings budget.
    pub fn is_small(&self) -> bool {
        self.is_small_with(0)
    }

    /// Like [`Self::is_small`], after results with `pending_bytes` of findings have been added.
    pub(super) fn is_small_with(&self, pending_bytes: usize) -> bool {
        let members = self.results.iter().map(|result| {
            let FileOutcome::Scanned { archive: Some(archive), .. } = &result.outcome else { return 0 };
            archive.members.len()
        });
        self.budget.is_barely_used(FindingsBudget::bytes_for(&[], members.sum()) + pending_bytes)
    }

    /// Returns all hits, each with its file.
    pub fn hits(&self) -> impl Iterator<Item = (FileOrdinal, &Hit)> {
        self.results.iter().flat_map(|result| {
            let hits = match &result.outcome {
                FileOutcome::Scanned { hits, .. } => hits.as_slice(),
                FileOutcome::Excepted(_) => &[],
            };
            hits.iter().map(|hit| (result.file, hit))
        })
    }
}

/// The result of scanning one file once, with one or more rulesets.
#[derive(Debug)]
pub struct FileResult {
    pub file: FileOrdinal,
    /// The rulesets that the file was scanned with. A hit's `part` is an index into this list.
    pub pass_targets: Arc<[PassTarget]>,
    pub outcome: FileOutcome,
}

#[derive(Debug)]
pub enum FileOutcome {
    Scanned {
        bytes: u64,
        hashes: Option<ContentHashes>,
        hits: Vec<Hit>,
        rule_failures: Vec<RuleFailure>,
        /// `None` unless the file was opened as an archive.
        archive: Option<Box<ScannedArchive>>,
        /// Number of UPX-packed programs among the file and its members.
        packed_programs: u32,
    },
    Excepted(Exception),
}

impl FileOutcome {
    /// Returns whether the scan failed or ended early in a way that one bad rule could explain, such as a timeout. Such
    /// a failure hits every rule, so the caller retries each ruleset separately.
    pub(crate) fn may_be_caused_by_rules(&self) -> bool {
        use ArchiveProblem::{FindingsLimit, ScanFailed, TimeLimit};
        match self {
            Self::Excepted(exception) => matches!(exception, Exception::TimedOut | Exception::Crashed),
            Self::Scanned { archive, .. } => {
                let mut problems = archive.iter().flat_map(|archive| &archive.report.problems);
                problems.any(|unopened| matches!(unopened.problem, TimeLimit | FindingsLimit | ScanFailed))
            }
        }
    }
}

impl From<&FileOutcome> for Outcome {
    fn from(outcome: &FileOutcome) -> Self {
        match outcome {
            FileOutcome::Scanned { hits, rule_failures, archive, .. } => {
                let failures = rule_failures.iter().map(|failure| failure.exception.into());
                let problems = archive.iter().flat_map(|archive| archive.report.causes()).chain(failures).collect();
                let facts = ScanFacts { has_rules: true, is_matched: !hits.is_empty(), is_pending: false, problems };
                match facts.decide() {
                    Decision { verdict: FileVerdict::Matched, .. } => Self::Matched,
                    Decision { causes, .. } => causes.first().map_or(Self::Clean, |it| Self::Excepted(it.exception())),
                }
            }
            FileOutcome::Excepted(exception) => Self::Excepted(*exception),
        }
    }
}

impl Task {
    /// Stores the content index signature that a scanner built for a file. Ignores the signature if it is invalid or
    /// was not requested.
    pub(in crate::pool) fn record_signature(&self, file: FileOrdinal, encoded: &[u8]) {
        if let Some(signature) = self.decode_signature(file, encoded) {
            self.state.locked().result.signatures.insert(file, signature);
        }
    }

    pub(super) fn decode_signature(&self, file: FileOrdinal, encoded: &[u8]) -> Option<Signature> {
        let mut signature = Signature::decode(encoded, self.files.size(file), self.files.signature_percent(file)?)?;
        // A scanner that does not unpack is not given the encoding, and archives may be opened later.
        if self.files.unpack.is_none() && self.files.is_encoded(file) {
            signature.assume_archive();
        }
        Some(signature.unpacked_with(self.files.unpacking()))
    }

    /// Records that a file reuses a result, and returns its outcome.
    pub(in crate::pool) fn reuse(&self, ReusedFile { file, result }: ReusedFile) -> FileOutcome {
        self.record_signature(file, &result.signature);
        self.state.locked().result.reused.insert(file);
        result.outcome(self.files.size(file))
    }

    /// Stores the results of files that are never queued. Each is copied only when the budget is applied to it.
    pub(super) fn store_reused(&self, files: Vec<ReusedFile>) {
        let Some(reuse) = &self.files.reuse else { return };
        for reused in files {
            let (file, pass_targets) = (reused.file, Arc::clone(&reuse.pass_targets));
            let outcome = self.reuse(reused);
            self.state.locked().store_result(FileResult { file, pass_targets, outcome }, self);
        }
    }

    pub(in crate::pool) fn record_starved(&self, file: FileOrdinal) {
        self.state.locked().result.starved.insert(file);
    }

    pub(in crate::pool) fn record_touched(&self, file: FileOrdinal) {
        self.state.locked().result.touched.insert(file);
    }

    pub(in crate::pool) fn record_copy(&self, file: FileOrdinal, sha256: Digest, copied: Copied) {
        self.state.locked().result.copies.insert((file, sha256), copied);
    }

    /// Requeues a file that changed while it was scanned. The next attempt scans a private copy.
    pub(in crate::pool) fn retry_with_copy(&self, pass: usize, file: FileOrdinal) {
        self.state.locked().result.unstable.insert(file);
        self.requeue(pass, vec![file]);
    }

    /// Splits `files` into those that must be copied and those that can be opened in place.
    pub(in crate::pool) fn split_unstable(&self, files: &[FileOrdinal]) -> (Vec<FileOrdinal>, Vec<FileOrdinal>) {
        let state = self.state.locked();
        files.iter().partition(|file| state.result.unstable.contains(file))
    }
}

impl State {
    /// Stores a result of `task`, subject to the findings budget.
    pub(super) fn store_result(&mut self, mut result: FileResult, task: &Task) {
        archives::bound(&mut result.outcome, task.files.unpack.as_ref());
        let mut over_limit = None;
        if let FileOutcome::Scanned { hits, archive, .. } = &mut result.outcome {
            let target = |hit: &Hit| result.pass_targets.get(hit.part).map(|pass_target| pass_target.target);
            hits.retain(|hit| target(hit).is_some_and(|target| !self.result.failed.contains_key(&target)));
            if let Some(archive) = archive {
                if !self.admit_member_hashes(archive.member_hashes.len()) {
                    return;
                }
                let scale = self.result.budget.scale;
                let unused = || MemberBudgets::new(scale, task.files.has_container_limit());
                self.result.member_budgets.get_or_insert_with(unused).charge(result.file, archive, hits);
                archive.truncated_parts = self.result.budget.fit_members(hits);
            }
            let budget = &mut self.result.budget;
            for hit in hits {
                budget.fit(hit);
                over_limit = target(hit).and_then(|target| budget.count(target, hit.member.as_deref())).or(over_limit);
            }
        }
        // A file that was only hashed is scanned later.
        if !result.pass_targets.is_empty() {
            task.owner.meter.record_scanned(result.file, task.files.size(result.file));
        }
        self.result.results.push(result);
        if let Some((target, is_at_fault)) = over_limit {
            self.fail_target(target, TOO_MANY_FINDINGS, &task.parts);
            if !is_at_fault {
                self.result.over_budget.insert(target);
            }
            self.drop_hits(target);
        }
    }

    /// Adds an archive's `count` member hashes to the task's total, and stops starting scans at the soft limit.
    ///
    /// Scans that are already running can still add hashes. Returns `false` if these would exceed the hard limit,
    /// `MAX_MEMBER_HASHES`.
    fn admit_member_hashes(&mut self, count: usize) -> bool {
        let fits = self.member_hashes + count <= MAX_MEMBER_HASHES;
        if fits {
            self.member_hashes += count;
        }
        if !fits || self.member_hashes >= MEMBER_HASHES_SOFT_LIMIT {
            self.clear_queue();
        }
        fits
    }

    fn drop_hits(&mut self, target: usize) {
        for FileResult { pass_targets, outcome, .. } in &mut self.result.results {
            if let FileOutcome::Scanned { hits, .. } = outcome {
                hits.retain(|hit| pass_targets.get(hit.part).is_some_and(|pass_target| pass_target.target != target));
                hits.shrink_to_fit();
            }
        }
        self.result.budget.reset(target);
    }
}
