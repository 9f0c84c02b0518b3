//! Golden files of the rendered chart, so that the effect of a template change is visible in review.
//!
//! Set `DRAGNET_UPDATE_GOLDEN=1` to regenerate them.

use std::env;
use std::fs;

use charts::Helm;

use crate::SETS;

/// Value sets that have golden files. The other sets differ in only a few lines and have dedicated tests.
const REVIEWED: &[&str] = &["default", "everything", "scoped", "bare"];

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn charts_pass_helm_lint() {
    let Some(helm) = Helm::or_skip() else { return };
    for chart in ["dragnet", "dragnet-crds"] {
        helm.lint(chart).unwrap();
    }
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn rendered_chart_matches_the_golden_files() {
    let Some(helm) = Helm::or_skip() else { return };
    let mut different = Vec::new();
    for (name, chart, values) in SETS.iter().filter(|(name, ..)| REVIEWED.contains(name)) {
        let mut rendered: Vec<String> = helm
            .template(chart, values)
            .unwrap()
            .into_iter()
            // The dashboard and the alerts are reviewed in their own source files.
            .filter(|object| !object.name().ends_with("-dashboard") && object.kind() != "PrometheusRule")
            .map(|object| yaml_serde::to_string(&object.0).unwrap())
            .collect();
        rendered.sort();
        let rendered = rendered.join("---\n");
        let path = helm.place().repository().join(format!("charts/tests/golden/{name}.yaml"));
        if env::var_os("DRAGNET_UPDATE_GOLDEN").is_some() {
            fs::write(&path, &rendered).unwrap();
        }
        if fs::read_to_string(&path).unwrap_or_default() != rendered {
            let actual = env::temp_dir().join(format!("dragnet-golden-{name}.yaml"));
            fs::write(&actual, &rendered).unwrap();
            different.push(format!("diff {} {}", path.display(), actual.display()));
        }
    }
    assert!(
        different.is_empty(),
        "review the differences, and accept them with DRAGNET_UPDATE_GOLDEN=1:\n{}",
        different.join("\n")
    );
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn names_fit_with_a_long_release_name() {
    let Some(helm) = Helm::or_skip() else { return };
    let name = format!("fullnameOverride=\"{}\"", "a-long-name-".repeat(6).trim_end_matches('-'));
    for object in helm.template("dragnet", &[&name, r#"webhook={"certificate":"certManager"}"#]).unwrap() {
        assert!(object.name().len() <= 63, "{} {}", object.kind(), object.name());
        assert!(!object.name().contains("--"), "{} {}", object.kind(), object.name());
    }
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn every_object_has_the_chart_labels() {
    let Some(helm) = Helm::or_skip() else { return };
    for (set, chart, values) in SETS {
        for object in helm.template(chart, values).unwrap() {
            if object.name().ends_with("-more") {
                continue; // supplied by the user
            }
            let labels = &object.0["metadata"]["labels"];
            let what = format!("{set}: {} {}", object.kind(), object.name());
            assert_eq!(labels["app.kubernetes.io/instance"], "dragnet", "{what}");
            assert_eq!(labels["app.kubernetes.io/part-of"], "dragnet", "{what}");
        }
    }
}

#[test]
#[ignore = "needs helm; run by `make e2e`"]
fn user_labels_cannot_replace_selector_labels() {
    let Some(helm) = Helm::or_skip() else { return };
    let mine = r#"{"app.kubernetes.io/name":"mine","app.kubernetes.io/part-of":"mine","team":"security"}"#;
    let objects = helm.template("dragnet", &[&format!("commonLabels={mine}"), &format!("podLabels={mine}")]).unwrap();
    let operator = objects.iter().find(|object| object.kind() == "Deployment").unwrap();
    for labels in [&operator.0["metadata"]["labels"], &operator.0["spec"]["template"]["metadata"]["labels"]] {
        let label = |key: &str| labels[key].as_str().unwrap().to_owned();
        assert_eq!(
            [label("app.kubernetes.io/name"), label("app.kubernetes.io/part-of"), label("team")],
            ["dragnet", "dragnet", "security"]
        );
    }
}
