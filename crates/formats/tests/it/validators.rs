//! Checks the formats against their published schemas.

use std::{
    env,
    io::Write as _,
    path::PathBuf,
    process::{Command, Stdio},
};

use formats::{ReportFormat, RequestOptions, TriageState};
use serde_json::{Value, json};
use types::AlertFormat;

use crate::{
    sample::{OPTIONS, SUPPRESSED, alert, decision, findings, new_report, notices, parse, report, suppressed, text},
    sarif::TIMED_OUT,
};

/// Asserts that the validator accepts all documents. Then puts an invalid value at `pointer` in the first document, and
/// asserts that the validator rejects it.
fn assert_valid(validator: &str, mut documents: Vec<Value>, pointer: &str) {
    let mut broken = documents[0].clone();
    *broken.pointer_mut(pointer).unwrap() = json!("not valid");
    documents.push(broken);

    let home_cache = || env::home_dir().unwrap().join(".cache");
    let cache = env::var_os("XDG_CACHE_HOME").map_or_else(home_cache, PathBuf::from);
    let mut command = Command::new(cache.join("dragnet/tools/validators/bin/python"));
    command.arg(testkit::package_path("tests/validators/validate.py")).arg(validator);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("run tools/setup.sh");
    child.stdin.take().unwrap().write_all(json!(documents).to_string().as_bytes()).unwrap();
    let mut errors: Vec<Vec<String>> = serde_json::from_slice(&child.wait_with_output().unwrap().stdout).unwrap();

    assert_eq!(errors.len(), documents.len());
    assert!(!errors.pop().unwrap().is_empty(), "the validator accepts a wrong {pointer}");
    assert_eq!(errors.concat(), [""; 0]);
}

/// Returns every kind of alert, and the sample findings as a report with and without triage.
fn documents(alert_format: AlertFormat, report_format: ReportFormat) -> Vec<Value> {
    let alerts: Vec<_> = findings().into_iter().map(alert).chain(notices()).chain(crate::triage::changes()).collect();
    let batch = parse(&text(alert_format, &alerts, &RequestOptions { include_matches: true, ..OPTIONS }));
    let decisions = [None, Some(decision(TriageState::InProgress)), Some(decision(TriageState::FalsePositive))];
    let reports = decisions.map(|decision| report(report_format, &findings(), decision)).concat();
    let reports = reports + &suppressed(report_format, None, SUPPRESSED);
    batch.as_array().unwrap().iter().cloned().chain(reports.lines().map(parse)).collect()
}

#[test]
#[ignore = "needs the validators that tools/setup.sh installs"]
fn ocsf_schema_accepts_alerts_and_reports() {
    assert_valid("ocsf", documents(AlertFormat::Ocsf, ReportFormat::Ocsf), "/evidences/0/file/type_id");
}

#[test]
#[ignore = "needs the validators that tools/setup.sh installs"]
fn ecs_defines_every_field() {
    assert_valid("ecs", documents(AlertFormat::Ecs, ReportFormat::Ecs), "/event/kind");
}

#[test]
#[ignore = "needs the validators that tools/setup.sh installs"]
fn sarif_schema_accepts_logs() {
    let mut incomplete = new_report(ReportFormat::Sarif);
    incomplete.problem(&TIMED_OUT);
    let logs = [
        report(ReportFormat::Sarif, &findings(), None),
        report(ReportFormat::Sarif, &findings(), Some(decision(TriageState::FalsePositive))),
        suppressed(ReportFormat::Sarif, Some(decision(TriageState::FalsePositive)), SUPPRESSED),
        report(ReportFormat::Sarif, &[], None),
        incomplete.finish(false, Some(json!({"timed_out": 1}))),
    ];
    let pointer = "/runs/0/results/0/locations/0/physicalLocation/artifactLocation/uri";
    assert_valid("sarif", logs.iter().map(|log| parse(log)).collect(), pointer);
}
