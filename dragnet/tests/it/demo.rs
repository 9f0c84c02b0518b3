//! Runs the complete demo as an end-to-end test of all components.

use std::{
    collections::BTreeMap,
    fs,
    io::Write as _,
    net::TcpListener,
    path::Path,
    process::{Command, Stdio},
};

use serde_json::Value;
use testkit::{Process, TIMEOUT, Wait, free_ports};

use crate::cluster::{Cluster, PROGRAM, dragnet, stderr, stdout};

/// A directory of programs that every Debian system has, some of which match the example rules.
const PACKAGED: &str = "/usr/sbin";
/// Number of consecutive ports that cover all those of the demo.
const PORTS: u16 = 42;
const SCREEN_ROWS: usize = 24;
const SCREEN_COLUMNS: usize = 100;
const MAX_LINES: usize = 71;
const DEMO_WAIT: Wait = Wait { timeout: TIMEOUT.saturating_mul(3), ..Wait::DEFAULT };
/// The variant of the web shell that no rule matches.
const UNMATCHED_VARIANT: &str = "web-02/var/www/shop/lang/en-gb.php";
/// The file that only the second version of the list of bad hashes has.
const KEY_COLLECTOR: &str = "ws-014/ProgramData/SyncHelper/collect.cmd";

#[test]
fn demo_runs_every_step_and_leaves_its_story_in_the_cluster() {
    let own = tempfile::tempdir().unwrap();
    fs::copy(testkit::package_path("../examples/samples/ransom-note.txt"), own.path().join("note.txt")).unwrap();
    let reported = run_and_check(&["--corpus-dir", PACKAGED, "--corpus-dir", own.path().to_str().unwrap()]);
    // The demo must not hide a serious finding in the user's own files.
    assert!(reported.contains("in this machine's files: ") && !reported.contains("files: 0 open"), "{reported}");
    assert!(!reported.contains("not a full scan"), "{reported}");
}

#[test]
#[ignore = "needs a minute on 2 cores"]
fn demo_scans_a_sample_by_default_and_says_so() {
    let reported = run_and_check(&[]);
    let (before, after) = reported.split_once("1/7").unwrap();
    assert!(before.contains("not a full scan") && after.contains("--corpus-dir /usr"), "{reported}");
}

#[test]
#[ignore = "needs half a minute on 2 cores"]
fn demo_in_a_terminal_serves_its_feed_and_webhook_until_ctrl_c() {
    let cluster = Cluster::unstarted(free_ports(PORTS));
    let screen = cluster.dir.path().join("screen");
    // `script` gives the demo a terminal. `env` restores the handling of SIGINT, which a background test ignores.
    let command = "exec env --default-signal=INT \"$PROGRAM\" up --demo --scanners 1 --web-port 0 --port \"$PORT\" \
                   --dir \"$DIR\" --corpus-dir /usr/sbin --examples \"$EXAMPLES\"";
    let mut terminal = Command::new("script")
        .args(["-qec", command, "/dev/null"])
        .envs([("SHELL", "/bin/sh"), ("TERM", "dumb"), ("PROGRAM", PROGRAM), ("PORT", &cluster.port.to_string())])
        .envs([("DIR", cluster.data()), ("EXAMPLES", testkit::package_path("../examples"))])
        .stdin(Stdio::piped())
        .stdout(fs::File::create(&screen).unwrap())
        .spawn()
        .unwrap();
    let mut keyboard = terminal.stdin.take().unwrap();
    let shown = || fs::read_to_string(&screen).unwrap_or_default();
    let is_serving = DEMO_WAIT.until("the demo serves", || shown().contains("Ctrl-C stops the demo")).is_ok();
    let lists = ["feeds", "alerts", "corpus"].map(|noun| stdout(&cluster.run(&[noun, "list"])));
    keyboard.write_all(b"\x03").unwrap();
    let status = terminal.wait().unwrap();

    assert!(is_serving && status.success(), "{status}: {}", shown());
    let [feeds, alerts, corpora] = lists;
    assert!(feeds.contains("threat-intel") && feeds.contains("current"), "{feeds}");
    assert!(alerts.contains("demo-webhook") && alerts.contains("caught up"), "{alerts}");
    // These come from `--examples`.
    assert!(corpora.contains("samples"), "{corpora}");
    assert!(shown().contains("elf-abilities version 2: 2 rules new, "), "{}", shown());
}

