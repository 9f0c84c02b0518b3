//! Renders events as documents in the Elastic Common Schema.

use findings::Finding;
use serde_json::{Map, Value, json};
use types::{Digest, Severity};

use crate::{
    data,
    event::{Body, Event, rule_id},
    text::{self, file_name, non_empty_array, object, rfc3339},
};

const SCHEMA_VERSION: &str = "9.4.0";
/// The fields of Dragnet's JSON format that have an ECS equivalent. All other fields go into the custom `dragnet`
/// object.
const MAPPED: [&str; 8] = ["id", "title", "url", "host", "tags", "path", "sha256", "size"];

pub(crate) fn document(event: &Event<'_>) -> Value {
    let finding = if let Body::Finding(finding) = event.body { Some(finding) } else { None };
    let file = match event.body {
        Body::Finding(finding) => file(&finding.path, finding.size, Some(finding.sha256)),
        Body::Unscanned(unscanned) => file(&unscanned.path, unscanned.size, None),
        Body::UnknownFinding(_)
        | Body::Verdict(_)
        | Body::CapNotice(_)
        | Body::RetrohuntSummary(_)
        | Body::Test { .. } => Value::Null,
    };
    object([
        ("@timestamp", rfc3339(event.at).into()),
        ("ecs", json!({"version": SCHEMA_VERSION})),
        ("message", event.title().into()),
        ("event", event_fields(event)),
        ("observer", json!({"vendor": "Dragnet", "product": "Dragnet", "version": env!("CARGO_PKG_VERSION")})),
        ("rule", finding.map(|finding| rule(event, finding)).into()),
        ("tags", finding.map(|finding| non_empty_array(data::tags(event, finding))).into()),
        // ECS recommends lower case for `host.name`, by which other sources are correlated.
        ("host", event.host().map(|host| json!({"name": host.to_lowercase(), "hostname": host})).into()),
        ("file", file),
        ("related", finding.map(related).into()),
        ("user", event.change.map(|change| json!({"name": change.user})).into()),
        ("dragnet", custom_fields(event).into()),
    ])
}

fn event_fields(event: &Event<'_>) -> Value {
    let (kind, categories, outcome) = match event.body {
        Body::Finding(_) if event.change.is_some() => ("event", None, None),
        Body::Finding(_) => ("alert", Some(vec!["malware", "file"]), None),
        Body::Unscanned(_) => ("alert", Some(vec!["file"]), Some("failure")),
        Body::UnknownFinding(_)
        | Body::Verdict(_)
        | Body::CapNotice(_)
        | Body::RetrohuntSummary(_)
        | Body::Test { .. } => ("event", None, None),
    };
    object([
        ("id", event.id.to_string().into()),
        ("kind", kind.into()),
        ("category", categories.into()),
        ("type", vec![if event.change.is_some() { "change" } else { "info" }].into()),
        ("sequence", event.change.map(|change| change.revision).into()),
        ("outcome", outcome.into()),
        ("action", event.kind.into()),
        ("module", "dragnet".into()),
        ("dataset", format!("dragnet.{}", event.kind).into()),
        ("severity", event.severity.map(severity).into()),
        ("url", event.url.as_deref().into()),
    ])
}

fn rule(event: &Event<'_>, finding: &Finding) -> Value {
    object([
        ("id", rule_id(finding).into()),
        ("name", finding.rule.as_str().into()),
        ("ruleset", finding.ruleset.as_str().into()),
        ("version", (finding.version > 0).then(|| finding.version.to_string()).into()),
        ("description", event.meta("description").into()),
        ("author", event.meta("author").map(|author| vec![author]).into()),
        ("reference", event.meta("reference").into()),
        ("license", event.meta("license").into()),
    ])
}

fn file(path: &[u8], size: u64, sha256: Option<Digest>) -> Value {
    let path = text::path(path);
    let name = file_name(&path);
    let extension = name.rsplit_once('.').filter(|(stem, extension)| !stem.is_empty() && !extension.is_empty());
    object([
        ("type", "file".into()),
        ("path", (&*path).into()),
        ("name", name.into()),
        ("extension", extension.map(|(_, extension)| extension).into()),
        ("size", size.into()),
        ("hash", sha256.map(|sha256| json!({"sha256": sha256})).into()),
    ])
}

fn related(finding: &Finding) -> Value {
    let member = finding.member.as_ref().map(|member| member.sha256);
    let hashes: Vec<_> = [finding.sha256].into_iter().chain(member).collect();
    json!({"hash": hashes})
}

/// Returns the fields of the custom `dragnet` object.
///
/// Metadata and dataset values are converted to strings. Elasticsearch would reject a document if a field's type
/// differed from earlier documents.
fn custom_fields(event: &Event<'_>) -> Map<String, Value> {
    let mut fields = data::except(event, &MAPPED);
    for list in ["meta", "enrichment"] {
        let entries = fields.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for value in entries.filter_map(|entry| entry.get_mut("value")).filter(|value| !value.is_string()) {
            *value = value.to_string().into();
        }
    }
    fields
}

/// Converts a severity to a score from 0 to 100. ECS lets each event source choose its own scale.
const fn severity(severity: Severity) -> u32 {
    match severity {
        Severity::Informational => 0,
        Severity::Low => 21,
        Severity::Medium => 47,
        Severity::High => 73,
        Severity::Critical => 99,
    }
}
