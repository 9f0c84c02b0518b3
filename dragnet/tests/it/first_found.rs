//! Tests a finding's first-found time across new versions and rescans.

use std::{collections::BTreeMap, fs};

use crate::cluster::{Cluster, stderr};

fn catch_up(cluster: &Cluster) {
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
}

/// Returns the time and the `found_in` of each rule's only finding.
fn times(cluster: &Cluster, flags: &[&str]) -> BTreeMap<String, (u64, u64)> {
    let lines = cluster.objects(&[&["findings"], flags].concat());
    let rules = lines.iter().flat_map(|line| line["rules"].as_array().unwrap());
    let number = |rule: &serde_json::Value, key: &str| rule[key].as_u64().unwrap();
    let entry = |rule: &serde_json::Value| {
        (rule["identifier"].as_str().unwrap().to_owned(), (number(rule, "first_found_ms"), number(rule, "found_in")))
    };
    rules.map(entry).collect()
}

#[test]
fn a_finding_keeps_its_time_through_new_versions_and_rescans() {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("one.txt", "a needle")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    let path = cluster.dir.path().join("words.yar");
    let push = |rules: &[(&str, &str)]| {
        let rule = |(name, text): &(&str, &str)| format!("rule {name} {{ strings: $a = \"{text}\" condition: $a }}\n");
        fs::write(&path, rules.iter().map(rule).collect::<String>()).unwrap();
        cluster.ok(&["rules", "push", path.to_str().unwrap()]);
        catch_up(&cluster);
    };
    push(&[("kept", "needle"), ("edited", "needle")]);
    let (first, _) = times(&cluster, &[])["kept"];

    push(&[("kept", "needle"), ("edited", "a needle"), ("added", "needle")]);
    let second = times(&cluster, &[]);
    let (added, _) = second["added"];
    assert!(added > first, "{second:?}");
    assert_eq!((second["kept"], second["edited"]), ((first, 1), (first, 2)));

    cluster.ok(&["hunt", "rescan", "words"]);
    catch_up(&cluster);
    let rescanned = times(&cluster, &[]);
    assert_eq!([rescanned["kept"], rescanned["edited"], rescanned["added"]], [(first, 2), (first, 2), (added, 2)]);

    let since = |time: &str| times(&cluster, &["--since", time]).into_keys().collect::<Vec<_>>();
    assert_eq!(since(&added.to_string()), ["added"]);
    assert_eq!(since("1d"), ["added", "edited", "kept"]);
    assert!(cluster.ok(&["findings", "--since", "2999-01-01"]).contains("no new findings since 2999-01-01"));
    assert!(stderr(&cluster.run(&["findings", "--since", "yesterday"])).contains("expected an age"));
    let query = format!("select rule from findings where first_found_ms > {first}");
    assert_eq!(cluster.objects(&["sql", &query]), [serde_json::json!({ "rule": "added" })]);
}
