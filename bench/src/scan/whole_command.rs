//! Measures commands from process start to exit, which is the time that a new user would see.
//!
//! All programs use the same rule source file and the same input files. The times include all startup work, such as
//! compiling the rules, unless a peer is given precompiled rules.

use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::many::{GENERATED, Options, TIME_BUDGET_SECONDS, format_cores};
use super::peers::Peer;
use super::{concatenate, mixture};
use crate::measure::{Cpu, exited_children, timed};
use crate::{machine, programs};

/// Control rules that match many ordinary files. Malware rules match no ordinary files, so without the control rules
/// there would be no findings to compare.
const CONTROL_RULES: &str = r#"
rule control_text { strings: $a = "opyright" condition: $a }
rule control_size { condition: filesize > 0 and filesize % 16 == 0 }
"#;

/// The (rule, file) pairs that a command reported.
pub(super) type Findings = BTreeSet<(String, String)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cache {
    Empty,
    /// The cache is populated by an earlier run of the same command on the same input.
    Warm,
}

/// A command under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    DragnetYara(Cache),
    DragnetScan(Cache),
    /// `dragnet yara` of an earlier build, or its `dragnet scan` on YARA-X.
    Earlier(Cache),
    Yara,
    /// `yara` with rules that `yarac` has compiled.
    YaraCompiled,
    Yr,
    /// `yr scan` with rules that `yr compile` has compiled.
    YrCompiled,
    Boreal,
    /// `boreal` with rules that `boreal save` has compiled. Fails if boreal was built without its `serialize` feature.
    BorealCompiled,
}

/// The rounds of one command on one input.
pub(super) struct Rounds {
    pub(super) side: Side,
    pub(super) seconds: Vec<f64>,
    /// The CPU time of all rounds, including that of child processes.
    pub(super) cpu: Cpu,
    pub(super) findings: Vec<Findings>,
}

#[derive(Clone)]
pub(super) struct WholeCommand {
    dragnet: PathBuf,
    /// The program of [`Side::Earlier`].
    pub(super) earlier: Option<PathBuf>,
    /// Whether `dragnet scan` runs on YARA-X.
    pub(super) uses_yara_x: bool,
    pub(super) rules: PathBuf,
    /// A file with `CONTROL_RULES`, or `None` if `rules` has enough findings to compare.
    control_rules: Option<PathBuf>,
    /// The parent of the cache directories.
    caches: PathBuf,
    rounds: u32,
    cores: NonZeroUsize,
}

impl Side {
    pub(super) fn has_yara_x(self) -> bool {
        matches!(self, Self::DragnetScan(_) | Self::Earlier(_) | Self::Yr | Self::YrCompiled)
    }

    pub(super) fn is_peer(self) -> bool {
        !matches!(self, Self::DragnetYara(_) | Self::DragnetScan(_))
    }
}

impl WholeCommand {
    /// Creates commands that use the source file `rules` and no control rules. Their caches are under `dir`.
    pub(super) fn new(options: &Options, dir: &Path, rules: PathBuf) -> Result<Self> {
        Ok(Self::with_program(programs::binary_dir()?.join("dragnet"), options, dir, rules))
    }

    /// Like [`Self::new`], with the given `dragnet` executable.
    pub(super) fn with_program(dragnet: PathBuf, options: &Options, dir: &Path, rules: PathBuf) -> Self {
        Self {
            dragnet,
            earlier: None,
            uses_yara_x: false,
            rules,
            control_rules: None,
            caches: dir.join("caches"),
            rounds: options.rounds,
            cores: options.cores,
        }
    }

