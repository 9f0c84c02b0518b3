//! Sends a batch's rules and files to the scanner.

use std::{mem, sync::Arc};

use download::{Reservation, Usage};
use scanner::{
    driver::{ScanInput, WatchedFile},
    wire::{self, HashPolicy, LoadPart, ProgramId},
};
use tracing::error;
use types::{Exception, FileOrdinal};

use super::{FIRST_BATCH_WEIGHT, ScannerThread, results::excepted};
use crate::{
    origin::{Copied, OpenError, watch},
    pool::{
        directory_use::DirectoryUse,
        program::{AnalyzedRules, Program},
        reuse::Reuse,
        scanners::InFlight,
        spare::Role,
        task::Batch,
    },
    stopwatch::Stopwatch,
};

/// Size from which hashing a file in a lane saves more time than reading it again takes.
const MIN_DEFERRED_BYTES: u64 = 1 << 10;

impl ScannerThread {
    /// Sends the waiting batch. If the scanner has not loaded the batch's rules, sends the rules instead. Returns
    /// `false` if the thread must wait for a reply.
    pub(super) fn send_waiting(&mut self) -> bool {
        if self.scanner.driver.is_loading() {
            return false;
        }
        let Some(batch) = self.waiting.take() else { return true };
        let (is_idle, is_isolated) = (self.scanner.driver.is_idle(), batch.isolated);
        match self.scanner.loaded.find(&batch.program) {
            Some(program) if is_idle || !is_isolated => {
                if self.directory.is_none() {
                    self.directory = DirectoryUse::start(&batch.task, &self.seat);
                }
                match batch.task.activity.clone() {
                    Some(activity) => activity.sync_scope(|| self.send_files(program, batch)),
                    None => self.send_files(program, batch),
                }
                return !is_isolated;
            }
            // Compile with no files in flight, so that a crash can be attributed to the rules.
            None if is_idle => self.send_rules(&batch.program),
            Some(_) | None => {}
        }
        self.waiting = Some(batch);
        false
    }

    fn send_rules(&mut self, program: &Program) {
        self.loading = Stopwatch::start();
        let (id, evicted) = self.scanner.loaded.insert(program);
        for program in evicted {
            log_send_error(self.scanner.driver.unload(program));
        }
        let part =
            |part: &Arc<AnalyzedRules>| LoadPart { name: part.name.clone(), units: part.units.snapshot().encode() };
        log_send_error(self.scanner.driver.load(id, program.parts.iter().map(part).collect(), self.launcher.prefilter));
        self.batch_weight = FIRST_BATCH_WEIGHT;
    }

    /// Opens and sends a batch's files. If a file cannot be opened, records its result without sending it.
    fn send_files(&mut self, program: ProgramId, mut batch: Batch) {
        let mut downloads = mem::take(&mut batch.downloads);
        let Batch { task, pass, pass_targets, files, isolated, .. } = &batch;
        let mut inputs = Vec::with_capacity(files.len());
        let mut results = Vec::new();
        let mut transient_failure = None;
        let (mut changed, files) = task.split_unstable(files);
        let reuse = task.files.reuse.as_deref().filter(|it| it.pass_targets == *pass_targets && it.is_trusted());
        let defers_hashes = self.seat.role == Role::Regular && self.queue.has_lanes_for(task);
        let mut open = task.files.opener();
        for (index, file) in files.iter().copied().enumerate() {
            let (opened, reservation) = match downloads.remove(&file) {
                Some(downloaded) => (downloaded.file.and_then(watch), Some(downloaded.reservation)),
                None => (open(file), None),
            };
            match opened {
                Ok(open) => {
                    let mut input = scan_input(&batch, file, open, None, reuse);
                    if defers_hashes {
                        defer_hashes(&mut input, reservation);
                    }
                    inputs.push(input);
                }
                Err(OpenError::Outcome(Exception::Gone)) if task.files.may_copy(file) => changed.push(file),
                Err(OpenError::Outcome(exception)) => results.push(excepted(file, pass_targets, exception)),
                Err(OpenError::Transient(reason)) => {
                    transient_failure = Some((reason, files[index..].to_vec()));
                    break;
                }
            }
        }
        drop(open);
        for (file, copy) in changed.iter().copied().zip(task.files.copy_current(&changed)) {
            match copy.and_then(|(copy, copied)| Some((WatchedFile::new(copy).ok()?, copied))) {
                Some((copy, copied)) => inputs.push(scan_input(&batch, file, copy, Some(copied), None)),
                None => results.push(excepted(file, pass_targets, Exception::Gone)),
            }
        }
        if let Some(directory) = &self.directory {
            directory.read_ahead(&inputs);
        }
        log_send_error(self.scanner.driver.scan(program, inputs, *isolated));
        if let Some((requests, bytes)) = task.files.source.usage().map(Usage::take_recent) {
            self.metrics.record_downloads(requests, bytes);
        }
        self.charge();
        if let Some((reason, unopened)) = transient_failure {
            task.fail_transient(format!("failed to read the corpus: {reason}"));
            task.requeue(*pass, unopened);
            self.queue.task_changed(task);
        }
        if !results.is_empty() {
            task.record_results(*pass, results);
            self.queue.task_changed(task);
        }
    }
}

