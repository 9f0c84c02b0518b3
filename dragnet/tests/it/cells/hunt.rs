//! One tenant's files and rules, and the comparison of its results with those of `yara`.

use std::{fs, process::Command};

use serde_json::Value;

use super::site::Site;
use crate::cluster::{stderr, stdout};

/// The second rule keeps a scanner busy briefly.
const RULES: &str = r#"
rule needle { strings: $a = /needle[0-9]*[05] / condition: $a }
rule straw { strings: $a = /straw[0-9]{1,5} straw[13579]{5} straw0/ $b = "needle7" condition: any of them }
"#;

pub(super) struct Hunt {
    tenant: &'static str,
    files: u64,
    rules: String,
}

impl Hunt {
    /// Creates a tenant in `cell`, and starts a hunt in `files` files.
    pub(super) fn start(site: &Site, tenant: &'static str, cell: &str, files: u64) -> Self {
        let mut hunt = Self { tenant, files: 0, rules: RULES.to_owned() };
        site.place(tenant, cell);
        fs::create_dir(site.path(tenant)).unwrap();
        hunt.add_files(site, files);
        hunt.run(site, &["corpus", "add", "files", tenant, "--list-every", "1s"]);
        hunt.push(site);
        hunt
    }

    pub(super) fn run(&self, site: &Site, args: &[&str]) -> Vec<Value> {
        site.objects(&[args, &["--tenant", self.tenant]].concat())
    }

    pub(super) fn add_files(&mut self, site: &Site, count: u64) {
        let hay: String = (0..4_000).map(|number| format!("straw{} ", number * 7919 % 8191)).collect();
        for number in self.files..self.files + count {
            // Rename, so that no listing sees a partial file.
            fs::write(site.path("partial"), format!("{hay}needle{number} {hay}")).unwrap();
            fs::rename(site.path("partial"), site.path(&format!("{}/{number}.txt", self.tenant))).unwrap();
        }
        self.files += count;
    }

    /// Pushes a new version that also matches `text`.
    pub(super) fn add_rule(&mut self, site: &Site, text: &str) {
        self.rules += &format!("rule {text} {{ strings: $a = \"{text}\" condition: $a }}\n");
        self.push(site);
    }

    fn push(&self, site: &Site) {
        fs::write(site.path(&self.rules_file()), &self.rules).unwrap();
        self.run(site, &["rules", "push", &self.rules_file(), "--name", "rules"]);
    }

    fn rules_file(&self) -> String {
        format!("{}.yar", self.tenant)
    }

    /// Waits until the hunt has caught up. Asserts that its receipt adds up and that its findings are those of `yara`.
    pub(super) fn assert_complete(&self, site: &Site) {
        let receipt = site.wait_for("the hunt has caught up", || {
            let is_done = |it: &Value| it["state"] == "caught_up" && it["stored_files"].as_u64() >= Some(self.files);
            self.run(site, &["receipt"]).into_iter().find(is_done)
        });
        let expected = self.yara_findings(site);
        let mut matched: Vec<_> = expected.iter().map(|(file, _)| file).collect();
        matched.dedup();
        let matched = matched.len() as u64;
        assert!(0 < matched && matched < self.files, "the rules must match some of the files");
        let counts = ["stored_files", "matched", "clean", "pending_files", "findings"];
        let wanted = [self.files, matched, self.files - matched, 0, expected.len() as u64];
        assert_eq!(counts.map(|field| receipt[field].as_u64().unwrap()), wanted, "{receipt}");
        assert_eq!(self.findings(site), expected);
    }

    /// Returns the sorted pairs of file name and rule, with any duplicates.
    fn findings(&self, site: &Site) -> Vec<(String, String)> {
        let mut pairs = Vec::new();
        for line in self.run(site, &["findings"]) {
            let rules = line["rules"].as_array().unwrap().iter().map(|rule| rule["identifier"].as_str().unwrap());
            pairs.extend(rules.map(|rule| pair(line["path"].as_str().unwrap(), rule)));
        }
        pairs.sort();
        pairs
    }

    fn yara_findings(&self, site: &Site) -> Vec<(String, String)> {
        let mut yara = Command::new("yara");
        let output = yara.args(["-w", &self.rules_file(), self.tenant]).current_dir(site.path("")).output();
        let output = output.expect("yara is installed");
        assert!(output.status.success(), "{}", stderr(&output));
        let text = stdout(&output);
        let lines = text.lines().map(|line| line.split_once(' ').unwrap());
        let mut pairs: Vec<_> = lines.map(|(rule, path)| pair(path, rule)).collect();
        pairs.sort();
        pairs
    }
}

fn pair(path: &str, rule: &str) -> (String, String) {
    (path.rsplit('/').next().unwrap().to_owned(), rule.to_owned())
}
