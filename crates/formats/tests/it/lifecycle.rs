//! Tests the life cycle of a finding in alerts and reports.

use findings::{Finding, Lifecycle, Presence};
use formats::ReportFormat;
use types::{
    AlertFormat,
    lifecycle::{EndReason, Transition},
};

use crate::{
    reports::csv_rows,
    sample::{ALERT_FORMATS, OPTIONS, alert, body, finding, new_report, parse, text},
};

fn reopened() -> Finding {
    let [item_id, alert_id, latest_id] = [1, 2, 3].map(|byte| findings::FindingId::from_bytes([byte; 16]));
    Finding {
        lifecycle: Some(Lifecycle { item_id, alert_id, latest_id, transition: Transition::Reopened }),
        ..finding()
    }
}

#[test]
fn reopening_has_its_own_alert_id_and_links_to_its_finding() {
    let json = body(AlertFormat::Json, alert(reopened()));
    assert_eq!(json["id"], "02".repeat(16));
    assert_eq!(json["data"]["item_id"], "01".repeat(16));
    assert_eq!(json["data"]["version_id"], finding().id().to_string());
    for format in ALERT_FORMATS {
        let text = text(format, &[alert(reopened())], &OPTIONS);
        for part in ["02".repeat(16), format!("finding={}", finding().id()), "reopened".to_owned()] {
            assert!(text.contains(&part), "{format} lacks {part}: {text}");
        }
    }
}

#[test]
fn carried_finding_is_exported_as_gone_under_its_own_id() {
    let carried = Finding { gone_reason: Some(EndReason::Replaced), ..reopened() };
    let export = |format| new_report(format).finding_in(&carried, None, None, Presence::Carried);
    let (row, ecs) = (csv_rows(&export(ReportFormat::Csv)).remove(0), parse(&export(ReportFormat::Ecs)));
    for (name, expected) in [
        ("item_id", "01".repeat(16)),
        ("alert_id", "02".repeat(16)),
        ("latest_id", "03".repeat(16)),
        ("transition", "reopened".to_owned()),
        ("gone_reason", "replaced".to_owned()),
    ] {
        assert_eq!(row[name], expected);
        assert_eq!(ecs["dragnet"][name], expected);
    }
    assert_eq!(row["id"], finding().id().to_string());
    assert_eq!(ecs["event"]["id"], row["id"]);
    assert_eq!((row["gone"].as_str(), ecs["dragnet"]["gone"].as_bool()), ("true", Some(true)));
}

#[test]
fn streamed_reopening_has_the_id_of_its_alert() {
    let id = reopened().lifecycle_or_opened().alert_id;
    let export = |format| new_report(format).finding_as(id, &reopened(), None, None, Presence::Current);
    let (ecs, ocsf) = (parse(&export(ReportFormat::Ecs)), parse(&export(ReportFormat::Ocsf)));
    assert_eq!(ecs["event"]["id"], id.to_string());
    assert_eq!(ocsf["finding_info"]["uid"], id.to_string());
    assert_eq!(ecs["dragnet"]["version_id"], finding().id().to_string());
    assert_eq!(csv_rows(&export(ReportFormat::Csv))[0]["id"], finding().id().to_string());
}
