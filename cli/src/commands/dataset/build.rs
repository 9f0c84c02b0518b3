//! `dragnet dataset build`: builds a dataset version from Parquet, CSV or JSON Lines files.

use std::{fs, path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, bail};
use clap::{ArgGroup, ValueEnum};
use client::storage::missing_dir;
use dataset::{
    AnnounceOutcome, MAX_SHARDS, Repository, RetentionPolicy, VersionId,
    build::{Build, BuildId, Built, Format, MIN_MEMORY, OnDuplicate, Part, Value},
    manifest::Builder,
};
use serde_json::json;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep},
};
use types::Name;

use super::{NewDirsGuard, now, open_or_create, progress::Bar, sources::expand_sources};
use crate::{
    commands::Context,
    parse,
    render::{bytes, count, elapsed, plural, rate},
    report::{UsageError, notify},
    signals::StopSignals,
};

#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("values").args(["value", "value_json", "columns"]).required(true).multiple(true))]
#[command(after_help = "\
Creates a new, immutable version and keeps the earlier ones. The same rows give the same content digest in any order \
and with any number of shards. Keys are assigned to shards as in Redis Cluster. Memory is limited by --memory, and \
the temporary directory needs about twice the size of the keys and values. An incomplete version is never visible.

Examples:
  dragnet dataset build --from packages.parquet --key sha256 --value package --to file:///srv/datasets/packages
  dragnet dataset build --from senders.csv --key address --value-json --shards 4 --to s3://bucket/senders
  dragnet dataset build --from files.parquet --key sha256 --columns known_good,package --to file:///srv/datasets/known
  dragnet dataset build --from a.jsonl --from b.jsonl --key id --value-json --on-duplicate last \\
      --to file:///srv/datasets/users --no-announce

Several machines can build one version: each builds a shard with --part, and one assembles them with --finish. All \
steps must use the same --build-id and options. Each step is safe to repeat.
  dragnet dataset build --from rows/ --key id --value-json --shards 2 --to URL --build-id nightly-7 --part 0
  dragnet dataset build --from rows/ --key id --value-json --shards 2 --to URL --build-id nightly-7 --part 1
  dragnet dataset build --from rows/ --key id --value-json --shards 2 --to URL --build-id nightly-7 --finish

s3:// reads AWS_ENDPOINT, AWS_REGION, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and related variables from the \
environment.")]
pub struct Args {
    /// Input file (.parquet, .csv with a header, or .jsonl), or a directory to read recursively. CSV and JSON Lines
    /// files may be compressed (.gz or .zst). May be repeated; inputs are read in order
    #[arg(long, value_name = "FILE", required_unless_present = "finish")]
    from: Vec<PathBuf>,
    /// Input format [default: detected from the file extension]
    #[arg(long, value_name = "FORMAT")]
    format: Option<FormatArg>,
    /// Key column, which must hold text or integers; at most 64 KiB per key
    #[arg(long, value_name = "COLUMN")]
    key: String,
    /// Value column, at most 512 MiB per value
    #[arg(long, value_name = "COLUMN", conflicts_with_all = ["value_json", "columns"])]
    value: Option<String>,
    /// Store all other columns as the value, in one JSON object
    #[arg(long)]
    value_json: bool,
    /// Store only these columns as the value, in one JSON object. May be repeated
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    columns: Vec<String>,
    /// Number of shards, which can be distributed across servers
    #[arg(long, value_name = "N", default_value = "1")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_SHARDS)))]
    shards: u16,
    /// Dataset URL: file:///absolute/path or s3://bucket/path
    #[arg(long, value_name = "URL")]
    to: String,
    /// Dataset name [default: the last component of the URL]
    #[arg(long)]
    name: Option<Name>,
    /// Prefix that clients prepend to keys; it is not stored with each key
    #[arg(long, default_value = "")]
    prefix: String,
    /// Action when two rows have the same key
    #[arg(long, value_name = "CHOICE", default_value = "error")]
    on_duplicate: OnDuplicateArg,
    /// Approximate memory limit for buffered rows, at least 16MiB
    #[arg(long, value_name = "SIZE", default_value = "512MiB", value_parser = parse_memory)]
    memory: u64,
    /// Directory for temporary sort files [default: next to a local dataset, otherwise the system's temporary
    /// directory]
    #[arg(long, value_name = "DIR")]
    temp_dir: Option<PathBuf>,
    /// Do not announce the new version; servers keep serving the current one
    #[arg(long)]
    no_announce: bool,
    /// ID shared by all steps of a distributed build
    #[arg(long, value_name = "ID")]
    build_id: Option<BuildId>,
    /// Build only this shard of a distributed build, counting from 0
    #[arg(long, value_name = "SHARD", requires = "build_id", conflicts_with = "finish")]
    part: Option<u16>,
    /// Assemble the built shards into a version, without reading the input again
    #[arg(long, requires = "build_id")]
    finish: bool,
    /// After the build, keep this many of the newest versions and prune the others, like `dataset prune --keep`. A
    /// failure to prune is only a warning
    #[arg(long, value_name = "N", env = "DRAGNET_BUILD_KEEP", conflicts_with = "part")]
    keep: Option<usize>,
    /// Version to keep regardless of --keep. May be repeated
    #[arg(
        long = "keep-version",
        alias = "spare",
        value_name = "VERSION",
        env = "DRAGNET_BUILD_SPARE",
        value_delimiter = ',',
        requires = "keep"
    )]
    keep_versions: Vec<VersionId>,
    /// Also write the result to this file as JSON
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

