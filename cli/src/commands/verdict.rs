//! `dragnet verdict`: prints whether a stored file is clean.

use std::{ffi::OsString, os::unix::ffi::OsStringExt as _, time::Duration};

use anyhow::Result;
use client::verdicts::{VerdictAnswer, VerdictQuery};
use types::{Cause, FileVerdict, Name};

use super::Context;
use crate::{
    render::{Out, Styled, coverage::EXIT_UNKNOWN, one_line},
    report::{CheckFailed, notify},
};

const EXIT_MATCHED: u8 = 3;
const EXIT_INCOMPLETE: u8 = 5;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The corpus needs a --gating-ruleset. Name the version that you will use, because the file may have been replaced since \
its last listing or event. An unknown key or version is looked up, and is pending until it is scanned. A key that the \
corpus excludes is incomplete.

Exits with 0 for clean, 3 for matched, 4 for pending, 5 for incomplete, and 1 or 2 after an error.

Examples:
  dragnet verdict incoming invoices/2026-117.pdf --etag 9b2cf535f27731c974343645a3985328 --wait 30s
  dragnet verdict incoming s3://incoming/cv.docx --version-id 3HL4kqtJlcpXroDTDmJ --json")]
pub struct Args {
    /// Name of the corpus
    corpus: Name,
    /// The file's path relative to the corpus, or its whole path or URL
    key: OsString,
    /// The version's ETag, with or without quotes
    #[arg(long)]
    etag: Option<String>,
    /// The version's ID, in a bucket with versioning
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    version_id: Option<String>,
    /// The SHA-256 of the version's content
    #[arg(long, value_name = "HASH")]
    sha256: Option<String>,
    /// Wait this long while the verdict is pending
    #[arg(long, value_name = "DURATION", value_parser = types::parse::duration)]
    wait: Option<Duration>,
}

pub async fn run(Args { corpus, key, etag, version_id, sha256, wait }: Args, ctx: &mut Context) -> Result<()> {
    let names_version = etag.is_some() || version_id.is_some() || sha256.is_some();
    let query = VerdictQuery { key: key.into_vec(), etag, version_id, sha256 };
    let answer = ctx.cluster.verdict(&corpus, query, wait.unwrap_or_default()).await?;
    print(&answer, &mut ctx.out)?;
    ctx.out.flush()?;
    let (exit_code, message) = match answer.verdict {
        FileVerdict::Clean if names_version => return Ok(()),
        FileVerdict::Clean => {
            notify("note: the file may have changed since it was listed; add --version-id, --etag or --sha256");
            return Ok(());
        }
        FileVerdict::Matched => (EXIT_MATCHED, "the file matches a gating ruleset"),
        FileVerdict::Pending => (EXIT_UNKNOWN, "the file has no verdict yet"),
        FileVerdict::Incomplete if answer.causes.contains(&Cause::Excluded.to_string()) => {
            (EXIT_INCOMPLETE, "the corpus does not scan this file")
        }
        FileVerdict::Incomplete => (EXIT_INCOMPLETE, "the file could not be scanned in full"),
    };
    Err(CheckFailed { exit_code, message: message.to_owned() }.into())
}

fn print(answer: &VerdictAnswer, out: &mut Out) -> Result<()> {
    if out.is_json() {
        return out.value(&serde_json::to_value(answer)?);
    }
    out.styled(Styled::from(one_line(&answer.key)).then(": ").then(Styled::state(answer.verdict)))?;
    let rulesets: Vec<_> = answer.rulesets.iter().map(|(name, version)| format!("{name} v{version}")).collect();
    let rulesets = protocol::non_empty(rulesets.join(", "));
    let causes = protocol::non_empty(answer.causes.join(", "));
    let facts = [
        ("causes", &causes),
        ("version", &answer.version_id),
        ("etag", &answer.etag),
        ("sha256", &answer.sha256),
        ("rulesets", &rulesets),
    ];
    let facts = facts.into_iter().filter_map(|(label, value)| Some((label, value.as_ref()?)));
    let mut rows = facts.chain(answer.reasons.iter().map(|reason| ("reason", reason)));
    rows.try_for_each(|(label, value)| out.line(format!("  {label:<8}  {}", one_line(value))))
}
