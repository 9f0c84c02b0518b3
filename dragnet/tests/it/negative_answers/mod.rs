//! A seeded model test of negative answers. It changes the files, rules, policy and triage of a real cluster in a random
//! order, and checks look-ups, receipts and the inbox after each step. `DRAGNET_SIM_SEED` selects the order.

mod checks;
mod model;

use std::{fmt::Write as _, fs, path::PathBuf, process::Command};

use serde_json::Value;
use testkit::Rng;

use crate::cluster::{Cluster, eventually};
use checks::Listed;
use model::{File, Kind, Model, WORDS, Work};

const MAX_FILE_BYTES: usize = 4096;
const FILE_NAMES: usize = 7;

type Step = fn(&mut World);

/// Every run takes each step once per round.
const STEPS: [(&str, Step); 9] = [
    ("start work", World::start_work),
    ("start work", World::start_work),
    ("close work", World::close_work),
    ("write files", World::write_files),
    ("delete a file", World::delete_file),
    ("add or remove a rule", World::toggle_rule),
    ("disable or enable a rule", World::toggle_override),
    ("add or remove a suppression", World::toggle_suppression),
    ("change files and rules while listings fail", World::fail_listings),
];

#[test]
fn negative_answers_are_true_after_random_changes() {
    let seed = testkit::seed();
    let mut world = World::start(seed);
    let rounds = testkit::budget(1, 3);
    for _ in 0..rounds {
        let mut steps = STEPS.to_vec();
        while !steps.is_empty() {
            let (name, step) = steps.swap_remove(world.rng.index(steps.len()));
            step(&mut world);
            println!("seed {seed}: {name}: {:?}", world.model);
            world.check();
        }
    }
}

struct World {
    cluster: Cluster,
    model: Model,
    rng: Rng,
    /// The directory that holds the files. Listings fail while it is not the corpus's.
    root: PathBuf,
    /// Number of files written so far.
    written: u32,
}

impl World {
    fn start(seed: u64) -> Self {
        let cluster = Cluster::start();
        let root = cluster.write_dir("files", &[("keep", "keeps the directory from looking unmounted")]);
        let mut world = Self { cluster, model: Model::default(), rng: Rng::new(seed), root, written: 0 };
        for (number, kind) in Kind::ALL.into_iter().enumerate() {
            world.write(number, kind, &WORDS);
        }
        let (root, limit) = (world.root.to_str().unwrap(), MAX_FILE_BYTES.to_string());
        world.cluster.ok(&["corpus", "add", "files", root, "--list-every", "200ms", "--max-file-size", &limit]);
        checks::look_ups(&world.cluster, &world.model, false);
        world.model.rules.extend(WORDS);
        world.push();
        world.check();
        world
    }

