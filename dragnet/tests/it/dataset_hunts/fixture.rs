//! A cluster with the corpus `files`, its datasets, a receiver of alerts, and a record of the files that were opened.

use std::{
    collections::BTreeSet,
    fs,
    mem::{self, MaybeUninit},
    ops::Deref,
    os::fd::OwnedFd,
    path::PathBuf,
    process::Command,
    time::{Duration, SystemTime},
};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use md5::{Digest as _, Md5};
use rustix::{
    fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags},
    io::Errno,
};
use serde_json::{Value, json};
use testkit::{Signal, free_ports, receiver::Receiver};
use types::{Digest, FileHash};

use crate::{
    cluster::{ALL_PORTS, Cluster, PROGRAM, eventually, processes_using, write_atomically},
    runner::Cli,
};

/// Number of keys that match no file. Versions have them so that withdrawing a few files is no key loss.
const PADDING_KEYS: usize = 40;
/// The age at which a listing hashes a new file again, to notice writes through a memory map.
const REHASH_AGE: Duration = Duration::from_secs(40);
/// Upper bound for the time until that listing runs.
const LISTING_DELAY: Duration = Duration::from_secs(15);

pub(super) struct Fixture {
    pub(super) cluster: Cluster,
    pub(super) receiver: Receiver,
    /// Watches the corpus's directory. The kernel's record does not depend on what the worker counts.
    inotify: OwnedFd,
    /// The time of the last call of [`Self::take_read_files`].
    reads_taken_at: SystemTime,
    /// The IDs of the alerts that [`Self::expect`] has seen.
    seen_alerts: BTreeSet<String>,
    datasets: BTreeSet<String>,
}

impl Deref for Fixture {
    type Target = Cli;

    fn deref(&self) -> &Cli {
        &self.cluster
    }
}

/// The state of the hunts after a step. Every list is sorted.
#[derive(Default)]
pub(super) struct Expected<'a> {
    /// All current findings, as `FILE RULE` or `ARCHIVE!/MEMBER RULE`.
    pub(super) findings: &'a [&'a str],
    /// The alerts and the events of tickets since the last step, as `FILE KIND`.
    pub(super) alerts: &'a [&'a str],
    /// The files that were opened since the last step.
    pub(super) read: &'a [&'a str],
}

