//! A seeded model test. Datasets get new versions and are rolled back while files and rules change, segments merge and
//! servers are killed. The findings must always be those of a full scan. `DRAGNET_SIM_SEED` selects the order.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, mem,
};

use serde_json::Value;
use testkit::Rng;

use super::fixture::{Fixture, md5, row, sha1, sha256};
use crate::cluster::eventually;

/// Number of distinct contents. There are more files, so some are copies.
const CONTENTS: usize = 10;
const FIRST_FILES: usize = 8;

/// The values of one content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Values {
    is_good: bool,
    prevalence: u64,
    is_bad: bool,
}

type Rule = (&'static str, &'static str, fn(Values) -> bool);

/// The rules that the ruleset `team` can have: the name, the condition, and its model.
const RULES: [Rule; 5] = [
    ("plain", "true", |_| true),
    ("unknown", "not known_good", |values| !values.is_good),
    ("common", "prevalence > 1", |values| values.prevalence > 1),
    ("rare", "known_good and prevalence < 2", |values| values.is_good && values.prevalence < 2),
    ("disputed", "known_good and known_bad", |values| values.is_good && values.is_bad),
];

type Step = fn(&mut World);

/// Every run takes each step once per round. Most start while a new version is being served, recorded or checked.
const STEPS: [(&str, Step); 7] = [
    ("change the rules", World::change_rules),
    ("change files", World::change_files),
    ("merge segments", World::merge),
    ("kill the worker", |world| world.kill("scan-worker")),
    ("kill the leader", |world| world.kill("orchestrator")),
    ("kill the key-value server", |world| world.kill("kv-server")),
    ("pause the ruleset", World::pause),
];

#[test]
fn findings_equal_a_full_rescan_after_random_changes() {
    let seed = testkit::seed();
    let mut world = World::start(seed);
    for _ in 0..testkit::budget(1, 4) {
        let mut steps = STEPS.to_vec();
        while !steps.is_empty() {
            let (name, step) = steps.swap_remove(world.rng.index(steps.len()));
            println!("seed {seed}: {name}");
            step(&mut world);
            world.check();
        }
        world.check_that_only_changed_files_are_read();
    }
    world.check_that_a_full_rescan_changes_nothing();
}

/// A version of a dataset.
struct Version {
    id: String,
    /// The prevalence of each listed content.
    listed: BTreeMap<usize, u64>,
}

struct World {
    fixture: Fixture,
    rng: Rng,
    /// The versions of the sets `good` and `bad` that were not rolled back, oldest first.
    sets: BTreeMap<&'static str, Vec<Version>>,
    /// The content of each file and archive member, by the name that its findings have.
    contents: BTreeMap<String, usize>,
    /// Indexes into [`RULES`].
    rules: BTreeSet<usize>,
    /// Number of files that were added.
    added: usize,
}

impl World {
    fn start(seed: u64) -> Self {
        let mut world = Self {
            fixture: Fixture::new(&[]),
            rng: Rng::new(seed),
            sets: BTreeMap::new(),
            contents: BTreeMap::new(),
            rules: BTreeSet::from([0, 1]),
            added: 0,
        };
        for _ in 0..FIRST_FILES {
            world.add_file();
        }
        world.publish("good");
        world.publish("bad");
        world.fixture.start("--dataset good:good --dataset bad:bad");
        world.push();
        world.check();
        world
    }

    fn values(&self, content: usize) -> Values {
        let listed = |set: &str| self.sets[set].last().unwrap().listed.get(&content).copied();
        let good = listed("good");
        Values { is_good: good.is_some(), prevalence: good.unwrap_or(0), is_bad: listed("bad").is_some() }
    }

    fn expected_findings(&self) -> Vec<String> {
        let mut findings = Vec::new();
        for (name, &content) in &self.contents {
            let values = self.values(content);
            for (rule, _, is_match) in self.rules.iter().map(|&index| RULES[index]) {
                if is_match(values) {
                    findings.push(format!("{name} {rule}"));
                }
            }
            if values.is_bad {
                findings.push(format!("{name} listed"));
            }
        }
        findings.sort();
        findings
    }

    fn wait_for_versions(&self) {
        for (set, versions) in &self.sets {
            self.fixture.wait_for_version(set, &versions.last().unwrap().id);
        }
    }

    #[track_caller]
    fn check(&self) {
        self.wait_for_versions();
        self.fixture.cluster.wait_until_stored("files");
        self.fixture.catch_up();
        assert_eq!(self.fixture.findings(), self.expected_findings());
    }

    /// Fails if an earlier step or garbage collection has lost the record of a segment's values.
    fn check_that_only_changed_files_are_read(&mut self) {
        self.fixture.ok("cluster gc --older-than 1ms");
        self.fixture.take_read_files(&[]);
        let before: Vec<_> = (0..CONTENTS).map(|content| self.values(content)).collect();
        self.change_dataset();
        self.check();
        let mut unchanged = BTreeSet::from_iter(self.fixture.take_read_files(&[]));
        for (name, &content) in &self.contents {
            if self.values(content) != before[content] {
                unchanged.remove(stored_name(name));
            }
        }
        assert!(unchanged.is_empty(), "{unchanged:?} were read, but have the same values");
    }

