//! `dragnet yara` and `dragnet yarac`: drop-in replacements for YARA's commands that use Dragnet's scanners.
//!
//! ```text
//!  args ──► rule files ──input───► check: yara's errors and warnings ──► standard error
//!                         └──► table: sources for the scanners ──► scan ──► print: yara's output format
//! ```
//!
//! Output and exit codes match those of `yara`, including for usage errors, so existing scripts keep working.
//! docs/reference/yara-compatibility.md lists the differences.

mod args;
mod check;
mod input;
mod print;
mod yarac;

use std::{
    ffi::{OsStr, OsString},
    fs,
    io::ErrorKind,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result};
use local_scan::{
    Deadline, FileReport, ListedFile, Outcome, Queue, ScanFailure, ScanPlan, SkipReason, Walk,
    yara::{table, trace},
};
use rules::{Analyzer, EncodedUnits};
use scanner::wire::{HashPolicy, ModuleData, RuleFailure, Settings};
use tokio::time::Instant;

use crate::{
    render::{eprint_bytes, print_bytes, stdout_is_terminal},
    report::AlreadyReported,
};

pub use args::Tool;

use args::Args;
use check::{check, print_diagnostics};
use input::{Rules, Spooled};
use print::{Printer, escaped_path};

/// The default for `--timeout`, the same as in yara.
const DEFAULT_TIMEOUT_S: i64 = 1_000_000;
/// A command line of `yara` or `yarac`.
#[derive(Debug)]
pub struct Invocation {
    pub tool: Tool,
    pub args: Vec<OsString>,
}

/// Detects whether this process should emulate `yara` or `yarac`, based on the program name or the first argument. If
/// so, returns the tool and its arguments.
pub fn detect_invocation() -> Option<Invocation> {
    let mut args = std::env::args_os();
    let program = PathBuf::from(args.next()?);
    let tool = program.file_name().and_then(Tool::named).or_else(|| Tool::named(&args.next()?))?;
    Some(Invocation { tool, args: args.collect() })
}

/// Runs with the arguments of `yara` or `yarac`. Most errors are printed here, in the format of those tools.
pub fn run(invocation: &Invocation) -> Result<()> {
    let tool = invocation.tool;
    let mut args = args::parse(tool, &invocation.args).map_err(|line| print_error(&line))?;
    args.negate &= !args.count; // with both flags, yara counts the matching rules
    if args.version {
        return print_bytes(format!("{}\n", engine::engine_version()).as_bytes());
    }
    if args.help {
        return print_bytes(help(tool).as_bytes());
    }
    if args.module_names {
        return print_bytes((engine::module_names().join("\n") + "\n").as_bytes());
    }
    let files = std::mem::take(&mut args.files);
    let Some((last, rule_files)) = files.split_last().filter(|(_, rule_files)| !rule_files.is_empty()) else {
        let (name, usage) = (tool.name(), usage(tool));
        let text = format!("{name}: wrong number of arguments\n{usage}\n\nTry `--help` for more options");
        return Err(print_error(text.as_bytes()));
    };
    engine::reserve_heap();
    if tool == Tool::Yarac {
        return yarac::compile(&args, rule_files, Path::new(last));
    }
    let module_data = input::module_data(&args)?;
    let rules = if args.compiled { input::compiled(&mut args, rule_files) } else { input::sources(&args, rule_files) }?;
    check_and_scan(&args, &rules, module_data, Path::new(last))
}

fn usage(tool: Tool) -> &'static str {
    match tool {
        Tool::Yara => "Usage: yara [OPTION]... [NAMESPACE:]RULES_FILE... FILE | DIR",
        Tool::Yarac => "Usage: yarac [OPTION]... [NAMESPACE:]SOURCE_FILE... OUTPUT_FILE",
    }
}

