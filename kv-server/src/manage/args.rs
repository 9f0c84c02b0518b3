//! Version management flags, shared by the in-process manager and the sidecar.

use std::time::Duration;

use clap::{Args, ValueEnum};
use types::{Backoff, parse};

use super::{
    BackoffPolicy,
    decide::{Policy, SwitchMode},
    reconciler::Config,
};
use crate::catalog::ShardSelection;

/// Version management flags, for use with `#[command(flatten)]`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Versions")]
pub struct VersionArgs {
    /// When to switch to a version that is ready
    #[arg(long, value_enum, default_value = "auto", env = "DRAGNET_KV_SWITCH")]
    pub switch: Switch,

    /// Number of versions to keep on disk besides the current one. The previous version is always kept
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub keep: usize,

    /// Interval between polls of object storage for the announced version
    #[arg(long = "poll-interval", alias = "poll", value_name = "TIME", default_value = "2s", value_parser = parse::positive_duration)]
    pub poll: Duration,

    /// Download rate limit per dataset in bytes per second, such as 64MiB [default: --prepare-rate while another
    /// version is served]
    #[arg(long, value_name = "BYTES", value_parser = parse::positive_size)]
    pub download_rate: Option<u64>,

    /// Rate limit in bytes per second for downloading, verifying and warming a new version while another version is
    /// served; 0 means no limit. At 128MiB, a 10 GiB version is ready about 3 minutes after its download ends
    #[arg(long, value_name = "BYTES", default_value = "128MiB", value_parser = parse::size)]
    pub prepare_rate: u64,

    /// Timeout for each object storage request. A request reads at most 4 MiB
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse::positive_duration)]
    pub storage_timeout: Duration,

    /// Disk space that downloads must leave free
    #[arg(long, value_name = "BYTES", default_value = "256MiB", value_parser = parse::positive_size)]
    pub disk_reserve: u64,

    /// Delay before retrying a version that failed verification. Doubles with each failure, up to 1 hour
    #[arg(long = "retry-backoff", alias = "retry-failed", value_name = "TIME", default_value = "1m", value_parser = parse::positive_duration)]
    pub retry_failed: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Switch {
    /// Switch immediately
    Auto,
    /// Switch only on POST /datasets/{name}/switch
    #[value(alias = "when-told")]
    Manual,
}

impl VersionArgs {
    pub fn to_config(&self, shards: ShardSelection) -> Config {
        let Self { switch, keep, poll, download_rate, prepare_rate, storage_timeout, disk_reserve, retry_failed } =
            self.clone();
        let switch = match switch {
            Switch::Auto => SwitchMode::Auto,
            Switch::Manual => SwitchMode::Manual,
        };
        let backoff = BackoffPolicy::default();
        let other = Backoff::new(retry_failed, backoff.other.max.max(retry_failed));
        Config {
            policy: Policy { switch, keep },
            poll,
            shards,
            download_rate,
            prepare_rate,
            storage_timeout,
            reserve: disk_reserve,
            backoff: BackoffPolicy { other, ..backoff },
        }
    }
}
