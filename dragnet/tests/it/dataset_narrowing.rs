//! Tests that a new dataset version gives jobs only to the segments that the hash index cannot rule out.

use std::fs;

use serde_json::json;
use testkit::{Process, free_address, http};

use crate::{
    cluster::{dragnet, eventually},
    corpus_fixture::CorpusFixture,
    enrichment::build_named,
};

/// Number of hosts, each of which fills a segment. So few get a hash index only because of the dataset.
const HOSTS: u64 = 12;
const SCAN_JOBS: &str = r#"dragnet_worker_jobs_ended_total{kind="scan",result="settled"} "#;

fn content(host: u64) -> String {
    format!("host {host:02}")
}

#[test]
fn new_version_checks_only_the_segments_with_a_changed_hash_unless_the_look_up_fails() {
    let fixture = CorpusFixture::start();
    for host in 0..HOSTS {
        fixture.write(&format!("files/{host:02}-a"), &content(host));
        // The filler is too large to be scanned, so it has no hash.
        let filler = fs::File::create(fixture.path(&format!("files/{host:02}-z"))).unwrap();
        filler.set_len((16 << 20) - 8_192).unwrap();
    }
    let publish = |hosts: &[u64]| {
        let contents: Vec<_> = hosts.iter().map(|host| content(*host)).collect();
        let rows: Vec<_> = contents.iter().map(|text| (text.as_str(), json!({"known_good": true}))).collect();
        build_named(&fixture.path(""), "known", &rows, 2)
    };
    let url = publish(&[3]);
    let [kv, admin, metrics] = [(); 3].map(|()| free_address());
    let mut command = dragnet(&["kv-server", "--dataset", &url, "--listen", &kv, "--admin-listen", &admin]);
    let _server = Process::spawn(command.args(["--poll-interval", "100ms", "--data-dir"]).arg(fixture.path("served")));
    let env = [("DRAGNET_KV_DATASETS", format!("known=redis://{kv}")), ("DRAGNET_METRICS_LISTEN", metrics.clone())];
    let _worker = fixture.worker_with_env("worker-a", &env);
    let settings = ["--list-every", "1h", "--no-compaction", "--max-file-size", "1000", "--dataset", "known"];
    fixture.ok(&[&["corpus", "add", "files", "files"], &settings[..]].concat());
    fixture.write("listed.yar", "rule listed { condition: known_good }");
    fixture.ok(&["rules", "push", "listed.yar"]);

    let scan_jobs = || {
        let (_, text) = http::get(&metrics, "/metrics").unwrap();
        text.lines().find_map(|line| line.strip_prefix(SCAN_JOBS)?.parse::<u64>().ok()).unwrap_or(0)
    };
    // Returns the number of scan jobs so far.
    let await_findings = |hosts: &[u64]| {
        let expected: Vec<_> = hosts.iter().map(|host| format!("{host:02}-a")).collect();
        eventually("the findings follow the version", || {
            let findings = fixture.objects(&["findings"]);
            let paths = findings.iter().map(|finding| finding["path"].as_str().unwrap());
            let mut names: Vec<_> = paths.map(|path| path.rsplit('/').next().unwrap().to_owned()).collect();
            names.sort();
            if names == expected { Ok(()) } else { Err(names.join(" ")) }
        });
        fixture.catch_up();
        eventually("the index has caught up", || fixture.corpus()["hash_index"]["caught_up"] == true);
        eventually("the worker is idle", || {
            http::get(&metrics, "/metrics").unwrap().1.lines().any(|line| line == "dragnet_worker_jobs 0")
        });
        scan_jobs()
    };
    let first = await_findings(&[3]);

    publish(&[3, 7]);
    assert_eq!(await_findings(&[3, 7]) - first, 1, "one key was added");

    // The last host has no file.
    publish(&[7, 9, HOSTS]);
    assert_eq!(await_findings(&[7, 9]) - first, 1 + 2, "one key was removed, and two were added");

    fs::remove_dir_all(fixture.path("objects/hash-index")).unwrap();
    publish(&[7, 10, HOSTS]);
    assert_eq!(await_findings(&[7, 10]) - first, 1 + 2 + HOSTS, "the index was lost");
}
