//! Compares the findings in files and members above the size limit with those of the `yara` program.

use std::{collections::BTreeSet, process::Command};

use serde_json::Value;

use crate::{
    cluster::{stderr, stdout},
    corpus_fixture::CorpusFixture,
};

/// `small` and `rare` would match only if a file were scanned in parts.
const RULES: &str = r#"
rule exact_size { strings: $a = "needle" condition: $a and filesize == 15018 }
rule small { strings: $a = "needle" condition: $a and filesize <= 4KB }
rule exact_count { strings: $a = "needle" condition: #a == 3 }
rule rare { strings: $a = "needle" condition: $a and #a < 3 }
rule both_ends { strings: $a = "needle" condition: $a at 0 and $a at filesize - 6 }
rule across_the_limit { strings: $r = /xne+dlex/ $h = { 78 6E [2-4] 6C 65 } condition: @r[1] < 4096 and #h == 2 }
"#;
const UPDATE: &str = r#"rule added { strings: $a = "dlexx" condition: #a == 2 and filesize > 4KB }"#;

/// The rule, the pattern and the offset of each match.
type Matches = BTreeSet<(String, String, u64)>;

fn matches_of_yara(fixture: &CorpusFixture, file: &str) -> Matches {
    let output = Command::new("yara").args(["-s", "large.yar", file]).current_dir(fixture.path("")).output().unwrap();
    assert!(output.status.success(), "{}", stderr(&output));
    let mut matches = Matches::new();
    let mut rule = String::new();
    for line in stdout(&output).lines() {
        if let Some(found) = line.strip_prefix("0x") {
            let fields: Vec<_> = found.split(':').collect();
            matches.insert((rule.clone(), fields[1].to_owned(), u64::from_str_radix(fields[0], 16).unwrap()));
        } else {
            rule = line.split(' ').next().unwrap().to_owned();
        }
    }
    matches
}

/// Returns the matches in the stored file `name`, or in its members.
fn matches_in(findings: &[Value], name: &str) -> Matches {
    let mut matches = Matches::new();
    let lines = findings.iter().filter(|line| line["path"].as_str().unwrap().ends_with(name));
    for rule in lines.flat_map(|line| line["rules"].as_array().unwrap()) {
        for found in rule["strings"].as_array().unwrap() {
            let identifier = |object: &Value| object["identifier"].as_str().unwrap().to_owned();
            matches.insert((identifier(rule), identifier(found), found["offset"].as_u64().unwrap()));
        }
    }
    matches
}

#[test]
fn large_file_and_member_have_the_findings_and_offsets_of_yara() {
    let fixture = CorpusFixture::start();
    let content = |first: usize| format!("needle{}needle{}needle", "x".repeat(first), "x".repeat(15_000 - first));
    fixture.write("files/memory.raw", &content(4087));
    fixture.write("member.raw", &content(4085));
    let zip = Command::new("zip").args(["-q", "files/host.zip", "member.raw"]).current_dir(fixture.path("")).status();
    assert!(zip.unwrap().success());
    let _worker = fixture.worker_with_env("worker-a", &[("DRAGNET_MIN_FREE_TEMP", "1KiB".to_owned())]);
    fixture.ok(&["corpus", "add", "files", "files", "--max-file-size", "4KiB", "--scan-large-files"]);

    // The update reuses the stored hashes.
    for (rules, count) in [(RULES.to_owned(), 12), (format!("{RULES}{UPDATE}"), 14)] {
        fixture.write("large.yar", &rules);
        fixture.ok(&["rules", "push", "large.yar"]);
        fixture.catch_up();
        let findings = fixture.objects(&["findings"]);
        for (stored, plain) in [("memory.raw", "files/memory.raw"), ("host.zip", "member.raw")] {
            let expected = matches_of_yara(&fixture, plain);
            assert_eq!(expected.len(), count, "{expected:?}");
            assert_eq!(matches_in(&findings, stored), expected, "{stored}");
        }
    }
}

#[test]
fn update_opens_the_embedded_archives_of_a_large_file_again() {
    let fixture = CorpusFixture::start();
    fixture.write("note", &"first second ".repeat(50));
    fixture.write("files/plain.raw", &format!("{}first second", "\0".repeat(9000)));
    let script = "zip -q inner.zip note; { head -c 5000 /dev/zero; cat inner.zip; head -c 70000 /dev/zero; } > files/a";
    assert!(Command::new("sh").args(["-c", script]).current_dir(fixture.path("")).status().unwrap().success());
    let _worker = fixture.worker_with_env("worker-a", &[("DRAGNET_MIN_FREE_TEMP", "1KiB".to_owned())]);
    fixture.ok(&["corpus", "add", "files", "files", "--max-file-size", "4KiB", "--scan-large-files"]);
    let mut rules = Vec::new();
    for (word, start) in [("first", 0), ("second", 6)] {
        rules.push(format!("rule {word} {{ strings: $a = \"{word}\" condition: $a }}\n"));
        fixture.write("large.yar", &rules.concat());
        fixture.ok(&["rules", "push", "large.yar"]);
        fixture.catch_up();
        let findings = fixture.objects(&["findings"]);
        for (stored, offset) in [("/a", start), ("/plain.raw", 9000 + start)] {
            assert!(matches_in(&findings, stored).contains(&(word.to_owned(), "$a".to_owned(), offset)), "{stored}");
        }
    }
}
