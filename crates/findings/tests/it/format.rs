use bytes::Bytes;
use findings::{Error, Finding, decode, decode_rules, encode};

use crate::sample::{bare, enriched, finding, in_member, sample_findings};

#[test]
fn findings_round_trip() {
    assert_eq!(decode(encode(&sample_findings()).unwrap()).unwrap(), sample_findings());
}

#[test]
fn enrichment_round_trips() {
    let findings = [sample_findings(), vec![enriched()]].concat();
    assert_eq!(decode(encode(&findings).unwrap()).unwrap(), findings);
}

#[test]
fn answering_source_round_trips_and_may_be_empty() {
    let mut finding = enriched();
    finding.enrichment[0].source = "candidate".to_owned();
    finding.enrichment[2].source = "current".to_owned();
    assert_eq!(decode(encode(std::slice::from_ref(&finding)).unwrap()).unwrap(), [finding]);
}

#[test]
fn decodes_enrichment_without_a_source() {
    let file = Bytes::from_static(include_bytes!("../../testdata/findings-d835f32.parquet"));
    let entries = decode(file).unwrap().into_iter().flat_map(|finding| finding.enrichment);
    let entries: Vec<_> = entries.map(|entry| [entry.summary(), entry.source]).collect();
    assert_eq!(entries, [["coreutils 9.1-1", ""], ["-", ""]]);
}

#[test]
fn empty_list_round_trips() {
    assert_eq!(decode(encode(&[]).unwrap()).unwrap(), []);
}

#[test]
fn several_batches_round_trip() {
    let many: Vec<_> = (0..5_000).map(|file| finding(file, "n", "r")).collect();
    assert_eq!(decode(encode(&many).unwrap()).unwrap(), many);
}

#[test]
fn encoding_does_not_depend_on_input_order() {
    let twice = Finding { found_in: 1, ..finding(1, "a", "r1") };
    let mut findings = [sample_findings(), vec![twice]].concat();
    let bytes = encode(&findings).unwrap();
    findings.reverse();
    assert_eq!(encode(&findings).unwrap(), bytes);
    findings.swap(0, 2);
    assert_eq!(encode(&findings).unwrap(), bytes);
    assert_eq!(decode(bytes).unwrap()[1..], sample_findings());
}

#[test]
fn rejects_invalid_metadata() {
    for wrong in ["", "{}", "[1]", r#"[["only a name"]]"#, r#"[["a",1],]"#] {
        let finding = Finding { metadata: wrong.to_owned(), ..bare(1) };
        assert!(matches!(encode(&[finding]), Err(Error::Metadata { rule }) if rule == "always"), "{wrong}");
    }
}

#[test]
fn every_truncation_and_every_bit_flip_is_an_error() {
    let bytes = encode(&sample_findings()).unwrap();
    for len in 0..bytes.len() {
        let error = decode(bytes.slice(..len)).unwrap_err();
        assert!(matches!(error, Error::Corrupt { .. }), "cut to {len} bytes: {error:?}");
    }
    for bit in (0..bytes.len() * 8).step_by(testkit::budget(13, 1)) {
        let mut flipped = bytes.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        let error = decode(Bytes::from(flipped)).unwrap_err();
        assert!(matches!(error, Error::Corrupt { .. }), "bit {bit}: {error:?}");
    }
    assert!(decode([&bytes[..], b"more"].concat().into()).is_err());
}

/// The fixture was written at commit 67ba489, before `xor_key` was stored.
#[test]
fn decodes_file_without_xor_keys() {
    let file = Bytes::from_static(include_bytes!("../../testdata/findings-67ba489.parquet"));
    let findings = decode(file).unwrap();
    let [finding] = &findings[..] else { panic!("one finding, not {findings:?}") };
    assert_eq!((&finding.rule[..], &finding.path[..]), ("gate", &b"/srv/samples/gate.bin"[..]));
    let matches: Vec<_> =
        finding.matches.iter().map(|found| (&found.pattern[..], found.offset, found.xor_key)).collect();
    assert_eq!(matches, [("$url", 4, None), ("$plain", 32, None)]);
    assert_eq!(decode(encode(&findings).unwrap()).unwrap(), findings, "old findings survive re-encoding");
}

