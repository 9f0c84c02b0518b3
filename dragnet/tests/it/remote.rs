//! Tests a client outside the cluster's network, which can reach the leader but not the bucket or the other members.

use std::{fs, io::ErrorKind, net::TcpListener, process::Stdio};

use serde_json::Value;
use tempfile::TempDir;
use testcluster::S3Server;
use testkit::{Process, free_address};

use crate::{
    cluster::{eventually, stderr, stdout},
    runner::Cli,
};

/// Processes that run in a temporary folder until the test ends.
struct Programs {
    children: Vec<Process>,
    dir: TempDir,
    address: String,
    cli: Cli,
}

impl Programs {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let address = free_address();
        let cli = Cli::new(&address, dir.path());
        Self { children: Vec::new(), dir, address, cli }
    }

    fn start(&mut self, line: &str, environment: Vec<(&str, String)>) {
        self.children.push(Process::spawn(self.cli.command(line).envs(environment)));
    }

    fn write(&self, path: &str, content: &str) {
        let path = self.dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// Starts a member that requires certificates, and issues `worker`, `admin` and `viewer`.
    fn start_strict(&mut self, storage: &str, environment: Vec<(&str, String)>) {
        self.cli.ok("identity ca ca");
        for role in ["member", "worker", "admin", "viewer"] {
            self.cli.ok(&format!("identity issue {role} one --ca ca --out {role}"));
        }
        let flags = format!("--listen {} --storage {storage} --access strict --identity member", self.address);
        self.start(&format!("orchestrator --dir node --bootstrap {flags}"), environment);
        eventually("the member is the leader", || self.cli.run("--identity admin corpus list").status.success());
    }

    fn local_storage_url(&self) -> String {
        format!("file://{}/objects", self.dir.path().display())
    }
}

#[test]
#[ignore = "needs an S3 server; run by `make e2e`"]
fn findings_and_exceptions_come_through_the_leader() {
    let Some(s3) = S3Server::start_or_skip("cell") else { return };
    let mut programs = Programs::new();
    programs.start_strict("s3://cell", s3.environment());
    let worker = format!("scan-worker --orchestrators {} --scanners 1 --identity worker", programs.address);
    programs.start(&worker, s3.environment());
    // `letters` has more matches than libyara keeps, so it has no result for a file that `needle` matches.
    programs.write("files/both", &("x".repeat(1_200_000) + "needle"));
    programs.write("files/large", &"y".repeat(3 << 20));
    programs.write(
        "words.yar",
        r#"rule letters { strings: $a = "xx" condition: #a == 7 } rule needle { strings: $a = "needle" condition: $a }"#,
    );
    programs.cli.ok("--identity admin corpus add files files --max-file-size 2MiB");
    programs.cli.ok("--identity admin rules push words.yar");
    programs.cli.ok("--identity admin hunt watch --until-caught-up --timeout 120s");

    // The user's own cloud settings point to a different endpoint.
    let own_cloud = TcpListener::bind("127.0.0.1:0").unwrap();
    own_cloud.set_nonblocking(true).unwrap();
    let remote = |line: &str| {
        let endpoint = format!("http://{}", own_cloud.local_addr().unwrap());
        programs.cli.command(line).envs(s3.environment()).env("AWS_ENDPOINT", endpoint).output().unwrap()
    };
    let names = "--identity admin sql select(name)from(exceptions)";
    for (line, expected) in [
        ("--identity admin findings", "needle"),
        ("--identity admin receipt --exceptions", "matched     files/both  (words v1): rule letters failed"),
        ("--identity admin receipt --exceptions", "too_large   files/large"),
        ("--identity admin sql select(rule)from(findings)", "needle"),
        (names, "large"),
    ] {
        let output = remote(line);
        assert!(output.status.success() && stdout(&output).contains(expected), "{line}: {output:?}");
        assert_eq!(stderr(&output), "", "{line}");
    }
    let viewer = remote("--identity viewer receipt --exceptions");
    assert!(viewer.status.success() && stderr(&viewer).contains("requires the analyst role"), "{viewer:?}");
    assert!(stdout(&viewer).contains("files/large") && !stdout(&viewer).contains("both"), "{viewer:?}");
    assert_eq!(own_cloud.accept().unwrap_err().kind(), ErrorKind::WouldBlock, "the user's own cloud was contacted");

    // With `--read-bucket` the user's settings are used, and the leader remains the fallback.
    let mut direct = programs.cli.command("--identity admin findings --read-bucket");
    let direct = direct.envs(s3.environment()).env("AWS_SECRET_ACCESS_KEY", "wrong").output().unwrap();
    assert!(
        stdout(&direct).contains("needle") && stderr(&direct).contains("cannot access the object storage"),
        "{direct:?}"
    );

    // The leader repairs a lost manifest within 1 s of noticing it. If the repair finishes before the commands run,
    // delete the manifests again and retry.
    let exceptions = "--identity admin receipt --exceptions";
    eventually("both commands run before the repair", || {
        if !stdout(&remote(exceptions)).contains("too_large   files/large") {
            return false;
        }
        fs::remove_dir_all(s3.bucket().join("manifests")).unwrap();
        let unnamed = remote(exceptions);
        if !stdout(&unnamed).contains("too_large   files/<file ") {
            return false;
        }
        assert_eq!(unnamed.status.code(), Some(1));
        assert!(stderr(&unnamed).contains("is missing") && stderr(&unnamed).contains("incomplete"), "{unnamed:?}");
        stderr(&remote(names)).contains("have no name")
    });
}

