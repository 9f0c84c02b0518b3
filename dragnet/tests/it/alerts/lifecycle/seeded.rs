//! A seeded model test. It edits and triages files at random while rules move, retention runs, segments merge and the
//! leader changes, and checks the alerts and the inbox after each step. `DRAGNET_SIM_SEED` selects the order.
//!
//! Some steps add further rules, and a probe: a file whose content never changes. No later step may affect a probe.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use md5::{Digest as _, Md5};
use serde_json::{Value, json};
use testkit::Rng;
use types::{Digest, FileHash};

use super::{
    Fixture, NEEDLE, Receiver, expect_alerts, hunt,
    model::{Edit, Item, Probe, State},
    text,
};
use crate::cluster::{Cluster, eventually};

const FILES: usize = 10;

type Step = fn(&mut World);

/// Every run takes each step once per round. A step starts while the edits before it are being listed and scanned.
const STEPS: [(&str, Step); 8] = [
    ("move the rules", World::move_rules),
    ("expire and restore the gone files", World::expire),
    ("merge segments", World::merge),
    ("change the leader", World::change_leader),
    ("merge a rewritten file's entries, and move the rules", World::merge_and_move),
    ("disable one rule, touch the file, and fix the other", World::disable_touch_and_fix),
    ("list another hash of a false positive", World::replace_hash),
    ("touch a file, and expire its old entry", World::touch_and_expire),
];

#[test]
fn every_opening_alerts_once_and_every_match_is_one_item_after_random_changes() {
    let seed = testkit::seed();
    let mut world = World::start(seed);
    let mut inbox = world.check();
    let rounds = testkit::budget(1, 2);
    for _ in 0..rounds {
        let mut steps = STEPS.to_vec();
        while !steps.is_empty() {
            let (name, step) = steps.swap_remove(world.rng.index(steps.len()));
            println!("seed {seed}: {name}");
            world.triage(&inbox);
            for item in &mut world.items {
                let edit = world.rng.pick(item.edits());
                edit_file(&world.fixture, item, edit);
            }
            step(&mut world);
            inbox = world.check();
        }
    }
    world.check_that_every_id_opens();
}

struct World {
    fixture: Fixture,
    receiver: Receiver,
    /// Sorted by name.
    items: Vec<Item>,
    probes: Vec<Probe>,
    /// The namespace of all rules.
    namespace: String,
    /// The rules beside [`NEEDLE`]: the text after `meta`, by name.
    rules: BTreeMap<String, String>,
    rng: Rng,
    /// Number of names that were given to namespaces, probes and filler files.
    names: u32,
}

impl World {
    fn start(seed: u64) -> Self {
        let items: Vec<_> = (0..FILES).map(|number| Item::new(format!("file-{number:02}"))).collect();
        let files: Vec<_> = items.iter().map(|item| (item.name.as_str(), item.content.as_str())).collect();
        let (fixture, receiver) = hunt(Cluster::start_with(&[]), &files);
        Self {
            fixture,
            receiver,
            items,
            probes: Vec::new(),
            namespace: "first".to_owned(),
            rules: BTreeMap::new(),
            rng: Rng::new(seed),
            names: 0,
        }
    }

    /// Compares the alerts and the inbox with the model, and returns the inbox without the probes.
    fn check(&self) -> Vec<Value> {
        self.fixture.settle_after_backoff();
        let mut expected = Vec::new();
        for item in &self.items {
            let ids = expect_alerts(&self.receiver, &item.name, &item.alerts);
            if item.state == State::Open {
                expected.push(json!([item.name, ids[0], ids.last(), item.is_gone, item.is_assigned.then_some("ada")]));
            }
        }
        let mut inbox = self.fixture.rows("--open");
        self.check_probes(&inbox);
        inbox.retain(|row| self.probes.iter().all(|probe| row["name"] != probe.name));
        let describe =
            |it: &Value| json!([it["name"], it["item_id"], it["alert_id"], it["gone"], it["triage"]["assignee"]]);
        assert_eq!(inbox.iter().map(describe).collect::<Vec<_>>(), expected);
        inbox
    }

