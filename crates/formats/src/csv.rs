//! Renders findings as CSV that is safe to open in a spreadsheet or print on a terminal.

use std::borrow::Cow;

use findings::Finding;

use crate::{
    TriageState, data,
    event::Event,
    text::{printable, rfc3339},
};

/// Maximum number of matches in a cell. Excel allows 32,767 characters per cell.
const MAX_MATCHES: usize = 20;

const COLUMNS: [&str; 18] = [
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
    "state",
    "note",
    "triaged_by",
    "triaged_at",
    "matches",
];

/// Escapes a cell with a leading apostrophe if a spreadsheet would otherwise evaluate it as a formula.
pub fn spreadsheet_text(cell: Cow<'_, str>) -> Cow<'_, str> {
    let is_formula = cell.starts_with(['\t', '\r', '\n']) || cell.trim_start().starts_with(['=', '+', '-', '@']);
    if is_formula { format!("'{cell}").into() } else { cell }
}

pub(crate) fn header() -> String {
    record(COLUMNS.map(Cow::Borrowed))
}

pub(crate) fn row(event: &Event<'_>, finding: &Finding) -> String {
    let (member, decision) = (finding.member.as_ref(), event.decision);
    let member_path = member.map(|member| member.path.join(types::MEMBER_SEPARATOR)).unwrap_or_default();
    record([
        event.id.to_string().into(),
        finding.first_found.map(rfc3339).unwrap_or_default().into(),
        finding.ruleset.as_str().into(),
        finding.namespace.as_str().into(),
        finding.rule.as_str().into(),
        findings::severity(finding).unwrap_or_default().into(),
        finding.tags.join(" ").into(),
        finding.corpus.as_str().into(),
        corpus::display_key(&finding.path).into(),
        finding.sha256.to_string().into(),
        finding.size.to_string().into(),
        corpus::display_key(member_path.as_bytes()).into(),
        member.map(|member| member.sha256.to_string()).unwrap_or_default().into(),
        decision.map_or(TriageState::New, |decision| decision.state).as_str().into(),
        decision.map_or("", |decision| decision.note).into(),
        decision.map_or("", |decision| decision.user).into(),
        decision.map(|decision| rfc3339(decision.at)).unwrap_or_default().into(),
        matches(finding, event.include_matches).into(),
    ])
}

/// Formats matches as `$a@0x10; $b@0x20`, or with their bytes as `$a@0x10="text"`.
fn matches(finding: &Finding, include_bytes: bool) -> String {
    let shown = finding.matches.iter().take(MAX_MATCHES).map(|found| {
        let bytes = if include_bytes { format!("=\"{}\"", data::matched_text(found)) } else { String::new() };
        format!("{}@{:#x}{bytes}", found.pattern, found.offset)
    });
    let has_more = finding.matches.len() > MAX_MATCHES || finding.matches_truncated;
    shown.chain(has_more.then(|| "...".to_owned())).collect::<Vec<_>>().join("; ")
}

/// Formats one CSV line. Every cell is quoted, so the line is safe even in spreadsheets that treat semicolons as
/// separators.
fn record(cells: [Cow<'_, str>; COLUMNS.len()]) -> String {
    cells.map(|cell| format!("\"{}\"", spreadsheet_text(printable(&cell)).replace('"', "\"\""))).join(",") + "\n"
}
