//! A slot: the thread that scans queued streams with one scanner process.
//!
//! A slot takes one stream at a time, so that a small one never waits behind a large one while another scanner is idle.

use std::{
    fmt::Display,
    fs::File,
    sync::{Arc, Mutex, mpsc::Receiver},
};

use scanner::{
    driver::{Driver, Event, Exit, ExitCause, Limits, ScanInput},
    wire::{HashPolicy, LoadPart, ProgramId, ScanOutcome},
};
use types::{Cause, Lock as _};

use crate::{POLL_INTERVAL, Rules, Ruleset, Server, Verdict, connection::Reply};

const PROGRAM: ProgramId = ProgramId(1);

/// A complete stream that waits for its scan.
pub(crate) struct Job {
    pub(crate) file: Arc<File>,
    pub(crate) size: u64,
    pub(crate) reply: Reply,
}

pub(crate) struct Slot<'s> {
    server: &'s Server,
    driver: Driver<()>,
    /// The rulesets that the scanner has, if it is running.
    loaded: Vec<Arc<Ruleset>>,
}

impl<'s> Slot<'s> {
    pub(crate) fn new(server: &'s Server) -> Self {
        let limits = Limits::for_file_timeout(server.config.launcher.file_timeout);
        Self { server, driver: Driver::new(limits, POLL_INTERVAL), loaded: Vec::new() }
    }

    /// Answers jobs until the queue is closed and empty.
    pub(crate) fn run(mut self, jobs: &Mutex<Receiver<Job>>) {
        // This only saves the first job some time. That job tries again, and reports a failure.
        let _ = self.server.rules().map(|rules| self.load(&rules));
        for job in std::iter::from_fn(|| jobs.locked().recv().ok()).filter(|job| !job.reply.is_abandoned()) {
            let verdict = match self.server.rules() {
                None => Verdict::incomplete(Cause::NoRules, "the rules are not available"),
                // The scanner may have died for another reason than this stream, so try twice.
                Some(rules) => match self.scan(&rules, &job).or_else(|_| self.scan(&rules, &job)) {
                    Ok(outcome) => rules.verdict(outcome),
                    Err(verdict) => verdict,
                },
            };
            if verdict != Verdict::Clean {
                (self.server.config.report)(&verdict);
            }
            job.reply.send_verdict(&verdict);
        }
        self.driver.abort();
    }

    fn scan(&mut self, rules: &Rules, job: &Job) -> Result<ScanOutcome, Verdict> {
        self.load(rules)?;
        let input = ScanInput {
            context: (),
            file: Arc::clone(&job.file),
            size: job.size,
            path: Vec::new(),
            owner: None,
            hash: HashPolicy::IfMatched,
            all_hashes: HashPolicy::Never,
            enrichment: None,
            unpack: self.server.config.unpack.clone(),
            index_percent: None,
            known_contents: None,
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
                    return Ok(file.outcome);
                }
                Event::Exited(Exit { cause: ExitCause::Hung, .. }) => return Ok(ScanOutcome::TimedOut),
                Event::Exited(exit) => return Err(Verdict::incomplete(Cause::Crashed, exit.status)),
                Event::Scanned { .. } | Event::Loaded { .. } => {}
            }
        }
    }

    /// Ensures that a scanner runs with `rules`.
    fn load(&mut self, rules: &Rules) -> Result<(), Verdict> {
        if self.driver.is_running() && self.loaded.iter().map(Arc::as_ptr).eq(rules.rulesets.iter().map(Arc::as_ptr)) {
            return Ok(());
        }
        let failed =
            |error: &dyn Display| Verdict::incomplete(Cause::Failed, format!("failed to start a scanner: {error}"));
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
