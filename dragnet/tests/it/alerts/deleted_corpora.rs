//! Tests a corpus that is deleted as the operator does it, so that its results are kept.

use std::{fs, process::Command};

use protocol::v1::{self, scan_client::ScanClient};
use serde_json::{Value, json};
use testkit::free_ports;
use tonic::{Code, Status};
use types::Digest;

use super::{Fixture, NEEDLE, receiver::Receiver};
use crate::{
    cluster::{Cluster, eventually},
    router::start_site,
};

const DAY_MS: u64 = 24 * 3_600_000;

impl Fixture {
    /// Scans one file with a finding.
    fn hunt(&self) {
        self.push("words", &[NEEDLE]);
        self.add_files("first", 1, "needle");
        self.wait_scanned(1);
    }

    fn delete_corpus(&self, keep_ms: u64) -> Result<v1::DeleteCorpusResponse, Status> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let channel = protocol::client::channel(&format!("127.0.0.1:{}", self.cluster.port)).unwrap();
            let key = Some(v1::Key { tenant: "default".to_owned(), name: "files".to_owned() });
            let request = v1::DeleteCorpusRequest { key, keep_ms, discard_kept: false };
            Ok(ScanClient::new(channel).delete_corpus(request).await?.into_inner())
        })
    }

    fn bring_back(&self) {
        self.ok("corpus add files files");
        self.ok("hunt watch --until-caught-up");
    }

    fn collect_garbage(&self) {
        self.ok("cluster gc --older-than 0s --now");
    }

    fn scanned_bytes(&self) -> u64 {
        self.objects("receipt")[0]["scanned_bytes"].as_u64().unwrap()
    }
}

/// Returns the findings and the receipt, which a rescan would change.
fn results(cluster: &Cluster) -> (Vec<Value>, Value) {
    (cluster.objects("findings"), cluster.objects("receipt")[0]["scanned_bytes"].clone())
}

#[test]
fn deleted_corpus_answers_nothing_and_returns_with_its_findings_and_triage() {
    let fixture = Fixture::start();
    let receiver = Receiver::start();
    fixture.ok(&format!("alerts add siem --url {}/siem", receiver.origin()));
    fixture.ok("corpus set files --gating-ruleset words");
    fixture.push("words", &[NEEDLE]);
    fixture.add_files("old", 3, "needle");
    fixture.add_files("hay", 1, "hay");
    fixture.wait_scanned(4);
    fixture.wait_receipt("siem", [3, 0, 0, 0]);
    let resolved = fixture.finding_ids("--path files/old/0").pop_first().unwrap();
    fixture.ok(&format!("triage set resolved {resolved}"));
    fs::remove_file(fixture.cluster.dir.path().join("files/old/1")).unwrap();
    eventually("the file is gone", || fixture.finding_ids("").len() == 2);
    let open = fixture.finding_ids("--open");
    let scanned_bytes = fixture.scanned_bytes();
    let download = format!("file hex {}", Digest::of(b"needle old 2"));
    fixture.ok(&download);

    assert!(fixture.delete_corpus(DAY_MS).unwrap().kept_until_ms.is_some());

    assert!(fixture.ok("corpus list").contains("corpus files was deleted"));
    assert!(fixture.finding_ids("--gone").is_empty());
    fixture.fails("verdict files hay/0", "files");
    assert!(!fixture.run(&download).status.success());
    fixture.fails("triage prune", "are kept until");
    fixture.collect_garbage();
    let changed = "hay with a needle";
    fixture.write("files/hay/0", changed);

    fixture.bring_back();

    assert_eq!(fixture.verdict("hay/0 --wait 2m"), "matched");
    assert_eq!(fixture.scanned_bytes(), scanned_bytes + changed.len() as u64);
    let now_open = fixture.finding_ids("--open");
    assert!(now_open.is_superset(&open) && now_open.len() == 3 && !now_open.contains(&resolved), "{now_open:?}");
    fixture.wait_receipt("siem", [4, 0, 0, 0]);
    fixture.ok(&download);
}

