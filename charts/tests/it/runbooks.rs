//! Generates and checks the chart's copy of the runbooks.
//!
//! The alert is the first thing that an on-call engineer sees, so it includes the diagnosis and remediation steps. Edit
//! them in `docs/runbooks`, and set `DRAGNET_UPDATE_GOLDEN=1` to regenerate the chart's file.

use std::collections::BTreeMap;
use std::env;
use std::fs;

use charts::Helm;
use serde_json::Value;

use crate::monitoring::{alerts, root};

const GENERATED_FILE: &str = "charts/dragnet/files/runbooks.yaml";
const HEADER: &str = "# Made of docs/runbooks, see charts/tests/it/runbooks.rs; not to be edited.\n";
/// Placeholders in the runbooks, and the alert labels that supply their values.
const PLACEHOLDERS: &[(&str, &str)] = &[
    ("NAMESPACE", "namespace"),
    ("NAME", "name"),
    ("NAME", "app_kubernetes_io_instance"),
    ("POD", "pod"),
    ("KIND", "kind"),
    ("TENANT", "tenant"),
    ("DESTINATION", "destination"),
    ("CORPUS", "corpus"),
    ("RULESET", "ruleset"),
];

/// The heading of a runbook's last section, which the chart omits.
const WITHOUT_KUBERNETES: &str = "## Without Kubernetes";

/// Returns the steps of a runbook, from "What to look at" onwards, without heading and link markup.
///
/// Replaces a placeholder with an alert label only if the alert's `summary` uses that label. Other labels may not
/// exist.
fn steps(page: &str, summary: &str) -> String {
    let steps = &page[page.find("## What to look at").unwrap()..];
    let steps = steps.split_once(WITHOUT_KUBERNETES).map_or(steps, |(steps, _)| steps);
    let mut text = without_links(steps).replace("## ", "");
    for (word, label) in PLACEHOLDERS {
        let label = format!("$labels.{label} }}}}");
        if summary.contains(&label) {
            text = replace_word(&text, word, &format!("{{{{ {label}"));
        }
    }
    let lines: Vec<&str> =
        text.lines().map(str::trim_end).filter(|line| !line.trim_start().starts_with("```")).collect();
    lines.join("\n").trim_end().to_owned() + "\n"
}

/// Replaces `[text](target)` with `text`.
fn without_links(text: &str) -> String {
    let mut parts = text.split("](");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (_target, rest) = part.split_once(')').unwrap();
        let opened = plain.rfind('[').unwrap();
        plain.remove(opened);
        plain.push_str(rest);
    }
    plain
}

fn replace_word(text: &str, word: &str, replacement: &str) -> String {
    let mut replaced = String::new();
    let mut rest = text;
    while let Some(at) = rest.find(word) {
        let (before, after) = (&rest[..at], &rest[at + word.len()..]);
        let is_whole_word =
            !before.ends_with(char::is_alphanumeric) && !after.starts_with(|c: char| c.is_alphanumeric() || c == ':');
        replaced.push_str(before);
        replaced.push_str(if is_whole_word { replacement } else { word });
        rest = after;
    }
    replaced + rest
}

fn generate() -> String {
    let mut pages = BTreeMap::new();
    for alert in alerts() {
        let name = alert["alert"].as_str().unwrap().to_owned();
        let page = fs::read_to_string(root().join(format!("docs/runbooks/{name}.md"))).unwrap();
        assert!(!page.contains("{{"), "{name}: Prometheus would treat double braces as a template");
        let text = steps(&page, alert["annotations"]["summary"].as_str().unwrap());
        pages.insert(name, text);
    }
    HEADER.to_owned() + &yaml_serde::to_string(&pages).unwrap()
}

#[test]
fn chart_runbooks_match_the_documentation() {
    let path = root().join(GENERATED_FILE);
    let generated = generate();
    if env::var_os("DRAGNET_UPDATE_GOLDEN").is_some() {
        fs::write(&path, &generated).unwrap();
    }
    assert!(
        fs::read_to_string(&path).unwrap_or_default() == generated,
        "{GENERATED_FILE} is out of date; run this test with DRAGNET_UPDATE_GOLDEN=1"
    );
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn alerts_embed_their_runbook() {
    let Some(helm) = Helm::or_skip() else { return };
    let objects = helm.template("dragnet", &[r#"prometheusRule={"enabled":true}"#]).unwrap();
    let rule = objects.iter().find(|object| object.kind() == "PrometheusRule").unwrap();
    let groups = rule.0["spec"]["groups"].as_array().unwrap();
    let rules: Vec<&Value> = groups.iter().flat_map(|group| group["rules"].as_array().unwrap()).collect();
    assert_eq!(rules.len(), alerts().len());
    for alert in rules {
        let runbook = alert["annotations"]["runbook"].as_str().unwrap();
        assert!(runbook.contains("What to look at") && runbook.contains("What to do"), "{alert}");
        assert!(alert["annotations"].get("runbook_url").is_none(), "there is no runbook URL by default: {alert}");
    }
}

#[test]
fn every_runbook_works_without_kubectl() {
    for alert in alerts() {
        let name = alert["alert"].as_str().unwrap();
        let page = fs::read_to_string(root().join(format!("docs/runbooks/{name}.md"))).unwrap();
        let steps = page.split_once(WITHOUT_KUBERNETES).map_or(page.as_str(), |(_, steps)| steps);
        assert!(!steps.contains("kubectl"), "{name} needs a section {WITHOUT_KUBERNETES:?} without kubectl");
    }
}

/// Kubernetes releases the volumes of an unresponsive node only after it is tainted as out of service.
#[test]
fn dead_node_runbooks_explain_the_out_of_service_taint() {
    let pages: BTreeMap<String, String> = yaml_serde::from_str(&generate()).unwrap();
    for alert in ["DragnetMemberSilent", "DragnetQuorumLost"] {
        let command = "kubectl taint nodes NODE node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";
        assert!(pages[alert].contains(command), "{alert}");
    }
}

#[test]
fn placeholders_are_filled_from_alert_labels() {
    let page = "# X\n\n## What it means\n\nA.\n\n## What to look at\n\n```sh\nkubectl -n NAMESPACE get x NAME -o custom-columns=NAME:.metadata.name\n```\n\n## What to do\n\nSee [Y](Y.md), RENAMED.\n";
    let text = steps(page, "{{ $labels.namespace }}/{{ $labels.name }} is bad");
    let expected = "What to look at\n\nkubectl -n {{ $labels.namespace }} get x {{ $labels.name }} -o custom-columns=NAME:.metadata.name\n\nWhat to do\n\nSee Y, RENAMED.\n";
    assert_eq!(text, expected);
    assert!(steps(page, "nothing is known").contains("-n NAMESPACE get x NAME "));
}
