//! Tests a ruleset with THOR's conventions on the collections of several hosts.

use std::process::Command;

use crate::{
    cluster::{eventually, stderr},
    corpus_fixture::CorpusFixture,
};

const RULES: &str = r#"
rule stray { meta: author = "=Ada" strings: $a = "hive" condition: $a and not filepath contains "\\System32\\config" }
rule dropped { strings: $a = "program" condition: $a at 0 and owner == "wiki" and filepath == "/tmp" and filename == "x" }
rule plain { strings: $a = "absent" condition: $a }
"#;

/// Writes the same hive to its usual place and to another, in each kind of collection.
const COLLECT: &str = r#"
hives() {
    mkdir -p "$1/Windows/System32/config" "$1/Users/Public"
    yes hive | head -n 100 | tee "$1/Windows/System32/config/SAM" > "$1/Users/Public/copy"
}
hives C
zip -qr files/kape.zip C
hives uploads/auto/C%3A
zip -qr files/velociraptor.zip uploads
hives files/extracted/C
mformat -C -f 360 -i disk.img ::
mcopy -s -i disk.img C/* ::
zip -q files/image.zip disk.img
mkdir -p '[root]/tmp'
printf program > '[root]/tmp/x'
tar czf files/uac.tar.gz --owner=wiki:1234 '[root]'
"#;

/// Returns the sorted rule and last path component of each finding in a hive or a program.
fn found(fixture: &CorpusFixture) -> Vec<String> {
    let mut found = Vec::new();
    for line in fixture.ok(&["findings"]).lines().filter(|line| line.starts_with("thor/")) {
        let (rule, name) = (line.split(' ').next().unwrap(), line.rsplit('/').next().unwrap());
        if name != "disk.img" {
            found.push(format!("{rule} {name}"));
        }
    }
    found.sort();
    found
}

#[test]
fn conventions_stay_with_a_ruleset_and_apply_to_its_collections() {
    let fixture = CorpusFixture::start();
    let collected = Command::new("sh").args(["-ec", COLLECT]).current_dir(fixture.path("")).output().unwrap();
    assert!(collected.status.success(), "{}", stderr(&collected));
    let _worker = fixture.worker("worker-a");
    fixture.ok(&["corpus", "add", "files", "files"]);
    fixture.write("thor.yar", RULES);
    let expect = |expected: Vec<&str>| {
        eventually("the findings are right", || {
            let found = found(&fixture);
            if found == expected { Ok(()) } else { Err(found.join(", ")) }
        });
    };

    let warning = stderr(&fixture.run(&["rules", "push", "thor.yar"]));
    assert!(warning.contains("2 rules expect Windows paths") && warning.contains(": stray, dropped"), "{warning}");
    expect([["thor/stray SAM"; 4], ["thor/stray copy"; 4]].concat());

    let pushed = fixture.objects(&["rules", "push", "thor.yar", "--conventions", "thor"]).remove(0);
    assert_eq!([&pushed["units_new"], &pushed["units_carried"]], [2, 1]);
    expect([&["thor/dropped x"][..], &["thor/stray copy"; 4]].concat());
    assert!(fixture.ok(&["findings"]).contains("\n    rule author: =Ada\n"));
    let tested = fixture.ok(&["rules", "test", "thor.yar", "--conventions", "thor"]);
    assert!(tested.ends_with("\nrule authors:\n  stray  =Ada\n"), "{tested}");
    assert!(fixture.ok(&["findings", "--format", "csv"]).contains(",\"'=Ada\"\n"));

    let again = fixture.run(&["rules", "push", "thor.yar"]);
    assert!(!stderr(&again).contains("Windows paths"), "{}", stderr(&again));
    let shown = fixture.objects(&["rules", "show", "thor"]).remove(0);
    assert_eq!((shown["conventions"].as_str(), shown["versions"].as_array().unwrap().len()), (Some("thor"), 2));
}