    fn check_probes(&self, inbox: &[Value]) {
        let false_positives = self.fixture.rows("--state false_positive");
        for probe in &self.probes {
            assert_eq!(ids_in(inbox, &probe.name), probe.open, "{probe:?}");
            assert_eq!(ids_in(&false_positives, &probe.name), probe.false_positives, "{probe:?}");
            assert_eq!(self.fixture.first_seen(&probe.name), probe.first_seen, "{probe:?}");
            expect_alerts(&self.receiver, &probe.name, &probe.alerts);
        }
    }

    fn check_that_every_id_opens(&self) {
        for item in &self.items {
            let ids = expect_alerts(&self.receiver, &item.name, &item.alerts);
            for id in &ids {
                let shown = self.fixture.table(&format!("--id {id}"), &["/name", "/item_id"]);
                assert_eq!(shown, json!([[item.name, ids[0]]]), "alert {id}");
            }
        }
    }

    /// Triages some open items by their alerts' IDs, as a ticket system does. A false positive names its content.
    fn triage(&mut self, inbox: &[Value]) {
        let mut commands: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (item, row) in self.items.iter_mut().filter(|item| item.state == State::Open).zip(inbox) {
            let (command, field) = match self.rng.below(8) {
                0 => {
                    item.is_assigned = true;
                    ("assign ada", "alert_id")
                }
                1 => {
                    item.state = State::FalsePositive;
                    ("set false_positive", "id")
                }
                2 | 3 => {
                    item.state = State::Resolved;
                    ("set resolved", "alert_id")
                }
                _ => continue,
            };
            commands.entry(command).or_default().push(text(&row[field]));
        }
        for (command, ids) in commands {
            self.fixture.ok(&format!("triage {command} {}", ids.join(" ")));
        }
    }

    fn push(&self) {
        let mut lines = vec!["import \"hash\"".to_owned(), NEEDLE.to_owned()];
        for (name, body) in &self.rules {
            lines.push(format!("rule {name} {{ meta: severity = \"high\" {body} }}"));
        }
        self.fixture.push_as(&self.namespace, &lines.join("\n"));
    }

    fn move_rules(&mut self) {
        self.fixture.settle_after_backoff();
        self.names += 1;
        self.namespace = format!("moved{}", self.names);
        self.push();
    }

    /// Returns a name for a probe. No such name contains another.
    fn probe_name(&mut self) -> String {
        self.names += 1;
        format!("probe_{}_file", self.names)
    }

    /// Adds a rule that matches `word`, or replaces it. Returns the rule's name.
    fn set_word_rule(&mut self, prefix: &str, probe: &str, word: &str) -> String {
        let name = format!("{prefix}_{probe}");
        self.rules.insert(name.clone(), format!("strings: $a = \"{word}\" condition: $a"));
        name
    }

    /// Adds the rule that a hash list generates for `hash`, and returns its name.
    fn add_hash_rule(&mut self, hash: FileHash) -> String {
        let kind = hash.kind().name();
        let name = format!("{kind}_{hash}");
        self.rules.insert(name.clone(), format!("condition: hash.{kind}(0, filesize) == \"{hash}\""));
        name
    }

    /// Pushes the rules, and writes a probe that `matches` of them match.
    fn create_probe(&self, name: String, matches: usize) -> Probe {
        self.fixture.settle_after_backoff();
        self.push();
        self.fixture.put(&name, &name);
        self.fixture.settle();
        let open = ids_in(&self.fixture.rows("--open"), &name);
        assert_eq!(open.len(), matches);
        let first_seen = self.fixture.first_seen(&name);
        Probe { name, open, false_positives: BTreeSet::new(), first_seen, alerts: vec!["opened"; matches] }
    }