fn help(tool: Tool) -> String {
    let purpose = match tool {
        Tool::Yara => "scans on all cores, in sandboxed processes",
        Tool::Yarac => "checks rules and writes them into one file for `dragnet yara -C`",
    };
    let (name, version) = (tool.name(), engine::engine_version());
    format!("Dragnet's {name}, with libyara {version}: {purpose}.\n{}\n\n{}", usage(tool), args::options_help(tool))
}

/// Starts the scan, and concurrently checks that the rules compile. No result is printed before the check has passed.
///
/// The scanners also compile the rules, but they can miss errors that `yara` reports. They compile nothing if there are
/// no files, leave out unused private rules, and define more variables than `yara` does. The check is therefore needed
/// even with `-w`, which hides warnings.
fn check_and_scan(args: &Args, rules: &Rules, module_data: Vec<ModuleData>, target: &Path) -> Result<()> {
    let analyzer = Analyzer::with_cache(&rules.cache);
    std::thread::scope(|scope| {
        let checking = std::thread::Builder::new().spawn_scoped(scope, || check(args, rules, &analyzer));
        let mut checking = Some(checking.context("failed to start a thread")?);
        let mut wait_for_check = || {
            let Some(checking) = checking.take() else { return Ok(()) };
            let lines = checking.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            rules.cache.save();
            print_diagnostics(args, &lines)?;
            if args.statistics { print_bytes(check::statistics(args, rules)?.as_bytes()) } else { Ok(()) }
        };
        let result = scan_target(args, rules, &analyzer, module_data, target, &mut wait_for_check);
        wait_for_check()?;
        match result {
            Err(error) if matches!(error.downcast_ref(), Some(local_scan::Error::Compile(_))) => {
                Err(print_error(format!("error: {error:#}").as_bytes()))
            }
            other => other,
        }
    })
}

