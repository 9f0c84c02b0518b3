//! Drives one scanner process: sends it files, collects results, and restarts it after a crash or hang.

use std::{
    collections::VecDeque,
    fs::File,
    io, mem,
    os::unix::{
        ffi::OsStrExt as _,
        fs::{FileTypeExt as _, MetadataExt as _},
    },
    path::{Path, PathBuf},
    sync::{Arc, mpsc::SyncSender},
    time::Duration,
};

use rules::Units;
use rustix::fs::makedev;
use scanner::{
    Launcher, Process,
    wire::{
        self, FileToScan, HashPolicy, Hit, LoadPart, ProgramId, Received, Reply, Request, RuleFailure, ScanOutcome,
    },
};
use supervision::{Action, Event, ExitCause, Lifecycle, Limits, RetryDecision, retry_decisions};
use tokio::time::Instant;
use types::Exception;

use super::queue::{Queue, QueuedFile};
use crate::signals::Interrupt;

/// Maximum number of batches sent to a scanner, so that the next one is ready when it finishes one.
const MAX_BATCHES_IN_FLIGHT: usize = 2;
/// Interval at which a busy slot checks its scanner's progress and whether to stop.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Number of consecutive deaths without starting a file after which scanners are assumed unable to run on this machine.
const MAX_DEATHS_IN_ROW: u32 = 5;
/// Number of scanner deaths during compilation after which the rules are rejected.
const MAX_LOAD_DEATHS: u32 = 2;
/// Timeout for compiling the rules, longer than any ruleset needs.
const LOAD_WITHIN: Duration = Duration::from_secs(3600);
const PROGRAM: ProgramId = ProgramId(1);

/// The rules and settings of a local scan.
#[derive(Clone, Debug)]
pub struct ScanPlan {
    pub units: Arc<Units>,
    pub scanners: usize,
    pub launcher: Launcher,
    pub hash: HashPolicy,
    /// The time at which the scan stops, even if files remain.
    pub deadline: Option<Instant>,
    /// A signal listener that can stop the scan early.
    pub interrupt: Option<Arc<Interrupt>>,
}

/// The scan result of one file.
#[derive(Debug)]
pub struct FileReport {
    /// The file's index in the listing, from 0.
    pub index: u64,
    /// The path as it was listed.
    pub path: PathBuf,
    pub outcome: Outcome,
    /// Rules that match the file although the prefilter skipped them, as detected by the self-check. The verdict
    /// includes their hits, but the prefilter may have skipped them for other files too.
    pub false_negatives: Vec<String>,
}

impl FileReport {
    /// Returns a warning for each false negative of the prefilter.
    pub fn prefilter_warnings(&self) -> impl Iterator<Item = String> {
        self.false_negatives.iter().map(|rule| {
            let path = corpus::display_key(self.path.as_os_str().as_bytes());
            format!(
                "prefilter false negative: rule {rule} matches {path} but was skipped, so it may have missed other \
                 files; scan again with `dragnet scan --no-sieve`, and please report this bug"
            )
        })
    }
}

#[derive(Debug)]
pub enum Outcome {
    Scanned {
        size: u64,
        sha256: Option<[u8; 32]>,
        hits: Vec<Hit>,
        /// Rules that have no result for the file.
        rule_failures: Vec<RuleFailure>,
        /// The text of [`wire::Settings::trace`].
        output: Vec<u8>,
    },
    Failed(ScanFailure),
}

/// The reason why a file has no result.
#[derive(Debug)]
pub enum ScanFailure {
    NotOpened(io::Error),
    TimedOut,
    /// The file could not be read to its end.
    Unreadable,
    /// The file crashed the scanner twice, the second time when scanned alone.
    Crashed(String),
    /// The engine reported an error for the file.
    Failed(String),
}

/// A message from a slot to the main thread.
pub(super) enum SlotEvent {
    FileReport(FileReport),
    RulesFailed(String),
    NoScanner(String),
}

struct InFlight {
    sequence: u64,
    queued: QueuedFile,
    suspect: bool,
    /// True for the first file of a batch.
    begins_batch: bool,
}

