//! Tests alerts from the command line to a real HTTP receiver.

mod changes;
mod commands;
mod compaction;
mod copies;
mod default_severity;
mod deleted_corpora;
mod delivery;
mod drill;
mod durability;
mod ended;
mod gates;
mod hosts;
mod lifecycle;
mod queries;
mod quiet;
mod releases;
mod reports;
mod secrets;
mod standard_webhooks;
mod suppressions;
mod tags;
mod triage;
mod unrouted;
mod verdicts;
mod versions;

use std::{collections::BTreeSet, fs, ops::Deref};

use serde_json::Value;
pub(crate) use testkit::receiver;

use crate::{
    cluster::{Cluster, eventually},
    runner::Cli,
};

const NEEDLE: &str = r#"rule needle : sharp { meta: severity = "high" strings: $a = "needle" condition: $a }"#;
const THREAD: &str =
    r#"rule thread { meta: severity = "low" author = "<!here>" strings: $a = "thread" condition: $a }"#;

/// A cluster with the corpus `files`.
struct Fixture {
    cluster: Cluster,
}

impl Deref for Fixture {
    type Target = Cli;

    fn deref(&self) -> &Cli {
        &self.cluster
    }
}

impl Fixture {
    fn start() -> Self {
        Self::of(Cluster::start())
    }

    fn start_with_web() -> Self {
        Self::of(Cluster::start_with_web())
    }

    fn of(cluster: Cluster) -> Self {
        cluster.write_dir("files", &[]);
        let fixture = Self { cluster };
        fixture.ok("corpus add files files --list-every 300ms --max-file-size 1KiB");
        fixture
    }

    fn write(&self, name: &str, content: &str) {
        fs::write(self.cluster.dir.path().join(name), content).unwrap();
    }

    /// Adds `count` files to the corpus in one step, in the directory `dir`.
    fn add_files(&self, dir: &str, count: usize, content: &str) {
        let staged = self.cluster.write_dir("staged", &[]);
        (0..count).for_each(|number| self.write(&format!("staged/{number}"), &format!("{content} {dir} {number}")));
        fs::rename(staged, self.cluster.dir.path().join("files").join(dir)).unwrap();
    }

    fn push(&self, ruleset: &str, rules: &[&str]) {
        self.write(&format!("{ruleset}.yar"), &rules.join("\n"));
        self.ok(&format!("rules push {ruleset}.yar"));
    }

    /// Waits until every hunt has scanned `files` files.
    fn wait_scanned(&self, files: u64) {
        let is_done = |hunt: &Value| hunt["stored_files"] == files && hunt["state"] == "caught_up";
        eventually(&format!("{files} files are scanned"), || {
            self.cluster.try_objects(&["receipt"]).is_some_and(|hunts| hunts.iter().all(is_done))
        });
    }

    /// Returns the IDs of the findings that `dragnet findings` selects with `options`.
    fn finding_ids(&self, options: &str) -> BTreeSet<String> {
        let files = self.objects(&format!("findings {options}"));
        files.iter().flat_map(|file| file["rules"].as_array().unwrap()).map(|rule| text(&rule["id"])).collect()
    }

    /// Waits until the output of `alerts show` meets a condition, and returns it.
    #[track_caller]
    fn wait_until(&self, name: &str, condition: impl Fn(&Value) -> bool) -> Value {
        eventually("the destination is in the expected state", || {
            let shown = self.cluster.try_objects(&["alerts", "show", name]).ok_or(Value::Null)?.remove(0);
            let (due, terms) = (&shown["receipt"]["due"], terms(&shown));
            assert_eq!(*due, terms.iter().sum::<u64>(), "{shown:#}");
            if condition(&shown) { Ok(shown) } else { Err(shown) }
        })
    }

    /// Waits until all alerts are counted, with these numbers of delivered, pending, held back and failed ones.
    #[track_caller]
    fn wait_receipt(&self, name: &str, expected: [u64; 4]) {
        let is_counted = |shown: &Value| shown["receipt"]["uncounted_results"] == 0;
        let is_too_many = |shown: &Value| terms(shown).iter().sum::<u64>() > expected.iter().sum();
        let shown = self.wait_until(name, |it| (is_counted(it) && terms(it) == expected) || is_too_many(it));
        assert_eq!(terms(&shown), expected, "{shown:#}");
    }

    /// Waits until a destination's last error contains `reason`.
    #[track_caller]
    fn wait_error(&self, name: &str, reason: &str) -> Value {
        self.wait_until(name, |shown| shown["error"].as_str().is_some_and(|error| error.contains(reason)))
    }
}

fn terms(destination: &Value) -> [u64; 4] {
    ["delivered", "pending", "held_back", "failed"].map(|term| destination["receipt"][term].as_u64().unwrap())
}

#[track_caller]
fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}
