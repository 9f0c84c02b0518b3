//! The options that limit the unpacking of archives. `dragnet scan` and `dragnet corpus` share these options.

use clap::value_parser;
use types::ArchiveLimits;

use crate::parse;

#[derive(Debug, Default, clap::Args)]
pub struct ArchiveLimitArgs {
    /// Maximum nesting depth of archives [default: 8]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=i64::from(ArchiveLimits::MAX.max_depth)))]
    max_archive_depth: Option<u32>,
    /// Maximum number of members unpacked from one file [default: 100000]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=ArchiveLimits::MAX.max_members))]
    max_archive_members: Option<u64>,
    /// Maximum total size unpacked from one file [default: 4GiB]
    #[arg(long, value_name = "SIZE", value_parser = parse::archive_size)]
    max_archive_size: Option<u64>,
}

impl ArchiveLimitArgs {
    /// Returns whether any limit was given.
    pub fn is_set(&self) -> bool {
        self.max_archive_depth.is_some() || self.max_archive_members.is_some() || self.max_archive_size.is_some()
    }

    /// Returns `base`, overridden by the limits that were given on the command line.
    pub fn apply(&self, base: ArchiveLimits) -> ArchiveLimits {
        ArchiveLimits {
            max_depth: self.max_archive_depth.unwrap_or(base.max_depth),
            max_members: self.max_archive_members.unwrap_or(base.max_members),
            max_total_bytes: self.max_archive_size.unwrap_or(base.max_total_bytes),
            ..base
        }
    }
}