#[test]
fn negative_answers_name_a_deleted_corpus_while_its_results_are_kept() {
    const GAP: &str = "1 file not searched in deleted corpus files";
    let fixture = Fixture::start();
    fixture.cluster.write_dir("other", &[]);
    fixture.write("other/hay", "hay");
    fixture.ok("corpus add other other");
    fixture.push("words", &[NEEDLE]);
    fixture.add_files("first", 1, "needle");
    fixture.wait_scanned(1);
    fixture.delete_corpus(DAY_MS).unwrap();
    let hash = Digest::of(b"needle first 0");
    let look_up = format!("lookup {hash}");
    eventually("the other corpus is hashed", || fixture.run(&look_up).status.success());
    fixture.write("iocs.txt", "moth.example.com\n");
    fixture.write("needle.yar", NEEDLE);

    let commands = ["lookup --path first/0", "search needle", "report add iocs.txt", "rules query needle.yar"];
    for command in commands.into_iter().chain([look_up.as_str()]) {
        let (_, notes) = fixture.streams(command, 0);
        assert!(notes.contains(&format!("warning: {GAP}\n   help: add the corpus again")), "{command}: {notes}");
    }
    fixture.fails(&format!("file show {hash}"), GAP);
    let (shown, error) = fixture.streams("file show files/first/0", 1);
    assert!(error.contains("no corpus has listed a file at this path"), "{error}");
    assert!(shown.contains(&format!("the path is outside every corpus; {GAP}")), "{shown}");

    let deleted_gaps = |command: &str| {
        let summary = fixture.objects(command).pop().unwrap();
        let gaps = summary["summary"]["gaps"].as_array().unwrap().iter();
        let deleted = gaps.filter(|gap| gap["kind"] == "deleted_corpus");
        deleted.map(|gap| json!([gap["corpus"], gap["count"], gap["permanent"]])).collect::<Vec<_>>()
    };
    assert_eq!(deleted_gaps(&look_up), [json!(["files", 1, true])]);
    assert!(deleted_gaps(&format!("{look_up} --corpus other")).is_empty());
    fixture.ok("corpus remove files");
    assert!(deleted_gaps(&look_up).is_empty());
}

#[test]
fn kept_results_expire_or_are_removed() {
    let fixture = Fixture::start();
    fixture.hunt();
    assert_eq!(fixture.delete_corpus(91 * DAY_MS).unwrap_err().code(), Code::InvalidArgument);
    fixture.delete_corpus(1).unwrap();
    eventually("the results expire", || fixture.ok("corpus list").contains("no corpora"));

    fixture.bring_back();
    fixture.delete_corpus(DAY_MS).unwrap();
    fixture.fails("corpus show files", "are kept until");
    assert!(fixture.ok("corpus remove files").contains("deleted the kept results"));
    fixture.fails("corpus remove files", "files");

    fixture.bring_back();
    fixture.ok("corpus remove files");
    assert!(fixture.ok("corpus list").contains("no corpora"));
}

#[test]
fn removing_kept_results_leaves_a_current_corpus_with_their_name() {
    let fixture = Fixture::start();
    fixture.hunt();
    fixture.delete_corpus(DAY_MS).unwrap();
    fs::create_dir(fixture.cluster.dir.path().join("moved")).unwrap();
    fixture.ok("corpus add files moved");
    assert!(fixture.ok("corpus list").contains("are kept until"));

    assert!(fixture.ok("corpus remove --kept files").contains("deleted the kept results"));
    fixture.fails("corpus remove --kept files", "no deleted corpus named files");
    let listed = fixture.ok("corpus list");
    assert!(listed.contains("/moved") && !listed.contains("are kept until"), "{listed}");
}

#[test]
fn kept_results_move_with_their_tenant() {
    let site = start_site();
    site.ok("tenant pin default a");
    site.ok("tenant unpin default");
    let fixture = Fixture::of(site);
    fixture.hunt();
    let before = results(&fixture.cluster);
    fixture.delete_corpus(DAY_MS).unwrap();

    fixture.ok("tenant move default --to b");

    assert!(fixture.ok("corpus list").contains("corpus files was deleted"));
    fixture.bring_back();
    assert_eq!(results(&fixture.cluster), before);
}

#[test]
fn kept_results_are_restored_from_a_backup() {
    let mut fixture = Fixture::start();
    fixture.hunt();
    let before = results(&fixture.cluster);
    fixture.delete_corpus(DAY_MS).unwrap();
    let backups = format!("file://{}/backups", fixture.cluster.dir.path().display());
    fixture.ok(&["cluster", "backup", "--to", &backups]);
    assert!(fixture.cluster.stop().success());

    let mut new = Cluster::unstarted(free_ports(3));
    fs::create_dir_all(new.data()).unwrap();
    let objects = fixture.cluster.data().join("objects");
    assert!(Command::new("cp").arg("-a").arg(objects).arg(new.data()).status().unwrap().success());
    new.up(&["--restore", &backups, "--port", &new.port.to_string(), "--scanners", "1", "--no-web"]);

    new.ok(&["corpus", "add", "files", fixture.cluster.dir.path().join("files").to_str().unwrap()]);
    new.ok("hunt watch --until-caught-up");
    assert_eq!(results(&new), before);
}
