//! Sample findings and alerts, and helpers that render them.

use findings::{Enrichment, Finding, LookupResult, Match, Suppressed};
use formats::{
    Alert, CapNotice, Decision, Discovery, Report, ReportFormat, ReportOptions, Request, RequestOptions,
    RetrohuntSummary, Subject, TriageState, UnscannedFile,
};
use serde_json::Value;
use types::{AlertFormat, Digest, Exception, Member, SuppressionId, Timestamp};

/// 2001-09-09T01:46:40.120Z.
pub(crate) const AT: Timestamp = Timestamp(1_000_000_000_120);

pub(crate) const OPTIONS: RequestOptions<'static> = RequestOptions {
    tenant: "acme",
    destination: "soc",
    web_url: Some("https://dragnet.example/"),
    include_matches: false,
    is_batched: false,
};

pub(crate) const SUPPRESSED: Suppressed<'static> =
    Suppressed { id: Some(SuppressionId(0xab)), reason: "=known tool", expires_at: Some(AT) };

pub(crate) const ALERT_FORMATS: [AlertFormat; 5] =
    [AlertFormat::Json, AlertFormat::Ocsf, AlertFormat::Ecs, AlertFormat::SplunkHec, AlertFormat::Slack];

pub(crate) fn finding() -> Finding {
    Finding {
        tenant: "acme".to_owned(),
        ruleset: "webshells".to_owned(),
        version: 3,
        corpus: "www".to_owned(),
        segment: 7,
        file: 1,
        key: b"up/x.php".to_vec(),
        path: b"/srv/up/x.php".to_vec(),
        size: 512,
        sha256: Digest::of(b"file"),
        member: None,
        namespace: "php".to_owned(),
        id_namespace: None,
        rule: "eval_post".to_owned(),
        tags: vec!["webshell".to_owned()],
        metadata: r#"[["description","Runs a POST field"],["author","Ada"],["score",75]]"#.to_owned(),
        unit: Digest::of(b"unit"),
        engine: "libyara".to_owned(),
        engine_version: "4.5.5".to_owned(),
        matches: vec![found(16, b"hunter2\n\xff")],
        matches_truncated: false,
        found_in: 3,
        first_found: Some(Timestamp(1_000_000_000_000)),
        enrichment: Vec::new(),
        severity_override: None,
        host: None,
        lifecycle: None,
        gone_reason: None,
    }
}

pub(crate) fn found(offset: u64, data: &[u8]) -> Match {
    Match { pattern: "$a".to_owned(), offset, length: data.len() as u64, data: data.to_vec(), xor_key: None }
}

pub(crate) fn in_member(path: &[&str]) -> Finding {
    let path = path.iter().map(|&name| name.to_owned()).collect();
    let member = Member::new(path, 9, Digest::of(b"member"));
    Finding { path: b"/srv/a.zip".to_vec(), member: Some(member), ..finding() }
}

pub(crate) fn with_value(value: &str) -> Finding {
    let (dataset, result) = ("packages".to_owned(), LookupResult::Found(value.into()));
    Finding {
        enrichment: vec![Enrichment { dataset, version: String::new(), result, source: String::new() }],
        ..finding()
    }
}

/// Returns sample findings that together use every optional field, and a minimal finding that uses none.
pub(crate) fn findings() -> Vec<Finding> {
    let (tenant, corpus, metadata) = (String::new(), String::new(), "[]".to_owned());
    let local = Finding { tenant, corpus, metadata, version: 0, first_found: None, tags: vec![], ..finding() };
    vec![
        finding(),
        Finding { host: Some("WS_01".to_owned()), ..in_member(&["b.tar", "../c d.exe"]) },
        with_value(r#"{"package":"php"}"#),
        Finding { path: b"s3://bucket/odd \xff\n#?.bin".to_vec(), matches: vec![found(0, b"x"); 2], ..finding() },
        Finding { path: b"./a:b/c".to_vec(), rule: "bare".to_owned(), matches: vec![], ..local },
    ]
}

pub(crate) fn alert(finding: Finding) -> Alert {
    Alert::finding(AT, finding, Discovery::Live)
}

/// Returns one alert of each kind that is not a finding.
pub(crate) fn notices() -> [Alert; 4] {
    let (ruleset, corpus) = (|| "webshells".to_owned(), || "www".to_owned());
    let file = UnscannedFile {
        host: Some("WS-01".to_owned()),
        ruleset: ruleset(),
        version: 3,
        corpus: corpus(),
        etag: "7-2".to_owned(),
        path: b"/srv/big.iso".to_vec(),
        size: 1 << 40,
        exception: Exception::TooLarge,
    };
    let notice =
        CapNotice { ruleset: ruleset(), rule: "noisy".to_owned(), author: None, cap: 10, held_back: 32, since: AT };
    let summary = RetrohuntSummary {
        ruleset: ruleset(),
        version: 3,
        corpus: corpus(),
        findings: 12,
        rules: vec![("rare".to_owned(), 1), ("noisy".to_owned(), 9)],
        authors: Default::default(),
        unscanned: 1,
        since: AT,
        is_complete: true,
    };
    let unscanned = Subject::Unscanned { file, discovery: Discovery::Retroactive };
    [unscanned, Subject::CapNotice(notice), Subject::RetrohuntSummary(summary), Subject::Test]
        .map(|subject| Alert { at: AT, subject })
}

pub(crate) fn decision(state: TriageState) -> Decision<'static> {
    Decision { state, note: "vendor file", assignee: "bob", user: "ada", at: AT }
}

pub(crate) fn text(format: AlertFormat, alerts: &[Alert], options: &RequestOptions<'_>) -> String {
    String::from_utf8(Request::new(format, alerts, options).body).unwrap()
}

pub(crate) fn body(format: AlertFormat, alert: Alert) -> Value {
    parse(&text(format, &[alert], &OPTIONS))
}

pub(crate) fn new_report(format: ReportFormat) -> Report {
    Report::new(format, ReportOptions { include_matches: true, now: AT })
}

pub(crate) fn report(format: ReportFormat, findings: &[Finding], decision: Option<Decision<'_>>) -> String {
    let mut report = new_report(format);
    let text: String = findings.iter().map(|finding| report.finding(finding, decision)).collect();
    text + &report.finish(true, None)
}

/// Returns a report with the sample finding, which is suppressed.
pub(crate) fn suppressed(format: ReportFormat, decision: Option<Decision<'_>>, suppression: Suppressed<'_>) -> String {
    let mut report = new_report(format);
    let text = report.finding_in(&finding(), decision, Some(suppression), findings::Presence::Current);
    text + &report.finish(true, None)
}

pub(crate) fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}