/// Runs the demo, checks its output and then its restarted cluster, and returns the output.
fn run_and_check(args: &[&str]) -> String {
    let mut cluster = Cluster::unstarted(free_ports(PORTS));
    // By default, the worker's metrics would have this port.
    let web_port = (cluster.port + 10).to_string();
    let mut command = dragnet(&["up", "--demo", "--scanners", "1", "--web-port", &web_port]);
    command.args(args).arg("--port").arg(cluster.port.to_string()).arg("--dir").arg(cluster.data());
    let mut demo = Process::spawn(&mut command);
    let status = DEMO_WAIT.until("the demo ends", || demo.try_wait()).unwrap();
    let reported = demo.log();
    let logs = logs(&cluster.data().join("logs"));
    assert!(status.success(), "the demo failed with {status}:\n{reported}\n{logs}");
    check_layout(&reported, &web_port);
    check_steps(&reported);

    cluster.up(&["--scanners", "1", "--web-port", &web_port]);
    check_inbox(&cluster, &reported);
    check_hosts_and_report(&cluster);
    check_suggestions(&reported);
    let status = &cluster.objects(&["status"])[0];
    assert_eq!(status["attention"], serde_json::json!({"items": [], "errors": []}));
    // A feed or a destination fails only when it is used, which may be later.
    assert!(cluster.objects(&["feeds", "list"]).is_empty());
    assert!(cluster.ok(&["alerts", "list"]).contains("paused"));
    reported
}

fn check_layout(reported: &str, web_port: &str) {
    // The number of progress and status lines depends on the machine's speed.
    let is_lasting = |line: &&str| !line.starts_with("  [") && !line.starts_with("dragnet up: ");
    let lines: Vec<&str> = reported.lines().filter(is_lasting).collect();
    assert!(lines.len() <= MAX_LINES, "{reported}");
    let (screen, rest) = lines.split_at(lines_on_first_screen(&lines));
    let link = format!("http://127.0.0.1:{web_port}/login#");
    assert!(screen.iter().any(|line| line.contains(&link)), "the first screen has no link:\n{reported}");
    assert!(
        screen.iter().any(|line| line.contains("[high]") && line.contains("overdue.eml!/4471.zip!/Invoice.pdf.cmd")),
        "the first screen has no finding:\n{reported}"
    );
    assert!(rest.iter().any(|line| line.contains(&link)), "the second link is missing:\n{reported}");
}

fn check_steps(reported: &str) {
    let is_dev_build = env!("DRAGNET_BUILD_PROFILE") == "debug";
    assert_eq!(reported.contains("only partly optimized; `make install`"), is_dev_build, "{reported}");
    let assert_line = |description: &str, words: &[&str]| {
        let is_match = |line: &str| words.iter().all(|word| line.contains(word));
        assert!(reported.lines().any(is_match), "{description}: no line with {words:?} in\n{reported}");
    };
    let assert_absent = |description: &str, words: &str| {
        assert!(!reported.contains(words), "{description}: {words:?} is in\n{reported}")
    };
    assert_line("the receipts add up", &["receipts add up: ", " matched + "]);
    assert_line("the report names hosts", &["7 indicators seen and 2 not seen", "affected: web-01, web-02, ws-014"]);
    assert_line(
        "the late rule finds an old file",
        &["version 2 has 1 new finding after ", " days old and looked clean"],
    );
    assert_line("new hashes read only their files", &["version 2 took effect after ", " and 2 of ", "scanned again"]);
    assert_line("a new hash finds an old file", &["started ", KEY_COLLECTOR]);
    assert_line("a withdrawn hash ends a finding", &["ended ", "remote-help.cmd"]);
    assert_line("new files are scanned", &["2 new files scanned after"]);
    assert_line("a new file alerts", &["alert: [high] "]);
    assert_line("an alert links to the UI", &["http://127.0.0.1:", "/findings?tenant=default&finding="]);
    assert_line("every new finding alerts", &["4 alerts arrived with valid signatures", "0 pending"]);
    assert_line("the leader is killed", &["kill -9", ", the leader"]);
    assert_line("a new leader is elected", &[" is the leader after "]);
    assert_line("the query completes", &["the query searched "]);
    assert_line("the killed member rejoins", &[" rejoined ", "after it was killed"]);
    assert_line("a summary is printed", &["Done in ", "of memory"]);
    assert_line("nothing needs attention", &["nothing else needs attention"]);
    if Path::new("/var/lib/dpkg/status").is_file() {
        assert_line("a dataset is built from this machine's packages", &["a dataset lists ", "unmodified files"]);
        assert_line("no lookup fails during the switch", &["switched to version 2", "none of ", "lookups failed"]);
        assert_line("a rule uses the dataset", &["a rule that uses the dataset found ", "the implant"]);
        assert_absent("no step is skipped", "NOT SHOWN");
    } else {
        assert_line("skipped steps are reported", &["NOT SHOWN", "no dpkg"]);
    }
}

