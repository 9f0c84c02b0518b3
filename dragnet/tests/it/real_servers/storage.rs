//! The scenarios that every storage server must pass.

use std::{collections::BTreeSet, fs, process::Output};

use serde_json::{Value, json};
use testkit::{Process, free_ports};

use super::server::Server;
use crate::{
    cluster::{Cluster, eventually, stderr, stdout},
    runner::{Cli, json_lines},
};

/// Keys below `in/` that clients and servers must encode. The last one is on the second page of a listing.
const AWKWARD_KEYS: [&str; 5] = ["a b.exe", "c+d.exe", "100%/e%20f%2Bg", "h&<i>#?", "é/名前"];
const CONTROL_KEY: &str = "control\u{1}key";
/// Number of objects that match no rule. They fill a page of an S3 listing.
const CLEAN_OBJECTS: usize = 1_000;
/// Each build repeats the probe for conditional writes, after which MinIO closes the connection.
const DATASET_BUILDS: usize = 8;

/// A server's handling of `If-Match` and `If-None-Match` in a write.
#[derive(Clone, Copy)]
pub(super) enum ConditionalWrites {
    Enforced,
    Ignored,
}

pub(super) fn run_suite(server: &str, conditional_writes: ConditionalWrites) {
    let Some(server) = Server::start_or_skip(server) else { return };
    let mut suite = Suite::new(server);
    suite.corpus_passes_the_check();
    suite.scan_finds_every_key();
    suite.up_refuses(&suite.server.url("in"), "is not empty");
    let storage = match conditional_writes {
        ConditionalWrites::Enforced => {
            suite.cli.ok(&["storage", "check", &suite.server.url("cluster"), "--cluster-storage"]);
            suite.dataset_versions_are_built_and_rolled_back();
            Some(suite.server.url("cluster"))
        }
        ConditionalWrites::Ignored => {
            suite.writers_refuse_the_storage();
            None
        }
    };
    suite.start_cluster(storage.as_deref());
    suite.two_rulesets_account_for_every_object();
    suite.hunts_follow_a_changed_and_a_deleted_object();
    suite.hunts_continue_after_a_restart();
    if let Some(storage) = storage {
        suite.cluster_data_is_in(&storage);
    }
}

struct Suite {
    /// Declared first, so that it stops before the server.
    cluster: Cluster,
    server: Server,
    /// Runs commands with access to the server.
    cli: Cli,
    /// The keys below `in/` whose objects contain `needle`.
    needles: BTreeSet<&'static str>,
}

