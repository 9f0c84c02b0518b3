//! Tests hunts that use a dataset served by `dragnet up`, including when its servers are killed.

use std::{fmt::Write as _, fs};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use testkit::{Process, free_ports, http};
use types::Digest;

use crate::cluster::{ALL_PORTS, Cluster, dragnet, eventually, processes_using, stderr, stdout};

const RULES: &str = r#"
rule unpackaged { condition: not known_good }
rule packaged { condition: known_good and package == "coreutils" and package_version == "9.1-1" }
rule needle { strings: $a = "needle" condition: $a }
"#;

/// Builds and announces a dataset keyed by the hashes of `contents`. Returns its URL.
pub(crate) fn build_named(
    cluster_dir: &std::path::Path,
    name: &str,
    contents: &[(&str, Value)],
    shards: u16,
) -> String {
    let dir = cluster_dir.join("sets").join(name);
    fs::create_dir_all(&dir).unwrap();
    let mut rows = String::new();
    for (content, fields) in contents {
        let mut row = fields.clone();
        row["sha256"] = Digest::of(content.as_bytes()).to_string().into();
        writeln!(rows, "{row}").unwrap();
    }
    let source = cluster_dir.join("rows.jsonl");
    fs::write(&source, rows).unwrap();
    let url = format!("file://{}", dir.display());
    let output = dragnet(&[
        "dataset",
        "build",
        "--from",
        source.to_str().unwrap(),
        "--key",
        "sha256",
        "--value-json",
        "--shards",
        &shards.to_string(),
        "--to",
        &url,
    ]);
    let output = { output }.output().unwrap();
    assert!(output.status.success(), "{}{}", stdout(&output), stderr(&output));
    url
}

fn known_good_row() -> Value {
    serde_json::json!({"package": "coreutils", "version": "9.1-1", "known_good": true})
}

/// Starts a cluster that serves the dataset `packages`, keyed by the hashes of `contents`.
pub(crate) fn up(dir: &tempfile::TempDir, contents: &[(&str, Value)], servers: u16) -> Cluster {
    let url = build_named(dir.path(), "packages", contents, servers);
    let cluster =
        Cluster::start_with(&["--orchestrators", "1", "--dataset", &url, "--kv-servers", &servers.to_string()]);
    let ready: Value = cluster.up_output().lines().find_map(|line| serde_json::from_str(line).ok()).unwrap();
    assert_eq!(ready["datasets"], serde_json::json!(["packages"]));
    for admin in ready["kv_admin"].as_array().unwrap() {
        eventually("the dataset is served", || {
            http::get(admin.as_str().unwrap(), "/datasets")
                .and_then(|(_, body)| serde_json::from_str::<Value>(&body).ok())
                .is_some_and(|reported| reported["datasets"][0]["serving"].is_string())
        });
    }
    assert_eq!(ready["kv"].as_array().unwrap().len(), usize::from(servers));
    for address in ready["kv"].as_array().unwrap() {
        let shown =
            dragnet(&["dataset", "show", &url, "--server", address.as_str().unwrap(), "--json"]).output().unwrap();
        let shown: Value = serde_json::from_slice(&shown.stdout).unwrap();
        assert!(shown["server"].get("datasets").is_some(), "{shown}");
    }
    cluster
}

/// Returns the findings as sorted tuples of file name, rule and dataset values.
pub(crate) fn findings(cluster: &Cluster) -> Vec<(String, String, Value)> {
    let mut found = Vec::new();
    for line in cluster.objects(&["findings"]) {
        let name = line["path"].as_str().unwrap().rsplit('/').next().unwrap().to_owned();
        for rule in line["rules"].as_array().unwrap() {
            found.push((name.clone(), rule["identifier"].as_str().unwrap().to_owned(), rule["enrichment"][0].clone()));
        }
    }
    found.sort_by(|a, b| (&a.0, &a.1).cmp(&(&b.0, &b.1)));
    found
}

