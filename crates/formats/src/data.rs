//! Renders the `data` object of Dragnet's own JSON format. OCSF and ECS output reuse it for the fields that have no
//! equivalent in their schemas.

use std::{borrow::Cow, cmp::Reverse, fmt::Write as _};

use findings::{Enrichment, Finding, Lifecycle, Match, Presence, Suppressed};
use serde_json::{Map, Value, json};
use types::{
    Member,
    lifecycle::{EndReason, Transition},
};

use crate::{
    RetrohuntSummary,
    event::{Body, Event},
    text::{self, fields, non_empty, non_empty_array, object, rfc3339, shorten},
};

/// Maximum number of bytes per match, as in `dragnet findings --json`.
const MAX_MATCH_BYTES: usize = 120;
/// Maximum number of rules listed in a retrohunt summary.
const MAX_SUMMARY_RULES: usize = 10;

/// Returns all fields of an event. Fields without a value are omitted.
pub(crate) fn of(event: &Event<'_>) -> Map<String, Value> {
    let mut data = fields([
        ("id", event.id.to_string().into()),
        ("title", event.title().into()),
        ("url", event.url.as_deref().into()),
        ("tenant", non_empty(event.tenant)),
        ("host", event.host().into()),
        ("severity", event.severity.map(|severity| severity.to_string()).into()),
        ("discovery", event.discovery.map(|discovery| discovery.as_str()).into()),
    ]);
    if let Some(change) = event.change {
        data.extend(fields([
            ("finding_id", change.finding_id.to_string().into()),
            ("revision", change.revision.into()),
        ]));
    }
    data.extend(match event.body {
        Body::Finding(finding) => finding_fields(event, finding),
        Body::UnknownFinding(_) => fields([("triage", triage(event))]),
        Body::Unscanned(file) => fields([
            ("ruleset", file.ruleset.as_str().into()),
            ("version", file.version.into()),
            ("corpus", file.corpus.as_str().into()),
            ("path", text::path(&file.path).into()),
            ("path_hex", path_hex(&file.path).into()),
            ("size", file.size.into()),
            ("reason", file.exception.as_str().into()),
        ]),
        Body::Verdict(file) => fields([
            ("verdict", file.verdict.as_str().into()),
            ("causes", file.causes.clone().into()),
            ("released", file.released.then_some(true).into()),
            ("sequence", file.sequence.into()),
            ("corpus", file.corpus.as_str().into()),
            ("key", text::path(&file.key).into()),
            ("path", text::path(&file.path).into()),
            ("path_hex", path_hex(&file.path).into()),
            ("size", file.size.into()),
            ("etag", file.etag.as_str().into()),
            ("version_id", file.version_id.as_deref().into()),
            ("sha256", file.sha256.map(|sha256| sha256.to_string()).into()),
        ]),
        Body::CapNotice(notice) => cap_fields(notice),
        Body::RetrohuntSummary(hunt) => summary_fields(hunt),
        Body::Test { destination } => fields([("destination", destination.into())]),
    });
    if let (Body::Finding(finding), Some(lifecycle)) = (event.body, event.lifecycle) {
        data.extend(lifecycle_fields(event, finding, lifecycle));
    }
    data
}

/// Returns all fields of an event except those in `mapped`. The caller renders those itself, because the output format
/// has its own fields for them.
pub(crate) fn except(event: &Event<'_>, mapped: &[&str]) -> Map<String, Value> {
    let mut data = of(event);
    data.retain(|name, _| !mapped.contains(&name.as_str()));
    data
}

/// Returns the rules with the most findings, in descending order of their counts.
pub(crate) fn top_rules(hunt: &RetrohuntSummary) -> Vec<&(String, u64)> {
    let mut rules: Vec<_> = hunt.rules.iter().collect();
    rules.sort_by_key(|&(rule, findings)| (Reverse(*findings), rule));
    rules.truncate(MAX_SUMMARY_RULES);
    rules
}

/// Returns the rule's tags, truncated to the maximum number of tags for this event.
pub(crate) fn tags(event: &Event<'_>, finding: &Finding) -> Vec<Value> {
    finding.tags.iter().take(event.limits.entries).map(|tag| tag.as_str().into()).collect()
}

/// Returns the matched bytes with ASCII escapes such as `\n` and `\xff`.
pub(crate) fn matched_text(found: &Match) -> String {
    found.data[..found.data.len().min(MAX_MATCH_BYTES)].escape_ascii().to_string()
}

fn finding_fields(event: &Event<'_>, finding: &Finding) -> Map<String, Value> {
    let limits = event.limits;
    let mut is_truncated = finding.matches_truncated
        || finding.matches.len() > limits.matches
        || finding.tags.len().max(event.metadata.len()) > limits.entries;
    let mut limit = |value: Value| {
        let shortened = shorten_value(&value, limits.value_chars);
        is_truncated |= shortened.is_some();
        shortened.map_or(value, Value::from)
    };
    let entries = event.metadata.iter().take(limits.entries);
    let meta: Vec<_> = entries.map(|(name, value)| json!({"name": name, "value": limit(value.clone())})).collect();
    let enrichment = finding.enrichment.iter().map(|entry| enrichment(entry, limit(entry.json().into()))).collect();
    let matches = finding.matches.iter().take(limits.matches);
    fields([
        ("ruleset", finding.ruleset.as_str().into()),
        ("version", Some(finding.version).filter(|version| *version > 0).into()),
        ("namespace", finding.namespace.as_str().into()),
        ("rule", finding.rule.as_str().into()),
        ("tags", tags(event, finding).into()),
        ("meta", meta.into()),
        ("corpus", non_empty(&finding.corpus)),
        ("path", text::path(&finding.path).into()),
        ("path_hex", path_hex(&finding.path).into()),
        ("sha256", finding.sha256.to_string().into()),
        ("size", finding.size.into()),
        ("member", finding.member.as_ref().map(member).into()),
        ("gone", event.presence.is_gone().then_some(true).into()),
        ("gone_reason", finding.gone_reason.map(EndReason::as_str).into()),
        ("kept", (event.presence == Presence::Kept).then_some(true).into()),
        ("first_found", finding.first_found.map(rfc3339).into()),
        ("matches", matches.map(|found| pattern_match(found, event.include_matches)).collect()),
        ("enrichment", non_empty_array(enrichment)),
        ("triage", triage(event)),
        ("suppression", event.suppression.map(suppression).into()),
        ("truncated", is_truncated.into()),
    ])
}

