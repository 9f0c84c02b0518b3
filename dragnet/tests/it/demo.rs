//! Runs the complete demo as an end-to-end test of all components.

use std::{fs, net::TcpListener, path::Path};

use testkit::{Process, TIMEOUT, Wait, free_ports};

use crate::cluster::{dragnet, stderr};

/// A directory of programs that every Debian system has, some of which match the example rules.
const PACKAGED: &str = "/usr/sbin";
/// Number of consecutive ports that cover all those of the demo.
const PORTS: u16 = 42;
const SCREEN_ROWS: usize = 24;
const SCREEN_COLUMNS: usize = 100;
const MAX_LINES: usize = 60;

#[test]
fn demo_runs_every_step_and_passes_its_checks() {
    let reported = run_and_check(&["--corpus-dir", PACKAGED]);
    assert!(!reported.contains("not a full scan"), "{reported}");
}

#[test]
#[ignore = "needs a minute on 2 cores"]
fn demo_scans_a_sample_by_default_and_says_so() {
    let reported = run_and_check(&[]);
    let (before, after) = reported.split_once("1/5").unwrap();
    assert!(before.contains("not a full scan") && after.contains("--corpus-dir /usr"), "{reported}");
}

/// Runs the demo, checks that it shows every step, and returns its output.
fn run_and_check(args: &[&str]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let port = free_ports(PORTS);
    // By default, the worker's metrics would have this port.
    let web_port = (port + 10).to_string();
    let mut command = dragnet(&["up", "--demo", "--scanners", "1", "--web-port", &web_port]);
    command.args(args).arg("--port").arg(port.to_string()).arg("--dir").arg(dir.path().join("demo"));
    let mut demo = Process::spawn(&mut command);
    let status = Wait { timeout: 3 * TIMEOUT, ..Wait::DEFAULT }.until("the demo ends", || demo.try_wait()).unwrap();
    let reported = demo.log();
    let logs = logs(&dir.path().join("demo/logs"));
    assert!(status.success(), "the demo failed with {status}:\n{reported}\n{logs}");

    // The number of progress and status lines depends on the machine's speed.
    let is_lasting = |line: &&str| !line.starts_with("  [") && !line.starts_with("dragnet up: ");
    let lines: Vec<&str> = reported.lines().filter(is_lasting).collect();
    assert!(lines.len() <= MAX_LINES, "{reported}");
    let (screen, rest) = lines.split_at(lines_on_first_screen(&lines));
    let link = format!("http://127.0.0.1:{web_port}/login#");
    assert!(screen.iter().any(|line| line.contains(&link)), "the first screen has no link:\n{reported}");
    assert!(
        screen.iter().any(|line| line.contains("[high]  incoming/")),
        "the first screen has no finding:\n{reported}"
    );
    assert!(rest.iter().any(|line| line.contains(&link)), "the second link is missing:\n{reported}");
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
    assert_line("a sample is found in an encrypted ZIP file", &["test_eicar", "incoming/sample.zip!/eicar.com"]);
    assert_line("only changed rules are rescanned", &["version 2: 2 rules new, ", "reused"]);
    assert_line("new files are scanned", &["were all scanned after"]);
    assert_line("an alert is live", &["discovery: live"]);
    assert_line("an alert links to the UI", &["http://127.0.0.1:", "/findings?tenant=default&finding="]);
    assert_line("every new finding alerts", &["arrived with valid signatures", "0 pending"]);
    assert_line("the leader is killed", &["kill -9", ", the leader"]);
    assert_line("a new leader is elected", &[" is the leader after "]);
    assert_line("the sweep completes", &["the sweep finished after", "nothing lost"]);
    assert_line("the killed member rejoins", &[" rejoined ", "after it was killed"]);
    assert_line("a summary is printed", &["Done in ", "of memory"]);
    if Path::new("/var/lib/dpkg/status").is_file() {
        assert_line("a dataset is built from this machine's packages", &["a dataset lists ", "unmodified files"]);
        assert_line("findings include package data", &["usr/", "  packages: "]);
        assert_absent("findings include package data", "they have 0 findings");
        assert_line("no lookup fails during the switch", &["switched to version 2", "none of ", "lookups failed"]);
        assert_line("a rule uses the dataset", &["a rule that uses the dataset matched "]);
        assert_absent("no step is skipped", "NOT SHOWN");
    } else {
        assert_line("skipped steps are reported", &["NOT SHOWN", "no dpkg"]);
    }
    reported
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
    // The key-value servers, which start last, are needed only with a dpkg database.
    let taken = port + if Path::new("/var/lib/dpkg/status").is_file() { 20 } else { 2 };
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