fn scan_target(
    args: &Args,
    rules: &Rules,
    analyzer: &Analyzer<'_>,
    module_data: Vec<ModuleData>,
    target: &Path,
    wait_for_check: &mut dyn FnMut() -> Result<()>,
) -> Result<()> {
    let (sources, table) = table::prepare(&rules.gathered, &rules.variables, args.prints_matches());
    let settings = Settings {
        rules_are_checked: true,
        strict_timeout: true,
        stack_slots: as_limit(args.stack_size),
        patterns_per_rule: as_limit(args.max_strings_per_rule),
        first_matches: args.fast,
        unmatched: args.negate,
        every_match: args.prints_matches(),
        module_data,
        trace: trace::needed(&sources, !args.no_console, args.module_fields),
        hashes_in_lanes: false,
    };
    // `--negate` needs every rule to run, because only rules that ran are reported as not matching.
    let prefilter = !args.negate;
    let units = table::program(analyzer, sources, prefilter);
    let is_dir = target.is_dir();
    if args.scan_list && is_dir {
        wait_for_check()?;
        return Err(print_error(b"error: cannot use a directory as scan list."));
    }
    let list = match args.scan_list.then(|| fs::read(target)) {
        None => None,
        Some(Ok(list)) => Some(types::text::from_utf16(&list).map_or(list, String::into_bytes)),
        Some(Err(_)) => {
            wait_for_check()?;
            return Err(print_error(
                &[b"error: could not open file \"", target.as_os_str().as_bytes(), b"\"."].concat(),
            ));
        }
    };
    let is_single_file = !is_dir && list.is_none();
    let spooled = if is_single_file { Spooled::if_pipe(target, wait_for_check)? } else { None };
    let single_file = spooled.as_ref().map_or_else(|| target.to_owned(), Spooled::path);

    let mut printer = Printer::new(args, &table);
    let mut out = Output::new();
    let mut failed = false;
    let walk = Walk { recursive: args.recursive, follow_links: !args.no_follow_symlinks };
    let list = |queue: &Queue| match &list {
        None if is_dir => {
            queue_dir(args, walk, target, queue);
        }
        None => {
            queue.put(ListedFile::at_path(single_file.clone(), 0));
        }
        Some(list) => {
            let list = list.strip_suffix(b"\n").unwrap_or(list);
            let lines = list.split(|byte| *byte == b'\n').take_while(|_| !list.is_empty());
            lines.map(scan_list_path).all(|path| match path.is_dir() {
                true => queue_dir(args, walk, path, queue),
                false => queue.put(ListedFile::at_path(path.to_owned(), 0)),
            });
        }
    };
    let plan = plan(args, units, settings, prefilter, is_single_file);
    // Signals terminate the process immediately, as with yara.
    let is_cancelled = || false;
    local_scan::scan(&plan, list, is_cancelled, |report, _| {
        let Some(report) = report else { return out.flush() };
        wait_for_check()?;
        // Print these warnings even with `-w`, because the output may be incomplete.
        report.prefilter_warnings().for_each(|warning| eprint_bytes(format!("warning: {warning}").as_bytes()));
        let FileReport { path, outcome, .. } = report;
        let path = if is_single_file { target } else { &path };
        let (hits, failure) = match outcome {
            Outcome::Scanned { hits, rule_failures, output, .. } => {
                out.buffer.extend(output);
                for RuleFailure { rule, reason, .. } in rule_failures {
                    failed = true;
                    eprint_bytes(
                        &[
                            b"error scanning ",
                            &escaped_path(path)[..],
                            format!(": rule \"{rule}\": {reason}").as_bytes(),
                        ]
                        .concat(),
                    );
                }
                (hits, None)
            }
            Outcome::Failed(failure) => (Vec::new(), Some(failure)),
        };
        let matched = if failure.is_none() { printer.file(path, &hits, &mut out.buffer) } else { 0 };
        if args.count && is_single_file && failure.is_none() {
            out.buffer.extend(format!("{matched}\n").bytes());
        } else if args.count && !is_single_file {
            out.buffer.extend([&escaped_path(path)[..], format!(": {matched}\n").as_bytes()].concat());
        }
        if let Some(failure) = failure {
            failed = true;
            out.flush()?;
            eprint_bytes(
                &[b"error scanning ", &escaped_path(path)[..], b": ", failure_message(&failure, path).as_bytes()]
                    .concat(),
            );
        }
        out.flush_if_due()
    })?;
    out.flush()?;
    if failed && is_single_file { Err(AlreadyReported.into()) } else { Ok(()) }
}

/// Parses one line of a scan list as a path. Strips a Windows byte order mark and line ending, but only if the stripped
/// path exists and the original does not.
fn scan_list_path(line: &[u8]) -> &Path {
    let path = |bytes| Path::new(OsStr::from_bytes(bytes));
    let trimmed = path(line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(line).trim_ascii_end());
    if !path(line).exists() && trimmed.exists() { trimmed } else { path(line) }
}

/// Queues the files of a directory. Returns `false` if the scan has stopped.
fn queue_dir(args: &Args, walk: Walk, dir: &Path, queue: &Queue) -> bool {
    let mut each = |file: ListedFile| {
        let limit = u64::try_from(args.skip_larger).unwrap_or(0);
        if limit > 0 && file.size >= limit {
            let reason = format!(" ({} bytes) because it's larger than {limit} bytes.", file.size);
            eprint_bytes(&[b"skipping ", &escaped_path(&file.path)[..], reason.as_bytes()].concat());
            return true;
        }
        queue.put(file)
    };
    let warns_of_links = walk.follow_links && !args.no_warnings;
    let mut skip = |path: &Path, reason: SkipReason| {
        let cause: &[u8] = match reason {
            SkipReason::PseudoFs => b"it is a pseudo file system.",
            // yara skips these links silently, although their targets may be scanned under no other name.
            SkipReason::Symlink if warns_of_links && (path.is_file() || (walk.recursive && path.is_dir())) => {
                b"it is a link to \".\" or to a path that starts with \"..\"."
            }
            // yara is silent about these too.
            SkipReason::Symlink | SkipReason::Unreadable(_) | SkipReason::Special | SkipReason::Vanished => return,
        };
        eprint_bytes(&[b"skipping ", &escaped_path(path)[..], b" because ", cause].concat());
    };
    walk.visit_with_link_filter(dir, &yara_follows, &mut each, &mut skip)
}

