//! Tests `dragnet cluster`: bootstrapping a cluster and changing its membership.

use tempfile::TempDir;
use testkit::{Process, free_ports};

use crate::{
    cluster::{dragnet, eventually, member_addresses, stderr, stdout},
    runner::Cli,
};

struct Nodes {
    processes: Vec<Process>,
    dir: TempDir,
    port: u16,
    cli: Cli,
}

impl Nodes {
    /// Starts nodes with `--await-bootstrap`.
    fn start(count: u16) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let port = free_ports(count);
        let cli = Cli::new(&member_addresses(port), dir.path());
        let mut nodes = Self { dir, port, cli, processes: Vec::new() };
        for number in 0..count {
            let mut command = dragnet(&["orchestrator", "--await-bootstrap", "--listen", &nodes.address(number)]);
            command
                .args(["--storage", &nodes.url("objects"), "--dir"])
                .arg(nodes.dir.path().join(format!("n{number}")));
            nodes.processes.push(Process::spawn(&mut command));
        }
        for number in 0..count {
            eventually("the node responds", || {
                let status = dragnet(&["status", "--json", "--cluster", &nodes.address(number)]).output().unwrap();
                stdout(&status).contains("\"reachable\":true")
            });
        }
        nodes
    }

    fn address(&self, number: u16) -> String {
        format!("127.0.0.1:{}", self.port + number)
    }

    fn url(&self, dir: &str) -> String {
        format!("file://{}/{dir}", self.dir.path().display())
    }

    /// Returns the members' IDs and roles, ordered by ID.
    fn members(&self) -> Vec<(u64, String)> {
        let rows = self.cli.objects(&["cluster", "members"]);
        rows.iter().map(|row| (row["node_id"].as_u64().unwrap(), row["role"].as_str().unwrap().to_owned())).collect()
    }
}

#[test]
fn bootstrap_change_members_back_up_and_restore() {
    let nodes = Nodes::start(4);
    let location = nodes.url("backups");
    assert!(
        nodes.cli.ok(&["cluster", "init", &nodes.address(0), "--name", "blue"]).contains("initialized cluster blue")
    );
    assert!(
        nodes.cli.ok(&["cluster", "init", &nodes.address(0), "--name", "blue"]).contains("is node 1"),
        "bootstrapping should be idempotent"
    );
    let rejected = nodes.cli.run(&["cluster", "init", &nodes.address(0), "--name", "green"]);
    assert!(stderr(&rejected).contains("already node 1 of cluster blue"), "{}", stderr(&rejected));

    assert!(nodes.cli.ok(&["cluster", "add", &nodes.address(1)]).contains("is node 2, a voter"));
    assert!(nodes.cli.ok(&["cluster", "add", &nodes.address(2), "--learner"]).contains("is node 3, a learner"));
    let role = |id: u64| nodes.members().into_iter().find(|(member, _)| *member == id).map(|(_, role)| role);
    assert_eq!(role(3).as_deref(), Some("learner"));
    nodes.cli.ok(&["cluster", "promote", &nodes.address(2)]);
    assert_eq!(nodes.members().iter().filter(|(_, role)| role == "voter").count(), 2, "the third voter is the leader");
    assert!(nodes.cli.ok(&["cluster", "members"]).contains("cluster blue"));

    assert!(nodes.cli.ok(&["cluster", "transfer", "--to", "2"]).contains("node 2 is now the leader"));
    assert_eq!(role(2).as_deref(), Some("leader"));
    let unknown = nodes.cli.run(&["cluster", "remove", "99"]);
    assert!(stderr(&unknown).contains("no member has the ID or address 99"), "{}", stderr(&unknown));
    nodes.cli.ok(&["cluster", "remove", "2"]);
    assert_eq!((role(2), nodes.members().len()), (None, 2), "the leader should transfer leadership first");

    assert_eq!(nodes.cli.objects(&["cluster", "snapshot"]).len(), 2);
    let rejected = nodes.cli.run(&["cluster", "backup"]);
    assert!(stderr(&rejected).contains("--backup-url"), "{}", stderr(&rejected));
    assert!(stderr(&rejected).contains("pass --to URL"), "{}", stderr(&rejected));
    let backup = nodes.cli.objects(&["cluster", "backup", "--to", &location, "--keep", "3"]).remove(0);
    let listed = nodes.cli.objects(&["cluster", "backups", "--at", &location]);
    assert_eq!(listed, [backup["backup"].clone()]);
    assert!(nodes.cli.ok(&["cluster", "backups", "--at", &location]).contains("blue"));

    let restored = nodes.cli.ok(&["cluster", "restore", &nodes.address(3), "--from", &location, "--name", "green"]);
    assert!(restored.contains("from cluster blue") && restored.contains("restored as cluster green"), "{restored}");
    let green = nodes.address(3);
    eventually("the new cluster has a leader", || {
        let members = dragnet(&["cluster", "members", "--cluster", &green]).output().unwrap();
        members.status.success() && stdout(&members).contains("cluster green")
    });
    let foreign = nodes.cli.run(&["cluster", "add", &green]);
    assert!(stderr(&foreign).contains("belongs to cluster green, not blue"), "{}", stderr(&foreign));
}

/// Two of three members are lost with their disks, and there is no backup.
#[test]
fn backup_from_the_last_surviving_member_restores_a_new_cluster() {
    let mut nodes = Nodes::start(4);
    nodes.cli.ok(&["cluster", "init", &nodes.address(0), "--name", "blue"]);
    for number in [1, 2] {
        nodes.cli.ok(&["cluster", "add", &nodes.address(number)]);
    }
    let files = nodes.dir.path().join("files");
    std::fs::create_dir(&files).unwrap();
    nodes.cli.ok(&["corpus", "add", "kept", &files.display().to_string()]);
    let survivor = nodes.address(2);
    let snapshot_index =
        |address: &str| nodes.cli.objects(&["cluster", "snapshot", address]).remove(0)["index"].as_u64().unwrap();
    let committed = snapshot_index(&nodes.address(0));
    eventually("the survivor has applied the change", || snapshot_index(&survivor) >= committed);
    eventually("the leader has marked its storage", || nodes.dir.path().join("objects/markers/blue").exists());
    let has_corpus = |address: &str| {
        let corpora = dragnet(&["corpus", "list", "--json", "--cluster", address]).output().unwrap();
        stdout(&corpora).contains("kept")
    };
    for number in [0, 1] {
        nodes.processes[number].kill();
    }
    let location = nodes.url("rescued");
    let without_quorum = dragnet(&["cluster", "backup", "--to", &location, "--cluster", &survivor]).output().unwrap();
    assert!(!without_quorum.status.success(), "there should be no leader: {}", stdout(&without_quorum));
    let backup = nodes.cli.objects(&["cluster", "backup", "--to", &location, "--member", &survivor]).remove(0);
    let listed = nodes.cli.objects(&["cluster", "backups", "--at", &location, "--member", &survivor]);
    assert_eq!(listed, [backup["backup"].clone()], "the survivor should list the backup");
    let new = nodes.address(3);
    nodes.cli.ok(&["cluster", "restore", &new, "--from", &location, "--name", "green"]);
    eventually("the new cluster has the corpus", || has_corpus(&new));
}
