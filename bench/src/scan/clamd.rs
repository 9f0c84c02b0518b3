//! Compares `dragnet clamd` with ClamAV's `clamd`, using the rule files that both load completely.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use types::Digest;

use super::command_inputs::{copy, scaled};
use super::many::Options;
use super::samples::shuffled;
use super::{as_f64, concatenate};
use crate::machine;
use crate::measure::{percentile, timed};
use crate::peer::rule_files;
use crate::programs::{self, ChildProcess};
use crate::report::{Better, Row, median};

const SAMPLE_BYTES: u64 = 100_000_000;
/// Number of files whose latency is measured.
const LATENCY_FILES: usize = 1000;
/// A rule that matches many ordinary files, so that both servers report matches.
const CONTROL_RULE: &str = "rule control { strings: $a = \"Free Software Foundation\" condition: $a }\n";

struct Server {
    _process: ChildProcess,
    socket: PathBuf,
    config: PathBuf,
}

pub(super) fn run(options: &Options) -> Result<Vec<Row>> {
    let is_installed = ["clamd", "clamdscan", "clamscan"].iter().all(|it| Command::new(it).arg("-V").output().is_ok());
    let Some(source) = options.rules.filter(|_| is_installed) else {
        return Ok(vec![Row::skipped("skipped clamd, which needs --rules, clamd, clamdscan and clamscan")]);
    };
    println!("{}", machine::version_of("clamscan")?);
    let dir = tempfile::tempdir().context("failed to create a directory for files and rules")?;
    let (rules, folder) = (dir.path().join("rules"), dir.path().join("files"));
    select_rules(source, &rules)?;
    let files = distinct_files(options, &folder)?;
    let megabytes = as_f64(files.iter().map(|(_, size)| size).sum()) / 1e6;
    let [ours, peer] = [true, false].map(|is_ours| Server::start(is_ours, dir.path(), &rules, options));
    let (servers, mut speeds) = ([ours?, peer?], [Vec::new(), Vec::new()]);
    for _ in 0..options.rounds {
        for (server, speeds) in servers.iter().zip(&mut speeds) {
            speeds.push(megabytes / server.scan_folder(&folder)?);
        }
    }
    let [ours, peer] = servers.each_ref().map(|server| server.p99_ms(&files));
    let label = format!("clamdscan of {} files ({megabytes:.0} MB)", files.len());
    Ok(vec![
        Row::against_peer(&label, "MB/s", median(&speeds[0]), median(&speeds[1]), Better::Higher)
            .with_ratio_at_least(3.0),
        Row::against_peer("clamd: p99 of single streams", "ms", ours?, peer?, Better::Lower).with_ratio_at_least(1.0),
    ])
}

/// Copies the rule files that libyara compiles, and that ClamAV loads without a warning.
fn select_rules(source: &Path, to: &Path) -> Result<()> {
    concatenate::select(source, to)?;
    fs::write(to.join("control.yar"), CONTROL_RULE)?;
    let (empty, mut rules) = (tempfile::NamedTempFile::new()?, 0);
    for file in rule_files(to)? {
        let output = Command::new("clamscan").arg("--database").arg(&file).arg(empty.path()).output()?;
        if output.status.success() && output.stderr.is_empty() {
            rules += concatenate::rule_names(&file).map_or(0, |names| names.len());
        } else {
            fs::remove_file(file)?;
        }
    }
    println!("both servers load {rules} rules");
    Ok(())
}

fn distinct_files(options: &Options, to: &Path) -> Result<Vec<(PathBuf, u64)>> {
    copy(options.files, |_| true, scaled(SAMPLE_BYTES, options), to)?;
    let (mut seen, mut files) = (BTreeSet::new(), Vec::new());
    for (path, size) in shuffled(&[to.to_owned()])? {
        if seen.insert(Digest::of(&fs::read(&path)?)) {
            files.push((path, size));
        } else {
            fs::remove_file(path)?;
        }
    }
    ensure!(!files.is_empty(), "found no files to scan; specify a directory with --files");
    Ok(files)
}

impl Server {
    fn start(is_ours: bool, dir: &Path, rules: &Path, options: &Options) -> Result<Self> {
        let name = if is_ours { "dragnet" } else { "clamd" };
        let [socket, config, log] = ["sock", "conf", "log"].map(|extension| dir.join(name).with_extension(extension));
        let settings = format!("LocalSocket {}\nDatabaseDirectory {}\n", socket.display(), rules.display());
        fs::write(&config, format!("{settings}MaxThreads {}\nDisableCache yes\nForeground yes\n", options.cores))?;
        let mut command = Command::new(if is_ours { programs::binary_dir()?.join(name) } else { name.into() });
        if is_ours {
            command.args(["clamd", "--no-cache", "--threads", &options.cores.to_string()]);
            command.arg("--rules").arg(rules).arg("--socket").arg(&socket);
        } else {
            command.arg("--config-file").arg(&config);
        }
        let mut process = ChildProcess::start(command, &log)?;
        testkit::eventually("the server listens", || {
            process.check_alive().is_err() || UnixStream::connect(&socket).is_ok()
        });
        process.check_alive()?;
        Ok(Self { _process: process, socket, config })
    }

    /// Returns the seconds that one `clamdscan` takes, and prints its numbers of matches and errors.
    fn scan_folder(&self, folder: &Path) -> Result<f64> {
        let mut command = Command::new("clamdscan");
        command.args(["--stream", "--multiscan", "--config-file"]).arg(&self.config).arg(folder);
        let (output, time) = timed(|| Ok(command.output()?))?;
        ensure!(output.status.code() == Some(1) && output.stderr.is_empty(), "clamdscan failed: {output:?}");
        let [found, errors] =
            [" FOUND\n", " ERROR\n"].map(|end| String::from_utf8_lossy(&output.stdout).matches(end).count());
        println!(
            "  {}: {time:.2?}, {found} matches, {errors} errors",
            self.socket.file_stem().unwrap_or_default().display()
        );
        Ok(time.as_secs_f64())
    }

    /// Sends one file at a time, each on its own connection.
    fn p99_ms(&self, files: &[(PathBuf, u64)]) -> Result<f64> {
        let mut times = Vec::new();
        for (path, size) in files.iter().filter(|(_, size)| *size > 0).take(LATENCY_FILES) {
            let request =
                [&b"zINSTREAM\0"[..], &u32::try_from(*size)?.to_be_bytes(), &fs::read(path)?, &[0; 4]].concat();
            let mut reply = String::new();
            let (_, time) = timed(|| {
                let mut socket = UnixStream::connect(&self.socket)?;
                socket.write_all(&request)?;
                Ok(socket.read_to_string(&mut reply)?)
            })?;
            ensure!(reply.starts_with("stream: "), "unexpected reply {reply:?}");
            times.push(time.as_secs_f64() * 1e3);
        }
        times.sort_by(f64::total_cmp);
        Ok(percentile(&times, 0.99))
    }
}
