//! Benchmarks partitioned builds: source bytes read, speed and memory.

use std::ffi::OsStr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::fs::{XattrFlags, setxattr};
use tempfile::TempDir;
use testcluster::{Checkout, S3Server};

use super::counting_relay::CountingRelay;
use super::data::{KEY_BYTES, VALUE_BYTES};
use super::{Bench, as_f64, parquet_source, run_program};
use crate::measure::{exited_children, peak_memory, timed};
use crate::report::Row;

/// Number of shards in the speed benchmark.
const SHARDS: u16 = 8;
/// A `--memory` limit that forces both benchmark builds to sort on disk, so that their memory use is comparable.
///
/// With the default limit, 1 million keys would fit in memory, and memory use would depend on the number of keys.
const SMALL_MEMORY: &str = "128MiB";

impl Bench<'_> {
    /// Measures how many bytes a build downloads from S3 across all of its steps. Includes listings and HTTP headers.
    pub(super) fn source_bytes(&self) -> Result<Vec<Row>> {
        Checkout::find()?.s3_server()?;
        let s3 = S3Server::start_or_skip("sources").context("failed to start the S3 server")?;
        let environment = s3.environment();
        let endpoint = environment.iter().find(|(name, _)| *name == "AWS_ENDPOINT").context("no S3 endpoint")?;
        let relay = CountingRelay::start(endpoint.1.trim_start_matches("http://").parse()?)?;
        let keys = self.args.keys / 10;
        let measure = |shards: u16| {
            let files = parquet_source::write(&s3.bucket().join(shards.to_string()), keys, shards)?;
            let size = files.iter().map(|file| register_object(file)).sum::<Result<u64>>()?;
            let (target, before) = (self.scratch_dir()?, relay.bytes());
            build_in_steps(keys, shards, || {
                let mut command = self.build_command(format!("s3://sources/{shards}"), target.path(), shards);
                command.envs(environment.clone()).env("AWS_ENDPOINT", format!("http://{}", relay.address));
                command
            })?;
            let sent = relay.bytes() - before;
            println!("{shards} shards: the source has {size} bytes, and the S3 server sent {sent}");
            let label = format!("source bytes read by all builders, --shards {shards}");
            Ok(Row::standalone(&label, "x the source", as_f64(sent) / as_f64(size)).with_ours_below(1.1))
        };
        [1, 8, 64].into_iter().map(measure).collect()
    }

    /// Measures the CPU time of all steps of a build from a local source.
    pub(super) fn build_speed(&self) -> Result<Vec<Row>> {
        let (source, target) = (self.scratch_dir()?, self.scratch_dir()?);
        let keys = self.args.keys;
        parquet_source::write(source.path(), keys, SHARDS)?;
        let before = exited_children()?;
        let command = || self.build_command(source.path(), target.path(), SHARDS);
        let ((), time) = timed(|| build_in_steps(keys, SHARDS, command))?;
        let cpu = (exited_children()? - before).seconds();
        let megabytes = as_f64(keys * (KEY_BYTES + VALUE_BYTES) as u64) / 1e6;
        println!("partitioned build: {megabytes:.0} MB in {:.1} s, {cpu:.1} s of CPU", time.as_secs_f64());
        let label = format!("partitioned build, {SHARDS} shards");
        Ok(vec![Row::standalone(&label, "MB/s per core", megabytes / cpu).with_ours_at_least(50.0)])
    }

    /// Measures the peak memory of a single-shard build, first with 10% of the keys and then with all keys.
    pub(super) fn build_memory(&self) -> Result<Vec<Row>> {
        let (mut rows, mut limited_peaks) = (Vec::new(), Vec::new());
        for keys in [self.args.keys / 10, self.args.keys] {
            let source = self.scratch_dir()?;
            parquet_source::write(source.path(), keys, 1)?;
            let default = self.builder_peak(source.path(), &[])?;
            let limited = self.builder_peak(source.path(), &["--memory", SMALL_MEMORY])?;
            let label = format!("builder peak memory, {keys} keys");
            rows.push(Row::standalone(&label, "MiB", default));
            rows.push(Row::standalone(&format!("{label}, --memory {SMALL_MEMORY}"), "MiB", limited));
            limited_peaks.push(limited);
        }
        let label = format!("builder peak memory: growth for 10x the keys, --memory {SMALL_MEMORY}");
        rows.push(
            Row::standalone(&label, "%", (limited_peaks[1] / limited_peaks[0] - 1.0) * 100.0).with_ours_below(10.0),
        );
        Ok(rows)
    }

    /// Builds the only shard of a source, and returns the builder's peak resident memory in MiB.
    fn builder_peak(&self, source: &Path, options: &[&str]) -> Result<f64> {
        let target = self.scratch_dir()?;
        let mut command = self.build_command(source, target.path(), 1);
        command.args(options).args(["--part", "0"]).stdout(Stdio::null());
        let mut builder = command.spawn().with_context(|| format!("failed to run {command:?}"))?;
        let mut peak = None;
        loop {
            sleep(Duration::from_millis(2));
            // The kernel tracks the peak, but no longer reports it once the process has exited.
            peak = peak_memory(builder.id()).ok().or(peak);
            if let Some(status) = builder.try_wait().context("failed to wait for the builder")? {
                ensure!(status.success(), "{command:?} failed with {status}");
                return peak.context("the builder exited before its memory was read; increase --keys");
            }
        }
    }

    /// Returns a command with the arguments that all steps of a build share. The dataset and the sort files go into
    /// `target`.
    fn build_command(&self, source: impl AsRef<OsStr>, target: &Path, shards: u16) -> Command {
        let mut command = Command::new(&self.dragnet);
        command.args(["--json", "dataset", "build", "--partitioned", "--key", "key", "--value", "value"]);
        command.args(["--build-id", "bench", "--shards", &shards.to_string()]);
        command.arg("--from").arg(source).arg("--to").arg(format!("file://{}/facts", target.display()));
        command
    }

    fn scratch_dir(&self) -> Result<TempDir> {
        tempfile::tempdir_in(&self.dir)
            .with_context(|| format!("failed to create a directory in {}", self.dir.display()))
    }
}

/// Gives a file in versitygw's bucket directory an ETag, as an upload would. Returns the file's size.
fn register_object(file: &Path) -> Result<u64> {
    let failed = || format!("failed to set the ETag of {}", file.display());
    setxattr(file, "user.etag", b"\"1\"", XattrFlags::empty()).with_context(failed)?;
    Ok(file.metadata().with_context(failed)?.len())
}

/// Builds one shard after another, assembles the version, and checks that it has `keys` keys.
fn build_in_steps(keys: u64, shards: u16, command: impl Fn() -> Command) -> Result<()> {
    for shard in 0..shards {
        run_program(command().args(["--part", &shard.to_string()]))?;
    }
    let built: serde_json::Value = serde_json::from_slice(&run_program(command().arg("--finish"))?)
        .context("failed to parse the output of `dragnet dataset build`")?;
    ensure!(built["keys"] == keys, "the version has {} keys instead of {keys}", built["keys"]);
    Ok(())
}