#[test]
fn untrusted_certificate_fails_commands_before_their_timeouts() {
    let mut programs = Programs::new();
    programs.start_strict(&programs.local_storage_url(), Vec::new());
    programs.cli.ok("identity ca other");
    programs.cli.ok("identity issue admin eve --ca other --out eve");
    fs::copy(programs.dir.path().join("ca/ca.crt"), programs.dir.path().join("eve/ca.crt")).unwrap();
    programs.write("file", "text");
    programs.write("one.yar", "rule one { condition: true }");
    // These commands have timeouts between 30 s and 10 min.
    let lines =
        ["scan --on-cluster file", "cluster gc --older-than 1d", "cluster members", "rules push one.yar", "hunt watch"];
    let start = |line| programs.cli.command(&format!("--identity eve {line}")).stderr(Stdio::piped()).spawn().unwrap();
    for (line, child) in lines.map(|line| (line, start(line))) {
        let output = child.wait_with_output().unwrap();
        let error = stderr(&output);
        assert_eq!(output.status.code(), Some(1), "{line}: {error}");
        let waited = error.split("no leader answered within ").nth(1).and_then(|rest| rest.split(' ').next());
        let waited: f64 = waited.unwrap_or_else(|| panic!("{line}: {error}")).parse().unwrap();
        assert!(waited < 29.0 && !error.contains("waiting up to"), "{line} gave up only at its deadline: {error}");
    }
}

#[test]
fn status_shows_the_leaders_view_of_an_unreachable_member() {
    let mut programs = Programs::new();
    let (first, second, storage) = (programs.address.clone(), free_address(), programs.local_storage_url());
    // Only the first member trusts the client's CA, so the client cannot talk to the second.
    for line in [
        "identity ca ca",
        "identity ca other",
        "identity issue member one --ca ca --out one",
        "identity issue member two --ca ca --out two",
        "identity issue admin ada --ca other --out ada",
    ] {
        programs.cli.ok(line);
    }
    let read = |path: &str| fs::read_to_string(programs.dir.path().join(path)).unwrap();
    let both = read("ca/ca.crt") + &read("other/ca.crt");
    programs.write("one/ca.crt", &both);
    programs.write("ada/ca.crt", &both);
    let member = |name: &str, address: &str| {
        format!(
            "orchestrator --dir {name}.data --listen {address} --storage {storage} --access strict --identity {name}"
        )
    };
    programs.start(&format!("{} --bootstrap", member("one", &first)), Vec::new());
    programs.start(&format!("{} --join {first}", member("two", &second)), Vec::new());
    let second_row = |programs: &Programs| {
        let rows = stdout(&programs.cli.run("--identity ada status --json"));
        let mut rows = rows.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["member"].take());
        rows.find(|row| row["address"] == second.as_str()).unwrap_or_default()
    };
    eventually("the second member votes", || {
        let row = second_row(&programs);
        row["role"] == "follower" && row["reachable"] == true && row["reported_by_leader"] == true
    });
    eventually("both voters are counted", || {
        programs.cli.ok("--identity ada status").contains("2 of 2 voters reachable")
    });

    programs.children[1].kill();
    assert_eq!(second_row(&programs)["role"], "down", "the leader's last heartbeat is from before the kill");
}
