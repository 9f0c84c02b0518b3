//! Tests the severity scale.

use findings::{Finding, severity, severity_level};
use serde_json::{Value, json};
use types::Severity::{self, Critical, High, Informational, Low, Medium};

use crate::sample::bare;

fn rule(metadata: &Value, tags: &[&str]) -> Finding {
    Finding { metadata: metadata.to_string(), tags: tags.iter().map(|&tag| tag.to_owned()).collect(), ..bare(1) }
}

fn level(name: &str, value: &Value) -> Option<Severity> {
    severity_level(&rule(&json!([[name, value]]), &[]))
}

#[test]
fn words_and_numbers_share_one_scale() {
    for (name, value, expected) in [
        ("Severity", json!(" Info "), Informational),
        ("severity", json!("MODERATE"), Medium),
        ("risk_level", json!("very-high"), Critical),
        ("score", json!(5), Low),
        ("score", json!(39), Low),
        ("score", json!(40), Medium),
        ("score", json!("70"), High),
        ("score", json!(90), Critical),
        ("score", json!(1000), Critical),
        ("score", json!("4/5"), High),
        ("tc_detection_factor", json!(1), Low),
        ("tc_detection_factor", json!(3), Medium),
        ("tc_detection_factor", json!(4), High),
        ("tc_detection_factor", json!(5), Critical),
        ("severity", json!("7.5"), High),
        ("threat_level", json!(10), Critical),
        ("severity", json!(11), Low),
        ("severity", json!(100), Critical),
    ] {
        assert_eq!(level(name, &value), Some(expected), "{name} = {value}");
    }
    for value in [json!("odd"), json!(-1), json!(true), json!("NaN"), json!("inf"), json!("1/0")] {
        assert_eq!(level("severity", &value), None, "{value}");
    }
}

#[test]
fn tags_count_if_the_metadata_has_no_level() {
    for (metadata, tags, expected) in [
        (json!([]), &["low", "CRITICAL", "apt"][..], Some(Critical)),
        (json!([]), &["Severity_High"], Some(High)),
        (json!([]), &["highway"], None),
        (json!([["severity", "low"]]), &["critical"], Some(Low)),
        (json!([["severity", "odd"]]), &["high"], Some(High)),
        (json!([["weight", 1]]), &["high"], Some(High)),
        (json!([["weight", 1]]), &[], Some(Low)),
    ] {
        assert_eq!(severity_level(&rule(&metadata, tags)), expected, "{metadata} {tags:?}");
    }
}

#[test]
fn unrecognized_value_stays_the_stated_severity_but_does_not_hide_a_score() {
    let finding = rule(&json!([["score", 80], ["severity", "odd"]]), &[]);
    assert_eq!((severity(&finding).as_deref(), severity_level(&finding)), (Some("odd"), Some(High)));
}