    /// Writes one rule file under `dir` that Dragnet and all `peers` can compile.
    pub(super) fn prepare(options: &Options, dir: &Path, peers: &[Peer]) -> Result<Self> {
        let generated = dir.join("generated");
        if options.rules.is_none() {
            mixture::write(&generated, GENERATED)?;
        }
        let rules = dir.join("rules.yar");
        let count = concatenate::rules(options.rules.unwrap_or(&generated), dir, peers, &rules)?;
        println!("whole commands with {count} rules in one file, {}", format_cores(options.cores));
        let control_rules = dir.join("control.yar");
        fs::write(&control_rules, CONTROL_RULES).context("failed to write the control rules")?;
        Ok(Self { control_rules: Some(control_rules), ..Self::new(options, dir, rules)? })
    }

    /// Returns the same commands with one thread and one core.
    pub(super) fn on_one_core(&self) -> Self {
        Self { cores: NonZeroUsize::MIN, ..self.clone() }
    }

    /// Times the commands in `sides`, which take turns until each has used up its rounds or its time budget. Returns
    /// one result for each side, in order. A command that fails is not run again.
    ///
    /// If there are control rules, each command also runs once with them, untimed. Those findings are added to every
    /// round.
    ///
    /// List a command's cold-cache run before its warm-cache run, because the former fills the cache.
    pub(super) fn measure(
        &self,
        sides: &[Side],
        mut run_once: impl FnMut(&Self, Side) -> Result<(f64, Findings)>,
    ) -> Vec<Result<Rounds>> {
        let start =
            |side: &Side| Ok(Rounds { side: *side, seconds: Vec::new(), cpu: Cpu::default(), findings: Vec::new() });
        let mut results: Vec<Result<Rounds>> = sides.iter().map(start).collect();
        for _ in 0..self.rounds {
            for result in &mut results {
                let Ok(rounds) = result.as_mut() else { continue };
                if rounds.seconds.iter().sum::<f64>() >= TIME_BUDGET_SECONDS {
                    continue;
                }
                match self.pinned(|| Ok((exited_children()?, run_once(self, rounds.side)?, exited_children()?))) {
                    Ok((before, (seconds, findings), after)) => {
                        rounds.cpu = rounds.cpu + (after - before);
                        rounds.seconds.push(seconds);
                        rounds.findings.push(findings);
                    }
                    Err(error) => *result = Err(error),
                }
            }
        }
        let control = self.control_rules.clone().map(|rules| Self { rules, ..self.clone() });
        let finish = |result: Result<Rounds>| -> Result<Rounds> {
            let mut rounds = result?;
            println!(
                "  {}: {:.3?} s, with {:.2} s of CPU time in total",
                rounds.side,
                rounds.seconds,
                rounds.cpu.seconds()
            );
            if let Some(control) = &control {
                let (_, controls) = run_once(control, rounds.side)?;
                rounds.findings.iter_mut().for_each(|found| found.extend(controls.iter().cloned()));
            }
            Ok(rounds)
        };
        results.into_iter().map(finish).collect()
    }

