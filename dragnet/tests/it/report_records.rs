//! Tests that a report keeps its answer across retention and restarts, and does not read the corpus's objects again.

use std::fs;

use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, eventually, stdout},
    corpus_fixture::CorpusFixture,
};

const REPORT: &str = "moth[.]example.com\nFile name: mothdrop.exe\n";

/// Returns the host of each dated hit in the output of `report show --json`, and whether its file is gone.
fn hits(output: &str) -> Vec<String> {
    let mut hits = Vec::new();
    for line in output.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()) {
        let places = line["result"]["places"].as_array().into_iter().flatten();
        let dated = places.filter(|place| place["first_seen"].is_string());
        hits.extend(dated.map(|place| format!("{} gone={}", place["host"].as_str().unwrap(), place["gone"])));
    }
    hits.sort();
    hits
}

#[test]
fn hits_outlive_retention_and_a_restart() {
    let mut cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("ws1-proxy.log", "GET moth.example.com 200")]);
    let report = cluster.write_dir("reports", &[("moth.txt", REPORT)]).join("moth.txt");
    let flags = ["--list-every", "100ms", "--host-pattern", "{host}-proxy.log", "--no-compaction"];
    cluster.ok(&[&["corpus", "add", "files", files.to_str().unwrap()][..], &flags[..]].concat());
    cluster.run(&["report", "add", report.to_str().unwrap()]);
    let name = cluster.objects(&["report", "list"])[0]["name"].as_str().unwrap().to_owned();
    let shown = |cluster: &Cluster| stdout(&cluster.run(&["report", "show", &name, "--json"]));
    assert_eq!(hits(&shown(&cluster)), ["ws1 gone=false"]);

    // A directory that became empty would count as unmounted.
    fs::write(files.join("other"), "nothing").unwrap();
    fs::remove_file(files.join("ws1-proxy.log")).unwrap();
    eventually("the file is gone", || hits(&shown(&cluster)) == ["ws1 gone=true"]);
    eventually("the file has expired", || {
        cluster.ok(&["cluster", "gc", "--older-than", "1s"]);
        cluster.objects(&["corpus", "show", "files"])[0]["gone_files"] == 0
    });
    cluster.stop();
    cluster.up(&[]);
    eventually("the new leader has the hit", || hits(&shown(&cluster)) == ["ws1 gone=true"]);

    cluster.stop();
    fs::remove_dir_all(cluster.data().join("objects/reports")).unwrap();
    cluster.up(&[]);
    eventually("a note names the loss", || shown(&cluster).to_lowercase().contains("retention"));
}

#[test]
fn reopening_needs_no_worker_and_no_findings() {
    let fixture = CorpusFixture::start();
    fixture.write("files/ws-1/proxy.log", "GET moth.example.com 200");
    fixture.write("files/ws-2/MothDrop.exe", "a program");
    fixture.write("moth.txt", REPORT);
    fixture.write("absent.txt", "File name: absentdrop.exe\n");
    let worker = fixture.worker("worker-a");
    fixture.ok(&["corpus", "add", "files", "files", "--list-every", "1h", "--host-pattern", "{host}/"]);
    fixture.hunt("other");
    fixture.run(&["report", "add", "absent.txt"]);
    fixture.run(&["report", "add", "moth.txt"]);
    let reports = fixture.objects(&["report", "list"]);
    let listed: Vec<_> = reports.iter().map(|it| json!([it["verdict"], it["grade"], it["affected_hosts"]])).collect();
    assert_eq!(listed, [json!(["seen", "strong", 2]), json!(["not_seen", null, 0])]);

    drop(worker);
    fs::remove_dir_all(fixture.path("objects/findings")).unwrap();
    fixture.ok(&["corpus", "set", "files", "--host-pattern", "ws-{host}/"]);
    let [moth, absent] =
        [0, 1].map(|at| fixture.run(&["report", "show", reports[at]["name"].as_str().unwrap(), "--json"]));
    assert_eq!(hits(&stdout(&moth)), ["1 gone=false", "2 gone=false"]);
    assert_eq!(absent.status.code(), Some(0), "{}", stdout(&absent));
}
