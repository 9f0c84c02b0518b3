//! Tests STIX 2, MISP JSON and other JSON.

use serde_json::{Value, json};

use super::{assert_finds, describe, labels, reading};

fn indicator(number: u8, pattern: &str) -> Value {
    json!({"type": "indicator", "id": format!("indicator--{number}"), "name": format!("n{number}"), "pattern": pattern})
}

#[test]
fn stix_patterns_and_objects_are_read() {
    let objects = json!([
        indicator(1, r"[file:hashes.'SHA-256' = '{sha256}' AND file:name = 'it\'s.exe']"),
        indicator(2, "[domain-name:value IN ('a.zip', 'b.example')] START t'2024-01-01T00:00:00Z'"),
        indicator(3, "[url:value LIKE '%c.example%' OR ipv4-addr:value != '192.0.2.9']"),
        indicator(4, "[x509-certificate:hashes.MD5 = '{other}']"),
        {"type": "file", "id": "file--1", "hashes": {"MD5": "{md5}", "SHA-1": "{sha1}"}},
        {"type": "identity", "id": "identity--1", "contact_information": "https://vendor.example"},
    ]);
    let bundle = reading(&json!({"type": "bundle", "id": "bundle--1", "objects": objects}).to_string());
    let expected = "{sha256}, file_name it's.exe, domain a.zip, domain b.example, {md5} (Alias), {sha1}, \
                    1 other_digest, 2 unsupported";
    assert_eq!((bundle.format.as_str(), describe(&bundle).as_str()), ("STIX 2", expected));
    assert_eq!(labels(&bundle)[..3], ["n1", "n1", "n2"]);
}

#[test]
fn stix_revocation_covers_earlier_versions() {
    let first = indicator(1, "[file:hashes.MD5 = '{md5}']");
    let (mut revoked, mut benign) = (first.clone(), indicator(2, "[ipv4-addr:value = '192.0.2.1']"));
    revoked["revoked"] = json!(true);
    benign["indicator_types"] = json!(["benign"]);
    let bundle =
        reading(&json!({"type": "bundle", "id": "bundle--1", "objects": [first, revoked, benign]}).to_string());
    assert_eq!(describe(&bundle), "{md5} (Revoked), ipv4 192.0.2.1 (Allowed)");
    assert_eq!(bundle.hashes(), []);
}

#[test]
fn misp_attributes_are_read() {
    let event = json!({"Event": {
        "info": "Campaign",
        "Attribute": [
            {"type": "ip-dst|port", "value": "192.0.2.1|443", "to_ids": true, "comment": "C2"},
            {"type": "link", "value": "https://vendor.example", "to_ids": false},
            {"type": "md5", "value": "{md5}", "to_ids": true, "deleted": true},
        ],
        "Object": [{"name": "file", "description": "File object", "Attribute": [
            {"type": "sha1", "value": "{sha1}", "to_ids": false},
            {"type": "imphash", "value": "{other}", "to_ids": true},
        ]}],
        "Galaxy": [{"description": "See https://wiki.example"}],
    }});
    let event = reading(&json!({"response": [event]}).to_string());
    let expected = "ipv4 192.0.2.1, url https://vendor.example (Mentioned), domain vendor.example (Embedded), \
                    {md5} (Revoked), {sha1} (Informational), 1 other_digest";
    assert_eq!((event.format.as_str(), describe(&event).as_str()), ("MISP JSON", expected));
    assert_eq!(labels(&event)[..2], ["C2", "Campaign"]);
}

#[test]
fn other_json_is_read_by_value() {
    assert_finds(&[
        (r#"["{md5}", "a.example"]"#, "{md5}, domain a.example"),
        (
            "{\"md5_hash\": \"{md5}\", \"sha256_hash\": \"{sha256}\"}\n{\"ioc\": \"{sha1}\"}",
            "{md5} (Alias), {sha256}, {sha1}",
        ),
        (r#"{"samples": ["{md5}"], "{sha1}": "loader"}"#, "{md5}, {sha1}"),
        (r#"{"type": "JA3", "indicator": "{other}", "certificate": {"sha1": "{sha1}"}}"#, "2 other_digest"),
        (r#"{"errors": ["invalid key {md5}"], "token": "{sha1}"}"#, "{md5} (Mentioned), {sha1} (Mentioned)"),
    ]);
}

#[test]
fn truncated_json_is_read_as_text_with_a_warning() {
    let cut = reading(r#"[{"md5": "{md5}"}, {"md5": "#);
    assert_eq!((cut.format.as_str(), describe(&cut).as_str()), ("text", "{md5}"));
    assert!(cut.warnings[0].starts_with("it is not valid JSON"), "{:?}", cut.warnings);
}
