//! The table `partly_scanned`: the files that matched but were not fully scanned.
//!
//! Its rows reveal matches, and the failed rules are in object storage. They therefore come from the leader's list of
//! exceptions, which checks the caller's role and is audited, and not from a member's snapshot.

use client::{
    Cluster,
    exceptions::{self, Exceptions, FileException},
    text::file_name,
};
use protocol::v1;
use rusqlite::types::Value;
use serde_json::json;

use crate::{Error, Result, database::Database};

pub(crate) const TABLE: &str = "partly_scanned";

pub(crate) fn schema() -> v1::Table {
    let (text, integer) = (false, true);
    let columns = [
        ("tenant", text),
        ("ruleset", text),
        ("version", integer),
        ("corpus", text),
        ("segment", integer),
        ("file", integer),
        ("name", text),
        ("failed_rules", text),
        ("archive_problems", text),
    ];
    v1::Table {
        name: TABLE.to_owned(),
        about: "files that matched but were not fully scanned".to_owned(),
        columns: columns.into_iter().map(|(name, integer)| v1::Column { name: name.to_owned(), integer }).collect(),
    }
}

/// Fills the table, or fails if rows may be missing. An empty `tenant` means all tenants.
pub(crate) async fn fill(database: &mut Database, cluster: &Cluster, tenant: String) -> Result<()> {
    let request = v1::ReadExceptionsRequest { tenant, with_gaps: true, ..v1::ReadExceptionsRequest::default() };
    let mut segments = Exceptions::read(cluster, request).await?;
    if let Some(reason) = segments.why_rule_failures_omitted() {
        return Err(Error::PartlyScanned(reason.to_owned()));
    }
    while let Some(details) = segments.next().await? {
        if !details.error.is_empty() {
            return Err(Error::PartlyScanned(details.error));
        }
        let corpus = details.segment.as_ref().and_then(|listed| listed.corpus.as_ref());
        let tenant = &corpus.ok_or(Error::InvalidResponse)?.tenant;
        let files = exceptions::files(&details)?;
        let matched = files.iter().filter(|file| file.exception.is_none());
        database.insert_into(TABLE, matched.map(|file| row(tenant, file)))?;
    }
    Ok(())
}

fn row(tenant: &str, file: &FileException<'_>) -> Vec<Value> {
    let text = |text: &str| Value::Text(text.to_owned());
    let list = |is_empty: bool, list: serde_json::Value| if is_empty { Value::Null } else { text(&list.to_string()) };
    vec![
        text(tenant),
        text(file.ruleset),
        Value::Integer(file.version.into()),
        text(file.corpus),
        Value::Integer(file.segment.into()),
        Value::Integer(file.file.into()),
        file.key.map_or(Value::Null, |key| text(&file_name(key).0)),
        list(file.rules.is_empty(), json!(file.rules)),
        list(file.archive_problems.is_empty(), json!(file.archive_problems)),
    ]
}
