//! The scanner process: compiles programs, scans the files it receives, and returns the results.
//!
//! It opens no files, holds no state that must survive, and may crash on any file.
//!
//! ```text
//!  socket (fd 0) ──► run ──► Programs (compiled, by id)
//!                     └────► read or map a file ──► libyara or YARA-X ──► results
//! ```

mod clock;
mod file;
mod hashes;
mod known_content;
mod large;
mod member_lanes;
mod members;
mod signature;
mod tracer;
mod users;
mod yara_x_timer;

use std::{
    cell::RefCell, collections::BTreeMap, fs::File, mem, os::fd::OwnedFd, process::ExitCode, rc::Rc, sync::Arc,
    time::Duration,
};

use engine::{
    CpuInstant, ModuleData, PrefilterMode, Preload, Program, ProgramPart, ProgramScanner, ReadBuffer, Reporting,
    TimeLimit,
};
use hashing::Lanes;
use scanner::{
    Passwords, Sandbox, SandboxError,
    wire::{
        self, BlockingConnection, CompileFailure, EARLY_REPLY_BYTES, FileResult, FileToScan, Position, ProgramId,
        Progress, Reply, Request, ScanOutcome, Settings,
    },
};
use tokio::time::Instant;
use types::Engine;

use self::{file::FileScan, member_lanes::MemberLanes, tracer::Tracer, users::UserNames};

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("the scanner needs the supervisor's socket as its standard input; do not start it manually")]
    NoSocket(#[source] rustix::io::Errno),
    #[error("failed to sandbox the scanner")]
    Sandbox(#[from] SandboxError),
    #[error("failed to communicate with the supervisor")]
    Wire(#[from] wire::Error),
    #[error("failed to record progress")]
    Progress(#[source] rustix::io::Errno),
    #[error("the supervisor sent {what}")]
    Protocol { what: &'static str },
    #[error("{message}")]
    Limits { message: String },
}

/// Runs this process as a scanner and returns its exit code. Errors go to standard error, which the supervisor reads.
pub(crate) fn serve(sandbox: &Sandbox, yara_x: bool, may_spill: bool) -> ExitCode {
    match run(sandbox, yara_x, may_spill) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let mut cause = Some(&error as &dyn std::error::Error);
            while let Some(error) = cause {
                eprintln!("{error}");
                cause = error.source();
            }
            ExitCode::FAILURE
        }
    }
}

/// Serves one supervisor until it closes the socket.
fn run(sandbox: &Sandbox, yara_x: bool, may_spill: bool) -> Result<(), Error> {
    let socket = rustix::io::fcntl_dupfd_cloexec(std::io::stdin(), 3).map_err(Error::NoSocket)?;
    rustix::net::sockopt::socket_type(&socket).map_err(Error::NoSocket)?;
    let users = UserNames::read();
    scanner::die_with_parent()?;
    yara_x_timer::count_cpu_time();
    sandbox.enter_to_scan(yara_x, may_spill)?;
    let mut socket = BlockingConnection::new(socket);
    let Some(request) = socket.receive()? else { return Ok(()) };
    let Request::Hello { file_timeout_ms, settings } = request else {
        return Err(Error::Protocol { what: "a first message other than Hello" });
    };
    socket.limit_replies(settings.max_reply_bytes());
    let Settings {
        rules_are_checked,
        strict_timeout,
        stack_slots,
        patterns_per_rule,
        first_matches,
        unmatched,
        every_match,
        module_data,
        trace,
        hashes_in_lanes,
    } = settings;
    let _limits = engine::set_limits(stack_slots, patterns_per_rule).map_err(|message| Error::Limits { message })?;
    // Leaked, because it is needed until the process exits.
    let module_data = module_data.into_iter().map(|wire::ModuleData { module, bytes }| ModuleData { module, bytes });
    let module_data = module_data.collect::<Vec<_>>().leak();
    let reporting = Reporting { first_matches, unmatched, every_match, module_data };
    let progress = Progress::from_fd(socket.descriptor()?);
    let file_timeout = Duration::from_millis(file_timeout_ms);
    let mut context = ScanContext {
        rules_are_checked,
        socket,
        heartbeat: Rc::new(progress.heartbeat()),
        progress,
        file_timeout,
        strict_timeout,
        reporting,
        trace,
        buffer: ReadBuffer::default(),
        signatures: content_index::Builder::default(),
        users,
        passwords: Arc::default(),
        position: None,
        spill: None,
        lanes: hashes_in_lanes.then(|| RefCell::new(MemberLanes::new(Lanes::forced()))),
    };

    let mut programs: BTreeMap<ProgramId, LoadedProgram> = BTreeMap::new();
    let mut next = context.socket.receive()?;
    while let Some(request) = next {
        next = match request {
            Request::Hello { .. } => return Err(Error::Protocol { what: "a second Hello" }),
            Request::Load { program, parts, preload, prefilter } => {
                let parts = parts.into_iter().map(|name| context.receive_part(name)).collect::<Result<Vec<_>, _>>()?;
                if !yara_x && parts.iter().any(|part| part.units.engine() == Engine::YaraX) {
                    return Err(Error::Protocol { what: "YARA-X rules to a scanner that was started without YARA-X" });
                }
                let prefilter_mode = if prefilter { PrefilterMode::default() } else { PrefilterMode::Off };
                load(&mut context, &mut programs, program, parts, &preload, prefilter_mode)?;
                context.socket.receive()?
            }
            Request::SetPasswords(passwords) => {
                context.passwords = passwords;
                context.socket.receive()?
            }
            Request::EnableContainers => {
                context.position = Some(Position(Arc::new(context.socket.descriptor()?.into())));
                context.socket.allow_container_replies();
                context.socket.receive()?
            }
            Request::SetSpill => {
                context.spill = Some(Rc::new(context.socket.descriptor()?.into()));
                context.socket.receive()?
            }
            Request::Unload { program } => {
                programs.remove(&program);
                context.socket.receive()?
            }
            Request::Scan { program, files } => match programs.get(&program) {
                Some(loaded) => context.scan_batches(program, loaded, files)?,
                None => return Err(Error::Protocol { what: "files for a program that is not loaded" }),
            },
        };
    }
    Ok(())
}

struct LoadedProgram {
    program: Program,
    /// Whether any rule uses the `owner` variable.
    uses_owner: bool,
    tracer: Option<Tracer>,
}

fn load(
    context: &mut ScanContext,
    programs: &mut BTreeMap<ProgramId, LoadedProgram>,
    program: ProgramId,
    parts: Vec<ProgramPart>,
    preload: &Preload,
    prefilter_mode: PrefilterMode,
) -> Result<(), wire::Error> {
    let uses_owner = parts.iter().any(|part| engine::uses_owner(&part.units));
    let create = if context.rules_are_checked { Program::lazy } else { Program::new };
    let loaded = create(parts, prefilter_mode).and_then(|program| {
        program.prepare_for(context.file_timeout);
        Ok(LoadedProgram { program, uses_owner, tracer: context.trace.as_ref().map(Tracer::new).transpose()? })
    });
    let compiled = loaded.as_ref().map(|loaded| loaded.program.preload(preload)).unwrap_or_default();
    let failures = match loaded {
        Ok(loaded) => {
            programs.insert(program, loaded);
            Vec::new()
        }
        Err(failure) => failure
            .parts
            .into_iter()
            .map(|engine::PartFailure { part, name: _, message }| CompileFailure { part, message })
            .collect(),
    };
    context.socket.send(&Reply::Loaded { program, failures, compiled })
}

struct ScanContext {
    rules_are_checked: bool,
    socket: BlockingConnection,
    progress: Progress,
    heartbeat: Rc<dyn Fn()>,
    file_timeout: Duration,
    strict_timeout: bool,
    reporting: Reporting,
    trace: Option<wire::Trace>,
    /// Read buffer for small files. Larger files are memory-mapped instead.
    buffer: ReadBuffer,
    signatures: content_index::Builder,
    users: UserNames,
    passwords: Arc<Passwords>,
    position: Option<Position>,
    /// The temporary file for oversized nested containers.
    spill: Option<Rc<File>>,
    lanes: Option<RefCell<MemberLanes>>,
}

impl ScanContext {
    fn receive_part(&mut self, name: String) -> Result<ProgramPart, Error> {
        let units: rules::DecodedUnits = self.socket.receive()?.ok_or(Error::Protocol { what: "incomplete rules" })?;
        Ok(ProgramPart { name, units: Arc::new(units.into()) })
    }

    /// Scans consecutive batches for one program, reusing its libyara scanners. Returns the first request that is not a
    /// batch for this program.
    fn scan_batches(
        &mut self,
        program: ProgramId,
        loaded: &LoadedProgram,
        mut files: Vec<FileToScan>,
    ) -> Result<Option<Request>, Error> {
        let mut scanner = loaded.program.scanner().reporting(self.reporting);
        loop {
            let mut batch_start = Instant::now();
            let mut results = Vec::with_capacity(files.len());
            let mut false_negatives = Vec::new();
            let mut reply_bytes = 0;
            for file in &files {
                let descriptor: OwnedFd = self.socket.descriptor()?;
                self.progress.record(file.sequence).map_err(Error::Progress)?;
                let open = File::from(descriptor);
                let owner = if loaded.uses_owner { self.users.name_of(file.owner) } else { String::new() };
                let tracing = loaded.tracer.as_ref().map(|tracer| (tracer, CpuInstant::now()));
                let send_position = |offset: u64| self.position.iter().for_each(|it| it.report(file.sequence, offset));
                if let Some(lanes) = &self.lanes {
                    lanes.borrow_mut().start_file(file.sequence);
                }
                let scan = FileScan {
                    file: &open,
                    request: file,
                    owner: &owner,
                    passwords: &self.passwords,
                    limit: &self.time_limit(),
                    spill: self.spill.as_ref(),
                    lanes: self.lanes.as_ref(),
                    send_position: &send_position,
                };
                let mut outcome = scan.run(&mut scanner, &mut self.buffer, &mut self.signatures);
                if let Some((tracer, started)) = tracing {
                    let remaining = self.file_timeout.saturating_sub(started.elapsed());
                    tracer.add_output(&mut outcome, &open, self.reporting, remaining);
                }
                reply_bytes += estimated_size(&outcome);
                results.push(FileResult { sequence: file.sequence, outcome });
                let for_file = scanner.take_false_negatives().into_iter();
                false_negatives.extend(for_file.map(|engine::FalseNegative { part, unit, rule }| {
                    wire::FalseNegative { part, unit, rule, sequence: file.sequence }
                }));
                if reply_bytes > EARLY_REPLY_BYTES {
                    self.send_results(
                        mem::take(&mut results),
                        batch_start,
                        mem::take(&mut false_negatives),
                        &mut scanner,
                    )?;
                    (batch_start, reply_bytes) = (Instant::now(), 0);
                }
            }
            if let Some(failure) = loaded.program.take_deferred_failure() {
                eprintln!("prefilter self-checks are disabled for these rules: {failure}");
            }
            if !results.is_empty() {
                self.send_results(results, batch_start, false_negatives, &mut scanner)?;
            }
            match self.socket.receive()? {
                Some(Request::Scan { program: same, files: more }) if same == program => files = more,
                other => return Ok(other),
            }
        }
    }

    /// Returns the time limit for a file whose scan starts now.
    fn time_limit(&self) -> TimeLimit {
        let create = if self.strict_timeout { TimeLimit::strict } else { TimeLimit::new };
        create(self.file_timeout).with_heartbeat(Rc::clone(&self.heartbeat))
    }

    fn send_results(
        &mut self,
        mut results: Vec<FileResult>,
        batch_start: Instant,
        false_negatives: Vec<wire::FalseNegative>,
        scanner: &mut ProgramScanner<'_>,
    ) -> Result<(), wire::Error> {
        if let Some(lanes) = &mut self.lanes {
            lanes.get_mut().fill_results(&mut results);
        }
        let engine_us = u64::try_from(batch_start.elapsed().as_micros()).unwrap_or(u64::MAX);
        let costs = scanner.take_costs().into_iter().map(wire::UnitCost::from).collect();
        let mut reply = Reply::Scanned { results, engine_us, false_negatives, costs };
        let sent = self.socket.send(&reply);
        if let (Err(wire::Error::TooLong { .. }), Reply::Scanned { results, .. }) = (&sent, &mut reply)
            && let Some(last) = results.last_mut()
        {
            // Only the last result can be too large: an earlier large one would already have been sent.
            last.outcome =
                ScanOutcome::Failed { message: "the matches in this file exceed the result size limit".to_owned() };
            return self.socket.send(&reply);
        }
        sent
    }
}

/// The estimated encoded size of a list entry without its text, in bytes.
const ENTRY_BYTES: usize = 16;
const DIGEST_BYTES: usize = 34;
/// The maximum encoded size of an MD5, a SHA-1 and a SHA-256.
const ALL_HASHES_BYTES: usize = 35 + 43 + DIGEST_BYTES;

/// Estimates the encoded size of a result in bytes.
fn estimated_size(outcome: &ScanOutcome) -> usize {
    let ScanOutcome::Scanned { hits, output, unpacked, signature, cacheable, .. } = outcome else {
        return ENTRY_BYTES;
    };
    let candidates = cacheable.as_ref().map_or(0, |it| it.candidates.len() * size_of::<usize>());
    output.len() + signature.len() + estimated_results_size(hits, unpacked.as_deref()) + candidates
}

fn estimated_results_size(hits: &[wire::Hit], unpacked: Option<&wire::Unpacked>) -> usize {
    hits.iter().map(estimated_hit_size).sum::<usize>() + unpacked.map_or(0, estimated_members_size)
}

fn estimated_members_size(unpacked: &wire::Unpacked) -> usize {
    let listed = unpacked.members.iter().map(|it| ENTRY_BYTES + ALL_HASHES_BYTES + estimated_texts_size(&it.path));
    unpacked.member_hashes.len() * DIGEST_BYTES + listed.sum::<usize>()
}

fn estimated_texts_size(texts: &[String]) -> usize {
    texts.iter().map(|text| ENTRY_BYTES + text.len()).sum()
}

fn estimated_hit_size(hit: &wire::Hit) -> usize {
    let metadata = hit.metadata.iter().map(|(name, value)| match value {
        wire::MetadataValue::Text(text) => ENTRY_BYTES + name.len() + text.len(),
        wire::MetadataValue::Integer(_) | wire::MetadataValue::Boolean(_) => ENTRY_BYTES + name.len(),
    });
    let matches = hit.matches.iter().map(|found| ENTRY_BYTES + found.pattern.len() + found.data.len());
    let member = hit.member.as_ref().map_or(0, |member| {
        (ENTRY_BYTES + DIGEST_BYTES) * (1 + member.inner_archives.len()) + estimated_texts_size(&member.path)
    });
    ENTRY_BYTES
        + hit.namespace.len()
        + hit.rule.len()
        + estimated_texts_size(&hit.tags)
        + member
        + metadata.chain(matches).sum::<usize>()
}
