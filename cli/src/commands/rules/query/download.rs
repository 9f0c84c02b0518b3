//! `dragnet rules query download`: saves a query's matches as one password-protected ZIP archive.

use std::{
    io::Write as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use client::samples::{MatchArchive, PASSWORD};
use serde_json::json;
use types::Name;

use super::Context;
use crate::{
    render::{bytes, coverage::EXIT_UNKNOWN, one_line, plural},
    report::{CheckFailed, notify},
    signals::Interrupt,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The archive has the password `infected`. Each distinct file or archive member is named after its SHA-256, and \
manifest.json has the paths, the rules, and the matches that could not be included. Requires the curator role or a \
higher one. The audit log records each file. The limits are 10,000 distinct files and 3 GiB.

Exits with 4 if the archive is incomplete, because a file is no longer available or the query has gaps or has not \
finished. After any other failure, there is no archive.

Examples:
  dragnet rules query download loaders
  dragnet rules query download loaders --out case-42.zip")]
pub(super) struct Args {
    /// Name of the query
    name: Name,
    /// The file to create. It must not exist [default: NAME.zip]
    #[arg(long, short, aliases = ["output", "to"], value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(super) async fn run(Args { name, out }: Args, ctx: &mut Context) -> Result<()> {
    let path = out.unwrap_or_else(|| format!("{name}.zip").into());
    let shown = one_line(&path.to_string_lossy());
    if path.symlink_metadata().is_ok() {
        bail!("{shown} already exists; remove it, or choose another file with --out");
    }
    let dir = path.parent().filter(|dir| *dir != Path::new("")).unwrap_or(Path::new("."));
    let failed = || format!("failed to write {shown}");
    let spool = tempfile::tempfile_in(dir).with_context(failed)?;
    let mut archive = MatchArchive::open(&ctx.cluster, &name, spool).await?;
    if !ctx.out.is_json() {
        notify(format!("downloading {}", plural(archive.remaining_files() as u64, "distinct file")));
    }

    // The archive gets its name only when it is whole. A failure or a signal removes it.
    let interrupt = Interrupt::listen()?;
    let mut partial = tempfile::Builder::new().suffix(".partial").tempfile_in(dir).with_context(failed)?;
    loop {
        let chunk = tokio::select! {
            chunk = archive.next_chunk(&ctx.cluster) => chunk?,
            interrupted = interrupt.recv() => return Err(interrupted.into()),
        };
        let Some(chunk) = chunk else { break };
        partial.write_all(&chunk).with_context(failed)?;
    }
    partial.as_file().sync_all().with_context(failed)?;
    partial.persist_noclobber(&path).map_err(|error| error.error).with_context(failed)?;

    let summary = archive.summary();
    if ctx.out.is_json() {
        let mut object = serde_json::to_value(summary)?;
        object["output"] = json!(path.to_string_lossy());
        ctx.out.value(&object)?;
    } else {
        let (files, size) = (plural(summary.included_files, "file"), bytes(summary.included_bytes));
        ctx.out.line(format!("wrote {files} ({size}) to {shown}; the password is {PASSWORD}"))?;
    }
    ctx.out.flush()?;
    match summary.warning() {
        Some(message) => Err(CheckFailed { exit_code: EXIT_UNKNOWN, message }.into()),
        None => Ok(()),
    }
}