/// One scanner process and the state of the thread that drives it.
pub(super) struct Slot<'a> {
    plan: &'a ScanPlan,
    queue: &'a Queue,
    sender: SyncSender<SlotEvent>,
    born: Instant,
    life: Lifecycle,
    process: Option<Process>,
    /// True while the scanner compiles the rules.
    is_loading: bool,
    /// Number of consecutive scanner deaths during compilation.
    load_deaths: u32,
    /// Files in flight, in the order in which they were sent.
    flight: VecDeque<InFlight>,
    last_sequence: u64,
    seen_progress: u64,
    /// Files to resend because their scanner died.
    again: VecDeque<QueuedFile>,
    suspects: VecDeque<QueuedFile>,
}

/// Signals that the slot must stop. Any error has already been reported.
struct Stopped;

impl<'a> Slot<'a> {
    pub(super) fn new(plan: &'a ScanPlan, queue: &'a Queue, sender: SyncSender<SlotEvent>) -> Self {
        let limits = Limits { load_timeout: LOAD_WITHIN, ..Limits::for_file_timeout(plan.launcher.file_timeout) };
        Self {
            plan,
            queue,
            sender,
            born: Instant::now(),
            life: Lifecycle::new(limits),
            process: None,
            is_loading: false,
            load_deaths: 0,
            flight: VecDeque::new(),
            last_sequence: 0,
            seen_progress: 0,
            again: VecDeque::new(),
            suspects: VecDeque::new(),
        }
    }

