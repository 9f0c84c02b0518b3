//! A seeded model test. It edits and triages files at random while rules move, retention runs, segments merge and the
//! leader changes, and checks the alerts and the inbox after each step. `DRAGNET_SIM_SEED` selects the order.

use std::{collections::BTreeMap, mem};

use serde_json::{Value, json};
use testkit::Rng;

use super::{
    Fixture, NEEDLE, Receiver, expect_alerts, hunt,
    model::{Edit, Item, State},
    text,
};
use crate::cluster::{Cluster, eventually};

const FILES: usize = 10;

type Step = fn(&mut World);

/// Every run takes each step once per round. A step starts while the edits before it are being listed and scanned.
const STEPS: [(&str, Step); 4] = [
    ("move the rule", World::move_rule),
    ("expire and restore the gone files", World::expire),
    ("merge segments", World::merge),
    ("change the leader", World::change_leader),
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
    rng: Rng,
    /// Number of names that were given to namespaces and filler files.
    names: u32,
}

impl World {
    fn start(seed: u64) -> Self {
        let items: Vec<_> = (0..FILES).map(|number| Item::new(format!("file-{number:02}"))).collect();
        let files: Vec<_> = items.iter().map(|item| (item.name.as_str(), item.content.as_str())).collect();
        let (fixture, receiver) = hunt(Cluster::start_with(&[]), &files);
        Self { fixture, receiver, items, rng: Rng::new(seed), names: 0 }
    }

    /// Compares the alerts and the inbox with the model, and returns the inbox.
    fn check(&self) -> Vec<Value> {
        self.fixture.settle();
        let mut expected = Vec::new();
        for item in &self.items {
            let ids = expect_alerts(&self.receiver, &item.name, &item.alerts);
            if item.state == State::Open {
                expected.push(json!([item.name, ids[0], ids.last(), item.is_gone, item.is_assigned.then_some("ada")]));
            }
        }
        let inbox = self.fixture.rows("--open");
        let describe =
            |it: &Value| json!([it["name"], it["item_id"], it["alert_id"], it["gone"], it["triage"]["assignee"]]);
        assert_eq!(inbox.iter().map(describe).collect::<Vec<_>>(), expected);
        inbox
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

    fn move_rule(&mut self) {
        self.fixture.settle();
        self.names += 1;
        self.fixture.push_as(&format!("moved{}", self.names), NEEDLE);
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
