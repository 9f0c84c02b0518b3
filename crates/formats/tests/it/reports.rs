//! Tests reports in CSV, OCSF and ECS.

use std::collections::BTreeMap;

use findings::{Finding, Suppressed};
use formats::{ReportFormat, TriageState};
use serde_json::json;
use types::Severity;

use crate::sample::{AT, SUPPRESSED, decision, finding, findings, found, in_member, parse, report, suppressed};

pub(crate) fn csv_rows(text: &str) -> Vec<BTreeMap<String, String>> {
    csv::Reader::from_reader(text.as_bytes()).deserialize().map(Result::unwrap).collect()
}

#[test]
fn csv_has_one_row_per_finding() {
    let finding = in_member(&["b.tar", "c"]);
    let rows =
        csv_rows(&report(ReportFormat::Csv, std::slice::from_ref(&finding), Some(decision(TriageState::Resolved))));
    assert_eq!(rows.len(), 1);
    for (column, expected) in [
        ("id", finding.id().to_string().as_str()),
        ("first_found", "2001-09-09T01:46:40.000Z"),
        ("rule", "eval_post"),
        ("severity", "75"),
        ("severity_level", "high"),
        ("gone", "false"),
        ("kept", "false"),
        ("path", "/srv/a.zip"),
        ("size", "512"),
        ("member_path", "b.tar!/c"),
        ("state", "resolved"),
        ("note", "vendor file"),
        ("assignee", "bob"),
        ("suppressed", "false"),
        ("suppression_reason", ""),
        ("triaged_by", "ada"),
        ("matches", r#"$a@0x10="hunter2\n\xff""#),
    ] {
        assert_eq!(rows[0][column], expected);
    }
}

#[test]
fn csv_cells_are_never_formulas() {
    for (path, expected) in
        [("=1+1", "'=1+1"), (" @x", "' @x"), ("-2", "'-2"), ("\t=1", r"\x09=1"), ("a\",=1", "a\",=1")]
    {
        let rows = csv_rows(&report(ReportFormat::Csv, &[Finding { path: path.into(), ..finding() }], None));
        assert_eq!(rows[0]["path"], expected);
    }
}

#[test]
fn empty_reports_are_valid() {
    let [csv, ocsf, ecs, sarif] = [ReportFormat::Csv, ReportFormat::Ocsf, ReportFormat::Ecs, ReportFormat::Sarif]
        .map(|format| report(format, &[], None));
    assert!(csv.starts_with(r#""id","first_found","#) && csv.lines().count() == 1, "{csv}");
    assert_eq!([ocsf, ecs], ["", ""]);
    assert_eq!(parse(&sarif)["runs"][0]["results"], json!([]));
}

#[test]
fn ocsf_status_follows_triage() {
    for (state, expected) in [
        (None, [1, 200_401]),
        (Some(TriageState::InProgress), [2, 200_402]),
        (Some(TriageState::FalsePositive), [3, 200_403]),
        (Some(TriageState::Resolved), [4, 200_403]),
    ] {
        let ocsf = parse(&report(ReportFormat::Ocsf, &[finding()], state.map(decision)));
        assert_eq!([&ocsf["status_id"], &ocsf["type_uid"]], expected);
    }
}

#[test]
fn reports_mark_suppressed_findings() {
    let row = csv_rows(&suppressed(ReportFormat::Csv, None, SUPPRESSED)).remove(0);
    assert_eq!([&row["suppressed"], &row["suppression_reason"], &row["assignee"]], ["true", "'=known tool", ""]);

    let ecs = parse(&suppressed(ReportFormat::Ecs, Some(decision(TriageState::New)), SUPPRESSED));
    let expected = json!({"id": "00000000000000ab", "reason": "=known tool", "expires_at": "2001-09-09T01:46:40.120Z"});
    assert_eq!([&ecs["dragnet"]["suppression"], &ecs["dragnet"]["triage"]["assignee"]], [&expected, &json!("bob")]);

    let disabled = Suppressed { id: None, reason: "noisy", expires_at: None };
    for (state, status) in [(None, 3), (Some(TriageState::InProgress), 2), (Some(TriageState::Resolved), 4)] {
        let ocsf = parse(&suppressed(ReportFormat::Ocsf, state.map(decision), disabled));
        assert_eq!(ocsf["status_id"], status);
        assert_eq!(ocsf["unmapped"]["suppression"], json!({"reason": "noisy"}));
    }
}

#[test]
fn severity_override_replaces_the_level_but_not_the_stated_severity() {
    let overridden = Finding { severity_override: Some(Severity::Low), ..finding() };
    let row = csv_rows(&report(ReportFormat::Csv, &[overridden], None)).remove(0);
    assert_eq!([&row["severity"], &row["severity_level"]], ["75", "low"]);
}

#[test]
fn finding_without_time_or_tenant_is_complete() {
    let local = findings().pop().unwrap();
    let ocsf = parse(&report(ReportFormat::Ocsf, &[local], None));
    assert_eq!([&ocsf["time"], &ocsf["severity_id"]], [AT.0, 0]);
    assert!(!ocsf.to_string().contains("null") && ocsf["metadata"].get("tenant_uid").is_none(), "{ocsf}");
}

#[test]
fn reports_keep_all_matches_and_the_bytes_of_paths() {
    let matches = (0..500).map(|offset| found(offset, b"x")).collect();
    let ecs = parse(&report(ReportFormat::Ecs, &[Finding { matches, path: b"/a\xff".into(), ..finding() }], None));
    assert_eq!(ecs["dragnet"]["matches"].as_array().unwrap().len(), 500);
    assert_eq!([&ecs["file"]["path"], &ecs["dragnet"]["path_hex"]], [r"/a\xff", "2f61ff"]);
}