#[test]
fn findings_and_rules_see_dataset_values() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = up(&dir, &[("as installed, a needle", known_good_row()), ("unrelated", known_good_row())], 2);
    let files = cluster.write_dir("files", &[("known", "as installed, a needle"), ("unknown", "an unpackaged needle")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--list-every", "500ms", "--dataset", "packages"]);
    let rules = cluster.write_dir("asking", &[("asking.yar", RULES)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);

    let found = findings(&cluster);
    let names: Vec<_> = found.iter().map(|(file, rule, _)| (file.as_str(), rule.as_str())).collect();
    assert_eq!(names, [("known", "needle"), ("known", "packaged"), ("unknown", "needle"), ("unknown", "unpackaged")]);
    let (known, unknown) = (&found[0].2, &found[2].2);
    assert_eq!((&known["state"], &known["value"]), (&"found".into(), &known_good_row()));
    assert!(known["version"].as_str().unwrap().starts_with("000001-"), "{known}");
    assert_eq!((&unknown["state"], &unknown["value"]), (&"missing".into(), &Value::Null));
    assert_eq!(unknown["version"], known["version"], "a miss should record the dataset version");
    let text = cluster.ok(&["findings"]);
    assert!(text.contains("/known  packages: coreutils 9.1-1"), "{text}");
    assert!(text.contains("/unknown  packages: -"), "{text}");
}

#[test]
fn first_scans_wait_until_the_dataset_is_served() {
    let mut cluster = Cluster::unstarted(free_ports(ALL_PORTS));
    let [listen, admin] = [1, 2].map(|offset| format!("127.0.0.1:{}", cluster.port + ALL_PORTS - offset));
    let (port, source) = (cluster.port.to_string(), format!("packages=redis://{listen}"));
    cluster.up(&["--port", &port, "--orchestrators", "1", "--scanners", "1", "--no-web", "--kv", &source]);
    let files = cluster.write_dir("files", &[("known", "as installed")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--dataset", "packages"]);
    cluster.ok(&["rules", "push", cluster.write_dir("asking", &[("asking.yar", RULES)]).to_str().unwrap()]);
    eventually("the status names the dataset", || cluster.ok(&["status"]).contains("waiting for dataset packages"));
    let hunt = cluster.objects(&["hunt", "list"]).remove(0);
    assert_eq!((&hunt["awaited_datasets"], &hunt["pending_files"]), (&serde_json::json!(["packages"]), &1.into()));

    let url = build_named(cluster.dir.path(), "packages", &[("as installed", known_good_row())], 1);
    let mut command = dragnet(&["kv-server", "--dataset", &url, "--data-dir", "kv", "--disk-reserve", "1"]);
    command.args(["--listen", &listen, "--admin-listen", &admin]).current_dir(cluster.dir.path());
    let _server = Process::spawn(&mut command);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    let found = findings(&cluster);
    let [(_, rule, enrichment)] = found.as_slice() else { panic!("{found:?}") };
    assert_eq!((rule.as_str(), &enrichment["state"]), ("packaged", &"found".into()));
}

#[test]
fn false_findings_end_as_soon_as_a_worker_has_the_dataset() {
    let mut cluster = Cluster::unstarted(free_ports(ALL_PORTS));
    let [listen, admin] = [1, 2].map(|offset| format!("127.0.0.1:{}", cluster.port + ALL_PORTS - offset));
    let port = cluster.port.to_string();
    cluster.up(&["--port", &port, "--orchestrators", "1", "--scanners", "1", "--no-web"]);
    let files = cluster.write_dir("files", &[("known", "as installed"), ("unknown", "unpackaged")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--dataset", "packages"]);
    let plain = r#"rule plain { strings: $a = "absent" condition: $a }"#;
    for (name, text) in [("asking", RULES), ("plain", plain)] {
        cluster.ok(&["rules", "push", cluster.write_dir(name, &[("r.yar", text)]).to_str().unwrap(), "--name", name]);
    }
    let matches = || Vec::from_iter(findings(&cluster).into_iter().map(|(file, rule, _)| format!("{file} {rule}")));
    let plain_receipt = || cluster.objects(&["receipt", "plain"]).remove(0);
    eventually("both rulesets have run", || matches().len() == 2 && plain_receipt()["clean"] == 2);
    assert_eq!(matches(), ["known unpackaged", "unknown unpackaged"]);
    let problem = "corpus files is scanned without dataset packages";
    eventually("the status names the dataset", || cluster.ok(&["status"]).contains(problem));
    let scanned_bytes = plain_receipt()["scanned_bytes"].as_u64().unwrap();

    let url = build_named(cluster.dir.path(), "packages", &[("as installed", known_good_row())], 1);
    let mut command = dragnet(&["kv-server", "--dataset", &url, "--data-dir", "kv", "--disk-reserve", "1"]);
    command.args(["--listen", &listen, "--admin-listen", &admin]).current_dir(cluster.dir.path());
    let _server = Process::spawn(&mut command);
    let (leader, source) = (format!("127.0.0.1:{port}"), format!("packages=redis://{listen}"));
    let mut command = dragnet(&["scan-worker", "--orchestrators", &leader, "--scanners", "1", "--kv", &source]);
    let _worker = Process::spawn(command.args(["--name", "with-dataset"]).current_dir(cluster.dir.path()));
    eventually("the false finding ends", || matches() == ["known packaged", "unknown unpackaged"]);
    assert_eq!(plain_receipt()["scanned_bytes"], scanned_bytes, "rules without dataset variables ran again");
    assert!(!cluster.ok(&["status"]).contains(problem));
}

#[test]
fn losing_kv_servers_mid_sweep_loses_enrichment_but_no_results() {
    const FILES: usize = 600;
    let dir = tempfile::tempdir().unwrap();
    let text = |number: usize| format!("needle {number} {}", "hay ".repeat(2_000));
    let texts: Vec<_> = (0..FILES).map(text).collect();
    let contents: Vec<_> = texts.iter().map(|text| (text.as_str(), known_good_row())).collect();
    let cluster = up(&dir, &contents, 1);
    let files = cluster.write_dir("files", &[]);
    // Rename each file into place, because a listing that saw it half written would count it twice.
    let staged = dir.path().join("staged");
    let write = |range: std::ops::Range<usize>| {
        for number in range {
            fs::write(&staged, &texts[number]).unwrap();
            fs::rename(&staged, files.join(format!("{number:04}"))).unwrap();
        }
    };
    write(0..FILES / 2);
    let rules = cluster.write_dir("asking", &[("asking.yar", RULES)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--list-every", "300ms", "--dataset", "packages"]);
    eventually("something is found", || !cluster.objects(&["findings"]).is_empty());
    // Also kill any replacement that `up` starts.
    let servers = || processes_using(&cluster.data().join("kv-server-1"));
    assert!(!servers().is_empty());
    fs::remove_dir_all(cluster.data().join("kv-server-1")).unwrap();
    fs::remove_dir_all(dir.path().join("sets")).unwrap();
    for pid in servers() {
        kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), Signal::KILL).unwrap();
    }
    write(FILES / 2..FILES);
    eventually("all files are scanned", || {
        cluster.objects(&["receipt"]).iter().all(|receipt| receipt["matched"] == FILES && receipt["pending_files"] == 0)
    });

    let receipt = &cluster.objects(&["receipt"])[0];
    assert_eq!((&receipt["stored_files"], &receipt["clean"]), (&FILES.into(), &0.into()), "{receipt}");
    let found = findings(&cluster);
    assert_eq!(found.iter().filter(|(_, rule, _)| rule == "needle").count(), FILES);
    let with = |rule: &str, state: &str| {
        found.iter().filter(|(_, name, enrichment)| name == rule && enrichment["state"] == state).count()
    };
    // Every successful lookup reported a known-good file. After a failed lookup, rules saw an unknown file.
    assert_eq!(with("packaged", "found") + with("unpackaged", "unavailable"), FILES);
    assert!(with("packaged", "found") > 0 && with("unpackaged", "unavailable") > 0);
    let text = cluster.ok(&["findings"]);
    assert!(text.contains("packages: unavailable") && text.contains("dataset packages was unavailable"), "{text}");
}

#[test]
fn datasets_of_a_corpus_are_shown_and_can_be_changed() {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("a", "x")]);
    let add = |flags: &[&str]| {
        let args = [&["corpus", "add", "files", files.to_str().unwrap()], flags].concat();
        cluster.ok(&args)
    };
    assert!(add(&["--dataset", "packages", "--dataset", "senders"]).contains("looked up in packages, senders"));
    let shown = || cluster.objects(&["corpus", "show", "files"])[0]["datasets"].clone();
    assert_eq!(shown(), serde_json::json!(["packages", "senders"]));
    assert!(cluster.ok(&["corpus", "list"]).contains("packages, senders"));
    assert!(cluster.ok(&["corpus", "show", "files"]).contains("datasets     packages, senders"));
    add(&["--dataset", "senders"]);
    assert_eq!(shown(), serde_json::json!(["senders"]));
    add(&[]);
    assert_eq!(shown(), serde_json::json!([]));
    let twice = cluster.run(&["corpus", "add", "files", files.to_str().unwrap(), "--dataset", "a", "--dataset", "a"]);
    assert!(!twice.status.success() && stderr(&twice).contains("each once"), "{}", stderr(&twice));
}

#[test]
fn corpus_add_warns_about_unusable_datasets() {
    let dir = tempfile::tempdir().unwrap();
    let odd = serde_json::json!({"package": "coreutils", "known_good": "perhaps"});
    let cluster = up(&dir, &[("x", odd)], 1);
    let files = cluster.write_dir("files", &[("a", "x")]);
    let add = ["corpus", "add", "files", files.to_str().unwrap(), "--dataset", "packages", "--dataset", "typing-error"];
    // The dataset has only just been served, and the worker retries every 2 s.
    eventually("a warning about the value", || stderr(&cluster.run(&add)).contains(r#"known_good is "perhaps" for"#));
    let reported = stderr(&cluster.run(&add));
    assert!(
        reported.contains("warning: dataset typing-error: no worker has an address for this dataset"),
        "{reported}"
    );
    let shown = cluster.objects(&["corpus", "show", "files"]);
    assert_eq!(shown[0]["dataset_notes"][0]["dataset"], "packages", "{shown:?}");
    assert!(cluster.ok(&["corpus", "show", "files"]).contains("note         packages: known_good is"));
}

#[test]
fn up_rejects_a_missing_dataset_before_starting() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}/nothing", dir.path().display());
    let data = dir.path().join("data");
    let output = dragnet(&["up", "--dir", data.to_str().unwrap(), "--dataset", &url]);
    let output = { output }.output().unwrap();
    assert!(!output.status.success());
    assert!(stderr(&output).contains("nothing"), "{}", stderr(&output));
    let output = dragnet(&["up", "--dir", data.to_str().unwrap(), "--kv", "packages=nowhere"]);
    let output = { output }.output().unwrap();
    assert!(stderr(&output).contains("NAME=redis://HOST:PORT"), "{}", stderr(&output));
}
