//! `dragnet dataset`: builds key-value dataset versions and selects the one to serve. Needs no cluster.

mod announcement;
mod build;
mod fetch;
mod get;
mod list;
mod progress;
mod prune;
mod server;
mod show;
mod verify;

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Result, bail};
use clap::Subcommand;
use client::storage::missing_dir;
use dataset::{Repository, VersionId};
use types::Timestamp;

use super::Context;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Build a new version from input files and announce it
    Build(Box<build::Args>),
    /// Download input files from object storage to a directory
    Fetch(fetch::Args),
    /// List versions and show which are announced, pinned or marked bad
    #[command(after_help = "\
Examples:
  dragnet dataset list file:///srv/datasets/packages
  dragnet dataset list s3://bucket/packages --json | jq -r .version")]
    List {
        /// Dataset URL: file:///absolute/path or s3://bucket/path
        url: String,
    },
    /// Show the announced version, a version's shards, and a server's state
    Show(show::Args),
    /// Look up a key without a server
    Get(get::Args),
    /// Verify the checksums and records of a version
    Verify(verify::Args),
    /// Announce an existing version, so that servers switch to it
    #[command(after_help = "\
Servers switch to the announced version unless one is pinned. `build` announces its version by default. If that has \
lost over half of the keys, announce it again to confirm it; until then, hunts recheck no earlier file.

Example:
  dragnet dataset announce file:///srv/datasets/packages 000007-1f0c22ab")]
    Announce(announcement::VersionArgs),
    /// Pin a version, so that it is served regardless of announcements
    #[command(after_help = "\
New versions are still built and announced, but are served only after the pin is removed. A version that is marked \
bad can be pinned too, with a warning.

Example:
  dragnet dataset pin file:///srv/datasets/packages 000006-77aa01c3")]
    Pin(announcement::VersionArgs),
    /// Remove the pin and serve the announced version again
    #[command(after_help = "Example:\n  dragnet dataset unpin file:///srv/datasets/packages")]
    Unpin {
        /// Dataset URL: file:///absolute/path or s3://bucket/path
        url: String,
    },
    /// Mark the announced version bad and announce the previous good one
    Rollback(announcement::RollbackArgs),
    /// Delete old versions and the leftovers of unfinished builds
    Prune(prune::Args),
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Build(args) => build::run(*args, ctx).await,
        Command::Fetch(args) => fetch::run(args, ctx).await,
        Command::List { url } => list::run(&url, ctx).await,
        Command::Show(args) => show::run(args, ctx).await,
        Command::Get(args) => get::run(args, ctx).await,
        Command::Verify(args) => verify::run(args, ctx).await,
        Command::Announce(args) => announcement::announce(args, ctx).await,
        Command::Pin(args) => announcement::pin(args, ctx).await,
        Command::Unpin { url } => announcement::unpin(&url, ctx).await,
        Command::Rollback(args) => announcement::rollback(args, ctx).await,
        Command::Prune(args) => prune::run(args, ctx).await,
    }
}

/// Opens an existing dataset. Fails if its local directory does not exist.
fn open(url: &str) -> Result<Repository> {
    if let Some(dir) = missing_dir(url) {
        bail!(
            "there is no dataset at {url}: {} does not exist; create one with `dragnet dataset build`",
            dir.display()
        );
    }
    open_or_create(url)
}

fn open_or_create(url: &str) -> Result<Repository> {
    Repository::open(url).map_err(anyhow::Error::new)
}

/// A guard that removes newly created directories on drop if they are still empty.
struct NewDirsGuard(Vec<PathBuf>);

impl NewDirsGuard {
    /// Records which of `dir` and its ancestors do not exist yet. Call this before creating the directories.
    fn new(dir: &Path) -> Self {
        let is_new = |dir: &&Path| !dir.as_os_str().is_empty() && !dir.exists();
        Self(dir.ancestors().take_while(is_new).map(Path::to_owned).collect())
    }
}

impl Drop for NewDirsGuard {
    fn drop(&mut self) {
        let _ = self.0.iter().try_for_each(fs::remove_dir); // fails for non-empty directories
    }
}

/// Returns `version` if given, and otherwise the pinned or announced version.
async fn resolve_version(repository: &Repository, version: Option<VersionId>) -> Result<VersionId> {
    match version {
        Some(version) => Ok(version),
        None => match repository.announcement().await?.target() {
            Some(version) => Ok(version),
            None => bail!("nothing is announced at {}; `dragnet dataset list` shows the versions", repository.url()),
        },
    }
}

fn now() -> Timestamp {
    Timestamp(service::clock::unix_millis())
}
