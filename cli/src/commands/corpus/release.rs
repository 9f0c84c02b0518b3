//! `dragnet corpus release` and `releases`: manage the incomplete files that count as clean.

use std::{ffi::OsString, os::unix::ffi::OsStringExt as _, time::Duration};

use anyhow::Result;
use client::verdicts::{FileRelease, VerdictQuery};
use serde_json::json;
use types::{Digest, FileVerdict, Name};

use crate::{
    commands::Context,
    render::{Align, Table, one_line, utc},
    report::notify,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Needs the curator role. The file's verdict must be incomplete, with no cause other than encrypted, unsupported, \
damaged or too_large; `dragnet verdict` shows its causes and its SHA-256. The release covers that content under every \
key of the corpus. A match still blocks the file.

Examples:
  dragnet corpus release incoming payroll.zip --reason expected --sha256 \
5f70bf18a086007016e948b04aed3b82103a36bea41755b6cddfaf10ace3c6ef
  dragnet corpus release incoming --withdraw --sha256 \
5f70bf18a086007016e948b04aed3b82103a36bea41755b6cddfaf10ace3c6ef")]
pub struct Args {
    /// Name of the corpus
    name: Name,
    /// The file's path relative to the corpus, or its whole path or URL
    #[arg(required_unless_present = "withdraw")]
    key: Option<OsString>,
    /// The SHA-256 of the file's content
    #[arg(long, value_name = "HASH")]
    sha256: Digest,
    /// The reason for the release, in at most 256 bytes
    #[arg(long, value_name = "TEXT", required_unless_present = "withdraw")]
    reason: Option<String>,
    /// Withdraw the release, so that the file is incomplete again
    #[arg(long, conflicts_with_all = ["key", "reason"])]
    withdraw: bool,
}

pub(super) async fn run(Args { name, key, sha256, reason, withdraw }: Args, ctx: &mut Context) -> Result<()> {
    let changed = if withdraw {
        ctx.cluster.withdraw_release(&name, sha256).await?
    } else {
        let key = key.unwrap_or_default().into_vec();
        let changed = ctx.cluster.release_file(&name, key.clone(), sha256, reason.unwrap_or_default()).await?;
        // A lasting cause can hide one that still blocks the file, such as a failed rule.
        let query = VerdictQuery { key, sha256: Some(sha256.to_string()), ..VerdictQuery::default() };
        if let Ok(answer) = ctx.cluster.verdict(&name, query, Duration::ZERO).await
            && answer.verdict != FileVerdict::Clean
        {
            notify(format!("note: the file is still {}: {}", answer.verdict, one_line(&answer.reasons.join("; "))));
        }
        changed
    };
    if ctx.out.is_json() {
        return ctx.out.value(&json!({"corpus": name, "sha256": sha256, "released": !withdraw, "changed": changed}));
    }
    ctx.out.line(match (withdraw, changed) {
        (false, true) => format!("released {sha256} in corpus {name}"),
        (false, false) => format!("{sha256} is already released in corpus {name}"),
        (true, true) => format!("withdrew the release of {sha256} in corpus {name}"),
        (true, false) => format!("{sha256} has no release in corpus {name}"),
    })
}

pub(super) async fn list(name: &Name, ctx: &mut Context) -> Result<()> {
    let releases = ctx.cluster.releases(name).await?;
    if ctx.out.is_json() {
        return releases.iter().try_for_each(|release| ctx.out.object(release));
    }
    if releases.is_empty() {
        return ctx.out.line(format!("corpus {name} has no releases"));
    }
    let mut table = Table::new(&["sha256", "by", "released", "reason"].map(|title| (title, Align::Left)));
    for FileRelease { sha256, user, at_ms, reason } in releases {
        table.row([sha256, one_line(&user), utc(at_ms), one_line(&reason)]);
    }
    ctx.out.line(table)
}
