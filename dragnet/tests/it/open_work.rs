//! Tests that open findings stay in the inbox, whatever happens to their files, rules and corpora.

use std::fs;

use serde_json::{Value, json};

use crate::cluster::{Cluster, eventually, stderr};

/// Starts a cluster in which the files `a`, `b` and `c` have one finding each. Returns their IDs too.
fn start() -> (Cluster, [String; 3]) {
    let cluster = Cluster::start();
    let dir = cluster.write_dir("files", &[("a", "needle a"), ("b", "needle b"), ("c", "needle c")]);
    cluster.ok(&["corpus", "add", "files", dir.to_str().unwrap(), "--list-every", "200ms"]);
    push(&cluster, "needle");
    let mut rows = cluster.objects(&["findings"]);
    rows.sort_by_key(name);
    (cluster, [0, 1, 2].map(|row| rows[row]["rules"][0]["id"].as_str().unwrap().to_owned()))
}

fn push(cluster: &Cluster, word: &str) {
    let rule = format!(r#"rule {word} {{ strings: $a = "{word}" condition: $a }}"#);
    cluster.ok(&["rules", "push", cluster.write_dir("words", &[("words.yar", &rule)]).to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up"]);
}

fn name(row: &Value) -> String {
    row["path"].as_str().unwrap().rsplit('/').next().unwrap().to_owned()
}

/// Describes each finding in the inbox by its file and its mark.
fn inbox(cluster: &Cluster) -> Vec<String> {
    let describe = |row: &Value| match ["gone", "kept"].into_iter().find(|mark| row["rules"][0][*mark] == true) {
        Some(mark) => format!("{} {mark}", name(row)),
        None => name(row),
    };
    let mut rows: Vec<_> = cluster.objects(&["findings", "--open", "--through-leader"]).iter().map(describe).collect();
    rows.sort();
    rows
}

/// Returns the ID, `gone` and `kept` of each row of the SQL table.
fn sql_rows(cluster: &Cluster) -> Vec<Value> {
    let rows = cluster.objects(&["sql", "select finding_id, gone, kept from findings order by path"]);
    rows.iter().map(|row| json!([row["finding_id"], row["gone"], row["kept"]])).collect()
}

fn collect_garbage(cluster: &Cluster) {
    cluster.ok(&["cluster", "gc", "--older-than", "1ms"]);
}

/// Lets garbage collection delete the objects of closed findings without waiting for an undo.
fn end_grace_period(cluster: &Cluster) {
    cluster.ok(&["triage", "prune", "--superseded"]);
}

/// Runs a triage command, and returns the path of its undo file.
fn change(cluster: &Cluster, args: &[&str]) -> String {
    let notes = stderr(&cluster.run(args));
    let (_, rest) = notes.split_once("`dragnet triage undo ").expect(&notes);
    rest.split_once('`').unwrap().0.to_owned()
}

/// Closes the kept findings `a`, which is in progress, and `b`, which is assigned, and undoes that.
fn check_undo_after_collections(cluster: &Cluster, a: &str, b: &str) {
    let file = &change(cluster, &["triage", "set", "resolved", a, b, "--note", "mistake"]);
    for _ in 0..3 {
        collect_garbage(cluster);
    }
    assert!(inbox(cluster).is_empty());
    assert_eq!(cluster.objects(&["triage", "undo", file]), [json!({"restored": 2, "skipped": [], "changed": []})]);
    eventually("the findings are kept again", || inbox(cluster) == ["a kept", "b kept"]);
    let rows = cluster.objects(&["triage", "list"]);
    let rows: Vec<_> = rows.iter().map(|row| json!([row["id"], row["state"], row["assignee"], row["note"]])).collect();
    assert!(rows.contains(&json!([a, "in_progress", null, ""])), "{rows:?}");
    assert!(rows.contains(&json!([b, "new", "ada", ""])), "{rows:?}");
}

#[test]
fn started_finding_outlives_its_rule_until_it_is_closed() {
    let (cluster, [a, b, c]) = start();
    cluster.ok(&["triage", "set", "in_progress", &a]);
    push(&cluster, "other");
    // Work can also start after the rescan.
    cluster.ok(&["triage", "assign", "ada", &b]);
    for _ in 0..3 {
        collect_garbage(&cluster);
    }
    assert_eq!(inbox(&cluster), ["a kept", "b kept"]);
    assert_eq!(sql_rows(&cluster), [&a, &b].map(|id| json!([id, null, 1])));
    assert!(cluster.objects(&["findings", "--gone"]).is_empty());
    assert_eq!(cluster.objects(&["rules", "show", "words", "needle"])[0]["findings"]["open"], 2);
    assert_eq!(cluster.objects(&["triage", "prune", "--superseded"]), [json!({"removed": 0, "kept": 0, "open": 2})]);

    push(&cluster, "needle");
    assert_eq!(inbox(&cluster), ["a", "b", "c"]);
    assert_eq!(sql_rows(&cluster), [&a, &b, &c].map(|id| json!([id, 0, 0])));

    push(&cluster, "other");
    check_undo_after_collections(&cluster, &a, &b);
    cluster.ok(&["triage", "set", "resolved", &a]);
    assert_eq!(inbox(&cluster), ["b kept"]);
    cluster.ok(&["triage", "set", "false_positive", &b]);
    end_grace_period(&cluster);
    let objects = cluster.data().join("objects/findings/default/words/v1/files");
    eventually("the first version's findings are deleted", || {
        collect_garbage(&cluster);
        fs::read_dir(&objects).into_iter().flatten().next().is_none()
    });
}

#[test]
fn undo_brings_back_a_kept_finding_after_a_restart() {
    let (mut cluster, [a, ..]) = start();
    cluster.ok(&["triage", "set", "in_progress", &a]);
    push(&cluster, "other");
    let file = change(&cluster, &["triage", "set", "resolved", &a]);
    cluster.stop();
    let port = cluster.port.to_string();
    cluster.up(&["--port", &port, "--scanners", "1", "--orchestrators", "1", "--no-web"]);
    for _ in 0..3 {
        collect_garbage(&cluster);
    }
    assert_eq!(cluster.objects(&["triage", "undo", &file]), [json!({"restored": 1, "skipped": [], "changed": []})]);
    eventually("the finding is kept again", || inbox(&cluster) == ["a kept"]);
}

#[test]
fn undo_also_resets_the_earlier_version_that_was_named() {
    let (cluster, [a, ..]) = start();
    cluster.write_dir("files", &[("a", "needle a, and more")]);
    eventually("the finding is continued", || cluster.ok(&["triage", "history", &a]).contains("continued"));
    let file = change(&cluster, &["triage", "set", "resolved", &a]);
    assert_eq!(cluster.objects(&["triage", "list"]).len(), 2);
    assert_eq!(cluster.objects(&["triage", "undo", &file]), [json!({"restored": 1, "skipped": [], "changed": []})]);
    assert!(cluster.objects(&["triage", "list"]).is_empty());
}

#[test]
fn started_finding_outlives_its_file_and_its_corpus() {
    let (cluster, [a, _, c]) = start();
    cluster.ok(&["triage", "set", "false_positive", &c]);
    cluster.ok(&["triage", "note", "see ticket 12", &a, &c]);
    for file in ["a", "b"] {
        fs::remove_file(cluster.dir.path().join("files").join(file)).unwrap();
    }
    eventually("both files are gone", || inbox(&cluster) == ["a gone", "b gone"]);
    assert_eq!(cluster.objects(&["findings"])[0]["rules"][0]["triage"]["state"], "false_positive");
    assert_eq!(cluster.objects(&["suppression", "add", "--rule", "needle", "--dry-run"])[0]["findings"], 3);

    cluster.ok(&["corpus", "remove", "files"]);
    for _ in 0..3 {
        collect_garbage(&cluster);
    }
    assert_eq!(inbox(&cluster), ["a kept"]);
    assert!(cluster.ok(&["findings", "--id", &a]).contains("kept until it is closed"));
}

#[test]
fn removed_corpus_selects_its_kept_findings_whose_files_are_unknown() {
    let (cluster, [a, ..]) = start();
    cluster.ok(&["triage", "set", "in_progress", &a]);
    cluster.ok(&["corpus", "remove", "files"]);
    eventually("the finding is kept", || inbox(&cluster) == ["a kept"]);
    let rows = cluster.objects(&["findings", "--open", "--corpus", "files"]);
    assert_eq!((rows.len(), rows[0]["rules"][0].get("gone")), (1, Some(&Value::Null)));
    let csv = cluster.ok(&["findings", "--open", "--format", "csv"]);
    let [header, row] = [0, 1].map(|line| csv.lines().nth(line).unwrap().split("\",\"").collect::<Vec<_>>());
    assert_eq!(row[header.iter().position(|column| *column == "gone").unwrap()], "");
    for args in [&["findings", "--corpus", "files"][..], &["findings", "--open", "--corpus", "typo"]] {
        assert!(stderr(&cluster.run(args)).contains("there is no corpus"), "{args:?}");
    }
}

#[test]
fn started_finding_is_listed_once_after_a_compaction() {
    let (cluster, [a, _, c]) = start();
    cluster.ok(&["triage", "set", "in_progress", &a, &c]);
    // One expired file in three starts a compaction at once. It renumbers the others, and replaces the pinned object.
    fs::remove_file(cluster.dir.path().join("files/a")).unwrap();
    eventually("the segment is compacted", || {
        collect_garbage(&cluster);
        cluster.objects(&["corpus", "show", "files"])[0]["files"] == 2
    });
    for _ in 0..3 {
        collect_garbage(&cluster);
    }
    assert_eq!(inbox(&cluster), ["a kept", "b", "c"]);
    push(&cluster, "other");
    assert_eq!(inbox(&cluster), ["a kept", "c kept"]);
}

#[test]
fn garbage_collection_spares_a_started_finding_that_the_search_missed() {
    let (cluster, [a, ..]) = start();
    push(&cluster, "other");
    let (objects, away) = (cluster.data().join("objects/findings/default/words/v1"), cluster.dir.path().join("away"));
    fs::rename(&objects, &away).unwrap();
    cluster.ok(&["triage", "set", "in_progress", &a]);
    // This waits for the search to end.
    collect_garbage(&cluster);
    fs::create_dir_all(objects.parent().unwrap()).unwrap();
    fs::rename(&away, &objects).unwrap();
    eventually("the finding is kept", || {
        collect_garbage(&cluster);
        inbox(&cluster) == ["a kept"]
    });
}

#[test]
fn work_between_two_collections_restarts_the_retention_period() {
    let (cluster, [a, ..]) = start();
    push(&cluster, "other");
    let objects = cluster.data().join("objects/findings/default/words/v1/files");
    let is_stored = || fs::read_dir(&objects).into_iter().flatten().next().is_some();
    collect_garbage(&cluster);
    cluster.ok(&["triage", "set", "in_progress", &a]);
    eventually("the finding is kept", || inbox(&cluster) == ["a kept"]);
    cluster.ok(&["triage", "set", "resolved", &a]);
    end_grace_period(&cluster);
    collect_garbage(&cluster);
    assert!(is_stored(), "a backup from before the finding was closed needs the object");
    eventually("the object is deleted", || {
        collect_garbage(&cluster);
        !is_stored()
    });
}

#[test]
fn lost_object_is_replaced_by_its_repair() {
    let (cluster, [a, ..]) = start();
    cluster.ok(&["triage", "set", "in_progress", &a]);
    fs::remove_dir_all(cluster.data().join("objects/findings/default/words/v1")).unwrap();
    eventually("the findings are repaired", || cluster.try_objects(&["findings"]).is_some_and(|rows| rows.len() == 3));
    push(&cluster, "other");
    eventually("the repaired finding is kept", || {
        cluster.try_objects(&["findings", "--open"]).is_some_and(|rows| rows.len() == 1)
    });
}