    fn check(&self) {
        // A cluster cannot know of a file before it lists it, but must not deny it afterwards.
        for _ in 0..2 {
            let before = self.corpus("last_listed_at_ms");
            eventually("a listing", || self.corpus("last_listed_at_ms") != before);
        }
        self.cluster.wait_until_stored("files");
        checks::look_ups(&self.cluster, &self.model, false);
        checks::inbox(&self.cluster, &self.model, false);
        self.cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "120s"]);
        // A file that was scanned before the cluster could store hashes is hashed in the background.
        eventually("look-ups are complete", || self.cluster.run(&["lookup", &"0".repeat(32)]).status.success());
        checks::look_ups(&self.cluster, &self.model, true);
        checks::scans(&self.cluster, &self.model);
        checks::inbox(&self.cluster, &self.model, true);
    }

    fn corpus(&self, field: &str) -> Value {
        self.cluster.objects(&["corpus", "show", "files"])[0][field].take()
    }

    fn write_files(&mut self) {
        let first = self.rng.index(FILE_NAMES);
        for number in [first, (first + 1) % FILE_NAMES] {
            let words: Vec<_> = WORDS.into_iter().filter(|_| self.rng.percent(60)).collect();
            let kind = self.rng.pick(&Kind::ALL);
            self.keep_findings_of(&format!("file-{number}"));
            self.write(number, kind, &words);
        }
    }

    /// Creates or replaces a file in one step.
    fn write(&mut self, number: usize, kind: Kind, words: &[&str]) {
        self.written += 1;
        let text = format!("{}-{}", self.written, words.join("-"));
        let padding = " ".repeat(if kind == Kind::TooLarge { MAX_FILE_BYTES } else { 200 });
        let member = if kind == Kind::Encrypted { text.as_str() } else { "member" };
        let staging = self.cluster.write_dir("staging", &[(member, &format!("{text}{padding}"))]);
        let run = |program: &str, args: &[&str]| {
            let output = Command::new(program).args(args).arg(member).current_dir(&staging).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        let sum = run(self.rng.pick(&["md5sum", "sha1sum", "sha256sum"]), &[]);
        match kind {
            Kind::Plain | Kind::TooLarge => {}
            Kind::Archive => _ = run("zip", &["-qm", "new.zip"]),
            Kind::Encrypted => _ = run("zip", &["-qm", "-P", "in no list of passwords", "new.zip"]),
        }
        let staged = if matches!(kind, Kind::Archive | Kind::Encrypted) { "new.zip" } else { member };
        let (name, hash) = (format!("file-{number}"), sum.split(' ').next().unwrap().to_owned());
        fs::rename(staging.join(staged), self.root.join(&name)).unwrap();
        self.model.files.insert(name, File { kind, text, hash });
    }

    fn delete_file(&mut self) {
        let Some(name) = self.rng.try_pick(&self.model.files.keys().cloned().collect::<Vec<_>>()) else { return };
        self.keep_findings_of(&name);
        fs::remove_file(self.root.join(&name)).unwrap();
        self.model.files.remove(&name);
    }

    /// Expects the open findings of a file to outlive it.
    fn keep_findings_of(&mut self, file: &str) {
        let open = checks::findings(&self.cluster, &["--state", "new"]).into_iter().filter(|it| it.file == file);
        for Listed { id, item, file, rule, .. } in open.filter(|it| self.model.rules.contains(it.rule.as_str())) {
            self.model.open_work.insert(item, Work { id, file, rule, is_started: false });
        }
    }

    fn toggle_rule(&mut self) {
        let word = self.rng.pick(&WORDS);
        if self.model.rules.remove(word) {
            // An item that has continued in an existing file leaves with its rule, unless work has started.
            let mut ending = checks::findings(&self.cluster, &[]);
            ending.retain(|it| it.rule == word);
            self.model.open_work.retain(|item, work| work.is_started || ending.iter().all(|it| it.item != *item));
        } else {
            self.model.rules.insert(word);
        }
        self.push();
    }

    fn push(&self) {
        let mut source = String::from("rule never { strings: $a = \"in no file\" condition: $a }\n");
        for word in &self.model.rules {
            writeln!(source, "rule {word} {{ strings: $a = \"{word}\" condition: $a }}").unwrap();
        }
        let dir = self.cluster.write_dir("words", &[("words.yar", &source)]);
        self.cluster.ok(&["rules", "push", dir.to_str().unwrap()]);
    }

    fn toggle_override(&mut self) {
        let Some(word) = self.rng.try_pick(&Vec::from_iter(&self.model.rules | &self.model.disabled)) else { return };
        if self.model.disabled.remove(word) {
            self.cluster.ok(&["rules", "enable", "words", word]);
        } else {
            self.cluster.ok(&["rules", "disable", "words", word, "--reason", "noisy"]);
            self.model.disabled.insert(word);
        }
    }

    fn toggle_suppression(&mut self) {
        let word = self.rng.pick(&WORDS);
        if let Some(id) = self.model.suppressed.remove(word) {
            self.cluster.ok(&["suppression", "remove", &id]);
        } else {
            let added = self.cluster.objects(&["suppression", "add", "--rule", word, "--reason", "noisy"]);
            self.model.suppressed.insert(word, added[0]["id"].as_str().unwrap().to_owned());
        }
    }

    fn start_work(&mut self) {
        let mut new = checks::findings(&self.cluster, &["--state", "new"]);
        // IDs depend on the temporary directory, so they must not decide which finding a seed picks.
        new.sort_by(|a, b| (&a.file, &a.rule).cmp(&(&b.file, &b.rule)));
        if !new.is_empty() {
            let Listed { id, item, file, rule, .. } = new.swap_remove(self.rng.index(new.len()));
            self.cluster.ok(&["triage", "set", "in_progress", &id]);
            self.model.open_work.insert(item, Work { id, file, rule, is_started: true });
        }
    }

    fn close_work(&mut self) {
        let first = self.model.open_work.iter().min_by_key(|&(_, work)| (&work.rule, &work.file));
        let Some(item) = first.map(|(item, _)| item.clone()) else { return };
        let work = self.model.open_work.remove(&item).unwrap();
        self.cluster.ok(&["triage", "set", "resolved", &work.id]);
        assert!(checks::findings(&self.cluster, &["--open"]).iter().all(|it| it.item != item), "{item} is closed");
    }

    fn fail_listings(&mut self) {
        let (root, away) = (self.root.clone(), self.root.with_file_name("away"));
        fs::rename(&root, &away).unwrap();
        self.root = away;
        eventually("a listing fails", || self.corpus("listing_error").is_string());
        self.toggle_rule();
        self.write_files();
        checks::look_ups(&self.cluster, &self.model, false);
        checks::inbox(&self.cluster, &self.model, false);
        fs::rename(&self.root, &root).unwrap();
        self.root = root;
    }
}