impl Fixture {
    /// Writes the corpus's files, and starts nothing.
    pub(super) fn new(files: &[(&str, &str)]) -> Self {
        let cluster = Cluster::unstarted(free_ports(ALL_PORTS));
        let dir = cluster.write_dir("files", files);
        let inotify = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).unwrap();
        inotify::add_watch(&inotify, dir, WatchFlags::OPEN).unwrap();
        Self {
            cluster,
            receiver: Receiver::start(),
            inotify,
            reads_taken_at: SystemTime::now(),
            seen_alerts: BTreeSet::new(),
            datasets: BTreeSet::new(),
        }
    }

    /// Starts the cluster, which serves the datasets that have been built, and adds the corpus with `options`.
    pub(super) fn start(&mut self, options: &str) {
        self.up(PROGRAM);
        self.add_corpus(options);
    }

    pub(super) fn up(&mut self, program: &str) {
        let mut flags = format!("--port {} --orchestrators 1 --scanners 1 --no-web", self.cluster.port);
        for dataset in &self.datasets {
            flags = format!("{flags} --dataset {}", self.url(dataset));
        }
        self.cluster.up_with_program(program, &Vec::from_iter(flags.split(' ')));
    }

    pub(super) fn add_corpus(&self, options: &str) {
        self.ok(&format!("alerts add hook --url {} --triage", self.receiver.url("/hook")));
        self.ok(&format!("corpus add files files --list-every 200ms {options}"));
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.cluster.dir.path().join(name)
    }

    pub(super) fn url(&self, dataset: &str) -> String {
        format!("file://{}", self.path("sets").join(dataset).display())
    }

    pub(super) fn put(&self, name: &str, content: &str) {
        write_atomically(self.path("files").join(name), content);
    }

    /// Adds a ZIP file to the corpus.
    pub(super) fn put_archive(&self, name: &str, members: &[(&str, &str)]) {
        let dir = self.cluster.write_dir("staging", members);
        let names = members.iter().map(|(name, _)| name);
        assert!(Command::new("zip").args(["-qm", "new.zip"]).args(names).current_dir(&dir).status().unwrap().success());
        fs::rename(dir.join("new.zip"), self.path("files").join(name)).unwrap();
    }

    /// Pushes the ruleset `team`.
    pub(super) fn push(&self, rules: &str) {
        fs::write(self.path("team.yar"), rules).unwrap();
        self.ok("rules push team.yar");
    }

    /// Builds and announces a version that lists `hashes`, and returns it.
    pub(super) fn publish(&mut self, dataset: &str, hashes: &[String]) -> String {
        self.publish_rows(dataset, hashes.iter().map(|hash| row(hash)).collect())
    }

    pub(super) fn publish_rows(&mut self, dataset: &str, mut rows: Vec<Value>) -> String {
        rows.extend((0..PADDING_KEYS).map(|number| row(&sha256(&format!("padding {number}")))));
        self.build(dataset, &rows).0
    }

    /// Builds and announces a version that has only `rows`. Returns it, and the command's warnings.
    pub(super) fn build(&mut self, dataset: &str, rows: &[Value]) -> (String, String) {
        self.datasets.insert(dataset.to_owned());
        let lines: Vec<_> = rows.iter().map(Value::to_string).collect();
        fs::write(self.path("rows.jsonl"), lines.join("\n")).unwrap();
        let command =
            format!("dataset build --json --from rows.jsonl --key hash --value-json --to {}", self.url(dataset));
        let (output, warnings) = self.streams(&command, 0);
        (text(&serde_json::from_str::<Value>(&output).unwrap()["version"]), warnings)
    }

    pub(super) fn roll_back(&self, dataset: &str) {
        self.ok(&format!("dataset rollback {}", self.url(dataset)));
    }

    /// Kills a server with SIGKILL, and returns once it is dead. `up` restarts it.
    pub(super) fn kill(&self, program: &str) {
        let runs_program = |pid: &u32| {
            let command_line = fs::read_to_string(format!("/proc/{pid}/cmdline"));
            command_line.is_ok_and(|line| line.split('\0').any(|word| word == program))
        };
        let find = || processes_using(&self.cluster.data()).into_iter().find(runs_program);
        let pid = eventually("the server runs", find);
        testkit::send_signal(pid, Signal::KILL);
        eventually("the server is dead", || !runs_program(&pid));
    }

    pub(super) fn corpus(&self) -> Value {
        eventually("the leader responds", || self.try_objects("corpus show files")).remove(0)
    }

    /// Returns the state of one of the corpus's datasets.
    pub(super) fn dataset(&self, name: &str) -> Value {
        let corpus = self.corpus();
        let mut datasets = corpus["dataset_status"]["datasets"].as_array().into_iter().flatten();
        datasets.find(|dataset| dataset["name"] == name).cloned().unwrap_or_default()
    }

    /// Waits until the leader has recorded a version.
    #[track_caller]
    pub(super) fn wait_for_version(&self, dataset: &str, version: &str) {
        eventually(&format!("{dataset} {version} is in use"), || {
            let state = self.dataset(dataset);
            if state["version"] == version { Ok(()) } else { Err(state) }
        });
    }

    /// Waits until the checks of the ruleset `team` wait for `reason`, and returns its receipt.
    #[track_caller]
    pub(super) fn wait_for_delay(&self, reason: &str) -> Value {
        eventually(&format!("checks have the delay {reason}"), || {
            let receipt = self.objects("receipt team").remove(0);
            if receipt["dataset_check"]["delay"] == reason { Ok(receipt) } else { Err(receipt) }
        })
    }

    pub(super) fn catch_up(&self) {
        self.ok("hunt watch --until-caught-up --timeout 120s");
    }

    /// Returns the current findings, as in [`Expected::findings`].
    pub(super) fn findings(&self) -> Vec<String> {
        let mut findings = Vec::new();
        for line in self.objects("findings") {
            let mut name = file_name(&line["path"]);
            if let Some(member) = line["member"]["path"][0].as_str() {
                name = format!("{name}!/{member}");
            }
            let rules = line["rules"].as_array().unwrap();
            findings.extend(rules.iter().map(|rule| format!("{name} {}", text(&rule["identifier"]))));
        }
        findings.sort();
        findings
    }

    /// Returns the names of the files that were opened since the last call.
    ///
    /// Omits the files that have reached [`REHASH_AGE`] meanwhile, unless they are `expected`.
    pub(super) fn take_read_files(&mut self, expected: &[&str]) -> Vec<String> {
        let opened = self.take_opened_files();
        let now = SystemTime::now();
        let period = mem::replace(&mut self.reads_taken_at, now) - LISTING_DELAY..now;
        let is_rehashed = |name: &str| {
            let modified = fs::metadata(self.path("files").join(name)).and_then(|metadata| metadata.modified());
            modified.is_ok_and(|modified| period.contains(&(modified + REHASH_AGE)))
        };
        opened.into_iter().filter(|name| expected.contains(&name.as_str()) || !is_rehashed(name)).collect()
    }

    fn take_opened_files(&self) -> BTreeSet<String> {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = inotify::Reader::new(&self.inotify, &mut buffer);
        let mut names = BTreeSet::new();
        loop {
            let event = match events.next() {
                Err(Errno::AGAIN) => return names,
                event => event.unwrap(),
            };
            assert!(!event.events().contains(ReadFlags::QUEUE_OVERFLOW), "some events are lost");
            // Listings open the directory itself, which has no name.
            if let Some(name) = event.file_name() {
                names.insert(name.to_str().unwrap().to_owned());
            }
        }
    }

    /// Waits until every alert that is due has arrived.
    pub(super) fn wait_for_deliveries(&self) {
        eventually("all alerts are delivered", || {
            let receipt = self.objects("alerts show hook")[0]["receipt"].take();
            if receipt["uncounted_results"] == 0 && receipt["pending"] == 0 { Ok(()) } else { Err(receipt) }
        });
    }

    /// Waits until the hunts have caught up, and calls [`Self::expect_now`].
    #[track_caller]
    pub(super) fn expect(&mut self, expected: &Expected<'_>) {
        self.catch_up();
        self.expect_now(expected);
    }

    #[track_caller]
    pub(super) fn expect_now(&mut self, expected: &Expected<'_>) {
        assert_eq!(self.findings(), expected.findings, "findings");
        assert_eq!(self.take_read_files(expected.read), expected.read, "files that were read");

        // The events of ended findings become due a moment after their results.
        eventually(&format!("the alerts {:?} arrive", expected.alerts), || {
            let alerts = self.new_alerts();
            if alerts.len() >= expected.alerts.len() { Ok(()) } else { Err(json!(alerts)) }
        });
        self.wait_for_deliveries();
        assert_eq!(self.new_alerts(), expected.alerts, "alerts");
        self.seen_alerts = self.receiver.values("/hook", "/id");
    }

    /// Waits for the first scan, and checks only its findings.
    #[track_caller]
    pub(super) fn expect_first_scan(&mut self, findings: &[&str]) {
        self.catch_up();
        assert_eq!(self.findings(), findings);
        self.wait_for_deliveries();
        self.take_read_files(&[]);
        self.seen_alerts = self.receiver.values("/hook", "/id");
        assert_eq!(self.seen_alerts.len(), findings.len());
    }

    /// Returns the alerts that a receiver which drops repeated IDs has accepted since the last step.
    fn new_alerts(&self) -> Vec<String> {
        let mut ids = self.seen_alerts.clone();
        let mut alerts = Vec::new();
        for alert in self.receiver.alerts("/hook") {
            if !ids.insert(text(&alert["id"])) {
                continue;
            }
            let data = &alert["data"];
            let kind = data["triage"].get("reason").unwrap_or(&data["discovery"]);
            alerts.push(format!("{} {}", file_name(&data["path"]), text(kind)));
        }
        alerts.sort();
        alerts
    }
}

/// Returns a row that sets no variable.
pub(super) fn row(hash: &str) -> Value {
    json!({ "hash": hash, "source": "test" })
}

pub(super) fn sha256(content: &str) -> String {
    Digest::of(content.as_bytes()).to_string()
}

pub(super) fn sha1(content: &str) -> String {
    FileHash::from_slice(digest(&SHA1_FOR_LEGACY_USE_ONLY, content.as_bytes()).as_ref()).unwrap().to_string()
}

pub(super) fn md5(content: &str) -> String {
    FileHash::from_slice(&Md5::digest(content.as_bytes())).unwrap().to_string()
}

/// Returns the name of the stored file at a path, which may continue into an archive.
fn file_name(path: &Value) -> String {
    text(path).split("!/").next().unwrap().rsplit('/').next().unwrap().to_owned()
}

#[track_caller]
fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is not a string")).to_owned()
}
