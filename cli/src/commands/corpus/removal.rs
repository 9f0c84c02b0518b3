//! `dragnet corpus remove`, and the notes about deleted corpora whose results are kept.

use anyhow::{Result, bail};
use protocol::v1;
use types::Name;

use crate::{
    commands::{Context, approval},
    render::{one_line, plural, utc},
};

/// Removes a corpus. If only kept results have the name, deletes those.
pub(super) async fn remove(name: &Name, ctx: &mut Context) -> Result<()> {
    if ctx.cluster.corpus(name).await?.is_some() {
        let suspended = ctx.cluster.delete_corpus(name).await?.suspended;
        return report(name, &format!("removed corpus {name} and ended its hunts"), &suspended, ctx);
    }
    if !ctx.cluster.discard_kept_results(name).await? {
        return Err(client::Error::NoSuchCorpus(name.clone()).into());
    }
    report_discarded(name, ctx)
}

/// Deletes the kept results that have the name, and never a current corpus.
pub(super) async fn discard_kept(name: &Name, ctx: &mut Context) -> Result<()> {
    if !ctx.cluster.discard_kept_results(name).await? {
        bail!("no deleted corpus named {name} has kept results; `dragnet corpus list` shows those that do");
    }
    report_discarded(name, ctx)
}

fn report_discarded(name: &Name, ctx: &mut Context) -> Result<()> {
    report(name, &format!("deleted the kept results of corpus {name}"), &[], ctx)
}

fn report(name: &Name, message: &str, suspended: &[String], ctx: &mut Context) -> Result<()> {
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({ "name": name, "removed": true, "suspended": suspended }));
    }
    ctx.out.line(format!("{message}; its files were not deleted"))?;
    approval::report_suspended(suspended, ctx)
}

/// Returns a deleted corpus's name.
pub(crate) fn name_of(deleted: &v1::DeletedCorpus) -> &str {
    deleted.key.as_ref().map_or("", |key| &key.name)
}

/// Describes a deleted corpus in one line.
pub(crate) fn describe(deleted: &v1::DeletedCorpus) -> String {
    format!(
        "corpus {} was deleted; the results of {} at {} are kept until {}",
        name_of(deleted),
        plural(deleted.files, "file"),
        one_line(&deleted.url),
        utc(deleted.kept_until_ms)
    )
}
