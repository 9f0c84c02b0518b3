//! Sends the file in a request body to a worker to be scanned.

use std::sync::Arc;

use ::findings::Finding;
use ::types::{Cause, Decision, FileVerdict, Name};
use axum::body::Body;
use client::{names::key_name, scan::FileScan};
use protocol::v1::{self, scan_file_wish::File};
use serde_json::Value;

use super::{
    context::stored_window,
    escape,
    password::UploadPassword,
    spool::Received,
    types::{FileContent, ScanFinding, ScanMetadata, ScanQuery, ScanResult, ScanRuleset, ScanVerdict},
};
use crate::{ApiError, Json, Query, Scope, memory};

const MAX_NAME_CHARS: usize = 1024;
/// Memory for sending a file to a worker, and for the result.
pub(super) const SCAN_BYTES: usize = 4 << 20;

/// Scan a file
///
/// Scans the request body and stores nothing. Archives are opened with the default limits.
#[utoipa::path(
    post,
    path = "/tenants/{tenant}/scans",
    operation_id = "scan_file",
    tag = "files",
    params(ScanQuery, UploadPassword),
    request_body(content = FileContent, content_type = "application/octet-stream"),
    responses(
        (status = 200, description = "The result of the scan", body = ScanResult),
        (status = 404, description = "There is no such ruleset"),
        (status = 409, description = "No ruleset is active, or no worker is connected"),
    )
)]
pub(super) async fn scan_file(
    scope: Scope,
    Query(query): Query<ScanQuery>,
    password: UploadPassword,
    body: Body,
) -> Result<Json<ScanResult>, ApiError> {
    scope.require("OnDemand/ScanFile")?;
    let parameters = query.parameters(&scope, password)?;
    let files = &scope.state().features.files;
    let received = files.spool.receive(&scope, body, files.max_upload_bytes).await?;
    memory::reserve(SCAN_BYTES).await?;
    let response = scan(&scope, parameters, &query.name, &received).await?;
    Ok(Json(result(&scope, &query.name, &received, response)?))
}

impl ScanQuery {
    /// Validates the query string, and converts it to the parameters of an on-demand scan. The file's content is passed
    /// separately.
    pub(super) fn parameters(&self, scope: &Scope, password: UploadPassword) -> Result<v1::ScanFileWish, ApiError> {
        if !(1..=MAX_NAME_CHARS).contains(&self.name.chars().count()) {
            return Err(ApiError::invalid(format!("name must have 1 to {MAX_NAME_CHARS} characters")));
        }
        let names = self.rulesets.iter().flat_map(|names| names.split(',')).filter(|name| !name.is_empty());
        let rulesets = names.map(|name| Name::new(name).map(|name| name.to_string())).collect::<Result<_, _>>()?;
        let passwords = password.secret.into_iter().collect();
        Ok(v1::ScanFileWish { tenant: scope.tenant().to_string(), rulesets, passwords, ..Default::default() })
    }
}

/// Scans a file received from a client. Rules see `path` as the file's path.
pub(super) async fn scan(
    scope: &Scope,
    parameters: v1::ScanFileWish,
    path: &str,
    received: &Received,
) -> client::Result<v1::ScanFileResponse> {
    let file = Some(File::Sent(v1::SentFile { path: path.into(), bytes: received.size }));
    let content = Some((Arc::clone(&received.file), received.size));
    let response = scope.cluster().scan_file(v1::ScanFileWish { file, ..parameters }, content).await;
    response.map_err(client::Error::request("scan the file"))
}

pub(super) fn result(
    scope: &Scope,
    name: &str,
    received: &Received,
    response: v1::ScanFileResponse,
) -> client::Result<ScanResult> {
    let scan = FileScan::from_response(&response, scope.tenant().to_string())?;
    let (Decision { verdict, causes }, archive) = (scan.decide(), scan.archive.unwrap_or_default());
    let unopened = archive.problems.iter().map(|part| format!("archive not fully scanned: {part}"));
    let mut problems: Vec<_> = unopened.chain(scan.failures.into_iter().map(|it| it.1)).map(|it| escape(&it)).collect();
    problems.extend(scan.no_rules.then(|| Cause::NO_RULES_TEXT.to_owned()));
    let ruleset = |answer: &v1::FileAnswer| ScanRuleset {
        name: key_name(answer.ruleset.as_ref()).to_owned(),
        version: answer.version.as_ref().map_or(0, |version| version.number),
    };
    Ok(ScanResult {
        name: escape(name),
        size: received.size,
        sha256: received.sha256.to_string(),
        verdict: match verdict {
            FileVerdict::Matched => ScanVerdict::Matched,
            FileVerdict::Clean => ScanVerdict::Clean,
            FileVerdict::Incomplete | FileVerdict::Pending => ScanVerdict::Incomplete,
        },
        causes: Cause::codes(&causes),
        findings: scan.findings.into_iter().map(finding).collect(),
        rulesets: response.answers.iter().map(ruleset).collect(),
        members: archive.members,
        packed_programs: response.packed_programs,
        datasets: response.datasets,
        unset_variables: response.unset_variables,
        problems,
    })
}

fn finding(finding: Finding) -> ScanFinding {
    let entry = |(name, value)| match value {
        Value::String(value) => ScanMetadata { name, value },
        other => ScanMetadata { name, value: other.to_string() },
    };
    let metadata: Vec<(String, Value)> = serde_json::from_str(&finding.metadata).unwrap_or_default();
    ScanFinding {
        severity: ::findings::severity(&finding).map(|severity| severity.to_lowercase()),
        severity_level: ::findings::severity_level(&finding),
        indicator: ::findings::indicator(&finding).map(|(value, _)| value),
        author: finding.author(),
        ruleset: finding.ruleset,
        version: finding.version,
        namespace: finding.namespace,
        rule: finding.rule,
        tags: finding.tags,
        metadata: metadata.into_iter().map(entry).collect(),
        member: finding.member.map(Into::into),
        matches: finding.matches.iter().map(stored_window).collect(),
        matches_truncated: finding.matches_truncated,
    }
}
