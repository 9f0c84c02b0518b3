//! Converts findings and triage decisions to the API's types.

use client::{dataset_values::DatasetValue, findings::RuleStatus, text::escape_bytes, triage};
use corpus::display_key;
use findings::{Finding, Match, Presence, Suppressed};
use findings_index::{Entry, Hit, Rule, StateCounts, Triage};
use serde_json::Value;
use types::Member;

use super::{
    detail::Loaded,
    types::{
        FindingDetail, FindingMatch, FindingMember, FindingMetadata, FindingSummary, FindingSuppression, FindingTriage,
        TriageCounts,
    },
    view::View,
};
use crate::{Time, api::common::non_empty};

impl View {
    pub(super) fn summarize_hit(&self, hit: &Hit) -> findings_index::Result<FindingSummary> {
        Ok(self.summarize(&self.snapshot.entry(hit)?))
    }

    /// Describes a finding that was requested by its ID.
    pub(super) fn summarize_lookup(&self, entry: &Entry) -> FindingSummary {
        let decision = self.triage.lookup_decision(entry.id, entry.shared_id);
        FindingSummary { triage: decision.map(Into::into).unwrap_or_default(), ..self.summarize(entry) }
    }

    pub(super) fn summarize(&self, entry: &Entry) -> FindingSummary {
        let (verdict, lifecycle) = (self.triage.verdict(entry), self.triage.chains().lifecycle(entry.id));
        FindingSummary {
            id: entry.id.to_string(),
            ruleset: entry.rule.ruleset.clone(),
            namespace: entry.rule.namespace.clone(),
            rule: entry.rule.name.clone(),
            indicator: entry.rule.indicator.clone(),
            indicator_label: entry.rule.indicator_label.clone(),
            severity: entry.rule.severity(),
            severity_level: verdict.severities.level(entry.rule.severity_level),
            tags: entry.rule.tags.clone(),
            corpus: entry.corpus().to_owned(),
            host: self.triage.host(entry),
            path: display_key(&entry.path),
            sha256: entry.sha256.to_string(),
            size: entry.size,
            member: entry.member.as_ref().map(Into::into),
            first_found: entry.first_found.map(|time| Time::from_ms(time.0)),
            gone: entry.presence.is_gone(),
            kept: entry.presence == Presence::Kept,
            suppression: verdict.suppression.map(Into::into),
            triage: self.triage.decision_of(entry.id, entry.shared_id).map(Into::into).unwrap_or_default(),
            item_id: lifecycle.item_id.to_string(),
            alert_id: lifecycle.alert_id.to_string(),
            latest_id: lifecycle.latest_id.to_string(),
            transition: lifecycle.transition,
            gone_reason: entry.gone_reason,
        }
    }
}

impl FindingSummary {
    /// Describes a finding that is not in the index.
    pub(super) fn of_superseded(finding: &Finding, triage: &Triage) -> Self {
        let (rule, verdict) = (Rule::of(finding), triage.matcher().verdict(finding));
        let lifecycle = triage.chains().lifecycle(finding.id());
        Self {
            id: finding.id().to_string(),
            severity: rule.severity(),
            severity_level: verdict.severities.level(rule.severity_level),
            ruleset: rule.ruleset,
            namespace: rule.namespace,
            rule: rule.name,
            indicator: rule.indicator,
            indicator_label: rule.indicator_label,
            tags: rule.tags,
            corpus: finding.corpus.clone(),
            host: triage.host_patterns().of_key(&finding.corpus, &finding.key),
            path: display_key(&finding.path),
            sha256: finding.sha256.to_string(),
            size: finding.size,
            member: finding.member.as_ref().map(Into::into),
            first_found: finding.first_found.map(|time| Time::from_ms(time.0)),
            gone: false,
            kept: false,
            suppression: verdict.suppression.map(Into::into),
            triage: triage.lookup_decision(finding.id(), finding.shared_id()).map(Into::into).unwrap_or_default(),
            item_id: lifecycle.item_id.to_string(),
            alert_id: lifecycle.alert_id.to_string(),
            latest_id: lifecycle.latest_id.to_string(),
            transition: lifecycle.transition,
            gone_reason: None,
        }
    }
}

impl From<&Member> for FindingMember {
    fn from(member: &Member) -> Self {
        let path = member.path.iter().map(|name| display_key(name.as_bytes())).collect();
        Self { path, sha256: member.sha256.to_string(), size: member.size }
    }
}

impl FindingDetail {
    pub(super) fn new(loaded: Loaded, status: Option<RuleStatus>) -> Self {
        let Loaded { finding, summary, is_superseded } = loaded;
        let metadata: Vec<(String, Value)> = serde_json::from_str(&finding.metadata).unwrap_or_default();
        let metadata = metadata.into_iter().map(|(name, value)| match value {
            Value::String(value) => FindingMetadata { name, value },
            other => FindingMetadata { name, value: other.to_string() },
        });
        let explanation = match status {
            Some(status) if is_superseded && !summary.kept => Some(status.explain_ending(&finding)),
            status => status.and_then(|status| status.explain(&finding, is_superseded)),
        };
        Self {
            summary,
            version: finding.version,
            found_in: finding.found_in,
            rule_status: status,
            superseded: is_superseded,
            explanation,
            engine: finding.engine.clone(),
            engine_version: finding.engine_version.clone(),
            metadata: metadata.collect(),
            matches: finding.matches.iter().map(Into::into).collect(),
            matches_truncated: finding.matches_truncated,
            datasets: dataset_values(&finding),
        }
    }
}

pub(crate) fn dataset_values(finding: &Finding) -> Vec<DatasetValue> {
    finding.enrichment.iter().map(Into::into).collect()
}

impl From<&Match> for FindingMatch {
    fn from(found: &Match) -> Self {
        let Match { pattern, offset, length, data, xor_key } = found;
        let (hex, text) = (hex::encode(data), escape_bytes(data, data.len()));
        Self {
            pattern: pattern.clone(),
            offset: *offset,
            length: *length,
            hex,
            text,
            wide_text: wide_text(found),
            xor_key: *xor_key,
        }
    }
}

/// Returns the text of a match if it is a wide string, which may be XOR-encoded.
pub(crate) fn wide_text(found: &Match) -> Option<String> {
    let plain: Vec<u8> = found.data.iter().map(|byte| byte ^ found.xor_key.unwrap_or(0)).collect();
    client::text::wide_text(&plain)
}

impl From<&triage::Decision> for FindingTriage {
    fn from(triage::Decision { state, note, user, at, assignee, .. }: &triage::Decision) -> Self {
        Self {
            state: *state,
            note: note.clone(),
            assignee: non_empty(assignee.clone()),
            user: Some(user.clone()),
            time: Some(Time::from_ms(at.0)),
        }
    }
}

impl From<Suppressed<'_>> for FindingSuppression {
    fn from(Suppressed { id, reason, expires_at }: Suppressed<'_>) -> Self {
        Self { id: id.map(|id| id.to_string()), reason: reason.to_owned(), expires_at: expires_at.map(Time::from) }
    }
}

impl From<StateCounts> for TriageCounts {
    fn from(counts: StateCounts) -> Self {
        Self {
            new: counts.get(triage::TriageState::New),
            in_progress: counts.get(triage::TriageState::InProgress),
            resolved: counts.get(triage::TriageState::Resolved),
            false_positive: counts.get(triage::TriageState::FalsePositive),
        }
    }
}