impl Suite {
    /// Fills the bucket, and writes the rulesets `needle` and `hay`, which match their own names.
    fn new(server: Server) -> Self {
        let mut needles = BTreeSet::from(AWKWARD_KEYS);
        needles.insert("deleted");
        needles.extend(server.variable("NO_CONTROL_CHARACTERS").is_none().then_some(CONTROL_KEY));
        let mut objects = json!({"in/changed": "my hay", "input": "a needle outside the prefix"});
        for key in &needles {
            objects[format!("in/{key}")] = json!(format!("a needle in {key}"));
        }
        // The first page ends with one of these keys, so its continuation token must be encoded too.
        for number in 0..CLEAN_OBJECTS {
            objects[format!("in/many/a b+%{number:04}")] = json!(format!("clean {number}"));
        }
        server.write(&objects);

        let mut cluster = Cluster::unstarted(free_ports(3));
        cluster.has_scrub = true;
        cluster.env.clone_from(&server.env);
        let mut cli = Cli::clone(&cluster);
        for (name, value) in &server.env {
            cli = cli.with_env(name, value);
        }
        for word in ["needle", "hay"] {
            let rule = format!(r#"rule {word} {{ strings: $a = "{word}" condition: $a }}"#);
            fs::write(cluster.dir.path().join(format!("{word}.yar")), rule).unwrap();
        }
        Self { cluster, server, cli, needles }
    }

    fn corpus_passes_the_check(&self) {
        self.cli.ok(&["storage", "check", &self.server.url("in")]);
        let missing = self.cli.run(&["storage", "check", &self.server.url("in").replace("samples", "missing")]);
        assert_eq!(missing.status.code(), Some(1), "{missing:?}");
    }

    fn scan_finds_every_key(&self) {
        let url = self.server.url("in");
        let mut lines = self.cli.objects(&["scan", "--rules", "needle.yar", "--no-cache", "--fail-on=unscanned", &url]);
        let receipt = lines.pop().unwrap()["receipt"].take();
        assert_eq!(self.keys(&lines), Vec::from_iter(self.needles.clone()));
        assert_eq!([&receipt["files"], &receipt["clean"]], [self.files(), CLEAN_OBJECTS + 1], "{receipt}");
    }

    fn dataset_versions_are_built_and_rolled_back(&self) {
        let url = self.server.url("facts");
        for number in 1..=DATASET_BUILDS {
            let output = self.build_dataset(number);
            assert!(output.status.success(), "build {number}: {output:?}");
            assert_eq!(self.cli.ok(&["dataset", "get", &url, "build"]), format!("{number}\n"));
        }
        assert_eq!(self.cli.objects(&["dataset", "list", &url]).len(), DATASET_BUILDS);
        self.cli.ok(&["dataset", "verify", &url]);
        self.cli.ok(&["dataset", "rollback", &url]);
        assert_eq!(self.cli.ok(&["dataset", "get", &url, "build"]), format!("{}\n", DATASET_BUILDS - 1));
    }

    fn up_refuses(&self, url: &str, reason: &str) {
        let port = self.cluster.port.to_string();
        let mut up = self.cli.command(&["up", "--dir", "refused", "--port", &port, "--no-web", "--storage", url]);
        let mut up = Process::spawn(&mut up);
        assert!(!up.wait().success() && up.log().contains(reason), "{}", up.log());
    }

    fn writers_refuse_the_storage(&self) {
        let url = self.server.url("cluster");
        self.up_refuses(&url, "ignores conditional writes");
        let check = self.cli.run(&["storage", "check", &url, "--cluster-storage"]);
        for output in [check, self.build_dataset(1)] {
            assert_eq!(output.status.code(), Some(1), "{output:?}");
            assert!((stdout(&output) + &stderr(&output)).contains("ignores conditional writes"), "{output:?}");
        }
    }

    /// Starts a cluster that keeps its data at the URL `storage`, or else in its directory.
    fn start_cluster(&mut self, storage: Option<&str>) {
        let port = self.cluster.port.to_string();
        let mut flags = vec!["--port", &port, "--orchestrators", "1", "--scanners", "1", "--no-web"];
        flags.extend(storage.into_iter().flat_map(|url| ["--storage", url]));
        self.cluster.up(&flags);
    }

    fn two_rulesets_account_for_every_object(&self) {
        self.cli.ok(&["corpus", "add", "bucket", &self.server.url("in"), "--list-every", "2s", "--no-compaction"]);
        for (ruleset, keys) in [("needle", self.needles.clone()), ("hay", BTreeSet::from(["changed"]))] {
            self.cli.ok(&["rules", "push", &format!("{ruleset}.yar")]);
            self.wait_until_found(ruleset, &keys);
            let receipt = self.cli.objects(&["receipt", ruleset]).remove(0);
            let counts = ["stored_files", "matched", "clean"].map(|field| &receipt[field]);
            assert_eq!(counts, [self.files(), keys.len(), self.files() - keys.len()], "{receipt}");
        }
    }

    fn hunts_follow_a_changed_and_a_deleted_object(&mut self) {
        // The size stays the same, and the modification time may too.
        self.server.write(&json!({"in/changed": "needle", "in/deleted": null}));
        self.needles.insert("changed");
        self.needles.remove("deleted");
        self.wait_until_found("needle", &self.needles);
        self.wait_until_found("hay", &BTreeSet::new());
    }

    fn hunts_continue_after_a_restart(&mut self) {
        assert!(self.cluster.stop().success());
        self.server.write(&json!({"in/added": "needle"}));
        self.needles.insert("added");
        // `up` remembers the storage.
        self.cluster.up(&["--scanners", "1", "--no-web"]);
        self.wait_until_found("needle", &self.needles);
        // Only the changed and the added object were stored after the first listing.
        let corpus = self.cli.objects(&["corpus", "show", "bucket"]).remove(0);
        assert_eq!([&corpus["files"], &corpus["gone_files"]], [self.files() + 2, 2], "{corpus}");
    }

    fn cluster_data_is_in(&self, storage: &str) {
        let status = self.cli.objects(&["status"]).remove(0)["cluster"].take();
        assert_eq!(status["storage_url"].as_str().map(|url| url.trim_end_matches('/')), Some(storage), "{status}");
        assert!(status["storage_trouble"].is_null() && status["damaged_objects"] == 0, "{status}");
        assert!(!self.cluster.data().join("objects/findings").exists());
    }

    /// Returns the number of objects below `in/` at the start of the test.
    fn files(&self) -> usize {
        let control = usize::from(self.needles.contains(CONTROL_KEY));
        CLEAN_OBJECTS + AWKWARD_KEYS.len() + control + ["changed", "deleted"].len()
    }

    fn build_dataset(&self, number: usize) -> Output {
        fs::write(self.cluster.dir.path().join("rows.csv"), format!("key,value\nbuild,{number}\n")).unwrap();
        let url = self.server.url("facts");
        self.cli.run(&["dataset", "build", "--from", "rows.csv", "--key", "key", "--value", "value", "--to", &url])
    }

    /// Waits until a ruleset has findings in exactly these objects, and every hunt has caught up.
    fn wait_until_found(&self, ruleset: &str, keys: &BTreeSet<&str>) {
        eventually(&format!("{ruleset} finds exactly {keys:?}"), || {
            let output = self.cli.run(&["findings", "--ruleset", ruleset, "--json"]);
            let is_found = output.status.success() && self.keys(&json_lines(&output)).iter().eq(keys);
            if is_found { Ok(()) } else { Err(format!("{output:?}")) }
        });
        self.cli.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "90s"]);
    }

    /// Returns the sorted keys below `in/` of files with findings.
    fn keys(&self, files: &[Value]) -> Vec<String> {
        let prefix = self.server.url("in/");
        let paths = files.iter().map(|file| file["path"].as_str().unwrap());
        let mut keys: Vec<_> = paths.map(|path| path.strip_prefix(&prefix).unwrap_or(path).to_owned()).collect();
        keys.sort();
        keys
    }
}
