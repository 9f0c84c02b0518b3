//! Tests alerts and the dashboard with promtool. Every expression must parse, and each alert must fire on realistic
//! failing series and stay silent on healthy ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use charts::{Helm, Object};
use serde_json::{Value, json};
use testcluster::Checkout;
use testkit::skip;

use crate::monitoring::{PROGRAMS, alerts, expressions, root};

const ALERT_TESTS: &str = "charts/tests/alerts.yaml";
/// Target labels that Prometheus attaches. They override a metric's own labels unless the monitor sets `honorLabels`.
const TARGET_LABELS: &[&str] = &["namespace", "pod", "container", "endpoint", "instance", "job"];

/// Runs `promtool`, or skips the test if it is not built.
fn promtool(arguments: &[&str], file: &Path) {
    let program = match Checkout::find().and_then(|place| place.program("promtool")) {
        Ok(program) => program,
        Err(reason) => return skip(reason),
    };
    let mut command = Command::new(program);
    command.args(arguments).arg(file);
    testcluster::run(command, None).unwrap();
}

#[test]
#[ignore = "needs promtool; run by `make e2e`"]
fn every_alert_fires_when_it_should_and_not_before() {
    promtool(&["test", "rules"], &root().join(ALERT_TESTS));
}

#[test]
fn each_alert_is_tested_firing_and_silent() {
    let tests: Value = yaml_serde::from_str(&fs::read_to_string(root().join(ALERT_TESTS)).unwrap()).unwrap();
    let mut seen: BTreeMap<String, BTreeSet<bool>> = BTreeMap::new();
    for case in tests["tests"].as_array().unwrap().iter().flat_map(|test| test["alert_rule_test"].as_array().unwrap()) {
        let name = case["alertname"].as_str().unwrap().to_owned();
        seen.entry(name).or_default().insert(case["exp_alerts"].as_array().unwrap().is_empty());
    }
    for alert in alerts() {
        let name = alert["alert"].as_str().unwrap();
        let ways = seen.remove(name).unwrap_or_default();
        assert_eq!(ways, [false, true].into(), "{name}: {ALERT_TESTS} needs a firing and a silent case");
    }
    assert!(seen.is_empty(), "no such alerts: {seen:?}");
}

#[test]
#[ignore = "needs helm and promtool; run by `make e2e`"]
fn rendered_rules_pass_promtool() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[r#"prometheusRule={"enabled":true}"#]).unwrap();
    let rule = objects.iter().find(|object| object.kind() == "PrometheusRule").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("rules.yaml");
    fs::write(&file, yaml_serde::to_string(&rule.0["spec"]).unwrap()).unwrap();
    promtool(&["check", "rules"], &file);
}

#[test]
#[ignore = "needs promtool; run by `make e2e`"]
fn dashboard_queries_pass_promtool() {
    let text = fs::read_to_string(root().join("charts/dragnet/files/dashboard.json")).unwrap();
    let mut rules = Vec::new();
    for (number, expression) in expressions(&serde_json::from_str(&text).unwrap()).iter().enumerate() {
        // Substitute variables as Grafana does before it sends a query.
        if !expression.starts_with("label_values(") && expression != "prometheus" {
            let expression = expression.replace("$__rate_interval", "5m").replace("$namespace", "red");
            let expression = expression.replace("$instance", "main");
            assert!(!expression.contains('$'), "{expression}");
            rules.push(json!({"record": format!("panel:{number}"), "expr": expression}));
        }
    }
    assert!(rules.len() > 30, "only {} queries", rules.len());
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("panels.yaml");
    let groups = json!({"groups": [{"name": "dashboard", "rules": rules}]});
    fs::write(&file, yaml_serde::to_string(&groups).unwrap()).unwrap();
    promtool(&["check", "rules"], &file);
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn a_metric_keeps_its_own_labels_when_it_is_scraped() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[r#"podMonitor={"enabled":true}"#]).unwrap();
    let honours = |name: &str| {
        let monitor = |object: &&Object| object.kind() == "PodMonitor" && object.name() == name;
        objects.iter().find(monitor).unwrap().0["spec"]["podMetricsEndpoints"][0]["honorLabels"] == true
    };
    let mut own = BTreeMap::new();
    for program in PROGRAMS {
        let monitor = if program == "operator" { "dragnet-operator" } else { "dragnet-operator-operands" };
        let labels = testkit::metrics::documented(program).into_values().flatten();
        for label in labels.filter(|label| TARGET_LABELS.contains(&label.as_str())) {
            assert!(
                honours(monitor),
                "{program}: the target label {label} would override the metric's; set honorLabels in {monitor}"
            );
            own.insert(label, monitor);
        }
    }
    assert_eq!(
        own,
        [("namespace".to_owned(), "dragnet-operator")].into(),
        "metric labels that collide with target labels"
    );
}
