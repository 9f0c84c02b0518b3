//! `dragnet corpus remove`, and the notes about deleted corpora whose results are kept.

use anyhow::Result;
use protocol::v1;
use types::Name;

use crate::{
    commands::{Context, approval},
    render::{one_line, plural, utc},
};

/// Removes a corpus. If only kept results have the name, deletes those.
pub(super) async fn remove(name: &Name, ctx: &mut Context) -> Result<()> {
    let (message, suspended) = if ctx.cluster.corpus(name).await?.is_some() {
        let suspended = ctx.cluster.delete_corpus(name).await?.suspended;
        (format!("removed corpus {name} and ended its hunts"), suspended)
    } else if ctx.cluster.discard_kept_results(name).await? {
        (format!("deleted the kept results of corpus {name}"), Vec::new())
    } else {
        return Err(client::Error::NoSuchCorpus(name.clone()).into());
    };
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({ "name": name, "removed": true, "suspended": suspended }));
    }
    ctx.out.line(format!("{message}; its files were not deleted"))?;
    approval::report_suspended(&suspended, ctx)
}

/// Returns a deleted corpus's name.
pub(super) fn name_of(deleted: &v1::DeletedCorpus) -> &str {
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
