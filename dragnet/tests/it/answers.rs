//! Tests the one answer for a hash or a path, in `file show`, `lookup` and the HTTP API.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    process::Command,
};

use rustix::thread::{CapabilitySet, remove_capability_from_bounding_set};
use serde_json::{Value, json};
use testkit::eventually;
use types::Digest;

use crate::{
    cluster::{stderr, stdout},
    runner::json_lines,
    web::{Client, Web},
};

const T: &str = "/tenants/default";
const RULE: &str = r#"rule needle { meta: severity = "critical" strings: $a = "needle" condition: $a }"#;
const SCRIPT: &str = "
    printf hay > clean; printf needle > match; printf secret > denied; printf deleted > deleted
    head -c 5000 /dev/zero > large; printf needle > skipped.tmp; mkdir closed; printf needle > closed/inner
    printf locked > a; zip -qmP secret locked.zip a
    printf straw > plain; printf 'needle needle needle needle' > bad; zip -qm open.zip plain bad
    chmod 000 denied closed";

/// Each stored file, with its result and its hunt's outcome.
const STORED: [(&str, &str, &str); 7] = [
    ("clean", "clean", "clean"),
    ("match", "matched", "matched"),
    ("denied", "incomplete", "unreadable"),
    ("deleted", "clean", "clean"),
    ("large", "incomplete", "too_large"),
    ("locked.zip", "incomplete", "unreadable"),
    ("open.zip", "matched", "matched"),
];

struct Site {
    web: Web,
    http: Client,
    root: PathBuf,
}

impl Site {
    fn start() -> Self {
        // Root reads everything. This limits only the processes that this thread starts.
        if rustix::process::geteuid().is_root() {
            remove_capability_from_bounding_set(CapabilitySet::DAC_OVERRIDE).unwrap();
            remove_capability_from_bounding_set(CapabilitySet::DAC_READ_SEARCH).unwrap();
        }
        let web = Web::start();
        let root = web.cluster.write_dir("in", &[]).canonicalize().unwrap();
        assert!(Command::new("sh").args(["-ec", SCRIPT]).current_dir(&root).status().unwrap().success());
        let site = Self { http: web.login("analyst", Some("default")), web, root };
        site.push("team", RULE);
        let flags = ["--list-every=200ms", "--max-file-size=4KiB", "--exclude=*.tmp"];
        site.web.cluster.ok(&[&["corpus", "add", "in", site.root.to_str().unwrap()], &flags[..]].concat());
        site.wait_for("open.zip", "matched");
        site
    }

    fn push(&self, ruleset: &str, rules: &str) {
        let dir = self.web.cluster.write_dir(ruleset, &[("a.yar", rules)]);
        self.web.cluster.ok(&["rules", "push", dir.to_str().unwrap()]);
    }

    fn path(&self, name: &str) -> String {
        self.root.join(name).to_str().unwrap().to_owned()
    }

    /// Returns the exit code and the answer of `file show`.
    fn show(&self, file: &str) -> (i32, Value) {
        let output = self.web.cluster.run(&["file", "show", file, "--json"]);
        let answer = json_lines(&output).pop().map_or(Value::Null, |mut shown| shown["answer"].take());
        (output.status.code().unwrap(), answer)
    }

    fn wait_for(&self, name: &str, result: &str) -> Value {
        eventually("the file has its result", || {
            let (_, answer) = self.show(&self.path(name));
            if answer["result"] == result { Ok(answer) } else { Err(answer) }
        })
    }

    fn look_up_path(&self, name: &str) -> Value {
        self.http.post(&format!("{T}/lookup/paths"), &json!({"path": self.path(name)})).ok()
    }

    /// Checks that the receipt counts each stored file under its outcome.
    fn assert_outcomes_equal_the_receipt(&self, ruleset: &str) {
        eventually("the outcomes equal the receipt", || {
            let mut counts: BTreeMap<String, u64> = BTreeMap::new();
            for place in self.look_up_path("")["places"].as_array().unwrap() {
                let hunts = place["answer"]["hunts"].as_array().unwrap();
                for hunt in hunts.iter().filter(|hunt| hunt["ruleset"] == ruleset) {
                    *counts.entry(hunt["outcome"].as_str().unwrap().to_owned()).or_default() += 1;
                }
            }
            let receipt = json_lines(&self.web.cluster.run(&["receipt", ruleset, "--json"])).remove(0);
            let is_equal = counts.iter().all(|(term, count)| receipt[term] == *count);
            if is_equal && counts.values().sum::<u64>() == STORED.len() as u64 {
                Ok(())
            } else {
                Err(format!("{counts:?} differ from {receipt}"))
            }
        });
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // An ordinary user could not remove the directory otherwise.
        fs::set_permissions(self.root.join("closed"), Permissions::from_mode(0o700)).unwrap();
    }
}

