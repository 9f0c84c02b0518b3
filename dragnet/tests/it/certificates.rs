//! Tests approvals, releases and tenant-scoped workers on a cluster that requires certificates.

use std::{fs, os::unix::fs::symlink, path::PathBuf, process::Command};

use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::{Process, free_address};

use crate::{
    cluster::{dragnet, eventually},
    runner::Cli,
};

/// An orchestrator, and certificates for `boss` (admin), `cora` and `anna` (curator and analyst of tenant `red`) and
/// `bert` (curator of tenant `blue`).
struct SecuredCluster {
    processes: Vec<Process>,
    _dir: TempDir,
    root: PathBuf,
    address: String,
    cli: Cli,
}

impl SecuredCluster {
    fn start(access: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (root, address) = (dir.path().canonicalize().unwrap(), free_address());
        let cli = Cli::new(&address, &root);
        let mut cluster = Self { _dir: dir, root, address, cli, processes: Vec::new() };
        cluster.cli.ok("identity ca ca");
        for subject in ["member one", "admin boss", "curator cora --tenant red", "analyst anna --tenant red"] {
            cluster.issue(subject);
        }
        cluster.issue("curator bert --tenant blue");
        cluster.write("text.yar", "rule text { strings: $a = \"marker\" condition: $a }");
        cluster.start_orchestrator(access);
        cluster
    }

    fn start_orchestrator(&mut self, access: &str) {
        let storage = format!("file://{}/objects", self.root.display());
        let listen = self.address.clone();
        self.spawn(&format!("orchestrator --dir n1 --listen {listen} --storage {storage} --bootstrap {access}"));
        let identity = if access.is_empty() { "" } else { "--identity boss" };
        eventually("the cluster responds", || self.cli.run(&format!("corpus list {identity}")).status.success());
    }

    fn start_worker(&mut self, name: &str, flags: &str) {
        self.issue(&format!("worker {name} {flags}"));
        let address = self.address.clone();
        self.spawn(&format!("scan-worker --orchestrators {address} --scanners 1 --identity {name} --name {name}"));
    }

    fn issue(&self, subject: &str) {
        self.cli.ok(&format!("identity issue {subject} --ca ca --out {}", subject.split(' ').nth(1).unwrap()));
    }

