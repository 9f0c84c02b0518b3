//! Streams findings as CSV or JSON.

use std::io;

use axum::{
    body::Body,
    http::header,
    response::{IntoResponse as _, Response},
};
use client::{text::escape_bytes, triage::TriageState};
use findings_index::{Cursor, Entry, Filter, Hit, Page, Snapshot};
use formats::{CsvOrder, CsvRow};
use futures::stream;
use service::budget::{Account, Charge};

use super::{
    export_queue::{MAX_EXPORTS, Ticket},
    params::Params,
    types::{ExportFormat, FindingFilter, FindingPage, FindingsCoverage},
    view::{View, check_filter, query_complete},
};
use crate::{ApiError, ErrorCode, Scope};

/// Number of findings in each chunk of the response.
const CHUNK_FINDINGS: usize = 500;
/// Maximum number of pages in one export. The value trades time for memory: each page takes a pass over the index, and
/// is held in memory whole.
const MAX_PASSES: u64 = 32;
const MIN_PASS_FINDINGS: u64 = 10_000;
/// Maximum length of the warnings in a header, before escaping. Proxies allow about 4 KiB for all headers.
const MAX_WARNING_BYTES: usize = 600;

/// Export findings
///
/// Streams all findings that match a filter, newest first. CSV has the same columns as `dragnet findings --format csv`,
/// but `gone` precedes `state`. Cells that look like spreadsheet formulas are prefixed with an apostrophe. If some
/// findings cannot be read from object storage, the file is named `findings-incomplete`.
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
            headers(
                ("Dragnet-Unreadable-Findings" = u64, description = "Number of findings that could not be read."),
                ("Dragnet-Warnings" = String, description = "The start of the warnings and hints of `coverage`."),
            ),
        ),
        (status = 409, description = "Findings are still being indexed."),
    ),
)]
pub(super) async fn export_findings(scope: Scope, mut params: Params) -> Result<Response, ApiError> {
    scope.require("Scan/ListFindings")?;
    let format = params.take_required("format")?;
    let filter = params.into_filter()?;
    let exports = scope.state().features.findings.tenant(scope.tenant()).exports.clone();
    let ticket = exports.join().ok_or_else(|| {
        ApiError::new(ErrorCode::RateLimited, format!("{MAX_EXPORTS} exports are already running; try again later"))
    })?;
    let warnings = check_filter(&scope, &filter).await?;
    let account = Account::current();
    let mut export = query_complete(&scope, move |view| Export::start(view, account, filter, format, warnings)).await?;
    let terms = export.view.suspect_terms(&export.filter, export.page.total);
    export.coverage.hints = scope.hints(&terms).await;

    let unreadable = export.coverage.unreadable;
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
    let mut warnings = export.coverage.warnings.clone();
    warnings.extend(export.coverage.hints.iter().map(|hint| hint.message.clone()));
    let warnings = escape_bytes(warnings.join("; ").as_bytes(), MAX_WARNING_BYTES).replace('…', "...");
    let warnings = (!warnings.is_empty()).then_some([("dragnet-warnings", warnings)]);
    Ok((headers, warnings, Body::from_stream(stream::try_unfold((export, ticket), next_chunk))).into_response())
}

type StreamState = (Export, Ticket);

/// Returns the next chunk of the response body. An error aborts the response, so that clients do not mistake a partial
/// export for a complete export.
async fn next_chunk((mut export, ticket): StreamState) -> Result<Option<(Vec<u8>, StreamState)>, ApiError> {
    if export.is_finished {
        return Ok(None);
    }
    // The last page needs no further pass over the index. Small exports have no other, so they never wait.
    let turn = if export.page.next.is_some() { Some(Box::pin(ticket.turn()).await) } else { None };
    let view = export.view.clone();
    let produce = move |_: &View| {
        let _turn = turn;
        (export.next_chunk(), export)
    };
    let (chunk, export) = view.run(produce).await?;
    Ok(Some((chunk.map_err(|error| ApiError::internal(&error))?, (export, ticket))))
}

/// An export in progress. All findings come from one snapshot, so even a slow export is consistent.
struct Export {
    view: View,
    filter: Filter,
    format: ExportFormat,
    coverage: FindingsCoverage,
    /// The page of findings from the latest pass over the index.
    page: Page<Hit>,
    /// The memory of `page`.
    charge: Charge,
    /// Number of the page's findings that have been written.
    written: usize,
    is_started: bool,
    is_finished: bool,
}

