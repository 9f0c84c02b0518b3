//! Renders events as Detection Findings (class 2004) of the Open Cybersecurity Schema Framework.

use findings::Finding;
use serde_json::{Value, json};
use types::{Digest, Severity};

use crate::{
    TriageState, data,
    event::{Body, Event, rule_id},
    text::{self, file_name, non_empty, non_empty_array, object},
};

const SCHEMA_VERSION: &str = "1.8.0";
const CLASS_UID: u32 = 2004;
/// The fields of Dragnet's JSON format that have an OCSF equivalent. All other fields go into OCSF's `unmapped` object.
const MAPPED: [&str; 10] =
    ["id", "title", "url", "tenant", "host", "severity", "path", "sha256", "size", "first_found"];

pub(crate) fn detection_finding(event: &Event<'_>) -> Value {
    let (severity_id, severity) = severity(event.severity);
    let ((status_id, status), (activity_id, activity)) = (status(event), activity(event));
    let (evidences, observables) = match event.body {
        Body::Finding(finding) => (evidences(finding), observables(finding)),
        Body::Unscanned(file) => (vec![evidence("file", &text::path(&file.path), file.size, None)], Vec::new()),
        Body::UnknownFinding(_)
        | Body::Verdict(_)
        | Body::CapNotice(_)
        | Body::RetrohuntSummary(_)
        | Body::Test { .. } => (Vec::new(), Vec::new()),
    };
    object([
        ("category_uid", 2.into()),
        ("category_name", "Findings".into()),
        ("class_uid", CLASS_UID.into()),
        ("class_name", "Detection Finding".into()),
        ("activity_id", activity_id.into()),
        ("activity_name", activity.into()),
        ("type_uid", (CLASS_UID * 100 + activity_id).into()),
        ("type_name", format!("Detection Finding: {activity}").into()),
        ("time", event.decision.map_or(event.at, |decision| decision.at).0.into()),
        ("message", event.title().into()),
        ("severity_id", severity_id.into()),
        ("severity", severity.into()),
        ("status_id", status_id.into()),
        ("status", status.into()),
        ("comment", event.decision.map_or(Value::Null, |decision| non_empty(decision.note))),
        ("is_alert", (event.change.is_none() && matches!(event.body, Body::Finding(_) | Body::Unscanned(_))).into()),
        ("metadata", metadata(event)),
        ("finding_info", finding_info(event)),
        ("device", event.host().map(device).into()),
        ("evidences", non_empty_array(evidences)),
        ("observables", non_empty_array(observables)),
        ("unmapped", data::except(event, &MAPPED).into()),
    ])
}

fn metadata(event: &Event<'_>) -> Value {
    object([
        ("version", SCHEMA_VERSION.into()),
        ("product", json!({"name": "Dragnet", "vendor_name": "Dragnet", "version": env!("CARGO_PKG_VERSION")})),
        ("uid", event.change.map(|_| event.id.to_string()).into()),
        ("sequence", event.change.map(|change| change.revision).into()),
        ("tenant_uid", non_empty(event.tenant)),
        ("labels", event.discovery.map(|discovery| vec![discovery.as_str()]).into()),
    ])
}

fn finding_info(event: &Event<'_>) -> Value {
    let finding = if let Body::Finding(finding) = event.body { Some(finding) } else { None };
    object([
        // OCSF ties an update to its finding by this field. The update's own ID is in `metadata`.
        ("uid", event.change.map_or(event.id, |change| change.finding_id.into()).to_string().into()),
        ("title", event.body_title().into()),
        ("types", vec![event.kind].into()),
        ("src_url", event.url.as_deref().into()),
        ("first_seen_time", finding.and_then(|finding| finding.first_found).map(|time| time.0).into()),
        ("analytic", finding.map(|finding| analytic(event, finding)).into()),
    ])
}

fn device(host: &str) -> Value {
    json!({"type_id": 0, "type": "Unknown", "name": host, "hostname": host})
}

fn analytic(event: &Event<'_>, finding: &Finding) -> Value {
    object([
        ("type_id", 1.into()),
        ("type", "Rule".into()),
        ("name", finding.rule.as_str().into()),
        ("uid", rule_id(finding).into()),
        ("category", finding.ruleset.as_str().into()),
        ("version", (finding.version > 0).then(|| finding.version.to_string()).into()),
        ("desc", event.meta("description").into()),
    ])
}

/// Returns the OCSF `evidences` of a finding: the stored file, followed by the matching archive member if there is one.
fn evidences(finding: &Finding) -> Vec<Value> {
    let stored = evidence("file", &text::path(&finding.path), finding.size, Some(finding.sha256));
    let member = (finding.member.as_ref())
        .map(|member| evidence("member", &text::path(&finding.full_path()), member.size, Some(member.sha256)));
    [stored].into_iter().chain(member).collect()
}

fn evidence(name: &str, path: &str, size: u64, sha256: Option<Digest>) -> Value {
    let hashes = sha256.map(|sha256| json!([{"algorithm_id": 3, "algorithm": "SHA-256", "value": sha256}]));
    let file = object([
        ("type_id", 1.into()),
        ("type", "Regular File".into()),
        ("name", file_name(path).into()),
        ("path", path.into()),
        ("size", size.into()),
        ("hashes", hashes.into()),
    ]);
    object([("name", name.into()), ("file", file)])
}

fn observables(finding: &Finding) -> Vec<Value> {
    let hashes = [finding.sha256].into_iter().chain(finding.member.as_ref().map(|member| member.sha256));
    let observable = |(index, sha256): (usize, Digest)| {
        let name = format!("evidences[{index}].file.hashes[0].value");
        json!({"name": name, "type_id": 8, "type": "Hash", "value": sha256})
    };
    hashes.enumerate().map(observable).collect()
}

/// Returns the OCSF activity ID and name for the event's triage state: Create, Update or Close.
fn activity(event: &Event<'_>) -> (u32, &'static str) {
    match event.decision.map(|decision| decision.state) {
        None => (1, "Create"),
        Some(TriageState::New | TriageState::InProgress) => (2, "Update"),
        Some(TriageState::Resolved | TriageState::FalsePositive) => (3, "Close"),
    }
}

/// Returns the OCSF status ID and name. A suppression changes only the status of a finding that is still new.
fn status(event: &Event<'_>) -> (u32, &'static str) {
    match event.decision.map_or(TriageState::New, |decision| decision.state) {
        TriageState::New if event.suppression.is_some() => (3, "Suppressed"),
        TriageState::New => (1, "New"),
        TriageState::InProgress => (2, "In Progress"),
        TriageState::FalsePositive => (3, "Suppressed"),
        TriageState::Resolved => (4, "Resolved"),
    }
}

const fn severity(severity: Option<Severity>) -> (u32, &'static str) {
    match severity {
        None => (0, "Unknown"),
        Some(Severity::Informational) => (1, "Informational"),
        Some(Severity::Low) => (2, "Low"),
        Some(Severity::Medium) => (3, "Medium"),
        Some(Severity::High) => (4, "High"),
        Some(Severity::Critical) => (5, "Critical"),
    }
}