    /// Runs `work` pinned to a fixed set of cores. There is one core for each thread that a benchmarked command uses.
    pub(super) fn pinned<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        machine::pinned_to(&machine::first_cores(self.cores)?, work)?
    }

    /// Runs the command for `side` on `input`. Returns its time in seconds and its findings.
    pub(super) fn run_once(&self, side: Side, input: &Path) -> Result<(f64, Findings)> {
        let mut command = self.command(side, input)?;
        if self.is_dragnet_scan(side) {
            // The other commands do not open archives.
            let (seconds, printed) = run_timed(command.arg("--no-archives"))?;
            if self.uses_yara_x && side == Side::DragnetScan(Cache::Empty) {
                // The second run fills the cache of compiled programs.
                run_timed(&mut command)?;
            }
            return Ok((seconds, parse_json(&printed, "/path")?));
        }
        let (seconds, printed) = if side.is_peer() { run_peer(&mut command)? } else { run_timed(&mut command)? };
        Ok((seconds, parse_lines(&printed, input)))
    }

    /// Returns the command for `side`. If `side` measures a cold start, also empties the command's cache directory. If
    /// it needs precompiled rules, compiles them on first use.
    pub(super) fn command(&self, side: Side, input: &Path) -> Result<Command> {
        let mut rules = self.rules.clone();
        let threads = self.cores.to_string();
        let mut command;
        match side {
            Side::DragnetYara(cache) | Side::DragnetScan(cache) | Side::Earlier(cache) => {
                command = self.dragnet(side, cache)?;
                if self.is_dragnet_scan(side) {
                    let engine = if self.uses_yara_x { "yara-x" } else { "libyara" };
                    command.args(["--json", "--engine", engine, "--threads", &threads, "--rules"]);
                } else {
                    command.args(["-w", "-p", &threads]);
                }
            }
            Side::Yara => {
                command = Command::new("yara");
                command.args(["-w", "-p", &threads]);
            }
            Side::YaraCompiled => {
                rules.set_extension("yarac");
                if !rules.exists() {
                    run_peer(Command::new("yarac").arg("-w").arg(&self.rules).arg(&rules))?;
                }
                command = Command::new("yara");
                command.args(["-w", "-p", &threads, "-C"]);
            }
            Side::Yr => {
                command = Command::new("yr");
                command.args(["scan", "--disable-warnings", "--relaxed-re-syntax", "-p", &threads]);
            }
            Side::YrCompiled => {
                rules.set_extension("yarc");
                if !rules.exists() {
                    let flags = ["compile", "--disable-warnings", "--relaxed-re-syntax", "-o"];
                    run_peer(Command::new("yr").args(flags).arg(&rules).arg(&self.rules))?;
                }
                command = Command::new("yr");
                command.args(["scan", "-p", &threads, "-C"]);
            }
            Side::Boreal => {
                // Some versions use 1 thread if `-p` has any value. The default is one for each core that it may use.
                command = Command::new("boreal");
                command.args(["yr", "-w"]);
            }
            Side::BorealCompiled => {
                rules.set_extension("boreal");
                if !rules.exists() {
                    run_peer(Command::new("boreal").args(["save", "-w", "-f"]).arg(&self.rules).arg(&rules))?;
                }
                command = Command::new("boreal");
                command.args(["yr", "-w", "-C"]);
            }
        }
        command.arg(rules).arg(input);
        Ok(command)
    }

    fn is_dragnet_scan(&self, side: Side) -> bool {
        matches!((side, self.uses_yara_x), (Side::DragnetScan(_), _) | (Side::Earlier(_), true))
    }

    fn dragnet(&self, side: Side, cache: Cache) -> Result<Command> {
        let subcommand = if self.is_dragnet_scan(side) { "scan" } else { "yara" };
        let earlier = self.earlier.as_ref().filter(|_| side.is_peer());
        let dir = self.caches.join(earlier.map_or(subcommand, |_| "earlier"));
        if cache == Cache::Empty && dir.exists() {
            fs::remove_dir_all(&dir).with_context(|| format!("failed to remove {}", dir.display()))?;
        }
        fs::create_dir_all(&dir).with_context(|| format!("failed to create {}", dir.display()))?;
        let mut command = Command::new(earlier.unwrap_or(&self.dragnet));
        command.arg(subcommand).env("XDG_CACHE_HOME", dir);
        Ok(command)
    }
}

/// Runs a command that must succeed. Returns its time in seconds and its standard output.
pub(super) fn run_timed(command: &mut Command) -> Result<(f64, String)> {
    let (output, time) = timed(|| command.output().with_context(|| format!("failed to run {command:?}")))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed with {}: {}", output.status, errors.trim());
    Ok((time.as_secs_f64(), String::from_utf8_lossy(&output.stdout).into_owned()))
}

/// Like [`run_timed`], but also fails if the peer could not scan a file. The error is a single line.
pub(super) fn run_peer(command: &mut Command) -> Result<(f64, String)> {
    let (output, time) = timed(|| command.output().with_context(|| format!("failed to run {command:?}")))?;
    if let Some(line) = first_error(output.status, &String::from_utf8_lossy(&output.stderr)) {
        bail!("{line}");
    }
    Ok((time.as_secs_f64(), String::from_utf8_lossy(&output.stdout).into_owned()))
}

