//! A stream has no name, which is either empty or undefined.

use std::{fs, process::Command};

use super::{OK, Server};
use crate::cluster::write_atomically;

const RULES: &str = r#"
rule renamed { strings: $a = "DRAWING" condition: $a at 0 and not filename matches /\.drw$/ }
rule marked { meta: author = "Ada\n" strings: $a = "marker" condition: $a or filename == "marker" }
"#;
const RENAMED: &str = "stream: YARA.renamed.UNOFFICIAL FOUND\n";

/// Runs `script` beside the drawings `a.drw` and `a.jpg`, and returns its output.
fn pack(script: &str) -> Vec<u8> {
    let dir = tempfile::tempdir().unwrap();
    for name in ["a.drw", "a.jpg"] {
        fs::write(dir.path().join(name), "DRAWING").unwrap();
    }
    let output = Command::new("sh").args(["-ec", script]).current_dir(&dir).output().unwrap();
    assert!(output.status.success());
    output.stdout
}

#[test]
fn rules_that_an_empty_name_misleads_are_named_at_each_load() {
    let mut server = Server::with_rules(RULES, &[]);
    server.process.wait_for_log("which 1 rule can take for a wrong name: renamed");
    assert_eq!(server.scan("DRAWING"), RENAMED);
    write_atomically(server.path("rules/a.yar"), format!("{RULES} rule other {{ condition: extension != \".a\" }}"));
    server.process.wait_for_log("which 2 rules can take for a wrong name: renamed, other");
}

#[test]
fn undefined_name_matches_no_test_of_the_name() {
    for engine in ["--engine=libyara", "--engine=yara-x"] {
        let mut server = Server::with_rules(RULES, &[engine, "--unknown-names=undefined"]);
        assert_eq!([server.scan("DRAWING"), server.scan(pack("gzip -c a.jpg"))], [OK, OK]);
        assert_eq!([server.scan(pack("tar c a.drw")), server.scan(pack("tar c a.jpg"))], [OK, RENAMED]);
        assert_eq!(server.scan("marker"), "stream: YARA.marked.UNOFFICIAL FOUND\n");
        server.process.wait_for_log("; rule author: Ada");
        assert!(!server.process.log().contains("warning"), "{}", server.process.log());
    }
}
