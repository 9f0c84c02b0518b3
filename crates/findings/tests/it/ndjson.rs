use findings::{Finding, Match, ndjson};
use serde_json::{Value, json};

use crate::sample::{bare, enriched, finding, in_member};

fn parsed(path: &str, findings: &[&Finding]) -> Value {
    let line = ndjson::line(path, None, findings);
    assert!(!line.contains('\n'), "{line}");
    serde_json::from_str(&line).unwrap()
}

#[test]
fn yr_fields_come_first() {
    let mut finding = finding(1, "ns", "rule1");
    finding.matches.truncate(1);
    let line = ndjson::line("dir/a\"b", None, &[&finding]);
    let expected = concat!(
        r#"{"path":"dir/a\"b","rules":[{"identifier":"rule1","namespace":"ns","#,
        r#""meta":[["author","J\"D"],["score",75],["author","again"],["exact",true]],"#,
        r#""tags":["webshell","php"],"#,
        r#""strings":[{"identifier":"$a","offset":0,"match":"\\x00\\xff\\n","#,
    );
    assert!(line.starts_with(expected), "{line}");
}

#[test]
fn only_xor_matches_have_key_and_plaintext() {
    let found = |data: &[u8], xor_key| {
        let found = Match { pattern: "$a".to_owned(), offset: 1, length: 300, data: data.to_vec(), xor_key };
        let finding = Finding { matches: vec![found], ..bare(1) };
        parsed("p", &[&finding])["rules"][0]["strings"][0].clone()
    };
    let printed = found(b"2..*\x50", Some(0x5a));
    assert_eq!((&printed["xor_key"], &printed["plaintext"]), (&json!(90), &json!(r"http\n")));
    assert_eq!(printed["match"], "2..*P ... 295 more bytes", "as in yr, only `match` counts the omitted bytes");
    assert_eq!(found(&[b'x'; 200], Some(0))["plaintext"], "x".repeat(120));
    let plain = found(b"x", None);
    assert_eq!((plain.get("xor_key"), plain.get("plaintext")), (None, None));
}

#[test]
fn non_utf8_path_is_also_printed_in_hex() {
    let line: Value =
        serde_json::from_str(&ndjson::line(r"odd \xff", Some("6f6464ff".to_owned()), &[&bare(1)])).unwrap();
    assert_eq!((&line["path"], &line["path_hex"]), (&json!(r"odd \xff"), &json!("6f6464ff")));
    assert_eq!(parsed("p", &[&bare(1)]).get("path_hex"), None);
}

#[test]
fn includes_dragnet_fields() {
    let finding = finding(1, "ns", "rule1");
    let line = parsed("p", &[&finding]);
    assert_eq!(line["sha256"], json!(finding.sha256.to_string()));
    assert_eq!((&line["corpus"], &line["segment"], &line["size"]), (&json!("usr-bin"), &json!(7), &json!(1u64 << 40)));
    let rule = &line["rules"][0];
    assert_eq!((&rule["ruleset"], &rule["version"], &rule["found_in"]), (&json!("web-shells"), &json!(3), &json!(2)));
    assert_eq!((&rule["unit"], &rule["strings_truncated"]), (&json!(finding.unit.to_string()), &json!(true)));
}

#[test]
fn includes_enrichment_for_each_rule() {
    let line = parsed("p", &[&enriched(), &bare(9)]);
    let expected = json!([
        {"dataset": "packages", "version": "000002-0a1b2c3d", "state": "found",
         "value": {"package": "coreutils", "version": "9.1-1"}},
        {"dataset": "senders", "version": null, "state": "found", "value": "\u{0}\u{fffd}"},
        {"dataset": "domains", "version": "000001-00000000", "state": "missing", "value": null},
        {"dataset": "mailboxes", "version": null, "state": "unavailable", "value": null,
         "reason": "kv:6379 did not answer within 2s"},
    ]);
    assert_eq!(line["rules"][0]["enrichment"], expected);
    assert_eq!(line["rules"][1].get("enrichment"), None, "the field is omitted without enrichment");

    let mut live = enriched();
    live.enrichment[0].source = "candidate".to_owned();
    assert_eq!(parsed("p", &[&live])["rules"][0]["enrichment"][0]["source"], "candidate");
}

#[test]
fn prints_one_line_per_file_in_input_order() {
    let (first, second) = (finding(1, "z", "r"), bare(1));
    let line = parsed("p", &[&first, &second]);
    let names: Vec<_> = line["rules"].as_array().unwrap().iter().map(|rule| rule["identifier"].clone()).collect();
    assert_eq!(names, ["r", "always"]);
    assert_eq!((&line["rules"][1]["strings"], &line["rules"][1]["meta"]), (&json!([]), &json!([])));
    assert_eq!(parsed("p", &[]), json!({"path": "p", "rules": []}));
}

#[test]
fn truncates_long_matches_like_yr() {
    let printed = |length: u64, data: &[u8]| {
        let found = Match { pattern: "$a".to_owned(), offset: 1, length, data: data.to_vec(), xor_key: None };
        let finding = Finding { matches: vec![found], ..bare(1) };
        parsed("p", &[&finding])["rules"][0]["strings"][0]["match"].as_str().unwrap().to_owned()
    };
    assert_eq!(printed(120, &[b'x'; 120]), "x".repeat(120));
    assert_eq!(printed(121, &[b'x'; 121]), "x".repeat(120) + " ... 1 more bytes");
    assert_eq!(printed(5_000, &[b'x'; 50]), "x".repeat(50) + " ... 4950 more bytes");
    assert_eq!(printed(6, b"\t\r\n'\"\\"), r#"\t\r\n\'\"\\"#);
    assert_eq!(printed(0, b""), "");
}

#[test]
fn prints_first_found_as_text_and_number_or_null() {
    let timed = Finding { first_found: Some(types::Timestamp(1_000_000_000_120)), ..bare(1) };
    let line = parsed("p", &[&timed, &bare(1)]);
    let times = |rule: usize| json!([line["rules"][rule]["first_found"], line["rules"][rule]["first_found_ms"]]);
    assert_eq!(times(0), json!(["2001-09-09T01:46:40.120Z", 1_000_000_000_120_u64]));
    assert_eq!(times(1), json!([null, null]));
}

#[test]
fn severity_comes_from_the_preferred_metadata_name() {
    for (metadata, expected) in [
        (json!([["score", 85], ["severity", "high"]]), json!("high")),
        (json!([["Severity", "Low"]]), json!("Low")),
        (json!([["severity", ""], ["weight", 1], ["score", 85]]), json!("85")),
        (json!([["tc_detection_factor", 5]]), json!("5")),
        (json!([["threat_level", 10]]), json!("10")),
        (json!([["confidence", "Prod"], ["quality", 80]]), json!(null)),
    ] {
        let finding = Finding { metadata: metadata.to_string(), ..bare(1) };
        assert_eq!(parsed("p", &[&finding])["rules"][0]["severity"], expected, "{metadata}");
    }
}

#[test]
fn member_line_describes_the_stored_file_and_the_member() {
    let finding = in_member(&["b.tar", "c\n.exe"], "r");
    let line = parsed("a.zip", &[&finding]);
    assert_eq!((&line["path"], &line["size"]), (&json!("a.zip"), &json!(finding.size)));
    assert_eq!(line["sha256"], finding.sha256.to_string());
    let sha256 = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    assert_eq!(line["member"], json!({"path": ["b.tar", "c\n.exe"], "size": 3, "sha256": sha256}));
    assert_eq!(parsed("p", &[&bare(1)]).get("member"), None);
}
