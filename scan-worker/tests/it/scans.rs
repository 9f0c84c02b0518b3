use std::{ffi::OsStr, os::unix::ffi::OsStrExt};

use findings::RuleFailureRecord;
use protocol::v1::{FileException, ruleset_result::Verdict};
use store::keys;
use types::{Engine, FileOrdinal, LeaseId, RulesetSource};

use crate::fixture::{Fixture, delta, digest_of, target};

const RULES: &str = r#"
private rule helper { strings: $a = "evil" condition: $a }
rule evil : bad worse { meta: family = "test" score = 7 sure = true strings: $a = "evil" condition: $a and helper }
rule big { condition: file_size > 100000 }
rule named { condition: filename == "name.txt" and extension == ".txt" and filepath endswith "/files/name.txt" }
"#;

fn pair(file: &str, rule: &str) -> (String, String) {
    (file.to_owned(), rule.to_owned())
}

#[tokio::test]
async fn findings_and_receipt_are_exact() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "something evil, very evil");
    fixture.write("b", "nothing");
    fixture.write("empty", "");
    fixture.write("large", [&vec![b'x'; 200_000][..], b"evil"].concat());
    fixture.write("name.txt", "a name");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(3, RULES).await;

    let (lease, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;

    let done = results.done(1);
    assert_eq!((done.matched, done.findings, done.excepted.len()), (3, 4, 0));
    assert_eq!(done.scanned_bytes, segment.wire.bytes);
    let expected = [pair("a", "evil"), pair("large", "big"), pair("large", "evil"), pair("name.txt", "named")];
    assert_eq!(fixture.found(1, 3, lease).await, expected);

    let rows = fixture.rows(1, 3, lease).await;
    let row = rows.iter().find(|row| row.key == b"a").unwrap();
    assert_eq!(row.sha256, digest_of(b"something evil, very evil"));
    assert_eq!(row.tags, ["bad", "worse"]);
    assert_eq!(row.metadata, r#"[["family","test"],["score",7],["sure",true]]"#);
    assert_eq!(row.matches.iter().map(|found| found.offset).collect::<Vec<_>>(), [10, 21]);
    assert_eq!((row.version, row.found_in, row.size), (3, 3, 25));
    let large = rows.iter().find(|row| row.key == b"large").unwrap();
    assert_eq!(large.sha256, digest_of(&[&vec![b'x'; 200_000][..], b"evil"].concat()));

    let hashes = fixture.store.get(&keys::hashes(&segment.wire.manifest().unwrap())).await.unwrap();
    let hashes = corpus::Hashes::decode(&hashes).unwrap();
    assert_eq!(hashes.get(FileOrdinal(segment.ordinal_of("b"))), Some(digest_of(b"nothing")));
    assert!(hashes.0.iter().all(Option::is_some));
}

#[tokio::test]
async fn a_clean_segment_has_no_findings_object() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "good");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, RULES).await;
    let (lease, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert_eq!((results.done(1).matched, results.done(1).findings), (0, 0));
    assert!(fixture.found(1, 1, lease).await.is_empty());
}

#[tokio::test]
async fn a_segment_is_read_once_for_two_rulesets_with_the_same_rule_names() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    fixture.write("b", "two");
    let segment = fixture.segment(0).await;
    let first = fixture.rules(1, r#"rule same { strings: $a = "one" condition: $a }"#).await;
    let second = fixture.rules(1, r#"rule same { strings: $a = "two" condition: $a }"#).await;
    let (lease, results) = fixture.scan(&segment, vec![target(1, &first), target(2, &second)]).await;
    assert_eq!((results.done(1).matched, results.done(2).matched), (1, 1));
    assert_eq!(fixture.found(1, 1, lease).await, [pair("a", "same")]);
    assert_eq!(fixture.found(2, 1, lease).await, [pair("b", "same")]);
}

#[tokio::test]
async fn each_ruleset_of_a_job_runs_on_its_own_engine() {
    let fixture = Fixture::new(&["--scanners", "1"]).await;
    fixture.write("libyara", "abcd:]efg");
    fixture.write("yara-x", "abcd1efg");
    let segment = fixture.segment(0).await;
    // Only YARA-X has POSIX classes.
    let text = "rule same { strings: $a = /abcd[[:digit:]]efg/ condition: $a }";
    let libyara = fixture.rules(1, text).await;
    let sources = vec![RulesetSource { namespace: "n".to_owned(), text: text.to_owned() }];
    let yara_x = fixture.store_version(2, &rules::split_for(Engine::YaraX, sources)).await;

    // The first job starts a scanner without YARA-X. In the second, ruleset 1 changes its engine.
    let (old, _) = fixture.scan(&segment, vec![target(1, &libyara)]).await;
    let (new, _) = fixture.scan(&segment, vec![delta(1, &libyara, &yara_x, Some(old)), target(2, &libyara)]).await;

    for (ruleset, version, engine) in [(1, 2, Engine::YaraX), (2, 1, Engine::Libyara)] {
        assert_eq!(fixture.found(ruleset, version, new).await, [pair(engine.name(), "same")]);
        let row = fixture.rows(ruleset, version, new).await.remove(0);
        assert_eq!((row.engine.as_str(), row.engine_version.as_str()), (engine.name(), engine::version_of(engine)));
    }
}

#[tokio::test]
async fn delta_reuses_rows_and_drops_those_of_removed_rules() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one two");
    fixture.write("b", "two three");
    let segment = fixture.segment(0).await;
    let rule = |word: &str| format!("rule {word} {{ strings: $a = \"{word}\" condition: $a }}\n");
    let first = fixture.rules(1, &[rule("one"), rule("two")].concat()).await;
    let second = fixture.rules(2, &[rule("two"), rule("three")].concat()).await;

    let (old, _) = fixture.scan(&segment, vec![target(1, &first)]).await;
    let (new, results) = fixture.scan(&segment, vec![delta(1, &first, &second, Some(old))]).await;

    assert_eq!(fixture.found(1, 2, new).await, [pair("a", "two"), pair("b", "three"), pair("b", "two")]);
    assert_eq!((results.done(1).matched, results.done(1).findings), (2, 3));
    let rows = fixture.rows(1, 2, new).await;
    let found_in = |rule: &str| rows.iter().find(|row| row.rule == rule).unwrap().found_in;
    assert_eq!((found_in("two"), found_in("three")), (1, 2));
    assert!(rows.iter().all(|row| row.version == 2));
}

