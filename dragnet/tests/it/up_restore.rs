//! Tests the backups of `dragnet up`, and `--restore`.

use std::{fs, process::Command};

use testkit::free_ports;

use crate::cluster::{Cluster, dragnet, stderr};

const RULE: &str = "rule marker { strings: $a = \"marker\" condition: $a }";

/// Runs a restore that must fail, and returns its exit code and its error.
fn refusal(cluster: &Cluster, backups: &str) -> (Option<i32>, String) {
    let mut command = dragnet(&["up", "--restore", backups, "--port", &cluster.port.to_string(), "--dir"]);
    let output = command.arg(cluster.data()).output().unwrap();
    (output.status.code(), stderr(&output))
}

#[test]
fn corpus_skips_the_backups_but_not_the_files_beside_them() {
    let mut cluster = Cluster::unstarted(free_ports(3));
    let files = cluster.write_dir("files", &[("a.txt", "marker"), ("mail.backup", "marker")]);
    let rules = cluster.write_dir("rules", &[("any.yar", "rule any_file { condition: filesize > 0 }")]);
    let backups = format!("file://{}", files.display());
    cluster.env.push(("DRAGNET_BACKUP_URL", backups.leak()));
    cluster.up(&["--port", &cluster.port.to_string(), "--orchestrators", "1", "--scanners", "1", "--no-web"]);
    cluster.ok(&["cluster", "backup"]);
    assert!(fs::read_dir(&files).unwrap().count() > 2);

    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up"]);
    let findings = cluster.objects(&["findings"]);
    let mut names: Vec<_> =
        findings.iter().filter_map(|finding| finding["path"].as_str()?.rsplit('/').next()).collect();
    names.sort_unstable();
    assert_eq!(names, ["a.txt", "mail.backup"]);
}

#[test]
fn backup_is_restored_on_a_new_machine_and_never_over_a_cluster() {
    let mut old = Cluster::start();
    let files = old.write_dir("files", &[("a.txt", "marker"), ("b.txt", "clean")]);
    let rules = old.write_dir("rules", &[("marker.yar", RULE)]);
    old.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    old.ok(&["rules", "push", rules.to_str().unwrap()]);
    old.ok(&["hunt", "watch", "--until-caught-up"]);
    let backups = format!("file://{}/backups", old.dir.path().display());
    old.ok(&["cluster", "backup", "--to", &backups]);
    let later = old.write_dir("later", &[]);
    old.ok(&["corpus", "add", "later", later.to_str().unwrap()]);
    assert!(old.stop().success());

    let identity = || fs::read(old.data().join("orchestrator-1/identity.json")).unwrap();
    let (before, (code, error)) = (identity(), refusal(&old, &backups));
    assert!(code == Some(64) && error.contains("already has a cluster"), "{error}");
    assert_eq!(identity(), before);

    let mut new = Cluster::unstarted(free_ports(3));
    let (code, error) = refusal(&new, &backups);
    assert!(code == Some(1) && error.contains("copy the old cluster's `objects` directory"), "{error}");

    assert!(Command::new("cp").arg("-a").arg(old.data().join("objects")).arg(new.data()).status().unwrap().success());
    new.up(&["--restore", &backups, "--port", &new.port.to_string(), "--scanners", "1", "--no-web"]);
    let output = new.up_output();
    assert!(output.contains("are lost") && output.contains("keyring was missing"), "{output}");
    assert_eq!(new.objects(&["status"])[0]["cluster"]["voters"], 3);
    assert_eq!(new.objects(&["corpus", "list"]).len(), 1);
    let findings = new.objects(&["findings"]);
    let paths: Vec<_> = findings.iter().filter_map(|finding| finding["path"].as_str()).collect();
    assert!(matches!(paths[..], [path] if path.ends_with("a.txt")), "{findings:?}");
}
