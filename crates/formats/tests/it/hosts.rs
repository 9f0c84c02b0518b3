//! Tests the host of a file in each format.

use findings::Finding;
use formats::ReportFormat;
use serde_json::json;
use types::AlertFormat;

use crate::{
    reports::csv_rows,
    sample::{alert, body, finding, notices, report},
};

fn on_host(host: &str) -> Finding {
    Finding { host: Some(host.to_owned()), ..finding() }
}

#[test]
fn host_is_the_device_of_findings_and_unscanned_files() {
    let [unscanned, ..] = notices();
    for alert in [alert(on_host("WS-01")), unscanned] {
        let [plain, ocsf, ecs, slack] = [AlertFormat::Json, AlertFormat::Ocsf, AlertFormat::Ecs, AlertFormat::Slack]
            .map(|format| body(format, alert.clone()));
        assert_eq!(plain["data"]["host"], "WS-01");
        assert_eq!(ocsf["device"], json!({"type_id": 0, "type": "Unknown", "name": "WS-01", "hostname": "WS-01"}));
        assert_eq!(ecs["host"], json!({"name": "ws-01", "hostname": "WS-01"}));
        assert!(slack["blocks"][0]["text"]["text"].as_str().unwrap().contains("\nHost: WS-01\n"), "{slack}");
    }
    for (format, field) in [(AlertFormat::Ocsf, "device"), (AlertFormat::Ecs, "host")] {
        assert_eq!(body(format, alert(finding())).get(field), None);
    }
}

#[test]
fn host_is_a_csv_cell_but_never_a_formula() {
    let rows = csv_rows(&report(ReportFormat::Csv, &[on_host("WS-01"), on_host("=1+1"), finding()], None));
    assert_eq!(rows.iter().map(|row| row["host"].as_str()).collect::<Vec<_>>(), ["WS-01", "'=1+1", ""]);
}
