//! The arguments of `dragnet dataset build`, and their conversion to a build configuration.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::{ArgGroup, ValueEnum};
use dataset::{
    MAX_SHARDS, Repository, VersionId,
    build::{Build, BuildId, Error, Format, MIN_MEMORY, OnDuplicate, SourceSpec, Value},
    manifest::Builder,
};
use types::Name;

use crate::{commands::dataset::now, parse, render::bytes, report::UsageError};

#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("values").args(["value", "value_json", "columns"]).requires("key").multiple(true))]
#[command(after_help = "\
Creates a new, immutable version and keeps the earlier ones. The same rows give the same content digest in any order \
and with any number of shards. Keys are assigned to shards as in Redis Cluster. Memory is limited by --memory, and \
the temporary directory needs about twice the size of the keys and values. An incomplete version is never visible.

Examples:
  dragnet dataset build --from packages.parquet --key sha256 --value package --to file:///srv/datasets/packages
  dragnet dataset build --from senders.csv --key address --value-json --shards 4 --to s3://bucket/senders
  dragnet dataset build --from files.parquet --key sha256 --columns known_good,package --to file:///srv/datasets/known
  dragnet dataset build --from RDS_modern_minimal.db --key sha256 --value file_name --to file:///srv/datasets/nsrl
  dragnet dataset build --from a.jsonl --from b.jsonl --key id --value-json --on-duplicate last \\
      --to file:///srv/datasets/users --no-announce

Without --key, the input is a RocksDB database, checkpoint or backup directory, or a directory that holds several. \
Keys and values are copied unchanged, and the input is never modified.
  dragnet dataset build --from /srv/rocksdb/users --shards 4 --to s3://bucket/users

Several machines can build one version: each builds a shard with --part, and one assembles them with --finish. All \
steps must use the same --build-id and options. Each step is safe to repeat.
  dragnet dataset build --from rows/ --key id --value-json --shards 2 --to URL --build-id nightly-7 --part 0
  dragnet dataset build --from rows/ --key id --value-json --shards 2 --to URL --build-id nightly-7 --part 1
  dragnet dataset build --from rows/ --key id --value-json --shards 2 --to URL --build-id nightly-7 --finish

Each --part reads the whole source, unless a job such as Spark has partitioned it by shard:
  dragnet dataset build --partitioned --from s3://bucket/rows --key id --value-json --shards 2 --to URL \\
      --build-id nightly-8 --part 0