    fn dismiss(&self, probe: &mut Probe) {
        probe.false_positives = mem::take(&mut probe.open);
        for id in &probe.false_positives {
            self.fixture.ok(&format!("triage set false_positive {id}"));
        }
    }

    fn merge_and_move(&mut self) {
        let name = self.probe_name();
        self.set_word_rule("marker", &name, &name);
        let mut probe = self.create_probe(name, 1);
        self.dismiss(&mut probe);
        self.fixture.put(&probe.name, &probe.name);
        self.fixture.settle();
        self.merge();
        self.move_rules();
        self.probes.push(probe);
    }

    fn disable_touch_and_fix(&mut self) {
        let name = self.probe_name();
        let broad = self.set_word_rule("broad", &name, &name);
        let noisy = self.set_word_rule("noisy", &name, &name);
        let mut probe = self.create_probe(name, 2);
        let fixed = self.fixture.rows("--open").into_iter().find(|row| row["identifier"] == broad).unwrap();
        probe.open.remove(&text(&fixed["id"]));

        self.fixture.ok(&format!("rules disable words {noisy} --reason noisy"));
        self.fixture.settle();
        self.fixture.touch(&probe.name);
        self.fixture.settle();
        self.set_word_rule("broad", &probe.name, "in no file");
        self.push();
        self.fixture.ok(&format!("rules enable words {noisy}"));
        self.probes.push(probe);
    }

    fn replace_hash(&mut self) {
        let name = self.probe_name();
        let md5 = self.add_hash_rule(FileHash::from_slice(&Md5::digest(name.as_bytes())).unwrap());
        let mut probe = self.create_probe(name, 1);
        self.dismiss(&mut probe);
        self.rules.remove(&md5);
        self.add_hash_rule(FileHash::Sha256(Digest::of(probe.name.as_bytes())));
        self.push();
        self.probes.push(probe);
    }

    fn touch_and_expire(&mut self) {
        let name = self.probe_name();
        let probe = self.create_probe(name, 0);
        self.fixture.touch(&probe.name);
        self.probes.push(probe);
        self.expire();
    }

    fn expire(&mut self) {
        // Retention ends an item that has no triage, so the open ones of gone files get an assignee.
        let inbox = self.check();
        for (item, row) in self.items.iter_mut().filter(|item| item.state == State::Open).zip(&inbox) {
            if item.is_gone && !mem::replace(&mut item.is_assigned, true) {
                self.fixture.ok(&format!("triage assign ada {}", text(&row["id"])));
            }
        }
        for _ in 0..3 {
            self.fixture.ok("cluster gc --older-than 1ms");
        }
        for item in self.items.iter_mut().filter(|item| item.is_gone) {
            edit_file(&self.fixture, item, Edit::Return);
        }
    }

    /// Adds files one at a time, until there are enough segments for a merge.
    fn merge(&mut self) {
        let mut before = 0;
        eventually("segments are merged", || {
            self.names += 1;
            self.fixture.put(&format!("filler-{}", self.names), "hay");
            let segments = self.fixture.corpus_field("segments").as_u64().unwrap();
            segments < mem::replace(&mut before, segments)
        });
    }

    fn change_leader(&mut self) {
        eventually("another member leads", || self.fixture.cluster.run(&["cluster", "transfer"]).status.success());
    }
}

/// Returns the IDs of the `rows` of one file.
fn ids_in(rows: &[Value], name: &str) -> BTreeSet<String> {
    rows.iter().filter(|row| row["name"] == name).map(|row| text(&row["id"])).collect()
}

/// Applies an edit to the model and to the file.
fn edit_file(fixture: &Fixture, item: &mut Item, edit: Edit) {
    println!("  {edit:?}: {item:?}");
    item.apply(edit);
    match edit {
        Edit::Touch => fixture.touch(&item.name),
        Edit::Append | Edit::Replace | Edit::Return => fixture.put(&item.name, &item.content),
        Edit::Clean => fixture.put(&item.name, "hay"),
        Edit::Delete => fixture.delete(&item.name),
    }
}
