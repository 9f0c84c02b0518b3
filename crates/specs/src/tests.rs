//! Tests with manifests that pass the schema check.

use std::{fs, path::Path};

use serde::Deserialize as _;
use serde_json::{Value, json};
use types::{SuppressionTarget, Timestamp};

use crate::{check, suppression};

fn errors(kind: &str, fields: &str) -> Vec<String> {
    let spec: Value = yaml_serde::from_str(&format!("{{{fields}}}")).unwrap();
    let object =
        json!({ "apiVersion": "dragnet.dev/v1alpha1", "kind": kind, "metadata": { "name": "x" }, "spec": spec });
    assert_eq!(crd::manifest::check(&object), Some(Vec::new()), "{fields}");
    check(&object).iter().map(ToString::to_string).collect()
}

/// Replaces the `%` in `template` with each case, and compares the start of its only error. A valid case expects "".
fn assert_cases(kind: &str, template: &str, cases: &[(&str, &str)]) {
    for (fields, expected) in cases {
        let errors = errors(kind, &template.replace('%', fields));
        assert_eq!(errors.len(), usize::from(!expected.is_empty()), "{fields}: {errors:?}");
        assert!(errors.iter().all(|it| it.starts_with(*expected) && !it.contains("hunter2")), "{fields}: {errors:?}");
    }
}

#[test]
fn corpus_is_checked_as_by_the_orchestrator() {
    let cases = [
        ("gatingRulesets: [a]", ""),
        ("archives: {enabled: false}", ""),
        ("gatingRulesets: [a], archives: {enabled: false}", "spec.gatingRulesets: a corpus with gating rulesets"),
        ("gatingRulesets: [Upper]", "spec.gatingRulesets: \"Upper\" is not a valid name"),
        ("events: {source: SQS, queueUrl: 'https://sqs.test//'}", "spec.events: the queue URL must name a queue"),
    ];
    assert_cases("Corpus", "url: 's3://bucket/x', %", &cases);
}

#[test]
fn destination_is_checked_without_its_secrets() {
    let cases = [
        ("json, verdicts: true, headers: [{name: Authorization, valueFrom: {key: a}}]", ""),
        ("splunk-hec", ""),
        ("s3-tags, filter: {corpora: [a]}", ""),
        ("s3-tags", "spec: an s3-tags destination needs exactly one corpus"),
        ("ocsf, verdicts: true", "spec.verdicts: verdict events need"),
        ("json, caBundle: text", "spec.caBundle: the CA file has no certificate"),
        ("json, filter: {rules: ['!noisy']}", "spec.filter: no rule name can match"),
        ("json, filter: {corpora: [a_b]}", "spec.filter.corpora: "),
        ("splunk-hec, headers: [{name: Authorization, valueFrom: {key: a}}]", "spec.headers: the header authorization"),
    ];
    assert_cases("AlertDestination", "urlFrom: {key: url}, secretFrom: {key: secret}, format: %", &cases);
    let cases = [
        ("slack, urlFrom: {key: url}", ""),
        ("s3-tags, url: 'https://s3.test', roleArn: 'arn:a'", ""),
        ("s3-tags, url: 'https://s3.test', roleArn: a", "spec.roleArn: the role must look like"),
        ("s3-tags, url: 'https://s3.test/hunter2', roleArn: 'arn:a'", "spec.url: an s3-tags destination's URL"),
    ];
    assert_cases("AlertDestination", "filter: {corpora: [a]}, format: %", &cases);
}

#[test]
fn feed_and_overrides_are_checked() {
    let cases = [
        ("{url: 'https://a.test/{token}', credentialsSecret: {name: a}}", ""),
        ("{url: 'https://a.test/?a=b', tokenHeader: X-Key, credentialsSecret: {name: a}}", ""),
        ("{url: 'https://a.test/{token}'}", "spec.feed.url: the URL has {token}, but"),
        ("{url: 'https://a.test:0/hunter2'}", "spec.feed.url: the URL's port"),
        ("{git: {url: 'https://a.test/a', path: ../a}}", "spec.feed: the path must be relative"),
        ("{url: 'https://a.test/a', knownGood: A}", "spec.feed.knownGood: "),
        ("{url: 'https://a.test/a'}, corpora: [A]", "spec.corpora: "),
        ("{url: 'https://a.test/a'}, overrides: [&a {rule: a, disabled: true, reason: b}, *a]", "spec.overrides: "),
    ];
    assert_cases("YaraRuleset", "feed: %", &cases);
}

#[test]
fn suppression_must_be_specific_but_may_have_expired() {
    let cases = [
        ("rule: a, path: '*', expiresAt: '1960-01-01T00:00:00Z'", ""),
        ("rule: a, path: '*', expiresAt: '9999-06-01T00:00:00Z'", "spec.entries[1]: the expiry is too far"),
        ("rule: '*', path: 's3://*'", "spec.entries[1]: this would suppress every rule"),
        ("rule: a-b, path: a", "spec.entries[1]: no rule name can match"),
    ];
    assert_cases("SuppressionList", "entries: [{rule: a, path: a, reason: a}, {reason: a, %}]", &cases);

    let sha256 = "ab".repeat(32);
    let entry = json!({ "sha256": sha256, "reason": "a", "expiresAt": "1970-01-01T01:00:02+01:00" });
    let expected = (SuppressionTarget::Hash(sha256.parse().unwrap()), Some(Timestamp(2_000)));
    assert_eq!(suppression(&serde_json::from_value(entry).unwrap()), Ok(expected));
}

/// Checks the manifests at or below `path`, and returns their number.
fn check_manifests(path: &Path) -> usize {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|entry| check_manifests(&entry.unwrap().path())).sum();
    }
    if path.extension().is_none_or(|extension| extension != "yaml") {
        return 0;
    }
    let text = fs::read_to_string(path).unwrap();
    let objects: Vec<_> = yaml_serde::Deserializer::from_str(&text).map(|it| Value::deserialize(it).unwrap()).collect();
    let errors: Vec<_> = objects.iter().flat_map(check).collect();
    assert!(errors.is_empty(), "{}: {errors:?}", path.display());
    objects.len()
}

#[test]
fn examples_are_valid() {
    assert!(check_manifests(&testkit::package_path("../../examples")) > 0);
}
