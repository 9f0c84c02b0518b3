//! Runs the complete demo as an end-to-end test of all components.

use std::{
    fs,
    path::{Path, PathBuf},
};

use testkit::{Process, TIMEOUT, Wait};

use crate::cluster::{dragnet, stderr};

/// A directory of programs that every Debian system has, some of which match the example rules.
const PACKAGED: &str = "/usr/sbin";
/// Number of directories. Each is a corpus with at least one job, so the sweep can be interrupted midway.
const DIRS: usize = 16;
const DIR_BYTES: u64 = 4 << 20;
/// Maximum file size, so that each directory has enough files.
const MAX_FILE_BYTES: u64 = 1 << 20;

#[test]
fn demo_runs_every_step_and_passes_its_checks() {
    let dir = tempfile::tempdir().unwrap();
    let corpus_dirs = fill(&dir.path().join("programs"));
    let mut command = dragnet(&["up", "--demo", "--scanners", "1"]);
    command.arg("--dir").arg(dir.path().join("demo"));
    for location in [PathBuf::from(PACKAGED)].iter().chain(&corpus_dirs) {
        command.arg("--corpus-dir").arg(location);
    }
    let mut demo = Process::spawn(&mut command);
    let status = Wait { timeout: 3 * TIMEOUT, ..Wait::DEFAULT }.until("the demo ends", || demo.try_wait()).unwrap();
    let reported = demo.log();
    let logs = logs(&dir.path().join("demo/logs"));
    assert!(status.success(), "the demo failed with {status}:\n{reported}\n{logs}");

    let assert_line = |description: &str, words: &[&str]| {
        let is_match = |line: &str| words.iter().all(|word| line.contains(word));
        assert!(reported.lines().any(is_match), "{description}: no line with {words:?} in\n{reported}");
    };
    let assert_absent = |description: &str, words: &str| {
        assert!(!reported.contains(words), "{description}: {words:?} is in\n{reported}")
    };
    assert_line("each hunt's receipt adds up", &["incoming", " yes "]);
    assert_absent("each hunt's receipt adds up", " NO ");
    assert_line("a sample is found in an encrypted ZIP file", &["test_eicar", "incoming/sample.zip!/eicar.com"]);
    assert_line("only changed rules are rescanned", &["version 2: ", "reused"]);
    assert_line("new files are scanned", &["had scanned all of them"]);
    assert_line("an alert is signed", &["webhook-signature: v1,"]);
    assert_line("an alert is live", &["discovery: live"]);
    assert_line("an alert links to the UI", &["url: http://127.0.0.1:", "/findings?tenant=default&finding="]);
    assert_line("every new finding alerts", &["arrived with valid signatures", "0 pending"]);
    assert_line("the leader is killed", &["kill -9", ", the leader"]);
    assert_line("a new leader is elected", &[" is the leader after "]);
    assert_line("the sweep completes", &["the sweep finished after", "nothing lost"]);
    assert_line("the killed member rejoins", &["rejoined as node"]);
    assert_line("a summary is printed", &["total time"]);
    assert_line("a login link is printed", &["http://127.0.0.1:", "/login#"]);
    if Path::new("/var/lib/dpkg/status").is_file() {
        assert_line("a dataset is built from this machine's packages", &["dataset packages 000001-", "in 2 shards"]);
        assert_line("findings include package data", &[PACKAGED, "  packages: "]);
        assert_absent("findings include package data", "of these, 0 are in unmodified files");
        assert_line("the version is switched during the sweep", &["packages 000002-", "the servers switched to"]);
        assert_line("no lookup fails during the switch", &["looked up since the switch began", ", 0 lookups failed"]);
        assert_line("a rule uses the dataset", &["demo-sweep/unpackaged_program matched "]);
        assert_line("lookups use the new version", &["versions of packages used for these lookups", "000002-"]);
        assert_line(
            "the rule matches the unpackaged program",
            &["unpackaged_program", "incoming/unpackaged-program", "packages: -"],
        );
        assert_absent("no step is skipped", "NOT SHOWN");
    } else {
        assert_line("skipped steps are reported", &["NOT SHOWN", "no dpkg"]);
    }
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

/// Creates directories with copies of packaged programs. The dataset identifies them by content, regardless of path.
fn fill(root: &Path) -> Vec<PathBuf> {
    let mut programs: Vec<(PathBuf, u64)> = Vec::new();
    for entry in fs::read_dir(PACKAGED).unwrap().flatten() {
        let metadata = fs::symlink_metadata(entry.path()).unwrap();
        if metadata.is_file() && metadata.len() <= MAX_FILE_BYTES {
            programs.push((entry.path(), metadata.len()));
        }
    }
    programs.sort();
    assert!(!programs.is_empty(), "there are no programs in {PACKAGED}");
    let mut copied = programs.iter().cycle().enumerate();
    let fill_one = |number: usize| {
        let dir = root.join(format!("part-{number:02}"));
        fs::create_dir_all(&dir).unwrap();
        let mut bytes = 0;
        while bytes < DIR_BYTES {
            let (copy, (program, size)) = copied.next().unwrap();
            fs::copy(program, dir.join(copy.to_string())).unwrap();
            bytes += size.max(&1);
        }
        dir
    };
    (0..DIRS).map(fill_one).collect()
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
