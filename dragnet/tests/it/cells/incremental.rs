//! Tests that hunts which reuse findings and indexes give the findings of a full scan, whatever happens between them.

use std::{collections::BTreeSet, fs, process::Command, time::Duration};

use serde_json::Value;
use testkit::Wait;

use super::site::Site;

const WORDS: [&str; 4] = ["amber-finch", "birch-marten", "cedar-heron", "dune-beetle"];
/// Number of listings that find files, each of which adds a segment.
const BATCHES: usize = 4;

/// A tenant with one indexed corpus of files and archives, and one ruleset.
struct Tenant {
    site: Site,
    files: usize,
    pushes: usize,
}

#[test]
fn findings_equal_a_full_scan_after_compaction_kills_a_restore_and_a_move() {
    let [amber, birch, cedar, dune] = WORDS;
    let mut red = Tenant::start();
    red.push(&[amber]);
    for _ in 0..BATCHES {
        red.add_files();
        red.check();
    }
    red.push(&[amber, "in no file"]);
    red.check();

    red.run(&["corpus", "set", "files", "--compaction"]);
    // So few segments are merged only after 30 s without a new one, and each poll starts a process.
    let pause = Duration::from_secs(1);
    let wait = Wait { min_pause: pause, max_pause: pause, ..Wait::DEFAULT };
    wait.until("the segments are merged", || red.corpus("segments") == 1).unwrap();
    red.check();
    red.add_files();
    red.push(&[amber, birch]);
    let leader = red.site.leader("a");
    red.site.kill(&leader);
    red.site.kill("worker-a");
    red.site.restart_killed();
    red.check();

    red.push(&[amber, birch]);
    red.check();
    let backup = red.site.back_up("a");
    red.push(&[cedar]);
    red.check();
    red.site.restore("a", &backup);
    red.site.wait_for("the tenant is back", || {
        red.site.run(&["corpus", "show", "files", "--tenant", "red"]).status.success().then_some(())
    });
    red.write_rules(&[amber, birch]);
    red.check();

    red.push(&[amber, birch, "in no file"]);
    red.check();
    red.site.objects(&["tenant", "move", "red", "--to", "b"]);
    red.check();
    red.push(&[birch, dune]);
    red.check();
    assert!(red.run(&["receipt"])[0]["index_excluded"].as_u64() > Some(0), "the index is in use");
}

impl Tenant {
    fn start() -> Self {
        let site = Site::start(1, "", "");
        site.place("red", "a");
        fs::create_dir(site.path("files")).unwrap();
        let tenant = Self { site, files: 0, pushes: 0 };
        tenant.run(&["corpus", "add", "files", "files", "--list-every", "1s", "--index", "--no-compaction"]);
        tenant
    }

    fn run(&self, args: &[&str]) -> Vec<Value> {
        self.site.objects(&[args, &["--tenant", "red"]].concat())
    }

    fn corpus(&self, field: &str) -> Value {
        self.run(&["corpus", "show", "files"])[0][field].take()
    }

    /// Adds a plain file and an archive for each word, all in one listing.
    fn add_files(&mut self) {
        let staging = self.site.path("staging");
        fs::create_dir(&staging).unwrap();
        for word in WORDS {
            let text = format!("{} {word} ", self.files).repeat(20);
            fs::write(staging.join("member"), &text).unwrap();
            let zip =
                Command::new("zip").args(["-qm", &format!("{word}.zip"), "member"]).current_dir(&staging).status();
            assert!(zip.unwrap().success());
            fs::write(staging.join(word), text).unwrap();
            self.files += 2;
        }
        fs::rename(staging, self.site.path(&format!("files/{}", self.files))).unwrap();
    }

    /// Pushes a new version, which has a rule for each word.
    fn push(&mut self, words: &[&str]) {
        self.pushes += 1;
        self.write_rules(words);
        self.run(&["rules", "push", "words.yar"]);
    }

    fn write_rules(&self, words: &[&str]) {
        let rule = |word: &&str| {
            format!("rule {} {{ strings: $a = \"{word}\" condition: $a }}\n", word.replace([' ', '-'], "_"))
        };
        let rules: String = words.iter().map(rule).collect();
        fs::write(self.site.path("words.yar"), format!("{rules}// push {}\n", self.pushes)).unwrap();
    }

    /// Waits until the hunt has caught up, and compares its findings with those of a local scan.
    fn check(&self) {
        let receipt = self.site.wait_for("the hunt has caught up", || {
            let output = self.site.run(&["receipt", "--json", "--tenant", "red"]);
            let receipt: Value = serde_json::Deserializer::from_slice(&output.stdout).into_iter().next()?.ok()?;
            (receipt["state"] == "caught_up" && receipt["stored_files"] == self.files).then_some(receipt)
        });
        let expected = self.site.objects(&["scan", "--no-prefilter", "--rules", "words.yar", "files"]);
        let (lines, expected) = (self.run(&["findings"]), findings(&expected));
        assert!(expected.iter().any(|finding| finding.contains(r#".zip ["member"]"#)), "{expected:?}");
        assert_eq!(findings(&lines), expected, "push {}", self.pushes);
        assert_eq!(receipt["findings"], expected.len(), "{receipt}");
        let versions: BTreeSet<_> = lines.iter().flat_map(rules).map(|rule| rule["version"].as_u64()).collect();
        assert_eq!(versions, BTreeSet::from([receipt["version"].as_u64()]));
    }
}

/// Returns the path, archive member, hash, rule and matches of each finding, sorted.
fn findings(lines: &[Value]) -> Vec<String> {
    let mut findings = Vec::new();
    for line in lines {
        let path = line["path"].as_str().and_then(|path| path.rsplit("files/").next()).unwrap_or_default();
        let file = format!("{path} {} {}", line["member"]["path"], line["sha256"]);
        let describe = |rule: &Value| format!("{file} {} {}", rule["identifier"], rule["strings"]);
        findings.extend(rules(line).map(describe));
    }
    findings.sort();
    findings
}

fn rules(line: &Value) -> impl Iterator<Item = &Value> {
    line["rules"].as_array().into_iter().flatten()
}