    fn check_that_a_full_rescan_changes_nothing(&mut self) {
        let before = self.fixture.findings();
        self.fixture.take_read_files(&[]);
        self.fixture.ok("hunt rescan team");
        self.fixture.ok("hunt rescan known-bad");
        self.fixture.catch_up();
        assert_eq!(self.fixture.findings(), before);
        let stored: BTreeSet<_> = self.contents.keys().map(|name| stored_name(name)).collect();
        let stored = Vec::from_iter(stored);
        assert_eq!(self.fixture.take_read_files(&stored), stored);
    }

    /// Publishes a version of one set or rolls it back. Half of the time, waits until the leader has recorded that.
    fn change_dataset(&mut self) {
        let set = self.rng.pick(&["good", "good", "bad"]);
        let versions = self.sets.get_mut(set).unwrap();
        if versions.len() > 1 && self.rng.percent(40) {
            println!("  roll back {set}");
            versions.pop();
            self.fixture.roll_back(set);
        } else {
            self.publish(set);
        }
        if self.rng.percent(50) {
            self.wait_for_versions();
        }
    }

    /// Publishes a version that differs from the last one in up to 4 contents.
    fn publish(&mut self, set: &'static str) {
        let versions = self.sets.entry(set).or_default();
        let mut listed = versions.last().map(|version| version.listed.clone()).unwrap_or_default();
        for _ in 0..4 {
            let content = self.rng.index(CONTENTS);
            if self.rng.percent(60) {
                listed.insert(content, self.rng.below(4));
            } else {
                listed.remove(&content);
            }
        }
        println!("  publish {set}: {listed:?}");
        let mut rows: Vec<Value> = Vec::new();
        for (&content, &prevalence) in &listed {
            let hash = [sha256, sha1, md5][content % 3];
            let mut row = row(&hash(&text_of(content)));
            if set == "good" {
                row["prevalence"] = prevalence.into();
            }
            rows.push(row);
        }
        versions.push(Version { id: self.fixture.publish_rows(set, rows), listed });
    }

    fn push(&self) {
        let mut source = String::new();
        for (name, condition, _) in self.rules.iter().map(|&index| RULES[index]) {
            source += &format!("rule {name} {{ strings: $a = \"MZ\" condition: $a at 0 and ({condition}) }}\n");
        }
        self.fixture.push(&source);
    }

    /// Adds a file or an archive.
    fn add_file(&mut self) {
        self.added += 1;
        let name = format!("file-{:03}", self.added);
        let [first, second] = [(); 2].map(|()| self.rng.index(CONTENTS));
        if self.rng.percent(30) {
            self.fixture.put_archive(&name, &[("first", &text_of(first)), ("second", &text_of(second))]);
            self.contents.extend([(format!("{name}!/first"), first), (format!("{name}!/second"), second)]);
        } else {
            self.fixture.put(&name, &text_of(first));
            self.contents.insert(name, first);
        }
    }

    fn change_rules(&mut self) {
        self.change_dataset();
        // The first rule stays, so that a version can reuse findings.
        for _ in 0..3 {
            let index = 1 + self.rng.index(RULES.len() - 1);
            if !self.rules.remove(&index) {
                self.rules.insert(index);
            }
        }
        println!("  rules {:?}", self.rules);
        self.push();
        self.change_dataset();
    }

    fn change_files(&mut self) {
        self.change_dataset();
        let picked = self.rng.pick(&Vec::from_iter(self.contents.keys().cloned()));
        let deleted = stored_name(&picked);
        fs::remove_file(self.fixture.path("files").join(deleted)).unwrap();
        self.contents.retain(|name, _| stored_name(name) != deleted);
        self.add_file();
        self.add_file();
    }

    /// Adds files one at a time until there are enough segments for a merge, and changes a dataset now and then.
    fn merge(&mut self) {
        let mut before = 0;
        eventually("segments are merged", || {
            let segments = self.fixture.corpus()["segments"].as_u64().unwrap();
            if segments != before {
                self.add_file();
                if segments.is_multiple_of(7) {
                    self.change_dataset();
                }
            }
            segments < mem::replace(&mut before, segments)
        });
    }

    fn kill(&mut self, server: &str) {
        self.change_dataset();
        self.add_file();
        self.fixture.kill(server);
    }

    /// Lets the hunt of `team` miss two versions and a file.
    fn pause(&mut self) {
        self.fixture.ok("rules pause team");
        self.change_dataset();
        self.add_file();
        self.change_dataset();
        self.wait_for_versions();
        self.fixture.ok("rules resume team");
    }
}

fn text_of(content: usize) -> String {
    format!("MZ program {content}")
}

/// Returns the name of a member's archive, or a file's own name.
fn stored_name(name: &str) -> &str {
    name.split_once("!/").map_or(name, |(archive, _)| archive)
}
