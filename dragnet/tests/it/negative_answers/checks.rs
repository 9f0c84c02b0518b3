//! Compares a cluster's answers with the model.

use std::collections::BTreeSet;

use serde_json::Value;

use super::model::{Match, Model};
use crate::{cluster::Cluster, runner::json_lines};

/// A hash that no file has.
const ABSENT: &str = "00112233445566778899aabbccddeeff";

/// A finding as the CLI lists it.
pub(super) struct Listed {
    pub(super) id: String,
    pub(super) item: String,
    pub(super) file: String,
    pub(super) rule: String,
    pub(super) is_current: bool,
}

pub(super) fn findings(cluster: &Cluster, flags: &[&str]) -> Vec<Listed> {
    let mut listed = Vec::new();
    for line in cluster.objects(&[&["findings"], flags].concat()) {
        let path = text(&line["path"]);
        let file = path.split("!/").next().unwrap().rsplit('/').next().unwrap();
        let rules = line["rules"].as_array().unwrap().iter();
        listed.extend(rules.map(|it| Listed {
            id: text(&it["id"]),
            item: text(&it["item_id"]),
            file: file.into(),
            rule: text(&it["identifier"]),
            is_current: it["gone"] == false,
        }));
    }
    listed
}

/// Checks that a file is reported as not seen only if a counted gap hides it, and that the exit code agrees. If the
/// cluster `is_settled`, no answer may be unknown.
pub(super) fn look_ups(cluster: &Cluster, model: &Model, is_settled: bool) {
    let hashes = model.files.values().map(|file| file.hash.as_str());
    let output = cluster.run(&["lookup", "--json", ABSENT].into_iter().chain(hashes).collect::<Vec<_>>());
    let lines = json_lines(&output);
    let (summary, results) = lines.split_last().unwrap_or_else(|| panic!("{output:?}"));
    let verdicts: Vec<_> = results.iter().map(|line| line["result"]["seen"].as_bool()).collect();
    assert_eq!(verdicts.len(), 1 + model.files.len(), "{output:?}");
    assert_eq!(output.status.code(), Some(if verdicts.contains(&None) { 4 } else { 0 }), "{output:?}");
    assert!(verdicts[0] != Some(true) && !(is_settled && verdicts.contains(&None)), "{output:?}");

    let gaps = summary["summary"]["gaps"].as_array().unwrap();
    let count = |kind: &str| -> u64 {
        gaps.iter().filter(|gap| gap["kind"] == kind).map(|gap| gap["count"].as_u64().unwrap()).sum()
    };
    for ((name, file), _) in model.files.iter().zip(&verdicts[1..]).filter(|(_, seen)| **seen == Some(false)) {
        let gap = file.kind.gap().unwrap_or_else(|| panic!("{name} exists, but is not seen: {output:?}"));
        let hidden = model.files.values().filter(|other| other.kind == file.kind).count();
        assert!(count(gap) >= hidden as u64, "{name} is not counted: {summary}");
    }
}

/// Checks that the enabled rules found exactly their matches, and that every unscanned file is reported.
pub(super) fn scans(cluster: &Cluster, model: &Model) {
    let enabled = findings(cluster, &[]).into_iter().filter(|it| !model.disabled.contains(it.rule.as_str()));
    assert_eq!(enabled.map(|it| (it.file, it.rule)).collect::<BTreeSet<Match>>(), model.matches());

    let exceptions = cluster.objects(&["receipt", "--exceptions"]);
    let reported = exceptions.iter().filter(|row| row["reason"] != "gone").map(|row| text(&row["file"]));
    let missing: Vec<_> = model.unscanned().difference(&reported.collect()).cloned().collect();
    assert!(missing.is_empty(), "{missing:?} are not among {exceptions:?}");

    let receipt = cluster.objects(&["receipt"]).remove(0);
    let terms = ["too_large", "unreadable", "partly_scanned"].map(|term| receipt[term].as_u64().unwrap());
    assert!(terms.iter().sum::<u64>() >= model.unscanned().len() as u64, "{receipt}");
}

/// Checks that the inbox lists all open work exactly once, unless the policy names its rule.
pub(super) fn inbox(cluster: &Cluster, model: &Model, is_settled: bool) {
    let inbox = findings(cluster, &["--open"]);
    for (item, work) in &model.open_work {
        let mut times = inbox.iter().filter(|it| it.item == *item).count();
        if times == 0 && !is_settled {
            // A version that is committed while the command runs is listed without its item.
            times = usize::from(inbox.iter().any(|it| it.is_current && it.file == work.file && it.rule == work.rule));
        }
        assert_eq!(times, usize::from(!model.is_hidden(&work.rule)), "item {item}: {work:?}");
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}
