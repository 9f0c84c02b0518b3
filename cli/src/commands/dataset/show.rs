//! `dragnet dataset show`: prints the announcement, a version's manifest and, optionally, a server's state.

use std::{path::PathBuf, time::Duration};

use anyhow::{Result, anyhow};
use dataset::{Announcement, Manifest, Repository, VersionId};
use serde_json::json;

use super::{
    list::{describe_key_loss, state},
    open, server,
};
use crate::{
    commands::Context,
    parse,
    render::{Align, Table, bytes, count, plural, utc},
    report::AlreadyReported,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Shows the pinned or announced version by default. With --server, also shows that server's version, activity and last \
error. If a part cannot be read, the rest is shown with the reason, and the exit code is 1.

Examples:
  dragnet dataset show file:///srv/datasets/packages
  dragnet dataset show file:///srv/datasets/packages --version 000006-77aa01c3
  dragnet dataset show file:///srv/datasets/packages --server 127.0.0.1:6379
  dragnet dataset show file:///srv/datasets/packages --server kv-0:6379 --password-file /etc/dragnet/password")]
pub struct Args {
    /// Dataset URL: file:///absolute/path or s3://bucket/path
    url: String,
    /// Version to show [default: the pinned or announced version]
    #[arg(long)]
    version: Option<VersionId>,
    /// Key-value server whose state to show
    #[arg(long, value_name = "HOST:PORT", env = "DRAGNET_KV", value_parser = parse::address)]
    server: Option<String>,
    /// File whose first line is the server's password
    #[arg(long, value_name = "FILE", env = "DRAGNET_KV_PASSWORD_FILE")]
    password_file: Option<PathBuf>,
    /// User name, for servers with named users
    #[arg(long, value_name = "NAME", env = "DRAGNET_KV_USER", requires = "password_file")]
    user: Option<String>,
    /// Connect with TLS and verify the server against the CAs in this PEM file
    #[arg(long, value_name = "FILE", env = "DRAGNET_KV_CA_FILE")]
    ca_file: Option<PathBuf>,
    /// Timeout for each object storage request
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = parse::positive_duration)]
    storage_timeout: Duration,
}

pub(super) async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    // An unreadable password file is a usage error and is fatal. An unreachable server is not.
    let login = match (&args.server, args.password_file) {
        (Some(_), Some(file)) => Some(server::KvCredentials::read(args.user, file)?),
        _ => None,
    };
    let repository = open(&args.url)?;
    // This command is used for troubleshooting, so each failure is printed in place and the rest is still shown.
    let server_state = async {
        match &args.server {
            Some(address) => Some((
                address,
                server::fetch_states(address, login.as_ref(), args.ca_file.as_deref(), &repository).await,
            )),
            None => None,
        }
    };
    let (server_state, stored) =
        tokio::join!(server_state, StoredState::read(&repository, args.version, args.storage_timeout));
    let is_complete =
        stored.announcement.is_ok() && !stored.is_missing && !matches!(stored.manifest, Some((_, Err(_))));
    if ctx.out.is_json() {
        let mut object = stored.into_json();
        object["url"] = args.url.into();
        if let Some((address, states)) = server_state {
            object["server"] = match states {
                Ok(states) => json!({ "address": address, "datasets": states }),
                Err(error) => json!({ "address": address, "error": format!("{error:#}") }),
            };
        }
        ctx.out.value(&object)?;
    } else {
        ctx.out.line(format!("location     {}", args.url))?;
        stored.show(ctx)?;
        match server_state {
            None => {}
            Some((address, Err(error))) => ctx.out.line(format!("\nserver {address}: {error:#}"))?,
            Some((address, Ok(states))) => server::show(address, &states, ctx)?,
        }
    }
    if is_complete { Ok(()) } else { Err(AlreadyReported.into()) }
}

const NO_DATASET: &str =
    "nothing: there is no dataset here yet; check the URL, or create one with `dragnet dataset build --to`";

/// The dataset's state in object storage.
struct StoredState {
    announcement: Result<Announcement>,
    /// The manifest of the requested version, or of the pinned or announced version if none was requested.
    manifest: Option<(VersionId, Result<Manifest>)>,
    /// True if nothing exists at the URL, for example because it is misspelled.
    is_missing: bool,
}

impl StoredState {
    async fn read(repository: &Repository, version: Option<VersionId>, timeout: Duration) -> Self {
        let announcement = with_timeout(timeout, repository.announcement()).await;
        let target = announcement.as_ref().ok().and_then(Announcement::target);
        let manifest = match version.or(target) {
            Some(version) => Some((version, with_timeout(timeout, repository.manifest(&version)).await)),
            None => None,
        };
        let may_be_missing = manifest.is_none() && matches!(&announcement, Ok(it) if *it == Announcement::default());
        let is_missing = may_be_missing
            && with_timeout(timeout, repository.versions()).await.is_ok_and(|versions| versions.is_empty());
        Self { announcement, manifest, is_missing }
    }

