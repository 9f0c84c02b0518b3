//! Tests `triage set false_positive --all-copies`, and the suppression of one rule in one content.

use std::{
    io::{Cursor, Write as _},
    process::Stdio,
};

use rustix::process::Signal;
use serde_json::json;
use testkit::send_signal;
use types::Digest;
use zip::{CompressionMethod, ZipWriter, write::SimpleFileOptions};

use super::{Fixture, receiver::Receiver, text};
use crate::cluster::{eventually, interruptible, stderr, stdout, write_atomically};

const MARKER: &str = r#"rule marker { meta: owner = "soc" strings: $a = "lantern-moth" condition: $a }"#;
const BY_NAME: &str = r#"rule by_name { strings: $a = "status 200" condition: $a and filename contains "app" }"#;
const LOG: &str = "GET /search?q=lantern-moth status 200\nGET /search?q=lantern-moth status 200\n";

fn put(fixture: &Fixture, name: &str, content: impl AsRef<[u8]>) {
    write_atomically(fixture.cluster.dir.path().join("files").join(name), content);
}

fn zip(method: CompressionMethod) -> Vec<u8> {
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    writer.start_file("member", SimpleFileOptions::default().compression_method(method)).unwrap();
    writer.write_all(LOG.as_bytes()).unwrap();
    writer.finish().unwrap().into_inner()
}

fn only_id(fixture: &Fixture, options: &str) -> String {
    let [id] = Vec::from_iter(fixture.finding_ids(options)).try_into().unwrap();
    id
}

/// Marks all copies. Returns the output, the warnings and the undo file.
fn decide(fixture: &Fixture, id: &str) -> [String; 3] {
    let (output, notes) = fixture.streams(&format!("triage set false_positive {id} --all-copies --note reviewed"), 0);
    let file = undo_file(&notes);
    [output, notes, file]
}

fn undo_file(notes: &str) -> String {
    let (_, rest) = notes.split_once("`dragnet triage undo ").expect(notes);
    rest.split_once('`').unwrap().0.to_owned()
}

#[test]
fn one_decision_closes_present_copies_and_silences_later_ones() {
    let fixture = Fixture::start();
    let receiver = Receiver::start();
    fixture.ok(&format!("alerts add hook --url {}/hook --triage --rule marker", receiver.origin()));
    fixture.push("team", &[MARKER, BY_NAME]);
    fixture.ok("corpus set files --gating-ruleset team");
    for number in 10..50 {
        put(&fixture, &format!("copy-{number}"), LOG);
    }
    put(&fixture, "started", LOG);
    fixture.wait_scanned(41);
    fixture.wait_receipt("hook", [41, 0, 0, 0]);
    let started = only_id(&fixture, "--path started");
    fixture.ok(&format!("triage assign ada {started}"));
    let id = only_id(&fixture, "--path copy-10");
    fixture.fails(&format!("triage set resolved {id} --all-copies"), "needs false_positive");
    let preview = format!("suppression add --sha256 {} --rule marker --dry-run", Digest::of(LOG.as_bytes()));
    let preview = fixture.objects(&preview).remove(0);
    assert_eq!([&preview["findings"], &preview["started"], &preview["gated"]], [41, 1, 41]);

    let [output, warnings, undo] = decide(&fixture, &id);
    assert!(
        output.starts_with("set 40 findings to false_positive, including 39 copies\nadded suppression "),
        "{output}"
    );
    assert!(warnings.contains("hides 1 finding on which") && warnings.contains("41 blocking findings"), "{warnings}");
    assert_eq!(fixture.objects("triage list --state false_positive").len(), 40);
    assert_eq!(fixture.objects("suppression list")[0]["reason"], "reviewed");
    assert!(fixture.finding_ids("--open").is_empty());
    // 41 alerts, the assignment and 40 closed tickets.
    fixture.wait_receipt("hook", [82, 0, 0, 0]);

    put(&fixture, "app.log.2", LOG);
    put(&fixture, "packed.zip", zip(CompressionMethod::Deflated));
    put(&fixture, "edited", LOG.replacen("200", "201", 1));
    fixture.wait_scanned(44);
    fixture.wait_receipt("hook", [83, 0, 2, 0]);
    let by_name = only_id(&fixture, "--open --rule by_name");
    assert_eq!(only_id(&fixture, "--open --rule marker"), only_id(&fixture, "--path edited"));

    let decided = fixture.objects(&format!("triage set false_positive {by_name} --all-copies")).remove(0);
    let exceptions = json!([{ "ruleset": "team", "rule": "by_name", "reason": "reads the file's path" }]);
    assert_eq!((&decided["findings"], &decided["copies"]["exceptions"]), (&json!(1), &exceptions));
    assert_eq!(fixture.objects("suppression list").len(), 1);

    assert_eq!(fixture.ok(&["triage", "undo", &undo]), "restored the triage of 40 findings\nremoved 1 suppression\n");
    assert_eq!(fixture.finding_ids("--open --rule marker").len(), 44);
    assert_eq!(fixture.finding_ids("--open --assignee ada"), [started].into());
}

#[test]
fn restoring_trusted_content_does_not_hide_the_tampered_file() {
    let fixture = Fixture::start();
    fixture.push("team", &[MARKER]);
    fixture.ok(&format!("suppression add --sha256 {} --rule marker --reason known", Digest::of(LOG.as_bytes())));
    put(&fixture, "page", "lantern-moth, tampered");
    fixture.wait_scanned(1);
    let tampered = only_id(&fixture, "--open");

    put(&fixture, "page", LOG);
    eventually("the restored file is scanned", || fixture.finding_ids("--suppressed true").len() == 1);
    assert_eq!(only_id(&fixture, "--open"), tampered);
}

