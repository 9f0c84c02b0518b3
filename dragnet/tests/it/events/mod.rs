//! Tests discovery by events, with real clusters.

mod buckets;
mod local;
mod verdicts;

use serde_json::Value;

use crate::cluster::{Cluster, eventually};

/// Pushes a rule that matches `needle`.
fn push_rule(cluster: &Cluster) {
    let rules = cluster.write_dir("rules", &[("words.yar", r#"rule needle { strings: $a = "needle" condition: $a }"#)]);
    cluster.ok(&["rules", "push", rules.join("words.yar").to_str().unwrap()]);
}

/// Adds a corpus that is listed only once, unless an event requests a listing.
fn add_corpus(cluster: &Cluster, name: &str, url: &str, events: &str) {
    cluster.ok(&["corpus", "add", name, url, "--events", events, "--list-every", "24h"]);
}

fn create_token(cluster: &Cluster, role: &str) -> String {
    cluster.ok(&["token", "create", "events", "--role", role]).trim().to_owned()
}

fn corpus(cluster: &Cluster, name: &str) -> Value {
    cluster.objects(&["corpus", "list"]).into_iter().find(|corpus| corpus["name"] == name).unwrap()
}

/// Returns the numbers of stored files, gone files, files from events and files that events missed.
fn counts(cluster: &Cluster, name: &str) -> [u64; 4] {
    let corpus = corpus(cluster, name);
    ["files", "gone_files", "files_from_events", "files_missed_by_events"]
        .map(|field| corpus[field].as_u64().unwrap_or_else(|| panic!("{corpus}")))
}

#[track_caller]
fn wait_for_counts(cluster: &Cluster, name: &str, expected: [u64; 4]) {
    eventually(&format!("the counts are {expected:?}"), || {
        (counts(cluster, name) == expected).then_some(()).ok_or_else(|| corpus(cluster, name))
    });
}

#[track_caller]
fn wait_for_finding(cluster: &Cluster, name: &str, path: &str) {
    let is_found = || cluster.ok(&["findings", "--corpus", name, "--json"]).contains(path);
    eventually(&format!("{path} has a finding"), || is_found().then_some(()).ok_or_else(|| corpus(cluster, name)));
}

/// Waits for the end of the first listing, after which only events can find files.
#[track_caller]
fn wait_until_listed(cluster: &Cluster, name: &str) {
    eventually("the corpus is listed", || {
        let corpus = corpus(cluster, name);
        if corpus["last_listed_at_ms"].is_null() { Err(corpus) } else { Ok(()) }
    });
}
