//! Encodes a filter for its fingerprint.
//!
//! Cursor files store digests of this text. If it changes, they make a client read every findings object again.
//! Encode a new field only if it is not at its default.

use std::fmt::Display;

use client::{findings::quote, triage::TriageState};
use types::{Severity, Timestamp};

use super::{Filter, HashPrefix, SortBy};

pub(super) fn encode(filter: &Filter) -> String {
    // Name every field, so that a new one cannot be forgotten here.
    let Filter {
        rules,
        severities,
        min_severity,
        tags,
        rulesets,
        corpora,
        hosts,
        states,
        since,
        until,
        sha256,
        file_sha256,
        path,
        note,
        text,
        id,
        gone,
        inbox,
        suppressed,
        suppressed_by,
        assignees,
        sort,
    } = filter;
    let fields = [
        ("rules", list(rules.iter().map(|glob| format!("Glob({})", quote(glob.as_str()))))),
        ("severities", strings(severities)),
        ("min_severity", optional(min_severity.map(severity_tag))),
        ("tags", strings(tags)),
        ("rulesets", strings(rulesets)),
        ("corpora", strings(corpora)),
        ("hosts", strings(hosts)),
        ("states", list(states.iter().copied().map(state_tag))),
        ("since", optional(since.map(time))),
        ("until", optional(until.map(time))),
        ("sha256", optional(sha256.map(hash_prefix))),
        ("file_sha256", optional(file_sha256.map(hash_prefix))),
        ("path", optional(path.as_deref().map(list))),
        ("note", optional(note.as_deref().map(quote))),
        ("text", optional(text.as_deref().map(quote))),
        ("id", optional(id.map(|id| format!("FindingId({id})")))),
        ("gone", gone.to_string()),
        ("inbox", inbox.to_string()),
        ("suppressed", optional(*suppressed)),
        ("suppressed_by", optional(suppressed_by.as_ref().map(|matcher| matcher.key()))),
        ("assignees", strings(assignees)),
        ("sort", sort_tag(*sort).to_owned()),
    ];
    format!("Filter {{ {} }}", fields.map(|(name, value)| format!("{name}: {value}")).join(", "))
}

fn optional(value: Option<impl Display>) -> String {
    match value {
        Some(value) => format!("Some({value})"),
        None => "None".to_owned(),
    }
}

fn list(items: impl IntoIterator<Item: Display>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    format!("[{}]", items.join(", "))
}

fn strings(items: &[String]) -> String {
    list(items.iter().map(|item| quote(item)))
}

fn time(at: Timestamp) -> String {
    format!("Timestamp({})", at.0)
}

fn hash_prefix(prefix: HashPrefix) -> String {
    format!("HashPrefix {{ first: {}, last: {} }}", list(prefix.first), list(prefix.last))
}

fn severity_tag(severity: Severity) -> &'static str {
    match severity {
        Severity::Informational => "Informational",
        Severity::Low => "Low",
        Severity::Medium => "Medium",
        Severity::High => "High",
        Severity::Critical => "Critical",
    }
}

fn state_tag(state: TriageState) -> &'static str {
    match state {
        TriageState::New => "New",
        TriageState::InProgress => "InProgress",
        TriageState::Resolved => "Resolved",
        TriageState::FalsePositive => "FalsePositive",
    }
}

fn sort_tag(sort: SortBy) -> &'static str {
    match sort {
        SortBy::Time => "Time",
        SortBy::Severity => "Severity",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_filter_keeps_its_encoding() {
        assert_eq!(
            encode(&Filter::default()),
            "Filter { rules: [], severities: [], min_severity: None, tags: [], rulesets: [], corpora: [], hosts: [], \
             states: [], since: None, until: None, sha256: None, file_sha256: None, path: None, note: None, \
             text: None, id: None, gone: false, inbox: false, suppressed: None, suppressed_by: None, assignees: [], \
             sort: Time }"
        );
    }

    #[test]
    fn each_field_keeps_its_encoding() {
        let one = |text: &str| vec![text.to_owned()];
        let filter = Filter {
            rules: vec!["a*".parse().unwrap(), "b".parse().unwrap()],
            severities: one("low"),
            min_severity: Some(Severity::High),
            tags: one("apt"),
            rulesets: one("words"),
            corpora: one("files"),
            hosts: one("ws1"),
            states: TriageState::ALL.to_vec(),
            since: Some(Timestamp(1)),
            until: Some(Timestamp(2)),
            sha256: Some("0102".parse().unwrap()),
            file_sha256: None,
            path: Some(b"ab".to_vec()),
            note: Some("it's \"é\"\n".to_owned()),
            text: Some("a\\b".to_owned()),
            id: Some("0123456789abcdef0123456789abcdef".parse().unwrap()),
            gone: true,
            inbox: true,
            suppressed: Some(false),
            suppressed_by: None,
            assignees: one("ada"),
            sort: SortBy::Severity,
        };
        let prefix = format!("HashPrefix {{ first: [1, 2{}], last: [1, 2{}] }}", ", 0".repeat(30), ", 255".repeat(30));
        let expected = [
            r#"Filter { rules: [Glob("a*"), Glob("b")], severities: ["low"], min_severity: Some(High), tags: ["apt"]"#,
            r#"rulesets: ["words"], corpora: ["files"], hosts: ["ws1"]"#,
            "states: [New, InProgress, Resolved, FalsePositive], since: Some(Timestamp(1)), until: Some(Timestamp(2))",
            &format!("sha256: Some({prefix}), file_sha256: None, path: Some([97, 98])"),
            r#"note: Some("it's \"é\"\n"), text: Some("a\\b"), id: Some(FindingId(0123456789abcdef0123456789abcdef))"#,
            r#"gone: true, inbox: true, suppressed: Some(false), suppressed_by: None, assignees: ["ada"]"#,
            "sort: Severity }",
        ];
        assert_eq!(encode(&filter), expected.join(", "));
        assert_eq!(Severity::ALL.map(severity_tag), ["Informational", "Low", "Medium", "High", "Critical"]);
    }
}
