//! Tests `dragnet up --storage`.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use testkit::{
    free_ports,
    server::{self, Reply, Request},
};

use crate::cluster::{Cluster, dragnet, eventually, stderr};

const BUCKET: &str = "s3://bucket/dragnet";
const SECRET: &str = "dummy-secret";

/// Starts an S3 server that answers every request with `status` and an empty listing, and returns its URL.
fn serve(status: u16) -> String {
    let respond = move |_: &Request| Reply { status, ..testbucket::s3::listing([], None) }.with("etag", "\"1\"");
    format!("http://{}", server::serve(respond))
}

fn environment(endpoint: &str) -> [(&str, &str); 4] {
    [
        ("AWS_ENDPOINT", endpoint),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", "dummy"),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
    ]
}

/// Runs `up`, which must exit with `code`, and returns its error.
fn refusal(dir: &Path, storage: &str, env: &[(&str, &str)], code: i32) -> String {
    let mut command = dragnet(&["up", "--dir", dir.to_str().unwrap(), "--storage", storage]);
    let output = command.envs(env.iter().copied()).output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    stderr(&output)
}

#[test]
fn storage_is_remembered_and_belongs_to_one_directory() {
    let dir = tempfile::tempdir().unwrap();
    let storage = dir.path().join("storage");
    let url = format!("file://{}", storage.display());
    let mut cluster = Cluster::start_with(&["--orchestrators", "1", "--storage", &url]);
    eventually("the marker is written", || fs::read_dir(storage.join("markers")).is_ok_and(|it| it.count() > 0));
    assert_eq!(fs::metadata(&storage).unwrap().permissions().mode() & 0o777, 0o700);
    cluster.stop();

    let error = refusal(&cluster.data(), &format!("{url}-2"), &[], 64);
    assert!(error.contains(&format!("keeps its data in {url}, which cannot change")), "{error}");
    let error = refusal(&dir.path().join("second"), &url, &[], 64);
    assert!(error.contains("already has the data of a cluster"), "{error}");

    cluster.up(&[]);
    let rules = cluster.write_dir("rules", &[("a.yar", "rule a { strings: $a = \"hello\" condition: $a }")]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    assert!(storage.join("rulesets").is_dir());
    assert_eq!(fs::read_dir(cluster.data().join("objects")).unwrap().count(), 0);
}

#[test]
fn failed_first_start_leaves_the_directory_usable() {
    let mut cluster = Cluster::unstarted(free_ports(1));
    for (status, expected) in [(403, "403 Forbidden"), (200, "ignores conditional writes")] {
        let error = refusal(&cluster.data(), BUCKET, &environment(&serve(status)), 1);
        assert!(error.contains(BUCKET) && error.contains(expected) && !error.contains(SECRET), "{error}");
    }
    let occupied = cluster.write_dir("occupied", &[("notes.txt", "")]);
    let error = refusal(&cluster.data(), &format!("file://{}", occupied.display()), &[], 64);
    assert!(error.contains("is not empty"), "{error}");
    assert!(!cluster.data().join("up.json").exists());

    let port = cluster.port.to_string();
    cluster.up(&["--port", &port, "--orchestrators", "1", "--scanners", "1", "--no-web"]);
}

#[test]
fn restart_warns_of_inaccessible_storage() {
    let dir = tempfile::tempdir().unwrap();
    let settings = serde_json::json!({
        "format": 3, "port": free_ports(1), "orchestrators": 1, "bootstrapped": true, "storage": BUCKET
    });
    fs::write(dir.path().join("up.json"), settings.to_string()).unwrap();
    let mut command = dragnet(&["up", "--no-web", "--dir", dir.path().to_str().unwrap()]);
    let mut up = testkit::Process::spawn(command.envs(environment(&serve(403))));
    up.wait_for_log(&format!("warning: failed to use the storage {BUCKET}"));
}
