//! Streams findings as CSV or JSON.

use std::{borrow::Cow, io};

use axum::{
    body::Body,
    http::header,
    response::{IntoResponse as _, Response},
};
use findings_index::{Cursor, Filter, Hit, Page};
use futures::stream;
use tokio::sync::OwnedSemaphorePermit;

use super::{
    cache::MAX_EXPORTS,
    params::Params,
    types::{ExportFormat, FindingFilter, FindingPage, FindingSummary},
    view::{View, query_complete},
};
use crate::{ApiError, ErrorCode, Scope, Time};

/// Number of findings in each chunk of the response.
const CHUNK_FINDINGS: usize = 500;
/// Maximum number of pages in one export. The value trades time for memory: each page takes a pass over the index, and
/// is held in memory whole.
const MAX_PASSES: u64 = 32;
const MIN_PASS_FINDINGS: u64 = 10_000;

const CSV_COLUMNS: [&str; 18] = [
    "id",
    "first_found",
    "ruleset",
    "namespace",
    "rule",
    "severity",
    "tags",
    "corpus",
    "path",
    "sha256",
    "size",
    "member_path",
    "member_sha256",
    "gone",
    "state",
    "note",
    "triaged_by",
    "triaged_at",
];

/// Export findings
///
/// Streams all findings that match a filter, newest first. In CSV, cells that look like spreadsheet formulas are
/// prefixed with an apostrophe. If some findings cannot be read from object storage, the file is named
/// `findings-incomplete`.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/findings/export",
    operation_id = "export_findings",
    tag = "findings",
    params(("format" = inline(ExportFormat), Query, description = "The file format."), FindingFilter),
    responses(
        (
            status = 200,
            description = "The findings. In JSON, they form a single page.",
            content((String = "text/csv"), (FindingPage = "application/json")),
            headers(("Dragnet-Unreadable-Findings" = u64, description = "Number of findings that could not be read.")),
        ),
        (status = 409, description = "Findings are still being indexed."),
    ),
)]
pub(super) async fn export_findings(scope: Scope, mut params: Params) -> Result<Response, ApiError> {
    scope.require("Scan/ListFindings")?;
    let format = params.take_required("format")?;
    let filter = params.into_filter()?;
    let exports = scope.state().features.findings.tenant(scope.tenant()).exports.clone();
    let permit = exports.try_acquire_owned().map_err(|_| {
        ApiError::new(ErrorCode::RateLimited, format!("{MAX_EXPORTS} exports are already running; try again later"))
    })?;
    let export = query_complete(&scope, move |view| Export::start(view, filter, format)).await?;

    let unreadable = export.view.snapshot.coverage().unreadable;
    let name = if unreadable == 0 { "findings" } else { "findings-incomplete" };
    let (content_type, extension) = match format {
        ExportFormat::Csv => ("text/csv; charset=utf-8", "csv"),
        ExportFormat::Json => ("application/json", "json"),
    };
    let headers = [
        (header::CONTENT_TYPE, content_type.to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{name}.{extension}\"")),
        (header::HeaderName::from_static("dragnet-unreadable-findings"), unreadable.to_string()),
    ];
    Ok((headers, Body::from_stream(stream::try_unfold((export, permit), next_chunk))).into_response())
}

type StreamState = (Export, OwnedSemaphorePermit);

/// Returns the next chunk of the response body. An error aborts the response, so that clients do not mistake a partial
/// export for a complete export.
async fn next_chunk((mut export, permit): StreamState) -> Result<Option<(Vec<u8>, StreamState)>, ApiError> {
    if export.is_finished {
        return Ok(None);
    }
    let (chunk, export) = export.view.clone().run(move |_| (export.next_chunk(), export)).await?;
    Ok(Some((chunk.map_err(|error| ApiError::internal(&error))?, (export, permit))))
}

/// An export in progress. All findings come from one snapshot, so even a slow export is consistent.
struct Export {
    view: View,
    filter: Filter,
    format: ExportFormat,
    /// The page of findings from the latest pass over the index.
    page: Page<Hit>,
    /// Number of the page's findings that have been written.
    written: usize,
    is_started: bool,
    is_finished: bool,
}

