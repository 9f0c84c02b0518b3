//! The options of `dragnet scan` and `dragnet clamd` for looking inside archives.

use std::{path::PathBuf, sync::Arc};

use anyhow::Result;
use protocol::v1::Secret;
use scanner::{Passwords, wire::Unpack};
use types::ArchiveLimits;

use crate::{archive_args::ArchiveLimitArgs, report::UsageError};

/// The default for `--max-member-size`, the same as the default size limit for the files of a corpus.
const DEFAULT_MAX_MEMBER_BYTES: u64 = 512 << 20;

#[derive(Debug, clap::Args)]
pub(crate) struct ArchiveArgs {
    /// Scan each archive as a single file, without unpacking it
    #[arg(long, conflicts_with_all = ["archive_passwords", "ArchiveLimitArgs", "max_member_size"])]
    no_archives: bool,
    /// File with archive passwords, one per line. The password `infected` is always tried first
    #[arg(long, value_name = "FILE")]
    archive_passwords: Option<PathBuf>,
    #[command(flatten)]
    limits: ArchiveLimitArgs,
    /// Maximum size of one archive member, which is held in memory [default: 512MiB]
    #[arg(long, value_name = "SIZE", value_parser = types::parse::positive_size)]
    max_member_size: Option<u64>,
}

impl ArchiveArgs {
    /// Returns the limits, or `None` if archives are not to be opened.
    pub(super) fn limits(&self) -> Option<ArchiveLimits> {
        (!self.no_archives).then(|| self.limits.apply(ArchiveLimits::DEFAULT))
    }

    /// Returns whether any option is set that a scan on a cluster accepts only for uploads.
    pub(super) fn is_set(&self) -> bool {
        self.no_archives || self.limits.is_set() || self.archive_passwords.is_some()
    }

    /// Returns the passwords to send with an upload. Reads the password file.
    pub(super) fn upload_passwords(&self) -> Result<Vec<Secret>> {
        let Some(path) = &self.archive_passwords else { return Ok(Vec::new()) };
        let passwords = Passwords::read(path)?;
        let secrets: Option<Vec<_>> =
            passwords.as_slice().iter().map(|bytes| std::str::from_utf8(bytes).ok().map(Secret::new)).collect();
        let not_text = || UsageError(format!("save {} as UTF-8 to use it with --on-cluster", path.display()));
        Ok(secrets.ok_or_else(not_text)?)
    }

    /// Returns the settings for a local scan. Reads the password file.
    pub(crate) fn unpack(&self) -> Result<Option<Unpack>> {
        let passwords = self.archive_passwords.as_deref().map(Passwords::read).transpose()?.unwrap_or_default();
        let max_member_bytes = self.max_member_size.unwrap_or(DEFAULT_MAX_MEMBER_BYTES);
        Ok(self.limits().map(|limits| Unpack::new(limits, max_member_bytes, Arc::new(passwords))))
    }
}