impl Export {
    fn start(
        view: &View,
        account: Account,
        filter: Filter,
        format: ExportFormat,
        warnings: Vec<String>,
    ) -> findings_index::Result<Self> {
        let mut charge = account.charge_now(0);
        let page = scan(view, &filter, None, &mut charge)?;
        let coverage = view.coverage(&filter).with_warnings(warnings);
        Ok(Self {
            view: view.clone(),
            filter,
            format,
            coverage,
            page,
            charge,
            written: 0,
            is_started: false,
            is_finished: false,
        })
    }

    fn next_chunk(&mut self) -> io::Result<Vec<u8>> {
        if self.written == self.page.items.len() && self.page.next.is_some() {
            // Free the written page before the pass allocates the next one.
            self.page.items = Vec::new();
            self.written = 0;
            self.page = scan(&self.view, &self.filter, self.page.next, &mut self.charge).map_err(io::Error::other)?;
        }
        let hits = self.page.items[self.written..].iter().take(CHUNK_FINDINGS);
        let findings: Result<Vec<_>, _> = hits.map(|hit| self.view.snapshot.entry(hit)).collect();
        let findings = findings.map_err(io::Error::other)?;
        self.written += findings.len();
        self.is_finished = self.written == self.page.items.len() && self.page.next.is_none();
        let chunk = match self.format {
            ExportFormat::Csv => Ok(self.csv(&findings)),
            ExportFormat::Json => self.json(&findings),
        };
        self.is_started = true;
        chunk
    }

    fn csv(&self, findings: &[Entry]) -> Vec<u8> {
        let header = (!self.is_started).then(|| formats::csv_header(CsvOrder::Web));
        header
            .into_iter()
            .chain(findings.iter().map(|entry| csv_line(entry, &self.view)))
            .collect::<String>()
            .into_bytes()
    }

    fn json(&self, findings: &[Entry]) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        if !self.is_started {
            out.extend(b"{\"items\":[");
        }
        for (index, finding) in findings.iter().enumerate() {
            out.extend(if self.is_started || index > 0 { ",\n" } else { "\n" }.as_bytes());
            serde_json::to_writer(&mut out, &self.view.summarize(finding))?;
        }
        if self.is_finished {
            let coverage = serde_json::to_string(&self.coverage)?;
            let total = self.page.total;
            out.extend(format!("\n],\"next_cursor\":null,\"total\":{total},\"coverage\":{coverage}}}\n").as_bytes());
        }
        Ok(out)
    }
}

/// Selects the page after `cursor` in one pass over the index, and sets `charge` to its memory.
///
/// The charge does not wait, because the pass holds a permit that other queries need.
fn scan(
    view: &View,
    filter: &Filter,
    cursor: Option<Cursor>,
    charge: &mut Charge,
) -> findings_index::Result<Page<Hit>> {
    let limit = (view.snapshot.coverage().indexed / MAX_PASSES).max(MIN_PASS_FINDINGS);
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    charge.set(Snapshot::page_working_bytes(limit));
    let page = view.snapshot.page(filter, &view.triage, cursor, limit)?;
    charge.set(size_of_val(page.items.as_slice()));
    Ok(page)
}

fn csv_line(entry: &Entry, view: &View) -> String {
    let decision = view.triage.decision_of(entry.id, entry.shared_id).map(|decision| {
        let state = match decision.state {
            TriageState::New => formats::TriageState::New,
            TriageState::InProgress => formats::TriageState::InProgress,
            TriageState::Resolved => formats::TriageState::Resolved,
            TriageState::FalsePositive => formats::TriageState::FalsePositive,
        };
        formats::Decision {
            state,
            note: &decision.note,
            assignee: &decision.assignee,
            user: &decision.user,
            at: decision.at,
        }
    });
    let (verdict, host) = (view.triage.verdict(entry), view.triage.host(entry));
    let row = CsvRow {
        id: entry.id,
        first_found: entry.first_found,
        ruleset: &entry.rule.ruleset,
        namespace: &entry.rule.namespace,
        rule: &entry.rule.name,
        severity: entry.rule.stated_severity.as_deref(),
        severity_level: verdict.severities.level(entry.rule.severity_level),
        tags: &entry.rule.tags,
        corpus: entry.corpus(),
        host: host.as_deref(),
        path: &entry.path,
        sha256: entry.sha256,
        size: entry.size,
        member: entry.member.as_ref(),
        decision,
        suppression: verdict.suppression,
        matches: &entry.match_positions,
        presence: entry.presence,
        lifecycle: Some(view.triage.chains().lifecycle(entry.id)),
        gone_reason: entry.gone_reason,
        author: entry.rule.author.as_deref(),
    };
    row.line(CsvOrder::Web)
}
