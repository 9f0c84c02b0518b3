//! A slot: the thread that scans queued files with one scanner process.
//!
//! A slot takes one file at a time, so that a small one never waits behind a large one while another scanner is idle.

use std::{
    fmt::Display,
    fs::Metadata,
    os::unix::ffi::OsStrExt as _,
    sync::{Arc, Mutex, atomic::Ordering, mpsc::Receiver},
    time::Duration,
};

use scanner::{
    driver::{Driver, Event, Exit, ExitCause, Limits, ScanInput},
    wire::{HashPolicy, LoadPart, ProgramId, ScanOutcome},
};
use tokio::time::Instant;
use types::{ArchiveProblem, ArchiveReport, Cause, Lock as _, Unopened};

use crate::{POLL_INTERVAL, Refusal, Rules, Ruleset, Server, Verdict, queue::Job};

const PROGRAM: ProgramId = ProgramId(1);

pub(crate) struct Slot<'s> {
    server: &'s Server,
    driver: Driver<()>,
    /// The rulesets that the scanner has, if it is running.
    loaded: Vec<Arc<Ruleset>>,
}

impl<'s> Slot<'s> {
    pub(crate) fn new(server: &'s Server) -> Self {
        let limits = Limits::for_file_timeout(server.config.launcher.file_timeout);
        Self { server, driver: Driver::new(limits, POLL_INTERVAL).without_spill(), loaded: Vec::new() }
    }

    /// Answers jobs until the queue is closed and empty.
    pub(crate) fn run(mut self, jobs: &Mutex<Receiver<Job>>) {
        // This only saves the first job some time. That job tries again, and reports a failure.
        let _ = self.server.rules().map(|rules| self.load(&rules));
        for job in std::iter::from_fn(|| jobs.locked().recv().ok()) {
            let verdict = (!job.client.is_gone()).then(|| self.verdict(&job));
            self.server.unfinished_jobs.fetch_sub(1, Ordering::Relaxed);
            if let Some(verdict) = verdict {
                self.server.report(job.path.as_deref(), &verdict);
                (job.done)(verdict);
            }
        }
        self.driver.abort();
    }

    fn verdict(&mut self, job: &Job) -> Verdict {
        let policy = self.server.config.policy;
        let before = match job.file.metadata() {
            Ok(metadata) if metadata.is_file() && !corpus::is_pseudo_fs(&job.file) => metadata,
            Ok(_) => return Verdict::Refused(Refusal::NotRegular),
            Err(error) => return policy.failed(Cause::Unreadable, error),
        };
        let size = before.len();
        if size > self.server.config.max_stream_bytes {
            return policy.oversized(false);
        }
        let Some(rules) = self.server.rules() else {
            return policy.failed(Cause::NoRules, "the rules are not available");
        };
        // The scanner may have died for another reason than this file, so try twice.
        let verdict = match self.scan(&rules, job, size).or_else(|_| self.scan(&rules, job, size)) {
            Ok(outcome) => rules.verdict(outcome, &job.file, policy),
            Err(verdict) => verdict,
        };
        let is_unchanged = |after: Metadata| after.len() == size && after.modified().ok() == before.modified().ok();
        if matches!(verdict, Verdict::Matched { .. }) || job.file.metadata().is_ok_and(is_unchanged) {
            verdict
        } else {
            policy.failed(Cause::Changed, "the file changed during its scan")
        }
    }