    pub(super) fn run(mut self) {
        while !self.queue.is_stopped() && self.fill().is_ok() && !self.flight.is_empty() {
            if self.plan.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                self.give_up_in_time();
                break;
            }
            if self.exchange().is_err() {
                break;
            }
        }
        if let Some(mut process) = self.process.take() {
            process.kill(); // it has no state to save
            let _ = process.reap();
        }
    }

    /// Sends the scanner files until it is at capacity. Blocks for more only if it is idle.
    fn fill(&mut self) -> Result<(), Stopped> {
        while self.has_room() {
            // A file suspected of a crash is retried alone and ahead of the other files.
            if let Some(file) = self.suspects.pop_front_if(|_| self.flight.is_empty()) {
                self.send(vec![file], true)?;
                continue;
            }
            let batch = if self.again.is_empty() {
                self.queue.take(self.flight.is_empty() && self.suspects.is_empty())
            } else {
                self.again.drain(..self.again.len().min(wire::MAX_FILES_PER_BATCH)).collect()
            };
            if batch.is_empty() {
                return Ok(());
            }
            self.send(batch, false)?;
        }
        Ok(())
    }

    fn has_room(&self) -> bool {
        let alone = !self.suspects.is_empty() || self.flight.front().is_some_and(|file| file.suspect);
        let batches = self.flight.iter().filter(|file| file.begins_batch).count();
        self.flight.is_empty() || (!alone && batches < MAX_BATCHES_IN_FLIGHT)
    }

    fn send(&mut self, files: Vec<QueuedFile>, suspect: bool) -> Result<(), Stopped> {
        let mut opened = Vec::with_capacity(files.len());
        for queued in files {
            match open(&queued.file.path) {
                Ok((open, size)) => opened.push((queued, open, size)),
                Err(error) => self.answer(queued, ScanFailure::NotOpened(error).into())?,
            }
        }
        if opened.is_empty() {
            return Ok(());
        }
        self.start_scanner()?;
        let mut wanted = Vec::with_capacity(opened.len());
        let mut descriptors = Vec::with_capacity(opened.len());
        for (queued, open, size) in opened {
            self.last_sequence += 1;
            let sequence = self.last_sequence;
            let path = std::path::absolute(&queued.file.path).unwrap_or_else(|_| queued.file.path.clone());
            wanted.push(FileToScan {
                sequence,
                size,
                hash: self.plan.hash,
                enrichment: None,
                owner: wire::owner_of(&open),
                path: path.as_os_str().as_bytes().to_vec(),
            });
            descriptors.push(Arc::new(open));
            self.flight.push_back(InFlight { sequence, queued, suspect, begins_batch: wanted.len() == 1 });
        }
        self.request(&Request::Scan { program: PROGRAM, files: wanted }, descriptors)?;
        self.life.on_event(self.born.elapsed(), Event::SentFiles);
        Ok(())
    }

    fn answer(&self, queued: QueuedFile, outcome: Outcome) -> Result<(), Stopped> {
        let QueuedFile { index, file } = queued;
        self.say(SlotEvent::FileReport(FileReport { index, path: file.path, outcome, false_negatives: Vec::new() }))
    }

    fn say(&self, events: SlotEvent) -> Result<(), Stopped> {
        self.sender.send(events).map_err(|_| Stopped)
    }

    fn request(&mut self, request: &Request, descriptors: Vec<Arc<File>>) -> Result<(), Stopped> {
        let Some(process) = &mut self.process else { return Ok(()) };
        match process.connection.queue(request, descriptors) {
            Ok(()) => Ok(()),
            Err(error) => {
                self.say(SlotEvent::NoScanner(error.to_string()))?;
                Err(Stopped)
            }
        }
    }

    /// Starts the scanner if it is not running, after any restart backoff, and sends it the rules.
    fn start_scanner(&mut self) -> Result<(), Stopped> {
        if self.process.is_some() {
            return Ok(());
        }
        loop {
            let now = self.born.elapsed();
            if self.life.on_event(now, Event::WorkAvailable).contains(&Action::Start) {
                break;
            }
            let pause = self.life.deadline().map_or(LOOK_EVERY, |deadline| deadline.saturating_sub(now));
            std::thread::sleep(pause.min(LOOK_EVERY));
            if self.queue.is_stopped() {
                return Err(Stopped);
            }
        }
        match Process::start(&self.plan.launcher) {
            Ok(process) => self.process = Some(process),
            Err(error) => {
                let reason = anyhow::Error::new(error);
                self.say(SlotEvent::NoScanner(format!("{reason:#}")))?;
                return Err(Stopped);
            }
        }
        (self.last_sequence, self.seen_progress, self.is_loading) = (0, 0, true);
        self.life.on_event(self.born.elapsed(), Event::Started);
        let part = LoadPart { name: "the rules".to_owned(), units: Arc::clone(&self.plan.units) };
        let load = Request::Load { program: PROGRAM, parts: vec![part], prefilter: self.plan.launcher.prefilter };
        self.request(&load, Vec::new())?;
        self.life.on_event(self.born.elapsed(), Event::SentRules);
        Ok(())
    }

    /// Flushes requests, waits briefly, handles replies, and checks for timeouts.
    fn exchange(&mut self) -> Result<(), Stopped> {
        let now = self.born.elapsed();
        let Some(process) = &mut self.process else { return Ok(()) };
        let patience = self.life.deadline().map_or(LOOK_EVERY, |deadline| deadline.saturating_sub(now));
        let waited = process.connection.flush().and_then(|()| process.wait(patience.min(LOOK_EVERY)));
        let mut is_alive = waited.is_ok();
        while is_alive {
            let Some(process) = &mut self.process else { break };
            match process.connection.receive::<Reply>() {
                Ok(Received::Frame(Reply::Scanned { results, engine_us: _, false_negatives, costs: _ })) => {
                    for wire::FileResult { sequence, outcome } in results {
                        let of_file = false_negatives.iter().filter(|missed| missed.sequence == sequence);
                        self.take_answer(sequence, outcome, of_file.map(|missed| missed.rule.clone()).collect())?;
                    }
                    let seen = if self.flight.is_empty() { Event::Drained } else { Event::Progressed };
                    self.life.on_event(self.born.elapsed(), Event::Progressed);
                    self.life.on_event(self.born.elapsed(), seen);
                }
                Ok(Received::Frame(Reply::Loaded { program: _, failures })) => {
                    (self.is_loading, self.load_deaths) = (false, 0);
                    if let Some(guilty) = failures.into_iter().next() {
                        self.say(SlotEvent::RulesFailed(guilty.message))?;
                        return Err(Stopped);
                    }
                    self.life.on_event(self.born.elapsed(), Event::Progressed);
                }
                Ok(Received::Nothing) => break,
                Ok(Received::Closed) | Err(_) => is_alive = false,
            }
        }
        if is_alive { self.look() } else { self.bury() }
    }

    fn take_answer(
        &mut self,
        sequence: u64,
        outcome: ScanOutcome,
        false_negatives: Vec<String>,
    ) -> Result<(), Stopped> {
        let Some(file) = self.flight.pop_front_if(|file| file.sequence == sequence) else { return Ok(()) };
        let outcome = match outcome {
            ScanOutcome::Scanned { size, sha256, hits, rule_failures, output } => {
                Outcome::Scanned { size, sha256, hits, rule_failures, output }
            }
            ScanOutcome::TimedOut => ScanFailure::TimedOut.into(),
            ScanOutcome::Unreadable => ScanFailure::Unreadable.into(),
            ScanOutcome::Failed { message } => ScanFailure::Failed(message).into(),
        };
        let QueuedFile { index, file } = file.queued;
        self.say(SlotEvent::FileReport(FileReport { index, path: file.path, outcome, false_negatives }))
    }

    /// Checks the scanner's progress, and kills it if it hangs.
    fn look(&mut self) -> Result<(), Stopped> {
        let now = self.born.elapsed();
        let Some(process) = &mut self.process else { return Ok(()) };
        let progress = process.progress.last();
        if progress != self.seen_progress {
            self.seen_progress = progress;
            if !self.flight.is_empty() {
                self.life.on_event(now, Event::Progressed);
            }
        }
        if self.life.tick(now).contains(&Action::Kill) {
            process.kill();
            return self.bury();
        }
        Ok(())
    }

    /// Reaps a dead scanner, and retries or fails its in-flight files.
    fn bury(&mut self) -> Result<(), Stopped> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        let at = process.progress.last();
        process.kill(); // it may only have closed its socket
        let how = process.reap();
        let actions = self.life.on_event(self.born.elapsed(), Event::Exited);
        let death = if actions.contains(&Action::Died(ExitCause::Hung)) { ExitCause::Hung } else { ExitCause::Crashed };
        let flight = mem::take(&mut self.flight);
        let in_flight: Vec<_> = flight
            .iter()
            .map(|file| supervision::InFlight { sequence: file.sequence, suspect: file.suspect })
            .collect();
        for (file, fate) in flight.into_iter().zip(retry_decisions(death, at, &in_flight)) {
            match fate {
                RetryDecision::Resend => self.again.push_back(file.queued),
                RetryDecision::RetryIsolated => self.suspects.push_back(file.queued),
                RetryDecision::Excepted(Exception::TimedOut) => {
                    self.answer(file.queued, ScanFailure::TimedOut.into())?
                }
                RetryDecision::Excepted(_) => self.answer(file.queued, ScanFailure::Crashed(how.clone()).into())?,
            }
        }
        self.load_deaths += u32::from(self.is_loading);
        if self.load_deaths >= MAX_LOAD_DEATHS {
            self.say(SlotEvent::RulesFailed(format!("the scanner died compiling the rules: {how}")))?;
            return Err(Stopped);
        }
        if self.life.consecutive_failures() >= MAX_DEATHS_IN_ROW && !in_flight.iter().any(|file| file.sequence == at) {
            self.say(SlotEvent::NoScanner(format!("they die before they begin: {how}")))?;
            return Err(Stopped);
        }
        Ok(())
    }

    /// Stops at the overall deadline. Only the file being scanned is reported, as timed out.
    fn give_up_in_time(&mut self) {
        let at = self.process.as_mut().map_or(0, |process| process.progress.last());
        if let Some(file) = mem::take(&mut self.flight).into_iter().find(|file| file.sequence == at) {
            let _ = self.answer(file.queued, ScanFailure::TimedOut.into());
        }
        self.queue.stop();
    }
}

/// Opens a file and returns it with its size.
///
/// Rejects pipes and devices, whose content is not scanned and must not be reported as clean. `/dev/null` is accepted
/// as an empty file.
fn open(path: &Path) -> io::Result<(File, u64)> {
    let open = corpus::atime::open(path)?;
    let metadata = open.metadata()?;
    match metadata.file_type() {
        kind if kind.is_file() => Ok((open, metadata.len())),
        kind if kind.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
        kind if kind.is_char_device() && metadata.rdev() == makedev(1, 3) => Ok((open, 0)),
        _ => Err(io::Error::other("it is a pipe or a device; write what it says to a file, and scan that")),
    }
}

impl From<ScanFailure> for Outcome {
    fn from(failure: ScanFailure) -> Self {
        Self::Failed(failure)
    }
}