/// Returns whether yara 4.5 follows a link that it finds in a directory. It looks at the target's first 2 bytes only.
fn yara_follows(link: &Path) -> bool {
    let Ok(target) = fs::read_link(link) else { return true };
    !matches!(target.as_os_str().as_bytes(), [b'.'] | [b'.', b'.', ..])
}

fn plan(args: &Args, units: EncodedUnits, settings: Settings, prefilter: bool, is_single_file: bool) -> ScanPlan {
    let seconds = args.timeout.unwrap_or(DEFAULT_TIMEOUT_S);
    // For a single file, 0 means no limit.
    let seconds = if is_single_file && seconds <= 0 { DEFAULT_TIMEOUT_S } else { seconds.clamp(0, DEFAULT_TIMEOUT_S) };
    let timeout = Duration::from_secs(seconds.unsigned_abs());
    // As in yara, the timeout is wall-clock time, and covers a whole directory.
    let deadline =
        if is_single_file { Deadline::AfterCompiling(timeout) } else { Deadline::At(Instant::now() + timeout) };
    let scanners = args.threads.map_or_else(local_scan::cores, |threads| usize::try_from(threads).unwrap_or(1).max(1));
    ScanPlan {
        units,
        programs: None,
        scanners: if is_single_file { 1 } else { scanners },
        launcher: local_scan::launcher(timeout, settings, prefilter),
        hash: HashPolicy::Never,
        unpack: None,
        deadline: Some(deadline),
        watches_files: false,
    }
}

fn as_limit(given: Option<i64>) -> Option<u32> {
    given.map(|value| u32::try_from(value).unwrap_or(u32::MAX))
}

/// Describes why a file has no result, using yara's message where one exists.
fn failure_message(failure: &ScanFailure, path: &Path) -> String {
    let is_process_id = path.as_os_str().as_bytes().iter().all(u8::is_ascii_digit);
    match failure {
        ScanFailure::NotOpened(_) if is_process_id && !path.as_os_str().is_empty() => {
            "could not open file (process memory is not scanned; use yara for that)".to_owned()
        }
        // `yara` treats a pipe or a device as an empty file, so it has no message for these.
        ScanFailure::NotOpened(error) if error.kind() == ErrorKind::Other => format!("could not open file ({error})"),
        ScanFailure::NotOpened(_) => "could not open file".to_owned(),
        ScanFailure::TimedOut => "scanning timed out".to_owned(),
        ScanFailure::Unreadable => "could not map file".to_owned(),
        ScanFailure::Crashed(exit) => format!("the scanner crashed ({exit})"),
        ScanFailure::Engine(message) | ScanFailure::Unavailable(_, message) => message.clone(),
    }
}

/// Buffered standard output. On a terminal, it is flushed after each scanned file.
struct Output {
    buffer: Vec<u8>,
    is_terminal: bool,
}

impl Output {
    const FLUSH_BYTES: usize = 64 << 10;

    fn new() -> Self {
        Self { buffer: Vec::new(), is_terminal: stdout_is_terminal() }
    }

    fn flush_if_due(&mut self) -> Result<()> {
        if self.is_terminal || self.buffer.len() >= Self::FLUSH_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        let written = if self.buffer.is_empty() { Ok(()) } else { print_bytes(&self.buffer) };
        self.buffer.clear();
        written
    }
}

/// Prints an error line. Returns an error value that is marked as already reported, so the message is not printed
/// twice.
fn print_error(line: &[u8]) -> anyhow::Error {
    eprint_bytes(line);
    AlreadyReported.into()
}
