//! Adds IDs, triage decisions and suppressions to the output of `dragnet findings`.

use client::{
    findings::RuleStatus,
    triage::{Decision, TriageState},
};
use findings::{Finding, FindingId, Presence, Suppressed};
use serde::Serialize;

use super::Standing;
use crate::render::{Styled, one_line, utc};

/// The finding ID and triage fields that are added to each matching rule in the JSON output.
#[derive(Serialize)]
pub(super) struct JsonFields<'a> {
    id: FindingId,
    triage: JsonTriage<'a>,
    suppression: Option<JsonSuppression<'a>>,
    /// Null for a kept finding, whose file is no longer tracked.
    gone: Option<bool>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    kept: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_status: Option<RuleStatus>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    superseded: bool,
}

#[derive(Serialize)]
struct JsonTriage<'a> {
    state: TriageState,
    note: &'a str,
    user: Option<&'a str>,
    at_ms: Option<u64>,
    assignee: Option<&'a str>,
}

#[derive(Serialize)]
struct JsonSuppression<'a> {
    /// Null if the rule is disabled.
    id: Option<String>,
    reason: &'a str,
    expires_at_ms: Option<u64>,
}

pub(super) fn json_fields<'a>(
    finding: &Finding,
    standing: Standing,
    decision: Option<&'a Decision>,
    suppression: Option<Suppressed<'a>>,
) -> JsonFields<'a> {
    let id = finding.id();
    let triage = JsonTriage {
        state: decision.map_or(TriageState::New, |decision| decision.state),
        note: decision.map_or("", |decision| &decision.note),
        user: decision.map(|decision| decision.user.as_str()),
        at_ms: decision.map(|decision| decision.at.0),
        assignee: decision.map(|decision| decision.assignee.as_str()).filter(|name| !name.is_empty()),
    };
    let suppression = suppression.map(|Suppressed { id, reason, expires_at }| JsonSuppression {
        id: id.map(|id| id.to_string()),
        reason,
        expires_at_ms: expires_at.map(|time| time.0),
    });
    let Standing { presence, rule_status, is_superseded: superseded } = standing;
    let kept = presence == Presence::Kept;
    let gone = (!kept).then_some(presence.is_gone());
    JsonFields { id, triage, suppression, gone, kept, rule_status, superseded }
}

/// Converts a decision to the form that exported reports use.
pub(super) fn exported(decision: &Decision) -> formats::Decision<'_> {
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
}

/// Formats a finding's ID, followed by the finding's latest triage decision, if any.
pub(super) fn text_line(finding: &Finding, decision: Option<&Decision>) -> Styled {
    let id = finding.id();
    let Some(decision) = decision else { return format!("    id {id}").into() };
    let note = if decision.note.is_empty() { String::new() } else { format!(": {}", one_line(&decision.note)) };
    let assignee = match decision.assignee.as_str() {
        "" => String::new(),
        name => format!(", assigned to {}", one_line(name)),
    };
    let details = format!("{assignee} ({}, {}){note}", one_line(&decision.user), utc(decision.at.0));
    Styled::from(format!("    id {id}  ")).then(Styled::state(decision.state)).then(details)
}

/// Formats the reason why a finding is suppressed.
pub(super) fn suppression_line(Suppressed { id, reason, expires_at }: Suppressed<'_>) -> String {
    let source = id.map_or_else(|| "the rule is disabled".to_owned(), |id| id.to_string());
    let expiry = expires_at.map_or(String::new(), |time| format!(", until {}", utc(time.0)));
    format!("    suppressed: {} ({source}{expiry})", one_line(reason))
}