impl Export {
    fn start(view: &View, filter: Filter, format: ExportFormat) -> findings_index::Result<Self> {
        let page = scan(view, &filter, None)?;
        Ok(Self { view: view.clone(), filter, format, page, written: 0, is_started: false, is_finished: false })
    }

    fn next_chunk(&mut self) -> io::Result<Vec<u8>> {
        if self.written == self.page.items.len() && self.page.next.is_some() {
            (self.page, self.written) = (scan(&self.view, &self.filter, self.page.next).map_err(io::Error::other)?, 0);
        }
        let hits = self.page.items[self.written..].iter().take(CHUNK_FINDINGS);
        let findings: Result<Vec<_>, _> = hits.map(|hit| self.view.summarize_hit(hit)).collect();
        let findings = findings.map_err(io::Error::other)?;
        self.written += findings.len();
        self.is_finished = self.written == self.page.items.len() && self.page.next.is_none();
        let chunk = match self.format {
            ExportFormat::Csv => self.csv(&findings),
            ExportFormat::Json => self.json(&findings),
        };
        self.is_started = true;
        chunk
    }

    fn csv(&self, findings: &[FindingSummary]) -> io::Result<Vec<u8>> {
        // Quoting every cell also protects spreadsheets that split at semicolons.
        let mut out = csv::WriterBuilder::new().quote_style(csv::QuoteStyle::Always).from_writer(Vec::new());
        if !self.is_started {
            out.write_record(CSV_COLUMNS)?;
        }
        for finding in findings {
            out.write_record(csv_row(finding).map(|cell| formats::spreadsheet_text(cell).into_owned()))?;
        }
        out.into_inner().map_err(csv::IntoInnerError::into_error)
    }

    fn json(&self, findings: &[FindingSummary]) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        if !self.is_started {
            out.extend(b"{\"items\":[");
        }
        for (index, finding) in findings.iter().enumerate() {
            out.extend(if self.is_started || index > 0 { ",\n" } else { "\n" }.as_bytes());
            serde_json::to_writer(&mut out, finding)?;
        }
        if self.is_finished {
            let coverage = serde_json::to_string(&self.view.coverage(&self.filter))?;
            let total = self.page.total;
            out.extend(format!("\n],\"next_cursor\":null,\"total\":{total},\"coverage\":{coverage}}}\n").as_bytes());
        }
        Ok(out)
    }
}

fn scan(view: &View, filter: &Filter, cursor: Option<Cursor>) -> findings_index::Result<Page<Hit>> {
    let limit = (view.snapshot.coverage().indexed / MAX_PASSES).max(MIN_PASS_FINDINGS);
    view.snapshot.page(filter, &view.triage, cursor, usize::try_from(limit).unwrap_or(usize::MAX))
}

fn csv_row(finding: &FindingSummary) -> [Cow<'_, str>; CSV_COLUMNS.len()] {
    let time = |time: Option<Time>| time.map(|time| format!("{:.3}", time.0)).unwrap_or_default().into();
    let (member, triage) = (finding.member.as_ref(), &finding.triage);
    [
        finding.id.as_str().into(),
        time(finding.first_found),
        finding.ruleset.as_str().into(),
        finding.namespace.as_str().into(),
        finding.rule.as_str().into(),
        finding.severity.as_deref().unwrap_or_default().into(),
        finding.tags.join(" ").into(),
        finding.corpus.as_str().into(),
        finding.path.as_str().into(),
        finding.sha256.as_str().into(),
        finding.size.to_string().into(),
        member.map(|member| member.path.join(types::MEMBER_SEPARATOR)).unwrap_or_default().into(),
        member.map_or("", |member| &member.sha256).into(),
        finding.gone.to_string().into(),
        client::triage::TriageState::from(triage.state).as_str().into(),
        triage.note.as_str().into(),
        triage.user.as_deref().unwrap_or_default().into(),
        time(triage.time),
    ]
}