fn check_inbox(cluster: &Cluster, reported: &str) {
    let files = cluster.objects(&["findings", "--open"]);
    let mut story = Vec::new();
    let mut open = 0;
    for file in &files {
        let path = text(&file["path"]);
        for rule in file["rules"].as_array().unwrap() {
            open += 1;
            match path.split_once("/fleet/") {
                Some((_, path)) => story.push((path, text(&rule["identifier"]))),
                // A program that no package installed may deserve a look.
                None => assert!(["medium", "high"].contains(&text(&rule["severity_level"])), "{file}"),
            }
        }
    }
    assert_eq!(story.len(), 17, "{story:#?}");
    assert!(reported.contains(&format!("the inbox has {open} open findings")), "{reported}");
    assert!(story.iter().all(|(path, _)| *path != UNMATCHED_VARIANT), "{story:#?}");
    let listed: Vec<_> = story.iter().filter(|(path, rule)| *rule == "listed" || *path == KEY_COLLECTOR).collect();
    assert_eq!(listed, [&(KEY_COLLECTOR, "listed")]);
    let on_staging: Vec<_> = story.iter().filter(|(path, _)| path.starts_with("staging-01/")).collect();
    assert_eq!(on_staging, [&("staging-01/var/www/shop/lib/class-cache.php", "tin_lantern_first_shell")]);

    let all = cluster.ok(&["findings", "--json"]);
    assert!(!all.contains("program-survey"), "the rules of the failover have findings");
    if Path::new("/var/lib/dpkg/status").is_file() {
        assert!(all.contains(r#""state":"found""#), "no finding names its package:\n{all}");
    }
}

fn check_hosts_and_report(cluster: &Cluster) {
    let table = cluster.ok(&["host", "list"]);
    let rows = table.lines().skip(1).filter_map(|row| row.split_once("  "));
    let statuses: BTreeMap<_, _> = rows.map(|(host, rest)| (host, rest.trim().split("  ").next().unwrap())).collect();
    let expected = [
        ("db-01", "affected"),
        ("staging-01", "open findings"),
        ("web-01", "affected"),
        ("web-02", "affected"),
        ("ws-014", "affected"),
        ("ws-022", "clean"),
    ];
    assert_eq!(statuses, expected.into(), "{table}");

    let reports = cluster.objects(&["report", "list"]);
    let [report] = &reports[..] else { panic!("{reports:?}") };
    // The exit code shows that no indicator is unknown.
    let answer = cluster.ok(&["report", "show", text(&report["name"])]);
    assert!(answer.contains("overdue.eml!/4471.zip!/Invoice.pdf.cmd") && answer.contains("not seen"), "{answer}");
}

/// Pastes the suggested lines into a shell that has neither the program on its path nor the cluster's address.
fn check_suggestions(reported: &str) {
    let (_, rest) = reported.split_once("Try these in another terminal:\n").unwrap();
    let (pasted, _) = rest.split_once("\n\n").unwrap();
    assert_eq!(pasted.lines().filter(|line| line.starts_with("  dragnet ")).count(), 3, "{pasted}");
    let output = Command::new("/bin/sh")
        .args(["-ec", pasted])
        .env_clear()
        .envs([("PATH", "/usr/bin:/bin"), ("XDG_CACHE_HOME", env!("CARGO_TARGET_TMPDIR"))])
        .output()
        .unwrap();
    let printed = stdout(&output) + &stderr(&output);
    assert!(output.status.success(), "{pasted}\n{printed}");
    for expected in ["5 similar files", UNMATCHED_VARIANT, "access.log", "Hits of reports"] {
        assert!(printed.contains(expected), "{expected:?} is missing:\n{printed}");
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is not a string"))
}

/// Returns how many of `lines` fit on the screen, where long lines wrap.
fn lines_on_first_screen(lines: &[&str]) -> usize {
    let mut rows = 0;
    for (index, line) in lines.iter().enumerate() {
        rows += line.chars().count().div_ceil(SCREEN_COLUMNS).max(1);
        if rows > SCREEN_ROWS {
            return index;
        }
    }
    lines.len()
}

#[test]
fn demo_reports_a_port_conflict_before_its_first_step() {
    let port = free_ports(PORTS);
    // The port of the first key-value server.
    let taken = port + 20;
    let _listener = TcpListener::bind(("127.0.0.1", taken)).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let args = ["up", "--demo", "--port", &port.to_string(), "--dir", dir.path().to_str().unwrap()];
    let output = dragnet(&args).output().unwrap();
    let text = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains(&format!("port {taken} on 127.0.0.1 is in use")) && text.contains("--port"), "{text}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "");
}

#[test]
fn demo_rejects_missing_directories_before_starting() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("demo");
    // `--place` is a hidden alias of `--corpus-dir`.
    let output =
        dragnet(&["up", "--demo", "--place", "/nowhere/at-all", "--dir", data.to_str().unwrap()]).output().unwrap();
    assert_eq!(output.status.code(), Some(64), "{}", stderr(&output));
    assert!(stderr(&output).contains("--corpus-dir /nowhere/at-all"), "{}", stderr(&output));
    assert!(!data.exists());
}

/// Returns the last log lines of each of the demo's processes.
fn logs(dir: &Path) -> String {
    let mut text = String::new();
    for log in fs::read_dir(dir).into_iter().flatten().flatten() {
        let message = fs::read_to_string(log.path()).unwrap_or_default();
        let lines: Vec<_> = message.lines().collect();
        let last = lines[lines.len().saturating_sub(15)..].join("\n");
        text.push_str(&format!("--- {}\n{last}\n", log.file_name().display()));
    }
    text
}