    fn spawn(&mut self, line: &str) {
        let mut command = dragnet(&line.split_whitespace().collect::<Vec<_>>());
        self.processes.push(Process::spawn(command.current_dir(&self.root)));
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.root.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Returns one field of each JSON line that has it.
    fn column(&self, line: &str, pointer: &str) -> Vec<Value> {
        self.cli.objects(line).iter().filter_map(|row| row.pointer(pointer).cloned()).collect()
    }

    /// Returns the names of the files with findings, sorted.
    fn matched_files(&self, arguments: &str) -> Vec<String> {
        let paths = self.column(&format!("findings --through-leader {arguments}"), "/path");
        let mut names: Vec<_> =
            paths.iter().map(|it| it.as_str().unwrap().rsplit('/').next().unwrap().into()).collect();
        names.sort();
        names
    }
}

const STRICT: &str = "--access strict --identity one";

#[test]
fn worker_does_not_follow_a_link_out_of_the_approved_location() {
    let mut cluster = SecuredCluster::start(STRICT);
    cluster.start_worker("main", "");
    cluster.write("approved/mine/first", "marker");
    cluster.cli.ok("approval add approved --identity cora");
    cluster.cli.ok("corpus add mine approved/mine --list-every 100ms --identity anna");
    cluster.cli.ok("rules push text.yar --identity anna");
    eventually("the file is found", || cluster.matched_files("--identity anna") == ["first"]);
    let stored = format!("scan --on-cluster --stored {}/approved/mine/first --identity anna", cluster.root.display());
    assert!(cluster.cli.ok(&stored).contains("text"));

    fs::rename(cluster.root.join("approved/mine"), cluster.root.join("outside")).unwrap();
    cluster.write("outside/secret", "marker");
    symlink("../outside", cluster.root.join("approved/mine")).unwrap();
    eventually("the listing fails", || {
        cluster.cli.ok("corpus show mine --identity anna").contains("approved location")
    });
    assert_eq!(cluster.matched_files("--identity anna"), ["first"]);
    cluster.cli.fails(&stored, "first");
    assert!(cluster.cli.ok("rules test text.yar --corpus mine --identity anna").contains("approved location"));
    assert_eq!(cluster.column("rules test text.yar --identity anna", "/matches"), [json!([])]);
}

#[test]
fn only_a_curator_releases_a_file_and_both_directions_are_audited() {
    let mut cluster = SecuredCluster::start(STRICT);
    cluster.start_worker("main", "");
    cluster.write("in/plain", "hay");
    let zip = Command::new("zip").args(["-qP", "secret", "in/a.zip", "in/plain"]).current_dir(&cluster.root).status();
    assert!(zip.unwrap().success());
    let sha256 = types::Digest::of(&fs::read(cluster.root.join("in/a.zip")).unwrap());
    cluster.cli.ok("rules push text.yar --identity anna");
    for corpus in ["one", "two"] {
        cluster.cli.ok(&format!("corpus add {corpus} in --gating-ruleset text --identity cora"));
        let (verdict, _) = cluster.cli.streams(&format!("verdict {corpus} a.zip --wait 2m --identity anna"), 5);
        assert!(verdict.contains("encrypted"), "{verdict}");
    }

    let change = |arguments: &str| format!("corpus release one --sha256 {sha256} {arguments}");
    let twice = |arguments: &str| [(); 2].map(|()| cluster.column(&change(arguments), "/changed")).concat();
    cluster.cli.fails(&change("a.zip --reason payroll --identity anna"), "curator");
    cluster.cli.fails(&change("a.zip --reason payroll --identity bert"), "no corpus");
    cluster.cli.fails(&change("plain --reason payroll --identity cora"), "only an incomplete file");
    assert_eq!(twice("a.zip --reason payroll --identity cora"), [true, false]);
    assert_eq!(cluster.column("corpus releases one --identity anna", "/user"), ["cora"]);
    assert_eq!(cluster.column("verdict one a.zip --identity anna", "/released"), [true]);
    let (verdict, _) = cluster.cli.streams("verdict two a.zip --identity anna", 5);
    assert!(verdict.contains("encrypted"), "{verdict}");
    assert_eq!(twice("--withdraw --identity cora"), [true, false]);

    let mut changes = cluster.column("audit --tenant red --identity boss", "/change");
    changes.retain(|change| change.to_string().contains("payroll"));
    let released = format!(r#"released; sha256 {sha256}; key "a.zip"; causes [encrypted]; reason "payroll""#);
    assert_eq!(changes, [released, format!(r#"withdrawn; sha256 {sha256}; released by cora; reason "payroll""#)]);
}

#[test]
fn revoked_approval_suspends_a_corpus_until_it_is_renewed() {
    let mut cluster = SecuredCluster::start(STRICT);
    cluster.start_worker("main", "");
    cluster.write("approved/mine/first", "marker");
    cluster.cli.fails("corpus add mine approved/mine --identity anna", "not in an approved location");
    cluster.cli.fails("approval add approved --identity anna", "curator");
    cluster.cli.ok("corpus add official approved --list-every 100ms --identity cora");
    cluster.cli.ok("corpus add mine approved/mine --list-every 100ms --identity anna");
    cluster.cli.fails("corpus remove official --identity anna", "added by a curator");
    cluster.cli.ok("rules push text.yar --identity anna");
    let found = |corpus: &str| cluster.matched_files(&format!("--corpus {corpus} --identity anna"));
    eventually("the file is found", || found("mine") == ["first"]);
    assert_eq!(cluster.column("approval list --identity anna", "/used_by"), [json!(["mine"])]);
    assert_eq!(cluster.cli.ok("approval list --json --identity bert"), "");

    cluster.cli.fails("approval revoke approved/mine --identity cora", "no approval has the exact URL");
    assert_eq!(cluster.column("approval revoke approved --identity cora", "/suspended"), [json!(["mine"])]);
    cluster.write("approved/mine/second", "marker");
    eventually("the curator's corpus is still scanned", || found("official") == ["first", "second"]);
    assert_eq!(found("mine"), ["first"]);
    assert!(cluster.cli.ok("corpus show mine --identity anna").contains("suspended"));
    cluster.cli.ok("corpus remove official --identity cora");
    let stored = format!("scan --on-cluster --stored {}/approved/mine/first --identity anna", cluster.root.display());
    cluster.cli.fails(&stored, "first");
    assert_eq!(cluster.column("rules test text.yar --identity anna", "/matches"), [json!([])]);

    assert_eq!(cluster.column("approval add approved --identity cora", "/resumed"), [json!(["mine"])]);
    eventually("the corpus resumes", || found("mine") == ["first", "second"]);
    let calls = cluster.column("audit --tenant red --identity boss", "/call");
    assert!(calls.contains(&json!("Approvals/Revoke")) && calls.contains(&json!("Approvals/Approve")), "{calls:?}");
}

#[test]
fn corpora_added_before_mtls_approve_their_locations() {
    let mut cluster = SecuredCluster::start("");
    cluster.write("approved/mine/first", "marker");
    cluster.cli.ok("corpus add official approved --tenant red");
    cluster.processes.clear();
    cluster.start_orchestrator(STRICT);

    cluster.cli.ok("corpus add mine approved/mine --identity anna");
    cluster.cli.fails("corpus remove official --identity anna", "added by a curator");
    assert_eq!(cluster.column("corpus remove official --identity cora", "/suspended"), [json!(["mine"])]);
}

#[test]
fn tenant_scoped_worker_scans_only_its_tenant() {
    let mut cluster = SecuredCluster::start(STRICT);
    for (curator, tenant) in [("bert", "blue"), ("cora", "red")] {
        cluster.write(&format!("{tenant}/of-{tenant}"), "marker");
        cluster.cli.ok(&format!("corpus add files {tenant} --identity {curator}"));
        cluster.cli.ok(&format!("rules push text.yar --identity {curator}"));
    }
    cluster.start_worker("redpool", "--tenant red");
    // Blue's listing has been due for longer than red's. If this worker served blue, that listing would have run first.
    eventually("red's file is found", || cluster.matched_files("--identity cora") == ["of-red"]);
    assert_eq!(cluster.column("corpus list --identity bert", "/last_listed_at_ms"), [Value::Null]);
    assert!(cluster.cli.ok("hunt list --tenant blue --identity boss").contains("no worker is connected"));
    assert!(cluster.cli.ok("scan --on-cluster red/of-red --identity cora").contains("text"));
    cluster.cli.fails("scan --on-cluster blue/of-blue --identity bert", "no worker is connected");

    cluster.start_worker("shared", "");
    eventually("blue's file is found", || cluster.matched_files("--identity bert") == ["of-blue"]);
}

#[test]
fn certificate_of_a_removed_user_is_refused_until_the_user_is_restored() {
    let cluster = SecuredCluster::start(STRICT);
    cluster.cli.ok("rules push text.yar --identity anna");
    cluster.cli.fails("user remove anna --identity cora", "admin");
    cluster.cli.fails("user remove boss --force --identity boss", "yourself");

    cluster.cli.ok("user remove anna --identity boss");
    cluster.cli.fails("rules list --identity anna", "user anna was removed");
    cluster.cli.ok("identity issue admin anna --ca ca --out promoted");
    cluster.cli.fails("user restore anna --identity promoted", "user anna was removed");
    cluster.cli.ok("rules list --identity cora");

    cluster.cli.ok("user restore anna --identity boss");
    cluster.cli.ok("rules list --identity anna");
}
