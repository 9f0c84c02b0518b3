//! The columns of the table `findings`, and their values.

use client::{
    decisions::{Decisions, ids_of, in_inbox},
    text::{file_name, severity},
    triage::Decision,
};
use findings::{Chains, Finding, FindingId, Lifecycle, Matcher, Presence, Verdict, ndjson};
use protocol::v1;
use rusqlite::types::Value;
use serde_json::json;

/// A finding, with its tenant's policy and triage applied.
pub(crate) struct Row<'a> {
    finding: &'a Finding,
    id: FindingId,
    presence: Presence,
    verdict: Verdict<'a>,
    decision: Option<&'a Decision>,
    lifecycle: Lifecycle,
    chains: &'a Chains,
}

impl<'a> Row<'a> {
    pub(crate) fn new(
        finding: &'a Finding,
        presence: Presence,
        matcher: &'a Matcher,
        decisions: &'a Decisions,
    ) -> Self {
        let (id, shared) = ids_of(finding);
        let (decision, lifecycle) = (decisions.get(id, shared), decisions.chains().lifecycle(id));
        Self {
            finding,
            id,
            presence,
            verdict: matcher.verdict(finding),
            decision,
            lifecycle,
            chains: decisions.chains(),
        }
    }

    /// Returns a field of the decision, unless it is empty.
    fn decided(&self, field: fn(&Decision) -> &str) -> Option<String> {
        self.decision.map(field).filter(|text| !text.is_empty()).map(str::to_owned)
    }
}

pub(crate) struct Column {
    pub(crate) name: &'static str,
    getter: Getter,
}

enum Getter {
    Text(fn(&Row<'_>) -> Option<String>),
    Integer(fn(&Row<'_>) -> Option<u64>),
}

impl Column {
    pub(crate) fn is_integer(&self) -> bool {
        matches!(self.getter, Getter::Integer(_))
    }

    pub(crate) fn value(&self, row: &Row<'_>) -> Value {
        match self.getter {
            Getter::Text(get) => get(row).into(),
            Getter::Integer(get) => get(row).map(|number| i64::try_from(number).unwrap_or(i64::MAX)).into(),
        }
    }
}

const fn text(name: &'static str, get: fn(&Row<'_>) -> Option<String>) -> Column {
    Column { name, getter: Getter::Text(get) }
}

const fn integer(name: &'static str, get: fn(&Row<'_>) -> Option<u64>) -> Column {
    Column { name, getter: Getter::Integer(get) }
}

pub(crate) static COLUMNS: [Column; 41] = [
    text("tenant", |row| Some(row.finding.tenant.clone())),
    text("ruleset", |row| Some(row.finding.ruleset.clone())),
    integer("version", |row| Some(row.finding.version.into())),
    text("corpus", |row| Some(row.finding.corpus.clone())),
    integer("segment", |row| Some(row.finding.segment.into())),
    integer("file", |row| Some(row.finding.file.into())),
    text("name", |row| Some(file_name(&row.finding.key).0.into_owned())),
    text("path", |row| Some(file_name(&row.finding.path).0.into_owned())),
    integer("bytes", |row| Some(row.finding.size)),
    text("sha256", |row| Some(row.finding.sha256.to_string())),
    text("namespace", |row| Some(row.finding.namespace.clone())),
    text("rule", |row| Some(row.finding.rule.clone())),
    text("severity", |row| severity(row.finding)),
    text("tags", |row| Some(json!(row.finding.tags).to_string())),
    text("metadata", |row| Some(row.finding.metadata.clone())),
    text("matches", |row| Some(ndjson::strings(row.finding))),
    integer("found_in", |row| Some(row.finding.found_in.into())),
    integer("gone", |row| (row.presence != Presence::Kept).then_some(u64::from(row.presence.is_gone()))),
    integer("first_found_ms", |row| row.finding.first_found.map(|time| time.0)),
    text("member_path", |row| row.finding.member.as_ref().map(|member| json!(member.path).to_string())),
    text("full_path", |row| Some(file_name(&row.finding.full_path()).0.into_owned())),
    integer("member_bytes", |row| row.finding.member.as_ref().map(|member| member.size)),
    text("member_sha256", |row| row.finding.member.as_ref().map(|member| member.sha256.to_string())),
    text("severity_level", |row| {
        row.verdict.severities.level(findings::severity_level(row.finding)).map(|level| level.as_str().to_owned())
    }),
    integer("suppressed", |row| Some(row.verdict.suppression.is_some().into())),
    text("suppression_id", |row| row.verdict.suppression.and_then(|it| it.id).map(|id| id.to_string())),
    text("suppression_reason", |row| row.verdict.suppression.map(|it| it.reason.to_owned())),
    text("host", |row| row.finding.host.clone()),
    text("finding_id", |row| Some(row.id.to_string())),
    integer("kept", |row| Some((row.presence == Presence::Kept).into())),
    // The prefix keeps `state` from being ambiguous in joins with other tables.
    text("triage_state", |row| Some(row.decision.map(|it| it.state).unwrap_or_default().to_string())),
    text("triage_assignee", |row| row.decided(|it| &it.assignee)),
    text("triage_note", |row| row.decided(|it| &it.note)),
    text("triage_user", |row| row.decided(|it| &it.user)),
    integer("triage_at_ms", |row| row.decision.map(|it| it.at.0)),
    text("item_id", |row| Some(row.lifecycle.item_id.to_string())),
    text("alert_id", |row| Some(row.lifecycle.alert_id.to_string())),
    text("latest_id", |row| Some(row.lifecycle.latest_id.to_string())),
    text("transition", |row| Some(row.lifecycle.transition.as_str().to_owned())),
    text("gone_reason", |row| row.finding.gone_reason.map(|reason| reason.as_str().to_owned())),
    integer("in_inbox", |row| {
        Some(u64::from(row.verdict.suppression.is_none() && in_inbox(row.chains, row.id, row.presence, row.decision)))
    }),
];

pub(crate) fn schema() -> v1::Table {
    v1::Table {
        name: "findings".to_owned(),
        about: "rules that fired on files".to_owned(),
        columns: COLUMNS.iter().map(|it| v1::Column { name: it.name.to_owned(), integer: it.is_integer() }).collect(),
    }
}