fn sha256(content: &str) -> String {
    Digest::of(content.as_bytes()).to_string()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

#[test]
fn every_file_has_one_answer() {
    let site = Site::start();
    fs::remove_file(site.path("deleted")).unwrap();
    eventually("the file is gone", || site.show(&site.path("deleted")).1["gone"] == true);
    site.assert_outcomes_equal_the_receipt("team");
    stored_files_have_results_and_remedies(&site);
    paths_without_a_place_have_reasons(&site);
    interfaces_agree_about_a_hash(&site);
    explaining_reads_no_content(&site);
    false_positive_is_dismissed(&site);
    search_counts_deleted_files(&site);
    later_ruleset_leaves_a_deleted_file_its_result(&site);
    more_than_100_places_are_not_clean(&site);
    file_below_a_closed_directory_is_no_longer_clean(&site);
    member_is_not_clean_if_archives_are_not_opened(&site);
}

#[test]
fn finding_that_is_kept_for_its_started_work_stays_in_the_answer() {
    let site = Site::start();
    let id = site.wait_for("match", "matched")["findings"][0]["id"].take();
    site.web.cluster.ok(&["triage", "set", "in_progress", text(&id)]);
    site.push("team", r#"rule pin { strings: $a = "pinpoint" condition: $a }"#);
    let hash = sha256("needle");
    eventually("every interface lists the kept finding", || {
        let page = site.http.get(&format!("{T}/files/{hash}")).ok();
        let by_path = site.show(&site.path("match")).1;
        let looked_up = site.web.cluster.objects(&["lookup", &hash])[0]["result"]["answer"].take();
        let is_kept = |list: &Value| list["findings"][0]["id"] == id && list["findings"][0]["kept"] == true;
        let answers = [&page["answer"], &by_path, &looked_up];
        is_kept(&page) && answers.into_iter().all(|answer| is_kept(answer) && answer["result"] == "clean")
    });
    let shown = site.web.cluster.ok(&["file", "show", &hash]);
    assert!(shown.contains("needle (ruleset team)  critical  in_progress  no longer reported"), "{shown}");

    site.web.cluster.ok(&["triage", "set", "resolved", text(&id)]);
    assert_eq!(site.show(&hash).1["findings"], json!([]));
}

fn stored_files_have_results_and_remedies(site: &Site) {
    for (name, result, outcome) in STORED {
        let answer = site.wait_for(name, result);
        assert_eq!(answer["hunts"][0]["outcome"], outcome, "{name}: {answer}");
        assert_eq!(answer["remedy"].is_string(), result == "incomplete", "{name}: {answer}");
    }
    assert!(text(&site.wait_for("denied", "incomplete")["reason"]).contains("Permission denied"));
    assert!(text(&site.wait_for("large", "incomplete")["remedy"]).contains("--scan-large-files"));
    assert!(text(&site.wait_for("locked.zip", "incomplete")["remedy"]).contains("password"));
    assert_eq!(site.wait_for("locked.zip!/a", "incomplete")["causes"], json!(["encrypted"]));
    site.wait_for("open.zip!/plain", "clean");
    assert_eq!(site.wait_for("open.zip!/bad", "matched")["findings"][0]["member"], json!(["bad"]));

    let relative = site.web.cluster.command(&["file", "show", "../in/match"]).current_dir(&site.root).output().unwrap();
    assert!(stdout(&relative).starts_with("result       matched: 1 finding, critical: rule needle\n"), "{relative:?}");
}

fn paths_without_a_place_have_reasons(site: &Site) {
    for (name, code, result, reason) in [
        ("skipped.tmp", 1, "excluded", "patterns"),
        ("closed/inner", 4, "incomplete", "the directory closed/ of corpus in could not be read: Permission denied"),
        ("absent", 1, "unknown", "found no regular file"),
        ("/elsewhere/file", 1, "excluded", "outside every corpus"),
    ] {
        let (exit_code, answer) = site.show(&site.path(name));
        assert_eq!((exit_code, text(&answer["result"])), (code, result), "{name}: {answer}");
        assert!(text(&answer["reason"]).contains(reason), "{name}: {answer}");
        assert_eq!(site.look_up_path(name)["answer"], answer);
        let listed = site.web.cluster.run(&["lookup", "--path", &site.path(name)]);
        assert!(stderr(&listed).contains(reason), "{listed:?}");
    }
    assert_eq!(site.look_up_path(".//match")["answer"]["result"], "matched");
    assert!(site.look_up_path("match")["answer"].is_null() && site.look_up_path("mat")["answer"].is_null());
}

fn interfaces_agree_about_a_hash(site: &Site) {
    for (content, result) in [("hay", "clean"), ("needle", "matched"), ("deleted", "clean"), ("straw", "clean")] {
        let hash = sha256(content);
        let (_, mut shown) = site.show(&hash);
        assert_eq!(shown["result"], result, "{content}");
        assert_eq!(site.web.cluster.objects(&["lookup", &hash])[0]["result"]["answer"], shown);
        // The HTTP API has a route for the dataset values.
        shown.as_object_mut().unwrap().remove("datasets");
        assert_eq!(site.http.get(&format!("{T}/files/{hash}")).ok()["answer"], shown);
        let report = site.http.post(&format!("{T}/lookup/hashes"), &json!({"text": hash})).ok();
        assert_eq!(report["results"][0]["answer"], shown);
    }
}

fn explaining_reads_no_content(site: &Site) {
    let count =
        |call: &str| site.web.cluster.objects(&["audit"]).iter().filter(|record| record["call"] == call).count();
    let reads = count("Files/Inspect");
    let explanations = count("Search/Explain");
    // A repeated request has no new record, but these two files have not been asked about together.
    let lines = json_lines(&site.web.cluster.run(&["lookup", "--json", &sha256("needle"), &sha256("hay")]));
    assert_eq!([0, 1].map(|line| text(&lines[line]["result"]["answer"]["result"])), ["matched", "clean"]);
    assert_eq!([count("Files/Inspect"), count("Search/Explain")], [reads, explanations + 1]);
}

fn false_positive_is_dismissed(site: &Site) {
    let finding = site.wait_for("match", "matched")["findings"][0].take();
    site.web.cluster.ok(&["triage", "set", "false_positive", text(&finding["id"]), "--note=reviewed"]);
    let (_, answer) = site.show(&sha256("needle"));
    let finding = &answer["findings"][0];
    assert_eq!(
        json!([answer["result"], finding["state"], finding["note"], finding["severity_level"]]),
        json!(["dismissed", "false_positive", "reviewed", "critical"])
    );
}

fn search_counts_deleted_files(site: &Site) {
    let searched = stderr(&site.web.cluster.run(&["search", "deleted"]));
    assert!(searched.contains("deleted or changed file not searched for text in corpus in"), "{searched}");
}

fn later_ruleset_leaves_a_deleted_file_its_result(site: &Site) {
    site.push("later", r#"rule pin { strings: $a = "pinpoint" condition: $a }"#);
    site.assert_outcomes_equal_the_receipt("later");
    let answer = site.wait_for("deleted", "clean");
    assert_eq!([&answer["hunts"][0]["outcome"], &answer["hunts"][1]["outcome"]], ["gone", "clean"]);

    site.web.cluster.ok(&["rules", "pause", "later"]);
    fs::write(site.path("new"), "new").unwrap();
    eventually("the file waits for the paused ruleset", || {
        site.show(&site.path("new")).1["remedy"] == "run `dragnet rules resume later`"
    });
    site.web.cluster.ok(&["rules", "resume", "later"]);
}

fn file_below_a_closed_directory_is_no_longer_clean(site: &Site) {
    assert!(site.wait_for("copies/0", "clean")["listed_at"].is_string());
    fs::set_permissions(site.path("copies"), Permissions::from_mode(0o000)).unwrap();
    site.wait_for("copies/0", "incomplete");
    let listed = site.look_up_path("copies/0");
    fs::set_permissions(site.path("copies"), Permissions::from_mode(0o700)).unwrap();
    assert_eq!(listed["places"][0]["answer"]["result"], "incomplete");
}

fn member_is_not_clean_if_archives_are_not_opened(site: &Site) {
    site.web.cluster.ok(&["corpus", "set", "in", "--no-archives"]);
    site.push("later", r#"rule straw { strings: $a = "no such straw" condition: $a }"#);
    assert!(text(&site.wait_for("open.zip!/plain", "incomplete")["remedy"]).contains("--archives"));
}

fn more_than_100_places_are_not_clean(site: &Site) {
    let copies = site.web.cluster.write_dir("copies", &[]);
    for number in 0..101 {
        fs::write(copies.join(number.to_string()), "common").unwrap();
    }
    fs::rename(copies, site.path("copies")).unwrap();
    let answer = eventually("all copies are scanned", || {
        let lines = json_lines(&site.web.cluster.run(&["lookup", "--json", "--max-places=1", &sha256("common")]));
        let result = &lines[0]["result"];
        let is_done = result["place_count"] == 101 && result["answer"]["result"] != "pending";
        if is_done { Ok(result["answer"].clone()) } else { Err(result.clone()) }
    });
    assert_eq!(json!([answer["result"], answer["explained_places"]]), json!(["unknown", 100]));
    assert!(text(&answer["unexplained"]).starts_with("1 of 101 places not explained"), "{answer}");
}