/// Returns a peer's first error line, or `None` if it succeeded.
///
/// The status is not enough, because the peers exit with 0 even if they fail to scan some files of a directory.
fn first_error(status: ExitStatus, stderr: &str) -> Option<String> {
    let error = stderr.lines().find(|line| line.starts_with("error") || line.starts_with("Cannot scan"));
    if status.success() {
        return error.map(str::to_owned);
    }
    Some(error.or(stderr.lines().next()).map_or_else(|| status.to_string(), str::to_owned))
}

/// Parses lines of the form `RULE PATH`. Skips other lines, such as messages of the `console` module.
pub(super) fn parse_lines(printed: &str, input: &Path) -> Findings {
    let pairs = printed.lines().filter_map(|line| line.split_once(' '));
    let pairs = pairs.filter(|(_, path)| Path::new(path).starts_with(input));
    pairs.map(|(rule, path)| (rule.to_owned(), path.to_owned())).collect()
}

/// Parses the output of `dragnet scan --json`. `file` is a JSON pointer to the field that identifies the scanned file.
/// Lines without that field are skipped.
pub(super) fn parse_json(printed: &str, file: &str) -> Result<Findings> {
    let mut findings = Findings::new();
    for line in printed.lines() {
        let object: Value = serde_json::from_str(line).context("failed to parse the output of dragnet scan")?;
        let file = object.pointer(file).and_then(Value::as_str);
        let (Some(file), Some(rules)) = (file, object["rules"].as_array()) else { continue };
        let names = rules.iter().filter_map(|rule| rule["identifier"].as_str());
        findings.extend(names.map(|name| (name.to_owned(), file.to_owned())));
    }
    Ok(findings)
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DragnetYara(Cache::Empty) => "dragnet yara (empty cache)",
            Self::DragnetYara(Cache::Warm) => "dragnet yara (warm cache)",
            Self::DragnetScan(Cache::Empty) => "dragnet scan (empty cache)",
            Self::DragnetScan(Cache::Warm) => "dragnet scan (warm cache)",
            Self::Earlier(Cache::Empty) => "the earlier build (empty cache)",
            Self::Earlier(Cache::Warm) => "the earlier build (warm cache)",
            Self::Yara => "yara",
            Self::YaraCompiled => "yara (precompiled)",
            Self::Yr => "yr",
            Self::YrCompiled => "yr (precompiled)",
            Self::Boreal => "boreal",
            Self::BorealCompiled => "boreal (precompiled)",
        })
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    fn findings(rule: &str) -> Findings {
        Findings::from([(rule.to_owned(), "/in/a b".to_owned())])
    }

    #[test]
    fn text_and_json_output_give_the_same_pairs() {
        assert_eq!(parse_lines("a console message\none /in/a b\n", Path::new("/in")), findings("one"));
        let json = "{\"path\":\"/in/a b\",\"rules\":[{\"identifier\":\"one\"}]}\n{\"receipt\":{}}\n";
        assert_eq!(parse_json(json, "/path").unwrap(), findings("one"));
    }

    #[test]
    fn peer_fails_by_its_status_or_by_an_error_line() {
        let (success, failure) = (ExitStatus::from_raw(0), ExitStatus::from_raw(1 << 8));
        assert_eq!(first_error(success, "warning: slow\n"), None);
        let stderr = "warning: slow\nerror scanning a: error: 46\nerror scanning b: error: 46\n";
        assert_eq!(first_error(success, stderr).unwrap(), "error scanning a: error: 46");
        assert_eq!(first_error(failure, "a.yar(1): syntax error\nmore\n").unwrap(), "a.yar(1): syntax error");
        assert_eq!(first_error(failure, "").unwrap(), failure.to_string());
    }
}
