//! Tests that findings and verdicts survive the updates that break their rule.

use serde_json::json;

use super::server::{Server, TOKEN};
use crate::cluster::{Cluster, eventually, stderr, stdout};

const HELPER: &str = "private rule small { condition: filesize < 100 }\n";
const MARKER: &str = "rule marker { strings: $a = \"moth\" condition: $a and small }\n";

#[test]
fn broken_rule_blocks_its_file_until_it_is_removed() {
    let (mut cluster, server) = (Cluster::start(), Server::start());
    let secrets = cluster.write_dir("secrets", &[("token", TOKEN), ("ca.pem", &server.ca_pem)]);
    let publish = |helper: &str, marker: &str, other: &str| {
        server.publish("all.yar", format!("{helper}{marker}rule {other} {{ condition: false }}").as_bytes())
    };
    publish(HELPER, MARKER, "first");
    let mut add = cluster.command(&["feeds", "add", "gate", "--url", &server.url("files/all.yar"), "--skip-invalid"]);
    let added = add.args(["--ca-file", "ca.pem", "--token-file", "token"]).current_dir(secrets).output().unwrap();
    assert!(added.status.success(), "{added:?}");
    let files = cluster.write_dir("files", &[("upload", "moth")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap(), "--gating-ruleset", "gate"]);
    let open_findings = |cluster: &Cluster, verdict: &str| {
        cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
        let verdict = format!(r#""verdict":"{verdict}""#);
        eventually(&verdict, || stdout(&cluster.run(&["verdict", "files", "upload", "--json"])).contains(&verdict));
        Vec::from_iter(cluster.objects(&["findings", "--open"]).iter().map(|file| file["rules"][0]["id"].clone()))
    };
    let before = open_findings(&cluster, "matched");
    assert_eq!(before.len(), 1);

    let (broken, notice) =
        (MARKER.replace("small", "newer.flag"), "1 broken rule runs in its last valid form: all:marker");
    for other in ["second", "third"] {
        cluster.stop();
        cluster.up(&[]);
        publish(HELPER, &broken, other);
        eventually("the update is applied", || stderr(&cluster.run(&["feeds", "poll", "gate"])).contains(notice));
        cluster.ok(&["rules", "show", "gate", other]);
        assert_eq!(open_findings(&cluster, "matched"), before);
        assert!(cluster.ok(&["feeds", "show", "gate"]).contains(notice));
        eventually("status names the rule", || cluster.ok(&["status"]).contains(notice));
    }

    publish(&HELPER.replace("100", "1"), &broken, "third");
    let held = stderr(&cluster.run(&["feeds", "poll", "gate"]));
    assert!(held.contains("is held: rules no longer compile") && held.contains("all:marker"), "{held}");
    assert_eq!(open_findings(&cluster, "matched"), before);

    publish(HELPER, "", "third");
    cluster.ok(&["feeds", "poll", "gate"]);
    assert!(open_findings(&cluster, "clean").is_empty());
    assert!(!cluster.ok(&["status"]).contains("last valid form"));
}

#[test]
fn push_names_the_running_rules_that_it_skips() {
    let cluster = Cluster::start();
    let push = |marker: &str| {
        let path = cluster.dir.path().join("team.yar");
        std::fs::write(&path, format!("{HELPER}{marker}rule never {{ condition: unknown }}")).unwrap();
        let output = cluster.run(&["rules", "push", path.to_str().unwrap(), "--skip-invalid", "--json"]);
        (serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap()["stopped_rules"].take(), stderr(&output))
    };
    assert_eq!(push(MARKER).0, json!([]));
    let (stopped, warnings) = push(&MARKER.replace("small", "unknown"));
    assert_eq!(stopped, json!(["marker"]));
    assert!(warnings.contains("skipping 1 rule that ran until now: marker"), "{warnings}");
}
