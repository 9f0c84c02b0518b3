//! Tests ruleset versions that advance segments without jobs.

use std::fs;

use types::Digest;

use crate::{cluster::eventually, corpus_fixture::CorpusFixture};

/// Number of hosts, each of which fills a segment. So few get a hash index only for a hash list.
const HOSTS: u64 = 24;

#[test]
fn changed_comment_catches_up_without_a_worker() {
    let fixture = CorpusFixture::start();
    fixture.write("files/a", "needle");
    fixture.write("files/b", "hay");
    let worker = fixture.worker("worker-a");
    fixture.list_every("1h");
    fixture.hunt("words");
    drop(worker);

    fixture.write("words.yar", r#"/* reviewed */ rule needle { strings: $a = "needle" condition: $a }"#);
    fixture.ok(&["rules", "push", "words.yar"]);
    fixture.catch_up();
    assert_eq!(fixture.counts("words"), [2, 1, 0]);
    let rule = &fixture.objects(&["findings"])[0]["rules"][0];
    assert_eq!([&rule["version"], &rule["found_in"]], [2, 1]);
}

#[test]
fn added_hash_gives_only_its_segment_a_job_unless_the_look_up_fails() {
    let fixture = CorpusFixture::start();
    let content = |host: u64| format!("host {host:02}");
    for host in 0..HOSTS {
        fixture.write(&format!("files/{host:02}-a"), &content(host));
        let filler = fs::File::create(fixture.path(&format!("files/{host:02}-z"))).unwrap();
        filler.set_len((16 << 20) - 8_192).unwrap();
    }
    let _worker = fixture.worker("worker-a");
    fixture.ok(&[
        "corpus",
        "add",
        "files",
        "files",
        "--list-every",
        "1h",
        "--no-compaction",
        "--max-file-size",
        "1000",
    ]);
    // Returns the number of files that were read.
    let hunt = |hosts: &[u64]| {
        let hashes: Vec<_> = hosts.iter().map(|host| Digest::of(content(*host).as_bytes()).to_string()).collect();
        fixture.write("iocs.txt", &hashes.join("\n"));
        fixture.ok(&["rules", "push", "iocs.txt"]);
        fixture.catch_up();
        let (receipt, matched) = (fixture.objects(&["receipt"]).remove(0), hosts.len() as u64);
        assert_eq!([&receipt["matched"], &receipt["clean"], &receipt["too_large"]], [matched, HOSTS - matched, HOSTS]);
        assert_eq!(fixture.objects(&["findings"]).len(), hosts.len());
        receipt["scanned_bytes"].as_u64().unwrap() / content(0).len() as u64
    };
    let await_index = || eventually("the index has caught up", || fixture.corpus()["hash_index"]["caught_up"] == true);
    hunt(&[3]);
    await_index();

    // A job that finds no stored hashes reads its files, so the receipt shows every job.
    fs::remove_dir_all(fixture.path("objects/hashes")).unwrap();
    let read = hunt(&[3, 20]);
    assert!((1..=2).contains(&read), "{read} files were read");

    // A removed hash also gives jobs to the segments with findings.
    let read = hunt(&[20, 15]);
    assert!((2..=6).contains(&read), "{read} files were read");

    await_index();
    fs::remove_dir_all(fixture.path("objects/hash-index")).unwrap();
    let read = hunt(&[20, 15, 10]);
    assert!(read >= HOSTS - 6, "{read} files were read");
}