s3:// reads AWS_ENDPOINT, AWS_REGION, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and related variables from the \
environment. If the source needs other settings than the dataset, give them the prefix DRAGNET_SOURCE_, as in \
DRAGNET_SOURCE_AWS_ENDPOINT.")]
pub struct Args {
    /// Input file (.parquet, .csv with a header, .jsonl, NSRL's database, the output of sha256sum or a list of hashes),
    /// a directory to read recursively, or a RocksDB directory, as a path or an object storage URL. Text files may be
    /// compressed (.gz or .zst). May be repeated; inputs are read in order
    #[arg(long, value_name = "FILE", required_unless_present = "finish")]
    from: Vec<PathBuf>,
    /// Read input that is already split by shard: a directory with a _SUCCESS marker and one subdirectory
    /// dragnet_shard=I/ for each shard I. Each --part reads only its own rows
    #[arg(long)]
    partitioned: bool,
    /// Skip the build if the same options and input already produced the newest good version, or a later one that was
    /// rolled back. Input files are compared by name, size, and ETag or modification time. Fail if the input is being
    /// written
    #[arg(long, requires = "from")]
    pub(super) if_changed: bool,
    /// Fail if a job is still writing the source, or the source changes during the build. Implied by --if-changed,
    /// --partitioned and a RocksDB source
    #[arg(long, env = "DRAGNET_BUILD_REQUIRE_COMPLETE", value_parser = clap::builder::BoolishValueParser::new())]
    require_complete: bool,
    /// Input format [default: detected from the file extension or content, or rocksdb without --key]
    #[arg(long, value_name = "FORMAT")]
    format: Option<FormatArg>,
    /// Key column, which must hold text or integers; at most 64 KiB per key
    #[arg(long, value_name = "COLUMN", requires = "values")]
    #[arg(required_if_eq_any = [("format", "parquet"), ("format", "csv"), ("format", "jsonl")])]
    key: Option<String>,
    /// Value column, at most 512 MiB per value
    #[arg(long, value_name = "COLUMN", conflicts_with_all = ["value_json", "columns"])]
    value: Option<String>,
    /// Store all other columns as the value, in one JSON object
    #[arg(long)]
    value_json: bool,
    /// Store only these columns as the value, in one JSON object. May be repeated
    #[arg(long, value_name = "COLUMN,...", value_delimiter = ',')]
    columns: Vec<String>,
    /// Column family of a RocksDB source [default: the only one that has records]
    #[arg(long, value_name = "NAME", conflicts_with_all = ["key", "value", "value_json", "columns"])]
    column_family: Option<String>,
    /// Number of shards, which can be distributed across servers
    #[arg(long, value_name = "N", default_value = "1")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_SHARDS)))]
    shards: u16,
    /// Dataset URL: file:///absolute/path or s3://bucket/path
    #[arg(long, value_name = "URL")]
    pub(super) to: String,
    /// Dataset name [default: the last component of the URL]
    #[arg(long)]
    name: Option<Name>,
    /// Prefix that clients prepend to keys; it is not stored with each key
    #[arg(long, default_value = "")]
    prefix: String,
    /// Action when two rows have the same key [default: keep the smallest value for NSRL, sha256sum and lists of
    /// hashes, otherwise error]
    #[arg(long, value_name = "CHOICE")]
    on_duplicate: Option<OnDuplicateArg>,
    /// Approximate memory limit for buffered rows, at least 16MiB
    #[arg(long, value_name = "SIZE", default_value = "512MiB", value_parser = parse_memory)]
    memory: u64,
    /// Directory for downloads and sort files [default: next to a local dataset, otherwise the system's temporary
    /// directory]
    #[arg(long, value_name = "DIR")]
    temp_dir: Option<PathBuf>,
    /// Do not announce the new version; servers keep serving the current one
    #[arg(long)]
    no_announce: bool,
    /// ID shared by all steps of a distributed build
    #[arg(long, value_name = "ID")]
    pub(super) build_id: Option<BuildId>,
    /// Build only this shard of a distributed build, counting from 0
    #[arg(long, value_name = "SHARD", requires = "build_id", conflicts_with = "finish")]
    pub(super) part: Option<u16>,
    /// Assemble the built shards into a version, without reading the input again
    #[arg(long, requires = "build_id")]
    pub(super) finish: bool,
    /// After the build, keep this many of the newest versions and prune the others, like `dataset prune --keep`. A
    /// failure to prune is only a warning
    #[arg(long, value_name = "N", env = "DRAGNET_BUILD_KEEP", conflicts_with = "part")]
    pub(super) keep: Option<usize>,
    /// Version to keep regardless of --keep. May be repeated
    #[arg(
        long = "keep-version",
        alias = "spare",
        value_name = "VERSION",
        env = "DRAGNET_BUILD_SPARE",
        value_delimiter = ',',
        requires = "keep"
    )]
    pub(super) keep_versions: Vec<VersionId>,
    /// Also write the result to this file as JSON
    #[arg(long, value_name = "FILE")]
    pub(super) report: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FormatArg {
    Parquet,
    Csv,
    Jsonl,
    Rocksdb,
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

impl Args {
    /// Rejects invalid combinations of arguments that clap cannot check.
    pub(super) fn check(&self) -> Result<(), UsageError> {
        let problem = if self.build_id.is_some() && self.part.is_none() && !self.finish {
            "--build-id requires --part or --finish".to_owned()
        } else if self.partitioned && self.from.len() > 1 {
            "--partitioned reads one directory; pass --from only once".to_owned()
        } else if self.partitioned && matches!(self.on_duplicate, Some(OnDuplicateArg::First | OnDuplicateArg::Last)) {
            Error::UnorderedDuplicates.to_string()
        } else if self.format.is_some_and(|format| matches!(format, FormatArg::Rocksdb) != self.is_rocksdb()) {
            format!("{}; use --key and --value only with --format parquet, csv or jsonl", Error::RecordsAndColumns)
        } else {
            return Ok(());
        };
        Err(UsageError(problem))
    }

    pub(super) fn is_rocksdb(&self) -> bool {
        self.key.is_none()
    }

    /// Returns whether only the absence of `--key` selects RocksDB, so that the user may have forgotten that option.
    pub(super) fn is_rocksdb_by_default(&self) -> bool {
        self.is_rocksdb() && self.format.is_none() && self.column_family.is_none()
    }

    /// Returns the description of the build's input files, or `None` if this build step does not need to list them.
    pub(super) fn source(&self) -> Option<SourceSpec> {
        let format = self.format.map(|format| match format {
            FormatArg::Parquet => Format::Parquet,
            FormatArg::Csv => Format::Csv,
            FormatArg::Jsonl => Format::Jsonl,
            FormatArg::Rocksdb => Format::RocksDb,
        });
        let format = if self.is_rocksdb() { Some(Format::RocksDb) } else { format };
        let require_stable = self.if_changed || self.require_complete;
        let is_needed = !self.from.is_empty() && (!self.finish || self.partitioned || require_stable);
        let partitions = self.partitioned.then_some(self.shards);
        is_needed.then(|| SourceSpec { from: self.from.clone(), format, partitions, require_stable })
    }

    /// Returns the configuration of the build, without its source files.
    pub(super) fn to_build(&self, repository: &Repository) -> Result<Build> {
        let no_name = || UsageError(format!("cannot derive a dataset name from {}; set one with --name", self.to));
        Ok(Build {
            name: self.name.clone().or_else(|| repository.name().cloned()).ok_or_else(no_name)?,
            sources: Vec::new(),
            listing: None,
            partitioned: self.partitioned,
            key: self.key.clone().unwrap_or_default(),
            value: match &self.value {
                Some(column) => Value::Column(column.clone()),
                None if self.is_rocksdb() => Value::Record { column_family: self.column_family.clone() },
                None if self.columns.is_empty() => Value::Json,
                None => Value::Columns(self.columns.iter().cloned().collect()),
            },
            shards: self.shards,
            key_prefix: self.prefix.clone(),
            on_duplicate: match self.on_duplicate {
                None => OnDuplicate::Auto,
                Some(OnDuplicateArg::Error) => OnDuplicate::Error,
                Some(OnDuplicateArg::First) => OnDuplicate::First,
                Some(OnDuplicateArg::Last) => OnDuplicate::Last,
            },
            memory: usize::try_from(self.memory).context("--memory is more than this machine can address")?,
            temp_dir: self.temp_dir.clone(),
            announce: !self.no_announce,
            builder: Builder {
                program: format!("dragnet {}", telemetry::build_info()),
                host: service::process::hostname().unwrap_or_default(),
            },
            now: now(),
        })
    }
}

fn parse_memory(text: &str) -> Result<u64, String> {
    match parse::positive_size(text).map_err(|error| error.to_string())? {
        size if size < MIN_MEMORY as u64 => Err(format!("must be at least {}", bytes(MIN_MEMORY as u64))),
        size => Ok(size),
    }
}

#[cfg(test)]
mod tests {
    use clap::{Parser, error::ErrorKind};

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    fn parsed(options: &str) -> Result<Args, ErrorKind> {
        let words = ["build", "--from", "rows", "--to", "url"].into_iter().chain(options.split_whitespace());
        Command::try_parse_from(words).map(|command| command.args).map_err(|error| error.kind())
    }

    #[test]
    fn source_without_a_key_is_rocksdb() {
        for options in ["", "--format rocksdb", "--column-family users"] {
            let args = parsed(options).unwrap();
            args.check().unwrap();
            assert_eq!(args.source().unwrap().format, Some(Format::RocksDb), "{options}");
            assert_eq!(args.is_rocksdb_by_default(), options.is_empty());
        }
        assert_eq!(parsed("--key k --value v").unwrap().source().unwrap().format, None);
    }

    #[test]
    fn columns_need_a_key_a_value_and_a_format_that_has_them() {
        for options in ["--key k", "--value v", "--value-json", "--columns a", "--format csv"] {
            assert_eq!(parsed(options).err(), Some(ErrorKind::MissingRequiredArgument), "{options}");
        }
        assert_eq!(parsed("--column-family users --value v").err(), Some(ErrorKind::ArgumentConflict));
        assert!(parsed("--format rocksdb --key k --value v").unwrap().check().is_err());
    }

    #[test]
    fn require_complete_makes_finish_check_the_source() {
        let source =
            |options: &str| parsed(&format!("--key k --value v --build-id a --finish {options}")).unwrap().source();
        assert!(source("").is_none());
        assert!(source("--require-complete").unwrap().require_stable);
    }
}