/// Age at which the files of an unfinished build are pruned. It is longer than any build takes, and an unfinished build
/// can be resumed until its files reach this age.
const UNFINISHED_BUILD_MAX_AGE: Duration = Duration::from_secs(7 * 24 * 3600);

/// Time allowed for cleanup after a termination signal. Kubernetes sends SIGKILL after 30 s.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(25);

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FormatArg {
    Parquet,
    Csv,
    Jsonl,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum OnDuplicateArg {
    /// Fail and report both rows
    Error,
    /// Keep the first row
    First,
    /// Keep the last row
    Last,
}

pub(super) async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    if args.build_id.is_some() && args.part.is_none() && !args.finish {
        return Err(UsageError("--build-id requires --part or --finish".to_owned()).into());
    }
    // The library logs a warning for anything that it cannot clean up.
    let log = telemetry::Args { log: "dataset=warn".parse()?, log_format: Some(telemetry::Format::Text) };
    let _logging = telemetry::init(&log);
    let no_name = || UsageError(format!("cannot derive a dataset name from {}; set one with --name", args.to));
    let format = args.format.map(|format| match format {
        FormatArg::Parquet => Format::Parquet,
        FormatArg::Csv => Format::Csv,
        FormatArg::Jsonl => Format::Jsonl,
    });
    let sources = if args.finish { Vec::new() } else { expand_sources(&args.from, format)? };
    let _dir_guard = missing_dir(&args.to).map(|dir| NewDirsGuard::new(&dir));
    let repository = open_or_create(&args.to)?;
    let name = args.name.clone().or_else(|| repository.name().cloned()).ok_or_else(no_name)?;
    let value = match args.value {
        Some(column) => Value::Column(column),
        None if args.columns.is_empty() => Value::Json,
        None => Value::Columns(args.columns.into_iter().collect()),
    };
    let build = Build {
        name,
        sources,
        key: args.key,
        value,
        shards: args.shards,
        key_prefix: args.prefix,
        on_duplicate: match args.on_duplicate {
            OnDuplicateArg::Error => OnDuplicate::Error,
            OnDuplicateArg::First => OnDuplicate::First,
            OnDuplicateArg::Last => OnDuplicate::Last,
        },
        memory: usize::try_from(args.memory).context("--memory is more than this machine can address")?,
        temp_dir: args.temp_dir,
        announce: !args.no_announce,
        builder: Builder {
            program: format!("dragnet {}", telemetry::build_info()),
            host: service::process::hostname().unwrap_or_default(),
        },
        now: now(),
    };
    let bar = Bar::new(ctx.out.is_json());
    let (started, on_step) = (Instant::now(), bar.clone());
    let step_to_run = build_step(args.build_id, args.part);
    let mut stop = StopSignals::listen()?;
    let (cancel, cancelled) = oneshot::channel::<()>();
    let cleanup_timeout = async {
        stop.recv().await;
        drop(cancel);
        sleep(CLEANUP_TIMEOUT).await;
    };
    // On Ctrl-C, SIGHUP or SIGTERM, let the build remove its partial objects and temporary files before exiting.
    let output = tokio::select! {
        output = step_to_run.run(build, &repository, on_step, async { _ = cancelled.await }) => output?,
        () = cleanup_timeout => bail!(
            "interrupted while object storage was slow; `dragnet dataset list {}` shows whether the version exists",
            args.to
        ),
    };
    drop(bar);
    let duration = started.elapsed();
    if let (Some(newest), BuildOutput::Version(_)) = (args.keep, &output) {
        let keep = RetentionPolicy {
            newest,
            protected: args.keep_versions.into_iter().collect(),
            build_grace_period: UNFINISHED_BUILD_MAX_AGE,
        };
        if let Err(error) = prune(&repository, &keep).await {
            notify(format!("warning: failed to prune old versions: {error:#}"));
        }
    }
    let result = output.to_json(duration);
    if let Some(path) = &args.report {
        fs::write(path, result.to_string()).with_context(|| format!("failed to write {}", path.display()))?;
    }
    match (ctx.out.is_json(), &output) {
        (true, _) => ctx.out.object(&result),
        (false, BuildOutput::Version(built)) => print_summary(built, duration, ctx),
        (false, BuildOutput::Part(part)) => {
            let (keys, size) = (plural(part.entry.keys, "key"), bytes(part.entry.bytes));
            ctx.out.line(format!("built shard {}: {keys}, {size}, in {}", part.entry.index, elapsed(duration)))
        }
    }
}