/// After a move, the stored copy of a version may list a duplicate that the tenant's own copy omitted.
#[tokio::test]
async fn removing_a_rule_runs_its_duplicate_only_if_that_never_ran() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    let segment = fixture.segment(0).await;
    let text = r#"rule one { strings: $a = "one" condition: $a }"#;
    let source = |namespace: &str| RulesetSource { namespace: namespace.to_owned(), text: text.to_owned() };
    let own = fixture.ruleset(1, vec![source("x")]).await;
    let stored = fixture.ruleset(1, vec![source("x"), source("y")]).await;
    let next = fixture.ruleset(2, vec![source("y")]).await;
    for (scanned, bytes) in [(&own, 3), (&stored, 0)] {
        let (old, _) = fixture.scan(&segment, vec![target(1, scanned)]).await;
        let (new, results) = fixture.scan(&segment, vec![delta(1, &stored, &next, Some(old))]).await;
        assert_eq!(fixture.found(1, 2, new).await, [pair("a", "one")]);
        assert_eq!(results.done(1).scanned_bytes, bytes);
    }
}

#[tokio::test]
async fn a_version_without_new_rules_reads_nothing() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one two");
    let segment = fixture.segment(0).await;
    let first =
        fixture.rules(1, r#"rule one { strings: $a = "one" condition: $a } rule two { condition: true }"#).await;
    let second = fixture.rules(2, r#"rule one { strings: $a = "one" condition: $a }"#).await;
    let (old, _) = fixture.scan(&segment, vec![target(1, &first)]).await;
    std::fs::remove_file(fixture.path("a")).unwrap();
    let (new, results) = fixture.scan(&segment, vec![delta(1, &first, &second, Some(old))]).await;
    assert_eq!(results.done(1).scanned_bytes, 0);
    assert_eq!(fixture.found(1, 2, new).await, [pair("a", "one")]);
}

#[tokio::test]
async fn excepted_file_gets_a_full_scan_in_a_delta() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    fixture.write("b", "one");
    let segment = fixture.segment(0).await;
    let first = fixture.rules(1, r#"rule one { strings: $a = "one" condition: $a }"#).await;
    let second = fixture
        .rules(2, r#"rule one { strings: $a = "one" condition: $a } rule two { strings: $a = "two" condition: $a }"#)
        .await;

    // Pretend that "b" was excepted at the first version, so its earlier rows are not reused.
    let (old, _) = fixture.scan(&segment, vec![target(1, &first)]).await;
    let mut delta = delta(1, &first, &second, Some(old));
    delta.excepted = vec![segment.ordinal_of("b")];
    let (new, results) = fixture.scan(&segment, vec![delta]).await;

    let rows = fixture.rows(1, 2, new).await;
    let found_in = |key: &[u8]| rows.iter().filter(|row| row.key == key).map(|row| row.found_in).collect::<Vec<_>>();
    assert_eq!((found_in(b"a"), found_in(b"b")), (vec![1], vec![2]));
    assert_eq!((results.done(1).matched, results.done(1).findings), (2, 2));
}

#[tokio::test]
async fn rescan_includes_matched_files_with_failed_rules() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one two");
    fixture.write("b", "one");
    let segment = fixture.segment(0).await;
    let rule = |word: &str| format!("rule {word} {{ strings: $a = \"{word}\" condition: $a }}\n");
    let rules = fixture.rules(1, &[rule("one"), rule("two")].concat()).await;
    let (first, _) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    let unit = fixture.rows(1, 1, first).await.iter().find(|row| row.rule == "two").unwrap().unit;
    // Pretend that this rule failed on the file.
    let (path, reason) = ("/a".to_owned(), "it took too long".to_owned());
    let gap = RuleFailureRecord { file: segment.ordinal_of("a"), path, rule: "two".to_owned(), unit, reason };
    fixture.put_rule_failures(1, 1, first, &[gap]).await;

    let (again, results) = fixture.scan(&segment, vec![delta(1, &rules, &rules, Some(first))]).await;
    let done = results.done(1);
    assert_eq!((done.scanned_bytes, &done.gaps), (7, &None), "the other file keeps its result");
    assert_eq!(fixture.found(1, 1, again).await, [pair("a", "one"), pair("a", "two"), pair("b", "one")]);
}

#[tokio::test]
async fn lost_prior_findings_cause_a_full_scan() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    let segment = fixture.segment(0).await;
    let first = fixture.rules(1, r#"rule one { strings: $a = "one" condition: $a }"#).await;
    let second =
        fixture.rules(2, r#"rule one { strings: $a = "one" condition: $a } rule two { condition: false }"#).await;
    let never = LeaseId { index: 1, slot: 1 };
    let (new, _) = fixture.scan(&segment, vec![delta(1, &first, &second, Some(never.into()))]).await;
    assert_eq!(fixture.found(1, 2, new).await, [pair("a", "one")]);
}

#[tokio::test]
async fn compile_error_fails_only_its_own_target() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    let segment = fixture.segment(0).await;
    let good = fixture.rules(1, r#"rule one { strings: $a = "one" condition: $a }"#).await;
    let bad = fixture.rules(1, r#"rule broken { condition: undefined_thing > 3 }"#).await;
    for _ in 0..2 {
        let (lease, results) = fixture.scan(&segment, vec![target(1, &bad), target(2, &good)]).await;
        assert!(
            matches!(results.verdict(1), Verdict::Failed(reason) if reason.contains("undefined_thing")),
            "{results:?}"
        );
        assert_eq!(fixture.found(2, 1, lease).await, [pair("a", "one")]);
    }
}

#[tokio::test]
async fn file_names_need_not_be_utf8() {
    let fixture = Fixture::new(&[]).await;
    let name = OsStr::from_bytes(b"\xff\xfe\n odd");
    std::fs::write(fixture.dir.path().join("files").join(name), "one").unwrap();
    let segment = fixture.segment(0).await;
    let rules =
        fixture.rules(1, r#"rule one { strings: $a = "one" condition: $a and filename == "\xff\xfe\n odd" }"#).await;
    let (lease, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert_eq!(results.done(1).matched, 1);
    assert_eq!(fixture.rows(1, 1, lease).await[0].key, name.as_bytes());
}

#[tokio::test]
async fn files_above_the_limit_are_not_read() {
    let fixture = Fixture::new(&[]).await;
    let huge = std::fs::File::create(fixture.path("huge")).unwrap();
    huge.set_len((64 << 20) + 1).unwrap();
    fixture.write("a", "one");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule every { condition: true }").await;
    let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert_eq!(results.excepted(1, &segment), [("huge".to_owned(), FileException::TooLarge)].into());
    assert_eq!(results.done(1).matched, 1);
}

#[tokio::test]
async fn excessive_matches_are_truncated_without_dropping_findings() {
    let fixture = Fixture::new(&[]).await;
    for number in 0..400 {
        fixture.write(&format!("f{number}"), "ab".repeat(1100)); // 900 matches each, of 402 bytes
    }
    fixture.write("malware", "evil");
    let segment = fixture.segment(0).await;
    let text =
        "rule noisy { strings: $a = /ab.{400}/ condition: $a } rule evil { strings: $a = \"evil\" condition: $a }";
    let rules = fixture.rules(1, text).await;
    let (lease, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert_eq!((results.done(1).matched, results.done(1).findings), (401, 401));
    let rows = fixture.rows(1, 1, lease).await;
    assert_eq!(rows.len(), 401);
    assert!(rows.iter().all(|row| !row.matches.is_empty() && row.matches_truncated == (row.rule == "noisy")));
    let kept: usize = rows.iter().flat_map(|row| &row.matches).map(|found| found.data.len()).sum();
    assert!(kept < 64 << 20, "{kept}");
}

#[tokio::test]
async fn handles_many_batches_and_large_replies() {
    let fixture = Fixture::new(&[]).await;
    for number in 0..1500 {
        fixture.write(&format!("f{number}"), "spam ".repeat(200));
    }
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, r#"rule spam { strings: $a = "spam" condition: $a }"#).await;
    let (lease, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert_eq!((results.done(1).matched, results.done(1).findings), (1500, 1500));
    let rows = fixture.rows(1, 1, lease).await;
    assert_eq!(rows.len(), 1500);
    assert!(rows.iter().all(|row| row.matches.len() == 200));
}