#[test]
fn xor_keys_round_trip() {
    let mut finding = finding(1, "a", "r1");
    finding.matches[0].xor_key = Some(0);
    finding.matches[1].xor_key = Some(0x5a);
    assert_eq!(decode(encode(std::slice::from_ref(&finding)).unwrap()).unwrap(), [finding]);
}

/// The fixture is the oldest file of format 1, which must stay readable.
#[test]
fn decodes_the_oldest_format_1_file() {
    let file = Bytes::from_static(include_bytes!("../../testdata/findings-v1.parquet"));
    assert_eq!(decode(file).unwrap(), sample_findings());
}

#[test]
fn first_found_round_trips_and_may_be_null() {
    let timed = Finding { first_found: Some(types::Timestamp(1_798_258_274_123)), ..bare(1) };
    let findings = [timed, bare(2)];
    assert_eq!(decode(encode(&findings).unwrap()).unwrap(), findings);
}

#[test]
fn id_namespace_round_trips_and_may_be_null_in_a_whole_batch() {
    let mut findings: Vec<_> = (0..4_100).map(bare).collect();
    findings[4_098].id_namespace = Some("old".to_owned());
    findings[4_099].id_namespace = Some(String::new());
    assert_eq!(decode(encode(&findings).unwrap()).unwrap(), findings);
}

#[test]
fn renamed_rule_round_trips_and_is_selected_by_its_new_name() {
    let renamed = Finding { rule: "new".to_owned(), id_namespace: Some(bare(2).id_namespace_for("new")), ..bare(2) };
    let findings = [bare(1), renamed];
    let object = encode(&findings).unwrap();
    assert_eq!(decode(object.clone()).unwrap(), findings);
    let selection = decode_rules(object, findings[1].version, findings[1].segment, |rule| rule == "new").unwrap();
    assert_eq!(selection.findings, findings[1..]);
}

#[test]
fn severity_override_is_not_stored() {
    let overridden = Finding { severity_override: Some(types::Severity::Low), ..bare(1) };
    assert_eq!(encode(&[overridden]).unwrap(), encode(&[bare(1)]).unwrap());
}

#[test]
fn members_round_trip_and_follow_their_stored_file() {
    let sorted = [
        finding(1, "a", "r2"),
        in_member(&["", "odd!/\n\u{202e}"], "r1"),
        in_member(&["b.tar"], "r2"),
        in_member(&["b.tar", "c.exe"], "r1"),
        bare(2),
    ];
    let reversed: Vec<_> = sorted.iter().rev().cloned().collect();
    assert_eq!(decode(encode(&reversed).unwrap()).unwrap(), sorted);
}

#[test]
fn inner_archives_round_trip() {
    let archives = vec![types::InnerArchive { depth: 1, size: 7, sha256: types::Digest::of(b"tar") }];
    let mut nested = in_member(&["b.tar", "c.exe"], "r1");
    nested.member.as_mut().unwrap().inner_archives.clone_from(&archives);
    let decoded = decode(encode(&[in_member(&["a"], "r1"), nested]).unwrap()).unwrap();
    let decoded: Vec<_> = decoded.into_iter().map(|finding| finding.member.unwrap().inner_archives).collect();
    assert_eq!(decoded, [Vec::new(), archives]);
}

#[test]
fn decoding_some_rules_equals_filtering_all_findings() {
    let rule = |file| if file % 97 == 0 || (5000..5100).contains(&file) { "rare" } else { "common" };
    let mut findings: Vec<_> = (10..6000).map(|file| finding(file, "a", rule(file))).collect();
    findings.extend([enriched(), in_member(&["m"], "rare"), Finding { version: 2, ..finding(4, "a", "stale") }]);
    let file = encode(&findings).unwrap();
    let all = decode(file.clone()).unwrap();
    for prefix in ["rare", "r", "", "stale"] {
        let selection = decode_rules(file.clone(), 3, 7, |rule| rule.starts_with(prefix)).unwrap();
        let expected = all.iter().filter(|row| row.version == 3 && row.rule.starts_with(prefix));
        assert!(selection.findings.iter().eq(expected), "{prefix}");
        assert_eq!(selection.rows, findings.len() - 1);
        assert_eq!(Vec::from_iter(selection.rules), ["common", "r1", "rare"]);
    }
    assert!(matches!(decode_rules(file.slice(1..), 3, 7, |_| false), Err(Error::Corrupt { .. })));
}