async fn prune(repository: &Repository, keep: &RetentionPolicy) -> Result<()> {
    for removal in repository.prunable(keep, now()).await? {
        repository.remove(&removal).await.with_context(|| format!("failed to remove version {}", removal.version))?;
    }
    Ok(())
}

/// The part of a build that this invocation runs.
enum BuildStep {
    Full,
    Part(BuildId, u16),
    Finish(BuildId),
}

enum BuildOutput {
    Version(Box<Built>),
    Part(Part),
}

fn build_step(id: Option<BuildId>, part: Option<u16>) -> BuildStep {
    match (id, part) {
        (Some(id), Some(shard)) => BuildStep::Part(id, shard),
        (Some(id), None) => BuildStep::Finish(id),
        (None, _) => BuildStep::Full,
    }
}

impl BuildStep {
    /// Runs the build. The build is cancelled when the future `stop` completes, unless it is too late to cancel.
    async fn run(
        &self,
        build: Build,
        repository: &Repository,
        bar: Bar,
        stop: impl Future<Output = ()>,
    ) -> Result<BuildOutput> {
        let on_step: dataset::build::ProgressFn = Arc::new(move |step| bar.step(step));
        let built = match self {
            Self::Full => build.run_until(repository, on_step, stop).await?,
            Self::Part(id, shard) => {
                return Ok(BuildOutput::Part(build.run_part(*shard, id, repository, on_step, stop).await?));
            }
            Self::Finish(id) => tokio::select! {
                built = build.finish(id, repository) => built?,
                () = stop => bail!("interrupted; run the same command again to finish the build or show its result"),
            },
        };
        Ok(BuildOutput::Version(Box::new(built)))
    }
}

impl BuildOutput {
    fn to_json(&self, duration: Duration) -> serde_json::Value {
        let took_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        match self {
            Self::Version(built) => {
                let manifest = built.manifest();
                json!({
                    "dataset": manifest.dataset,
                    "version": manifest.version,
                    "content_digest": manifest.content_digest,
                    "keys": manifest.keys,
                    "bytes": manifest.bytes,
                    "file_bytes": manifest.file_bytes(),
                    "shards": manifest.shards.len(),
                    "rows": manifest.source.rows,
                    "duplicate_rows": manifest.source.duplicate_rows,
                    "announced": matches!(built.announced, Some(AnnounceOutcome::Current | AnnounceOutcome::Unchanged)),
                    "took_ms": took_ms,
                })
            }
            Self::Part(Part { entry, rows, .. }) => json!({
                "shard": entry.index,
                "keys": entry.keys,
                "bytes": entry.bytes,
                "file_bytes": entry.file_bytes(),
                "rows": rows,
                "took_ms": took_ms,
            }),
        }
    }
}

fn print_summary(built: &Built, duration: Duration, ctx: &mut Context) -> Result<()> {
    let manifest = &built.manifest;
    let shards = plural(manifest.shards.len() as u64, "shard");
    let speed = rate(manifest.bytes, duration);
    let (keys, size) = (plural(manifest.keys, "key"), bytes(manifest.bytes));
    ctx.out.line(format!("built dataset {}, version {}", manifest.dataset, manifest.version))?;
    ctx.out.line(format!("{keys}, {size} in {shards}, in {} ({speed})", elapsed(duration)))?;
    if manifest.source.duplicate_rows > 0 {
        ctx.out.line(format!("dropped {} rows with duplicate keys", count(manifest.source.duplicate_rows)))?;
    }
    ctx.out.line(match built.announced {
        Some(AnnounceOutcome::Current | AnnounceOutcome::Unchanged) => {
            "the version is announced; servers will switch to it".to_owned()
        }
        Some(AnnounceOutcome::Superseded { by }) => {
            format!("the version is not announced, because the newer version {by} already is")
        }
        None => format!("the version is not announced yet; run: dragnet dataset announce URL {}", manifest.version),
    })
}

fn parse_memory(text: &str) -> Result<u64, String> {
    match parse::positive_size(text).map_err(|error| error.to_string())? {
        size if size < MIN_MEMORY as u64 => Err(format!("must be at least {}", bytes(MIN_MEMORY as u64))),
        size => Ok(size),
    }
}
