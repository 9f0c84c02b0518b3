//! The options that `dragnet corpus add` and `set` share.

use anyhow::{Error, Result, anyhow};
use types::{
    ArchiveLimits, ArchivePatch, CorpusPatch, DatasetDeclaration, EventSource, HostPattern, IndexSpec, Name, ReadBudget,
};

use crate::{archive_args::ArchiveLimitArgs, parse};

/// The value of `--list-every auto`. It selects the default interval, which is then the minimum.
const AUTO: u64 = 0;

#[derive(Debug, clap::Args)]
pub(super) struct SettingArgs {
    /// Size limit, at most 2GB, and 512MiB by default. Larger files are reported as too_large; see --scan-large-files
    #[arg(long, value_name = "SIZE", value_parser = parse::file_limit)]
    max_file_size: Option<u64>,
    /// Size limit, at most 1TiB, for archives and disk images above --max-file-size, which are scanned member by
    /// member. 0 turns this off. A new corpus gets 32GiB, unless it is gated or is given another size or member limit
    #[arg(long, value_name = "SIZE", value_parser = container_size)]
    max_container_size: Option<u64>,
    /// Scan other files and members above --max-file-size whole, such as memory images and logs, up to
    /// --max-container-size, which becomes 32GiB if it was off. Files that were too large are rescanned
    #[arg(long)]
    scan_large_files: bool,
    /// Skip files and members above --max-file-size that are not containers (the default)
    #[arg(long, conflicts_with = "scan_large_files")]
    no_scan_large_files: bool,
    /// Interval between listings, which discover new and changed files. The default, `auto`, waits 20 times as long as
    /// a listing takes (at least 5s), or 2,000 times as long with --events (at least 1h)
    #[arg(long, value_name = "DURATION", value_parser = interval_ms)]
    list_every: Option<u64>,
    /// Dataset in which to look up each file, so that findings and rules can use the value. NAME:good sets known_good
    /// for every listed file, and NAME:bad gives every listed file a finding. May be repeated, and replaces the earlier
    /// datasets; on a conflict the first one wins
    #[arg(long = "dataset", value_name = "NAME[:good|bad]")]
    datasets: Vec<DatasetDeclaration>,
    /// Detach all datasets
    #[arg(long, conflicts_with = "datasets")]
    no_datasets: bool,
    /// Include only files whose relative path matches, such as '**/*.exe'. '*' matches anything but '/', and '**/'
    /// matches any number of directories. Case-sensitive; may be repeated, and replaces the earlier patterns.
    /// `corpus show` counts the skipped files. Files that no longer match are marked as gone
    #[arg(long, value_name = "PATTERN")]
    include: Vec<String>,
    /// Remove all --include patterns
    #[arg(long, conflicts_with = "include")]
    no_include: bool,
    /// Exclude files whose relative path matches, even if they also match --include. May be repeated, and replaces the
    /// earlier patterns
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Remove all --exclude patterns
    #[arg(long, conflicts_with = "exclude")]
    no_exclude: bool,
    #[command(flatten)]
    archives: ArchiveArgs,
    #[command(flatten)]
    features: FeatureArgs,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Archives")]
struct ArchiveArgs {
    /// Scan the files inside archives. This is the default for a new corpus, and each --max-archive option implies it.
    /// For an existing corpus, omitted archive options keep their current values
    #[arg(long)]
    archives: bool,
    /// Scan each archive as a single file, without unpacking it
    #[arg(long, conflicts_with_all = ["archives", "ArchiveLimitArgs"])]
    no_archives: bool,
    #[command(flatten)]
    limits: ArchiveLimitArgs,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Large corpora")]
struct FeatureArgs {
    /// Find new files by change events: inotify, webhook, or the URL of an SQS queue. For an existing corpus, omitted
    /// options in this section keep their current values
    #[arg(long, value_name = "SOURCE")]
    events: Option<String>,
    /// Find new files only by listing. This is the default for a new corpus
    #[arg(long, conflicts_with = "events")]
    no_events: bool,
    /// Keep a content index, so that hunts and searches skip most files. PERCENT is the index's size relative to the
    /// corpus, from 2 to 8. It is 4 if no value is given
    #[arg(long, value_name = "PERCENT", num_args = 0..=1, default_missing_value = "4", value_parser = index_size)]
    index: Option<IndexSpec>,
    /// Keep no content index, and discard an existing one. This is the default for a new corpus
    #[arg(long, conflicts_with = "index")]
    no_index: bool,
    /// Merge small segments in the background. This is the default for a new corpus
    #[arg(long)]
    compaction: bool,
    /// Never merge segments
    #[arg(long, conflicts_with = "compaction")]
    no_compaction: bool,
    /// Store the MD5 and SHA-1 of every file and archive member, for `dragnet lookup` and lists of hashes. Existing
    /// files are read once more, in the background. This is the default for a new corpus
    #[arg(long)]
    all_hashes: bool,
    /// Store MD5 and SHA-1 only for files with findings, and keep those already stored. This saves CPU time in
    /// each file's first scan
    #[arg(long, conflicts_with = "all_hashes")]
    no_all_hashes: bool,
    /// Hold new rules for a curator's approval if they would read more than this from existing files: a size such as
    /// 500GiB, a share such as 2%, or none. A new corpus has none
    #[arg(long, value_name = "LIMIT", value_parser = parse::read_budget)]
    read_budget: Option<String>,
    /// The part of a path that names the host, such as '{host}/', 'collections/*/{host}/' or
    /// 'Collection-{host}-????-??-??T*.zip', or none. May be repeated, and the first that matches wins. A change needs
    /// no rescan
    #[arg(long, value_name = "PATTERN", value_parser = parse::host_pattern)]
    host_pattern: Vec<String>,
    /// Give each file a verdict from this ruleset; see `dragnet verdict`. May be repeated, and replaces the earlier
    /// gating rulesets. Requires the curator role
    #[arg(long = "gating-ruleset", value_name = "NAME")]
    gating_rulesets: Vec<Name>,
    /// Turn verdicts off, and discard the undelivered ones. Existing tags stay
    #[arg(long, conflicts_with = "gating_rulesets")]
    no_gating_rulesets: bool,
}

fn container_size(text: &str) -> Result<u64, String> {
    let size = types::parse::size(text).map_err(|error| error.to_string())?;
    if size > ArchiveLimits::MAX.max_container_bytes { Err("must be at most 1TiB".to_owned()) } else { Ok(size) }
}

fn index_size(text: &str) -> Result<IndexSpec, String> {
    IndexSpec::new(text.strip_suffix('%').unwrap_or(text).parse().unwrap_or(0))
}

fn interval_ms(text: &str) -> Result<u64, String> {
    if text == "auto" {
        return Ok(AUTO);
    }
    let interval = parse::positive_duration(text).map_err(|error| error.to_string())?;
    u64::try_from(interval.as_millis().max(1)).map_err(|_| "is too long".to_owned())
}

impl SettingArgs {
    /// Returns a patch with only the settings that the options name.
    pub(super) fn patch(self) -> Result<CorpusPatch> {
        let (ArchiveArgs { archives, no_archives, limits }, features) = (self.archives, self.features);
        let open = ArchivePatch::On(limits.apply(ArchiveLimits {
            max_depth: 0,
            max_members: 0,
            max_total_bytes: 0,
            max_container_bytes: 0,
            scan_large_files: false,
        }));
        // Parse `--events` here instead of in clap. clap's error would print the URL, which may contain a password.
        let events = features.events.as_deref().map(str::parse::<EventSource>).transpose();
        let events = events.map_err(|error| anyhow!("invalid value for --events: {error}"))?;
        let (datasets, dataset_roles) =
            list(self.datasets, self.no_datasets).as_deref().map(DatasetDeclaration::split).unzip();
        Ok(CorpusPatch {
            max_file_bytes: self.max_file_size,
            max_container_bytes: self.max_container_size,
            scan_large_files: switch(self.scan_large_files, self.no_scan_large_files),
            default_containers: false,
            listing_interval_ms: self.list_every,
            adaptive_listing: self.list_every.map(|ms| ms == AUTO),
            datasets,
            dataset_roles,
            include: list(self.include, self.no_include),
            exclude: list(self.exclude, self.no_exclude),
            archives: switch(archives || limits.is_set(), no_archives)
                .map(|on| if on { open } else { ArchivePatch::Off }),
            events: (events.is_some() || features.no_events).then_some(events),
            index_percent: features.index.map(|index| index.percent.into()).or(features.no_index.then_some(0)),
            no_compaction: switch(features.no_compaction, features.compaction),
            all_hashes: switch(features.all_hashes, features.no_all_hashes),
            read_budget: parsed(features.read_budget, ReadBudget::parse_setting)?,
            host_pattern: parsed(protocol::non_empty(features.host_pattern.join("\n")), HostPattern::parse_setting)?,
            gating_rulesets: list(features.gating_rulesets, features.no_gating_rulesets),
        })
    }
}

fn switch(on: bool, off: bool) -> Option<bool> {
    (on || off).then_some(on)
}

fn list<T>(values: Vec<T>, clear: bool) -> Option<Vec<T>> {
    (clear || !values.is_empty()).then_some(values)
}

fn parsed<T>(text: Option<String>, parse: fn(&str) -> Result<T, String>) -> Result<Option<T>> {
    text.as_deref().map(parse).transpose().map_err(Error::msg)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        settings: SettingArgs,
    }