#[test]
fn decision_follows_a_renamed_rule_and_so_does_its_undo() {
    let fixture = Fixture::start();
    fixture.push("team", &[MARKER]);
    put(&fixture, "plain", LOG);
    put(&fixture, "stored.zip", zip(CompressionMethod::Stored));
    fixture.wait_scanned(2);
    let [_, warnings, undo] = decide(&fixture, &only_id(&fixture, "--path plain"));
    assert!(warnings.contains("leaves 1 finding open in the own bytes of archives"), "{warnings}");
    let archive = only_id(&fixture, "--open");

    fixture.push("team", &[&MARKER.replace("marker", "moth")]);
    eventually("the findings have the new name", || fixture.finding_ids("--rule moth").len() == 3);
    assert_eq!(only_id(&fixture, "--open"), archive);

    let edited = MARKER.replace("marker", "moth").replace("condition: $a", r#"condition: $a and extension != ".txt""#);
    fixture.write("team.yar", &edited);
    let preview = stdout(&fixture.run("rules test team.yar --against team --no-sample --json"));
    assert!(preview.contains("rule moth reads the file's path, but suppression "), "{preview}");

    let rules: Vec<_> = fixture.objects("suppression list").iter().map(|listed| text(&listed["rule"])).collect();
    assert_eq!(rules, ["moth", "marker"]);
    assert_eq!(fixture.objects(&["triage", "undo", &undo])[0]["removed_suppressions"], 2);
    assert_eq!(fixture.finding_ids("--open").len(), 3);
}

#[test]
fn decision_reports_what_it_cannot_cover_or_undo() {
    let fixture = Fixture::start();
    let shell = |text: &str| format!(r#"rule shell {{ strings: $a = "{text}" condition: $a }}"#);
    let first = format!("{MARKER}\n{}", shell("GET"));
    fixture.cluster.write_dir("team", &[("a.yar", &first), ("b.yar", &shell("status"))]);
    fixture.ok("rules push team");
    put(&fixture, "first", LOG);
    put(&fixture, "second", LOG);
    fixture.wait_scanned(2);
    let [_, warnings, _] = decide(&fixture, &fixture.finding_ids("--rule shell").pop_first().unwrap());
    assert!(warnings.contains("rule shell of team shares its name"), "{warnings}");
    assert_eq!(fixture.finding_ids("--open --rule shell").len(), 3);

    let id = only_id(&fixture, "--rule marker --path first");
    let add = format!("suppression add --sha256 {} --rule marker --ruleset team", Digest::of(LOG.as_bytes()));
    let expiring = fixture.objects(&format!("{add} --reason known --expires 1h")).remove(0);
    let [_, warnings, _] = decide(&fixture, &id);
    assert!(warnings.contains("exists already and keeps its expiry"), "{warnings}");
    fixture.ok(&format!("suppression remove {}", text(&expiring["id"])));

    // Without the finding, nothing shows that the later suppression is a copy for the renamed rule.
    let [_, _, undo] = decide(&fixture, &id);
    fixture.ok("corpus remove files");
    fixture.write("team/a.yar", &first.replace("marker", "moth"));
    fixture.ok("rules push team");
    let undone = fixture.objects(&["triage", "undo", &undo]).remove(0);
    assert_eq!(undone["kept_suppressions"], json!([fixture.objects("suppression list")[0]["id"]]));
}

#[test]
fn undo_keeps_a_suppression_while_a_later_decision_relies_on_it() {
    let fixture = Fixture::start();
    fixture.push("team", &[MARKER]);
    put(&fixture, "first", LOG);
    put(&fixture, "other", "lantern-moth");
    fixture.wait_scanned(2);
    let [_, _, first] = decide(&fixture, &only_id(&fixture, "--path first"));
    put(&fixture, "second", LOG);
    fixture.wait_scanned(3);
    let [_, _, second] = decide(&fixture, &only_id(&fixture, "--path second"));
    fixture.ok(&format!("triage set false_positive {}", only_id(&fixture, "--path other")));

    let (output, warnings) = fixture.streams(&["triage", "undo", &first], 0);
    assert_eq!(output, "restored the triage of 1 finding\n");
    assert!(warnings.contains("a later decision relies on it"), "{warnings}");
    put(&fixture, "third", LOG);
    fixture.wait_scanned(4);
    assert!(fixture.finding_ids("--open").is_empty());

    // The false positive in other content does not rely on the suppression.
    fixture.ok(&["triage", "undo", &second]);
    assert_eq!(fixture.objects(&["triage", "undo", &first])[0]["removed_suppressions"], 1);
    assert_eq!(fixture.finding_ids("--open").len(), 3);
}

#[test]
fn interrupted_decision_can_be_undone() {
    const FILES: u64 = 256;
    let fixture = Fixture::start();
    fixture.push("team", &[MARKER]);
    for number in 0..FILES {
        put(&fixture, &number.to_string(), format!("lantern-moth {number}"));
    }
    fixture.wait_scanned(FILES);
    let ids = fixture.finding_ids("--open");
    let mut command = interruptible(&fixture.command("triage set false_positive --all-copies"));
    let deciding = command.args(&ids).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    eventually("the decision has begun", || !fixture.objects("suppression list").is_empty());
    send_signal(deciding.id(), Signal::INT);

    // The signal may also arrive after the change, which must then have printed its undo file too.
    let notes = stderr(&deciding.wait_with_output().unwrap());
    assert_eq!(fixture.objects(&["triage", "undo", &undo_file(&notes)])[0]["removed_suppressions"], FILES);
    assert_eq!(fixture.finding_ids("--open"), ids);
}
