//! The options of `dragnet scan` for looking inside archives.

use std::{path::PathBuf, sync::Arc};

use anyhow::Result;
use scanner::{Passwords, wire::Unpack};
use types::ArchiveLimits;

use crate::archive_args::ArchiveLimitArgs;

/// The default for `--max-member-size`, the same as the default size limit for the files of a corpus.
const DEFAULT_MAX_MEMBER_BYTES: u64 = 512 << 20;

#[derive(Debug, clap::Args)]
pub(super) struct ArchiveArgs {
    /// Scan each archive as a single file, without unpacking it
    #[arg(long, conflicts_with_all = ["archive_passwords", "ArchiveLimitArgs", "max_member_size"])]
    no_archives: bool,
    /// File with archive passwords, one per line. The password `infected` is always tried first
    #[arg(long, value_name = "FILE", conflicts_with = "on_cluster")]
    archive_passwords: Option<PathBuf>,
    #[command(flatten)]
    limits: ArchiveLimitArgs,
    /// Maximum size of one archive member, which is held in memory [default: 512MiB]
    #[arg(long, value_name = "SIZE", value_parser = types::parse::positive_size, conflicts_with = "on_cluster")]
    max_member_size: Option<u64>,
}

impl ArchiveArgs {
    /// Returns the limits, or `None` if archives are not to be opened.
    pub(super) fn limits(&self) -> Option<ArchiveLimits> {
        (!self.no_archives).then(|| self.limits.apply(ArchiveLimits::DEFAULT))
    }

    pub(super) fn has_explicit_limits(&self) -> bool {
        self.limits.is_set()
    }

    /// Returns the settings for a local scan. Reads the password file.
    pub(super) fn unpack(&self) -> Result<Option<Unpack>> {
        let passwords = self.archive_passwords.as_deref().map(Passwords::read).transpose()?.unwrap_or_default();
        let max_member_bytes = self.max_member_size.unwrap_or(DEFAULT_MAX_MEMBER_BYTES);
        Ok(self.limits().map(|limits| Unpack::new(limits, max_member_bytes, Arc::new(passwords))))
    }
}
