//! Checks that the quickstart stays short, and that its commands and its manifest agree.

use std::fs;
use std::time::Duration;

use charts::documents;
use engine::{FileVars, Part};
use types::RulesetSource;

use crate::monitoring::root;

const MANIFEST: &str = "examples/quickstart/dragnet.yaml";
const MAX_MANIFEST_LINES: usize = 30;

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

#[test]
fn six_commands_open_the_ui_and_the_notes_repeat_the_last_four() {
    let readme = read("examples/quickstart/README.md");
    let section = readme.split_once("## The commands").unwrap().1.split("\n## ").next().unwrap();
    let blocks = section.split("```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    let commands: Vec<&str> = blocks.flat_map(str::lines).collect();
    assert_eq!(commands.len(), 6, "{commands:#?}");
    assert!(commands[2].starts_with("kubectl create secret generic bucket "), "{}", commands[2]);
    assert!(commands[3].starts_with("kubectl create secret generic dragnet-keyring "), "{}", commands[3]);
    assert_eq!(commands[4], format!("kubectl apply -f {MANIFEST}"));
    assert_eq!(commands[5], "kubectl dragnet ui");
    let notes = read("charts/dragnet/templates/NOTES.txt");
    for command in &commands[2..] {
        assert!(notes.contains(command), "NOTES.txt lacks {command}");
    }
}

#[test]
fn manifest_is_short_and_valid() {
    let text = read(MANIFEST);
    assert!(text.lines().count() <= MAX_MANIFEST_LINES);
    assert_eq!(text.matches("credentialsSecret").count(), 1);
    let objects = documents(&text).unwrap();
    assert_eq!(objects[0].0["spec"]["storage"]["credentialsSecret"]["name"], "bucket");
    assert_eq!(objects[0].0["spec"]["bootstrap"]["policy"], "RestoreOrEmpty");
    assert_eq!(objects[0].0["spec"]["backup"]["interval"], "15m");
    assert_eq!(objects[0].0["spec"]["backup"]["keep"], 3 * 24 * 4);
    assert_eq!(objects[0].0["spec"]["forgetAfter"], "30d");
    let kinds: Vec<&str> = objects.iter().map(|object| object.kind()).collect();
    assert_eq!(kinds, ["Orchestrator", "ScanWorker", "Corpus", "YaraRuleset"]);
    for object in &objects {
        assert_eq!(crd::manifest::check(&object.0), Some(Vec::new()), "{}", object.kind());
    }
}

#[test]
fn resources_in_the_readme_are_valid() {
    let readme = read("README.md");
    let objects = documents(readme.split_once("```yaml\n").unwrap().1.split("```").next().unwrap()).unwrap();
    assert_eq!(objects.len(), 2);
    for object in &objects {
        assert_eq!(crd::manifest::check(&object.0), Some(Vec::new()), "{}", object.kind());
    }
}

#[test]
fn rule_matches_a_sample() {
    let ruleset = documents(&read(MANIFEST)).unwrap().pop().unwrap();
    let text = ruleset.0["spec"]["sources"][0]["inline"].as_str().unwrap().to_owned();
    let sources = [RulesetSource { namespace: "first.yar".to_owned(), text }];
    let program = engine::compile(&[Part { name: "first-rules", sources: &sources }]).unwrap();
    let mut scanner = program.scanner().unwrap();
    let path = "examples/samples/ransom-note.txt";
    let content = read(path);
    let facts = FileVars::new(path.as_bytes(), content.len() as u64);
    let hits = scanner.scan_mem(content.as_bytes(), &facts, Duration::from_secs(10)).unwrap();
    assert_eq!(hits.into_iter().map(|hit| hit.rule).collect::<Vec<_>>(), ["any_file"]);
}