    fn patch(options: &str) -> Result<CorpusPatch> {
        CommandLine::try_parse_from(["corpus"].into_iter().chain(options.split_whitespace()))?.settings.patch()
    }

    #[test]
    fn options_change_only_what_they_name() {
        let empty = CorpusPatch::default;
        let depth = |max_depth| {
            Some(ArchivePatch::On(ArchiveLimits {
                max_depth,
                max_members: 0,
                max_total_bytes: 0,
                max_container_bytes: 0,
                scan_large_files: false,
            }))
        };
        for (options, expected) in [
            ("", empty()),
            ("--index", CorpusPatch { index_percent: Some(4), ..empty() }),
            (
                "--index 8% --no-compaction",
                CorpusPatch { index_percent: Some(8), no_compaction: Some(true), ..empty() },
            ),
            ("--no-events --no-index", CorpusPatch { events: Some(None), index_percent: Some(0), ..empty() }),
            ("--read-budget none", CorpusPatch { read_budget: Some(None), ..empty() }),
            ("--host-pattern none", CorpusPatch { host_pattern: Some(None), ..empty() }),
            ("--no-archives", CorpusPatch { archives: Some(ArchivePatch::Off), ..empty() }),
            ("--scan-large-files", CorpusPatch { scan_large_files: Some(true), ..empty() }),
            ("--no-scan-large-files", CorpusPatch { scan_large_files: Some(false), ..empty() }),
            ("--max-container-size 0", CorpusPatch { max_container_bytes: Some(0), ..empty() }),
            ("--max-container-size 1TiB", CorpusPatch { max_container_bytes: Some(1 << 40), ..empty() }),
            ("--archives", CorpusPatch { archives: depth(0), ..empty() }),
            ("--max-archive-depth 64", CorpusPatch { archives: depth(64), ..empty() }),
        ] {
            assert_eq!(patch(options).unwrap(), expected, "{options}");
        }
    }

    #[test]
    fn invalid_options_are_rejected() {
        for (options, expected) in [
            ("--index 9", "2 to 8 percent"),
            ("--dataset nsrl:known", "write nsrl:good, nsrl:bad or only nsrl"),
            ("--index much", "2 to 8 percent"),
            ("--index --no-index", "cannot be used with"),
            ("--events kafka", "expected webhook, inotify"),
            ("--events https://ada:hunter2@sqs.test/1/q", "password"),
        ] {
            let error = patch(options).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{options}: {error}");
        }
    }

    #[test]
    fn contradictions_and_limits_out_of_range_are_rejected() {
        for options in [
            "--archives --no-archives",
            "--no-archives --max-archive-depth 2",
            "--max-archive-depth 0",
            "--max-archive-depth 65",
            "--max-archive-members 10000001",
            "--max-archive-size 1025GiB",
            "--max-container-size 1025GiB",
        ] {
            assert!(patch(options).is_err(), "{options}");
        }
    }
}