fn lifecycle_fields(event: &Event<'_>, finding: &Finding, lifecycle: Lifecycle) -> Map<String, Value> {
    // An alert's `id` is its own, and a report's is normally the finding's. Each gets the other one here.
    let is_alert = event.discovery.is_some() || event.change.is_some();
    let is_repeat = lifecycle.transition != Transition::Opened && event.id.as_bytes() != finding.id().as_bytes();
    fields([
        ("item_id", lifecycle.item_id.to_string().into()),
        ("transition", lifecycle.transition.as_str().into()),
        ("version_id", (is_alert || is_repeat).then(|| finding.id().to_string()).into()),
        ("alert_id", (!is_alert).then(|| lifecycle.alert_id.to_string()).into()),
        ("latest_id", (!is_alert).then(|| lifecycle.latest_id.to_string()).into()),
    ])
}

fn member(member: &Member) -> Value {
    json!({"path": member.path, "size": member.size, "sha256": member.sha256})
}

fn cap_fields(notice: &crate::CapNotice) -> Map<String, Value> {
    let mut data = fields([
        ("ruleset", notice.ruleset.as_str().into()),
        ("rule", notice.rule.as_str().into()),
        ("max_per_hour", notice.cap.into()),
        ("held_back", notice.held_back.into()),
        ("since", rfc3339(notice.since).into()),
    ]);
    if let Some(author) = &notice.author {
        data.insert("author".to_owned(), author.as_str().into());
    }
    data
}

fn summary_fields(hunt: &RetrohuntSummary) -> Map<String, Value> {
    let rules = top_rules(hunt).into_iter().map(|(rule, findings)| {
        let mut entry = json!({"rule": rule, "findings": findings});
        if let Some(author) = hunt.authors.get(rule) {
            entry["author"] = author.as_str().into();
        }
        entry
    });
    fields([
        ("ruleset", hunt.ruleset.as_str().into()),
        ("version", hunt.version.into()),
        ("corpus", hunt.corpus.as_str().into()),
        ("findings", hunt.findings.into()),
        ("rules", rules.collect()),
        ("unscanned", hunt.unscanned.into()),
        ("since", rfc3339(hunt.since).into()),
        ("complete", hunt.is_complete.into()),
    ])
}

fn pattern_match(found: &Match, include_bytes: bool) -> Value {
    object([
        ("identifier", found.pattern.as_str().into()),
        ("offset", found.offset.into()),
        ("length", found.length.into()),
        ("match", include_bytes.then(|| matched_text(found)).into()),
        ("xor_key", found.xor_key.filter(|_| include_bytes).into()),
    ])
}

fn enrichment(entry: &Enrichment, value: Value) -> Value {
    object([
        ("dataset", entry.dataset.as_str().into()),
        ("version", non_empty(&entry.version)),
        ("state", entry.result.state().into()),
        ("value", value),
    ])
}

fn triage(event: &Event<'_>) -> Value {
    let Some(decision) = event.decision else { return Value::Null };
    object([
        ("state", decision.state.as_str().into()),
        ("note", decision.note.into()),
        ("assignee", non_empty(decision.assignee)),
        ("user", decision.user.into()),
        ("reason", event.change.and_then(|change| change.reason).into()),
        ("at", rfc3339(decision.at).into()),
    ])
}

fn suppression(Suppressed { id, reason, expires_at }: Suppressed<'_>) -> Value {
    object([
        ("id", id.map(|id| id.to_string()).into()),
        ("reason", reason.into()),
        ("expires_at", expires_at.map(rfc3339).into()),
    ])
}

/// Returns the shortened text of a value that is too long, or `None` if it fits.
fn shorten_value(value: &Value, max_chars: usize) -> Option<String> {
    let text: Cow<'_, str> = match value {
        Value::String(text) => text.into(),
        Value::Array(_) | Value::Object(_) => value.to_string().into(),
        Value::Null | Value::Bool(_) | Value::Number(_) => return None,
    };
    match shorten(&text, max_chars) {
        Cow::Owned(shortened) => Some(shortened),
        Cow::Borrowed(_) => None,
    }
}

/// Returns a path's bytes in hex, or `None` if the path is valid UTF-8.
fn path_hex(path: &[u8]) -> Option<String> {
    str::from_utf8(path).is_err().then(|| {
        path.iter().fold(String::new(), |mut hex, byte| {
            write!(hex, "{byte:02x}").expect("writing to a string does not fail");
            hex
        })
    })
}