    fn scan(&mut self, rules: &Rules, job: &Job, size: u64) -> Result<ScanOutcome, Verdict> {
        let policy = self.server.config.policy;
        self.load(rules)?;
        let started = Instant::now();
        let input = ScanInput {
            context: (),
            file: Arc::clone(&job.file),
            size,
            path: job.path.as_ref().map(|path| path.as_os_str().as_bytes().to_vec()).unwrap_or_default(),
            owner: None,
            hash: if policy.allows_gaps() { HashPolicy::Always } else { HashPolicy::IfMatched },
            all_hashes: HashPolicy::Never,
            enrichment: None,
            unpack: self.server.config.unpack.clone(),
            index_percent: None,
            known_contents: None,
            hashed_content: None,
        };
        // After an error, the driver kills the scanner and reports its exit.
        let _ = self.driver.scan(PROGRAM, vec![input], true);
        loop {
            match self.next_event() {
                Event::Scanned { mut files, .. } if !files.is_empty() => {
                    let file = files.remove(0);
                    file.false_negatives
                        .iter()
                        .for_each(|missed| (self.server.config.report_false_negative)(&missed.rule));
                    let (mut outcome, timeout) = (file.outcome, self.server.config.launcher.file_timeout);
                    if let ScanOutcome::Scanned { unpacked: Some(unpacked), .. } = &mut outcome {
                        add_time_limit(&mut unpacked.report, started.elapsed(), timeout);
                    }
                    return Ok(outcome);
                }
                Event::Exited(Exit { cause: ExitCause::Hung, .. }) => return Ok(ScanOutcome::TimedOut),
                Event::Exited(exit) => return Err(policy.failed(Cause::Crashed, exit.status)),
                Event::Scanned { .. } | Event::Loaded { .. } => {}
            }
        }
    }

    /// Ensures that a scanner runs with `rules`.
    fn load(&mut self, rules: &Rules) -> Result<(), Verdict> {
        if self.driver.is_running() && self.loaded.iter().map(Arc::as_ptr).eq(rules.rulesets.iter().map(Arc::as_ptr)) {
            return Ok(());
        }
        let policy = self.server.config.policy;
        let failed = |error: &dyn Display| policy.failed(Cause::Failed, format!("failed to start a scanner: {error}"));
        let launcher = &self.server.config.launcher;
        self.loaded.clear();
        for ruleset in &rules.rulesets {
            self.driver.require(ruleset.units.engine()); // cannot fail, because the scanner is idle
        }
        while !self.driver.is_running() {
            self.driver.start(launcher).map_err(|error| failed(&error))?;
        }
        let parts = rules.rulesets.iter().map(|it| LoadPart { name: it.name.clone(), units: it.units.clone() });
        // After an error, the driver kills the scanner and reports its exit.
        let _ =
            self.driver.unload(PROGRAM).and_then(|()| self.driver.load(PROGRAM, parts.collect(), launcher.prefilter));
        loop {
            match self.next_event() {
                Event::Loaded { failures, .. } if failures.is_empty() => break,
                Event::Loaded { failures, .. } => return Err(failed(&failures[0].message)),
                Event::Exited(exit) => return Err(failed(&exit.status)),
                Event::Scanned { .. } => {}
            }
        }
        self.loaded.clone_from(&rules.rulesets);
        Ok(())
    }

    fn next_event(&mut self) -> Event<()> {
        loop {
            self.driver.wait();
            if let Some(event) = self.driver.next_event() {
                return event;
            }
        }
    }
}

/// Adds the time limit to a late scan's problems, if it has any. A decoder that runs out of time while it probes a
/// format may report only damage, which the reply policy could allow.
fn add_time_limit(report: &mut ArchiveReport, elapsed: Duration, timeout: Duration) {
    if elapsed >= timeout && !report.problems.is_empty() {
        report.add(Unopened { problem: ArchiveProblem::TimeLimit, member: Vec::new(), detail: String::new() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_counts_as_a_timeout_once_the_time_has_run_out() {
        let times_out = |problems: Vec<Unopened>, seconds: u64| {
            let mut report = ArchiveReport { problems, ..ArchiveReport::default() };
            add_time_limit(&mut report, Duration::from_secs(seconds), Duration::from_secs(60));
            report.causes().any(|cause| cause == Cause::TimedOut)
        };
        let damage = Unopened { problem: ArchiveProblem::Damaged, member: Vec::new(), detail: String::new() };
        assert_eq!([59, 60].map(|seconds| times_out(vec![damage.clone()], seconds)), [false, true]);
        assert!(!times_out(Vec::new(), 60), "a complete scan stays complete");
    }
}
