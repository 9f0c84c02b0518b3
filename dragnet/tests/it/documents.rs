//! Tests documents and compressed files in look-ups, hash lists and feeds, where they are opened in the sandbox.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::json;
use types::Digest;

use crate::{
    cluster::{Cluster, dragnet, eventually, stderr, stdout},
    feeds::server::{Server, TOKEN},
};

/// Returns a file that lists the SHA-256 of `a`, `b` and `c`.
pub(crate) fn fixture(name: &str) -> PathBuf {
    testkit::package_path(format!("../crates/documents/testdata/{name}"))
}

fn gzip(path: &Path) -> Vec<u8> {
    Command::new("gzip").arg("-c").arg(path).output().unwrap().stdout
}

#[test]
fn documents_are_loaded_as_hash_lists() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    fs::write(path("sample"), "b").unwrap();
    fs::write(path("list.csv"), format!("sha256,name\n{},stealer\n", Digest::of(b"b"))).unwrap();
    fs::write(path("list.csv.gz"), gzip(&path("list.csv"))).unwrap();
    for list in [fixture("report.pdf"), fixture("iocs.xlsx"), path("list.csv.gz")] {
        let output = dragnet(&["scan", "--no-cache", "--rules"]).arg(&list).arg(path("sample")).output().unwrap();
        assert!(stdout(&output).contains(&format!("sha256_{}", Digest::of(b"b"))), "{list:?}: {}", stderr(&output));
    }

    fs::write(path("cut.pdf"), "%PDF-1.4 0123456789abcdef0123456789abcdef").unwrap();
    let output = dragnet(&["rules", "check", "--no-cache"]).arg(path("cut.pdf")).output().unwrap();
    assert!(!output.status.success() && stderr(&output).contains("cut.pdf: it is damaged"), "{}", stderr(&output));
}

#[test]
fn documents_are_looked_up_and_followed() {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("sample", "b")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    let server = Server::start();
    server.publish("iocs.xlsx.gz", &gzip(&fixture("iocs.xlsx")));
    let inputs =
        [("token", TOKEN), ("ca.pem", &server.ca_pem), ("cut.pdf", "%PDF-1.4 0123456789abcdef0123456789abcdef")];
    let dir = cluster.write_dir("input", &inputs);
    let path = |name: &str| dir.join(name).to_str().unwrap().to_owned();
    let url = server.url("files/iocs.xlsx.gz");
    cluster.ok(&["feeds", "add", "iocs", "--url", &url, "--token-file", &path("token"), "--ca-file", &path("ca.pem")]);
    cluster.ok(&["hunt", "watch", "iocs", "--until-caught-up", "--timeout", "60s"]);
    let findings = cluster.objects(&["findings", "--ruleset", "iocs"]);
    assert_eq!(findings[0]["rules"][0]["identifier"], json!(format!("sha256_{}", Digest::of(b"b"))));

    eventually("the report's file is seen", || {
        let report = File::open(fixture("report.pdf")).unwrap();
        let output = cluster.command(&["lookup", "--file", "-"]).stdin(report).output().unwrap();
        stdout(&output).contains("files/sample") && stderr(&output).contains("1 of 3 seen")
    });

    let large = File::create(path("large.pdf")).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&large, b"%PDF-", 0).unwrap();
    large.set_len(65 << 20).unwrap();
    for (name, reason) in [("cut.pdf", "it is damaged"), ("large.pdf", "it exceeds the size limit of 64 MiB")] {
        let output = cluster.run(&["lookup", "--file", &path(name)]);
        assert!(!output.status.success() && stdout(&output).is_empty());
        assert!(stderr(&output).contains(&format!("{name}: {reason}")), "{}", stderr(&output));
    }
}