fn scan_input(
    batch: &Batch,
    file: FileOrdinal,
    open: WatchedFile,
    copied: Option<Copied>,
    reuse: Option<&Reuse>,
) -> ScanInput<InFlight> {
    let files = &batch.task.files;
    // The stored hash may not describe a file that has changed or was touched.
    let is_touched = copied.is_some() || files.is_touched(file, &open.opened);
    if is_touched {
        batch.task.record_touched(file);
    }
    let (path, owner) = (files.path(file), wire::owner_in(&open.opened));
    let hash = if is_touched { HashPolicy::Always } else { files.hash_policy(file) };
    let all_hashes = files.all_hashes_policy(file);
    let is_hashed = hash == HashPolicy::Always || all_hashes == HashPolicy::Always;
    let encoding = copied.map_or_else(|| files.object_reads(file).encoding, |copied| copied.encoding);
    // The cache's key covers only the bytes.
    let reuse = reuse.filter(|_| !(files.decodes_objects() && encoding.is_encoded()));
    let reuse = reuse.filter(|_| !files.is_oversized(file));
    let probe = reuse.and_then(|reuse| reuse.prepare(files, file, &path, owner, is_hashed));
    let known_contents = reuse.zip(probe.as_ref()).map(|(reuse, probe)| reuse.known_contents(probe));
    let hashed_content = if is_hashed { None } else { reuse.and_then(|reuse| reuse.hashed_content(files, file)) };
    let space = batch.space.of(file);
    let mut unpack = files.unpack(file, encoding).map(|unpack| space.restrict(unpack));
    if let Some(unpack) = &mut unpack {
        // Many FUSE and SMB servers report the modification time as the change time.
        unpack.skips_own_hashes =
            !is_touched && files.keeps_stored_hashes(file) && batch.task.is_page_cached(file, &open.file);
        unpack.is_known_plain = unpack.skips_own_hashes && files.plain_files.contains(&file) && !encoding.is_encoded();
    }
    let context = InFlight {
        task: Arc::clone(&batch.task),
        pass: batch.pass,
        pass_targets: Arc::clone(&batch.pass_targets),
        program: Arc::clone(&batch.program),
        file,
        open: open.clone(),
        copied,
        probe,
        space,
        defers_hashes: false,
        reservation: None,
    };
    ScanInput {
        context,
        owner,
        file: open.file,
        size: copied.map_or(files.size(file), |copied| copied.size),
        path,
        hash: if known_contents.is_some() { HashPolicy::Always } else { hash },
        all_hashes,
        enrichment: files.enrichment(file),
        unpack,
        index_percent: files.signature_percent(file),
        known_contents,
        hashed_content,
    }
}

/// Lets the scanner leave a file's three hashes to the pool, which confirms the content by the cache's fingerprint.
fn defer_hashes(input: &mut ScanInput<InFlight>, reservation: Option<Reservation>) {
    if let Some(known) = &mut input.known_contents
        && input.all_hashes == HashPolicy::Always
        && input.size >= MIN_DEFERRED_BYTES
        && input.context.task.may_defer_hashes(input.context.file, &input.file)
    {
        known.defers_hashes = true;
        input.context.defers_hashes = true;
        input.context.reservation = reservation;
    }
}

/// Logs a failure to encode a request to the scanner, which indicates a bug. No further handling is needed here: the
/// scanner driver has already killed the process and will report the exit.
fn log_send_error(result: Result<(), wire::Error>) {
    if let Err(error) = result {
        error!(%error, "failed to send request to scanner");
    }
}
