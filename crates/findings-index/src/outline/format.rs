//! Encodes the outlines of one object.
//!
//! ```text
//! length of the table, 4 bytes | table, as MessagePack | each row's key and path
//! ```

use findings::Finding;
use serde::{Deserialize, Serialize};
use types::{Digest, Member, Timestamp};

use crate::{HashMap, object::ObjectKey};

#[derive(Serialize, Deserialize)]
struct Table {
    key: ObjectKey,
    shared: Vec<Shared>,
    rows: Vec<Row>,
}

/// The fields that the findings of a rule usually share.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Shared {
    tenant: String,
    ruleset: String,
    corpus: String,
    segment: u32,
    namespace: String,
    id_namespace: Option<String>,
    rule: String,
    tags: Vec<String>,
    metadata: String,
    unit: Digest,
    engine: String,
    engine_version: String,
}

#[derive(Serialize, Deserialize)]
struct Row {
    /// An index into [`Table::shared`].
    shared: usize,
    file: u32,
    key_bytes: usize,
    path_bytes: usize,
    size: u64,
    sha256: Digest,
    member: Option<Member>,
    matches_truncated: bool,
    found_in: u32,
    first_found: Option<Timestamp>,
}

pub(super) fn encode(key: ObjectKey, findings: &[Finding]) -> Option<Vec<u8>> {
    let mut table = Table { key, shared: Vec::new(), rows: Vec::new() };
    let (mut numbers, mut names) = (HashMap::<Shared, usize>::default(), Vec::<u8>::new());
    for finding in findings {
        let shared = *numbers.entry(Shared::of(finding)).or_insert_with_key(|shared| {
            table.shared.push(shared.clone());
            table.shared.len() - 1
        });
        table.rows.push(Row::of(finding, shared));
        names.extend_from_slice(&finding.key);
        names.extend_from_slice(&finding.path);
    }
    let table = rmp_serde::to_vec(&table).ok()?;
    let length = u32::try_from(table.len()).ok()?.to_le_bytes();
    Some([length.as_slice(), table.as_slice(), names.as_slice()].concat())
}

/// Returns the outlines at the ruleset version `version`, or `None` if `body` is not that of the object `key`.
pub(super) fn decode(body: &[u8], key: ObjectKey, version: u32) -> Option<Vec<Finding>> {
    let (length, rest) = body.split_first_chunk::<4>()?;
    let (table, mut names) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    let table = rmp_serde::from_slice::<Table>(table).ok().filter(|table| table.key == key)?;
    let mut findings = Vec::with_capacity(table.rows.len());
    for row in table.rows {
        let shared = table.shared.get(row.shared)?.clone();
        let (key, rest) = names.split_at_checked(row.key_bytes)?;
        let (path, rest) = rest.split_at_checked(row.path_bytes)?;
        names = rest;
        findings.push(Finding {
            tenant: shared.tenant,
            ruleset: shared.ruleset,
            version,
            corpus: shared.corpus,
            segment: shared.segment,
            file: row.file,
            key: key.to_vec(),
            path: path.to_vec(),
            size: row.size,
            sha256: row.sha256,
            member: row.member,
            namespace: shared.namespace,
            id_namespace: shared.id_namespace,
            rule: shared.rule,
            tags: shared.tags,
            metadata: shared.metadata,
            unit: shared.unit,
            engine: shared.engine,
            engine_version: shared.engine_version,
            matches: Vec::new(),
            matches_truncated: row.matches_truncated,
            found_in: row.found_in,
            first_found: row.first_found,
            enrichment: Vec::new(),
            severity_override: None,
            host: None,
            lifecycle: None,
            gone_reason: None,
        });
    }
    Some(findings)
}

impl Shared {
    fn of(finding: &Finding) -> Self {
        Self {
            tenant: finding.tenant.clone(),
            ruleset: finding.ruleset.clone(),
            corpus: finding.corpus.clone(),
            segment: finding.segment,
            namespace: finding.namespace.clone(),
            id_namespace: finding.id_namespace.clone(),
            rule: finding.rule.clone(),
            tags: finding.tags.clone(),
            metadata: finding.metadata.clone(),
            unit: finding.unit,
            engine: finding.engine.clone(),
            engine_version: finding.engine_version.clone(),
        }
    }
}

impl Row {
    fn of(finding: &Finding, shared: usize) -> Self {
        Self {
            shared,
            file: finding.file,
            key_bytes: finding.key.len(),
            path_bytes: finding.path.len(),
            size: finding.size,
            sha256: finding.sha256,
            member: finding.member.clone(),
            matches_truncated: finding.matches_truncated,
            found_in: finding.found_in,
            first_found: finding.first_found,
        }
    }
}
