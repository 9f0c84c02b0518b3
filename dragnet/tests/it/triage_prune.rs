//! Tests `dragnet triage prune`.

use std::fs;

use serde_json::{Value, json};

use crate::cluster::{Cluster, eventually, stderr};

/// Starts a cluster whose corpora `kept` and `removed` had one triaged finding each, and removes the second corpus.
/// Returns the IDs of the two findings.
fn start() -> (Cluster, [String; 2]) {
    let cluster = Cluster::start();
    for name in ["kept", "removed"] {
        let dir = cluster.write_dir(name, &[("match", "needle"), ("other", "hay")]);
        cluster.ok(&["corpus", "add", name, dir.to_str().unwrap(), "--list-every", "1s"]);
    }
    let rules = [("words.yar", r#"rule needle { strings: $a = "needle" condition: $a }"#)];
    cluster.ok(&["rules", "push", cluster.write_dir("words", &rules).to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up"]);
    let ids = ["kept", "removed"].map(|name| id(&cluster.objects(&["findings", "--corpus", name])[0]["rules"][0]));
    cluster.ok(&["triage", "set", "resolved", &ids[0], &ids[1], "--note", "checked"]);
    cluster.ok(&["corpus", "remove", "removed"]);
    (cluster, ids)
}

fn id(row: &Value) -> String {
    row["id"].as_str().unwrap().to_owned()
}

fn listed(cluster: &Cluster, args: &[&str]) -> Vec<String> {
    cluster.objects(args).iter().map(id).collect()
}

#[test]
fn prune_removes_obsolete_triage_but_not_that_of_deleted_files() {
    let (cluster, [kept, removed]) = start();
    fs::remove_file(cluster.dir.path().join("kept/match")).unwrap();
    eventually("the file is gone", || cluster.objects(&["findings"]).is_empty());

    assert_eq!(listed(&cluster, &["triage", "prune", "--dry-run"]), [removed]);
    assert_eq!(listed(&cluster, &["triage", "list"]).len(), 2);
    assert_eq!(cluster.ok(&["triage", "prune"]), "removed the triage of 1 finding\n");
    assert_eq!(listed(&cluster, &["triage", "list"]), [kept]);
    assert_eq!(cluster.ok(&["triage", "prune", "--dry-run"]), "would remove the triage of 0 findings\n");
    assert_eq!(cluster.objects(&["triage", "prune"]), [json!({"removed": 0, "kept": 0, "open": 0})]);
}

#[test]
fn prune_keeps_the_triage_that_a_reverted_rule_needs() {
    let (cluster, [kept, _]) = start();
    let push = |word: &str| {
        let rule = format!(r#"rule needle {{ strings: $a = "{word}" condition: $a }}"#);
        let dir = cluster.write_dir("words", &[("words.yar", rule.as_str())]);
        cluster.ok(&["rules", "push", dir.to_str().unwrap()]);
        cluster.ok(&["hunt", "watch", "--until-caught-up"]);
    };
    push("absent");
    assert_eq!(cluster.objects(&["triage", "prune"]), [json!({"removed": 1, "kept": 1, "open": 0})]);
    assert_eq!(listed(&cluster, &["triage", "prune", "--superseded", "--dry-run"]), [kept.as_str()]);

    push("needle");
    assert_eq!(id(&cluster.objects(&["findings"])[0]["rules"][0]), kept);
    assert_eq!(listed(&cluster, &["triage", "list", "--state", "resolved"]), [kept]);
}

#[test]
fn prune_removes_nothing_if_findings_may_be_missing() {
    let (cluster, _) = start();
    let assert_refused = || {
        let output = cluster.run(&["triage", "prune"]);
        assert!(!output.status.success() && stderr(&output).contains("removed no triage"), "{output:?}");
        assert_eq!(listed(&cluster, &["triage", "list"]).len(), 2);
    };
    let (dir, away) = (cluster.dir.path().join("kept"), cluster.dir.path().join("away"));
    let dry_run = || cluster.run(&["triage", "prune", "--dry-run"]);
    fs::rename(&dir, &away).unwrap();
    eventually("the listing fails", || stderr(&dry_run()).contains("listing corpus kept failed"));
    assert_refused();
    fs::rename(&away, &dir).unwrap();
    eventually("the hunt has caught up", || dry_run().status.success());

    // A paused hunt does not repair its findings.
    cluster.ok(&["rules", "pause", "words"]);
    fs::remove_dir_all(cluster.data().join("objects/findings/default/words/v1/kept")).unwrap();
    assert_refused();
}