    fn into_json(self) -> serde_json::Value {
        let failed = |error| json!({ "error": format!("{error:#}") });
        let announcement = self.announcement.map_or_else(failed, |announcement| json!(announcement));
        let manifest = self.manifest.map(|(_, manifest)| manifest.map_or_else(failed, summary));
        let mut object = json!({ "announcement": announcement, "manifest": manifest });
        if self.is_missing {
            object["error"] = NO_DATASET.into();
        }
        object
    }

    fn show(&self, ctx: &mut Context) -> Result<()> {
        if self.is_missing {
            return ctx.out.line(format!("announced    {NO_DATASET}"));
        }
        let unknown = Announcement::default();
        let announcement = match &self.announcement {
            Ok(announcement) => {
                print_announcement(announcement, ctx)?;
                announcement
            }
            Err(error) => {
                ctx.out.line(format!("announced    unknown: {error:#}"))?;
                &unknown
            }
        };
        match &self.manifest {
            None => Ok(()),
            Some((_, Ok(manifest))) => print_version(manifest, announcement, ctx),
            Some((version, Err(error))) => ctx.out.line(format!("\nversion      {version} is unusable: {error:#}")),
        }
    }
}

/// Applies a timeout to a read, because the storage client would otherwise retry for minutes.
async fn with_timeout<T>(timeout: Duration, read: impl Future<Output = Result<T, dataset::Error>>) -> Result<T> {
    let read = tokio::time::timeout(timeout, read).await;
    Ok(read.map_err(|_| anyhow!("no response from the object storage within {timeout:?}"))??)
}

fn print_announcement(announcement: &Announcement, ctx: &mut Context) -> Result<()> {
    let shown = |version: Option<VersionId>| version.map_or("-".to_owned(), |version| version.to_string());
    ctx.out.line(format!("announced    {}", shown(announcement.version)))?;
    ctx.out.line(format!("previous     {}", shown(announcement.previous)))?;
    if let Some(pin) = announcement.pin {
        ctx.out.line(format!("pinned       {pin} (served regardless of announcements)"))?;
    }
    if let Some(key_loss) = announcement.target().and_then(|target| announcement.key_loss(target)) {
        ctx.out.line(format!(
            "unconfirmed  {}; confirm it with `dragnet dataset announce`, or undo it with `dragnet dataset rollback`",
            describe_key_loss(key_loss)
        ))?;
    }
    for (version, bad) in &announcement.bad {
        ctx.out.line(format!("bad          {version} since {}: {}", utc(bad.at_ms.0), bad.reason))?;
    }
    Ok(())
}

fn print_version(manifest: &Manifest, announcement: &Announcement, ctx: &mut Context) -> Result<()> {
    let state = match state(announcement, manifest.version) {
        state if state.is_empty() => state,
        state => format!(" ({state})"),
    };
    let source = &manifest.source;
    let value = source.value_column.as_deref().unwrap_or("all other columns as JSON");
    ctx.out.line(format!("\nversion      {}{state}", manifest.version))?;
    ctx.out.line(format!("dataset      {}", manifest.dataset))?;
    ctx.out.line(format!(
        "built        {} by {} on {}",
        utc(manifest.created_at_ms.0),
        manifest.builder.program,
        manifest.builder.host
    ))?;
    ctx.out.line(format!("from         {}: {} → {value}", source.files.join(", "), source.key_column))?;
    ctx.out.line(format!(
        "rows         {}, {} dropped as duplicates",
        count(source.rows),
        count(source.duplicate_rows)
    ))?;
    ctx.out.line(format!("keys         {}, {}", count(manifest.keys), bytes(manifest.bytes)))?;
    ctx.out.line(format!("prefix       {:?}", manifest.key_prefix))?;
    ctx.out.line(format!("digest       {}", manifest.content_digest))?;
    ctx.out.line(format!(
        "size         {}, {}\n",
        bytes(manifest.file_bytes()),
        plural(manifest.shards.len() as u64, "shard")
    ))?;
    let right = Align::Right;
    let columns = [("shard", right), ("slots", Align::Left), ("keys", right), ("size", right), ("files", right)];
    let mut table = Table::new(&columns);
    for shard in &manifest.shards {
        table.row([
            shard.index.to_string(),
            format!("{}-{}", shard.slots.first, shard.slots.last),
            count(shard.keys),
            bytes(shard.file_bytes()),
            count(shard.files.len() as u64),
        ]);
    }
    ctx.out.line(table)
}

/// Returns the manifest as JSON without its chunk digests, because there may be millions of digests.
fn summary(manifest: Manifest) -> serde_json::Value {
    let mut summary = json!(manifest);
    for shard in summary["shards"].as_array_mut().into_iter().flatten() {
        for file in shard["files"].as_array_mut().into_iter().flatten() {
            if let Some(file) = file.as_object_mut() {
                file.remove("chunks");
            }
        }
    }
    summary
}
