//! Tests the findings and receipt of `dragnet scan` without a cluster.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    os::unix::{fs::symlink, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use rustix::{
    fs::{CWD, FileType, Mode},
    process::{Pid, Signal, kill_process_group},
};
use serde_json::Value;

use crate::{
    cluster::{Cluster, PROGRAM, dragnet, interruptible, stderr, stdout},
    runner::json_lines,
};

fn setup() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    let rule = "rule evil { meta: severity = \"high\" strings: $a = \"evil\" condition: $a and extension == \".txt\" }";
    write("my-rules/one.yar", rule);
    write("in/a.txt", "this is evil, very evil");
    write("in/below/\u{1b}[2J.txt", "evil");
    write("in/evil.bin", "evil");
    write("in/clean.txt", "nothing here");
    symlink("a.txt", dir.path().join("in/link.txt")).unwrap();
    dir
}

fn scan(dir: &Path, args: &[&str]) -> std::process::Output {
    dragnet(&[&["scan", "--rules", "my-rules"], args].concat()).current_dir(dir).output().unwrap()
}

#[test]
fn prints_findings_receipt_and_a_hint_for_hunts() {
    let dir = setup();
    let output = scan(dir.path(), &["in"]);
    let text = stdout(&output);
    assert_eq!((output.status.code(), stderr(&output).as_str()), (Some(0), ""), "{text}");
    assert!(text.contains("my-rules/evil  [high]  in/a.txt\n    0x00000008  $a  evil  and 1 more\n"), "{text}");
    assert!(!text.contains('\u{1b}') && text.contains("\\x1b[2J.txt"), "{text}");
    assert!(text.contains("\n2 findings by 1 rule\n"), "{text}");
    let sum = [
        "  files          2 matched",
        "         +      2 clean",
        "         +      0 timed out",
        "         +      0 crashed the scanner",
        "         +      0 unreadable",
    ];
    let terms: Vec<_> = sum.iter().map(|line| line.split_whitespace().collect::<Vec<_>>()).collect();
    let reported: Vec<_> = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>()).collect();
    assert!(reported.windows(terms.len()).any(|lines| lines == terms), "{text}");
    assert!(text.contains(" 4 listed; the sum adds up\n"), "{text}");
    let scanned_dir = fs::canonicalize(dir.path().join("in")).unwrap();
    let last = text.lines().last().unwrap();
    assert!(
        last.contains(&format!("corpus add files {} && dragnet rules push my-rules", scanned_dir.display())),
        "{last}"
    );
}

#[test]
fn json_output_has_a_line_per_file_and_the_receipt() {
    let dir = setup();
    let output = scan(dir.path(), &["--json", "in/a.txt", "in/clean.txt", "in/evil.bin"]);
    let lines = json_lines(&output);
    let [file, receipt] = &lines[..] else { panic!("{}{}", stdout(&output), stderr(&output)) };
    assert_eq!((&file["path"], &file["rules"][0]["identifier"]), (&"in/a.txt".into(), &"evil".into()));
    assert_eq!(file["rules"][0]["strings"].as_array().unwrap().len(), 2);
    let receipt = &receipt["receipt"];
    let reported = ["files", "matched", "clean", "findings"].map(|term| receipt[term].as_u64().unwrap());
    assert_eq!(reported, [3, 1, 2, 1]);
}

#[test]
fn invalid_input_fails_before_scanning() {
    let dir = setup();
    let output = scan(dir.path(), &["in", "not-there"]);
    assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(1), ""));
    assert!(stderr(&output).contains("not-there"), "{}", stderr(&output));
    fs::write(dir.path().join("my-rules/two.yar"), "rule b { condition: nonsense }").unwrap();
    let output = scan(dir.path(), &["in"]);
    assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(1), ""));
    assert!(stderr(&output).contains("two.yar:1:21"), "{}", stderr(&output));
}

#[test]
fn accepts_the_rule_options_of_push() {
    let dir = setup();
    let rule = "rule two { strings: $a = \"evil\" condition: $a and place == \"over there\" }";
    fs::write(dir.path().join("my-rules/two.yar"), rule).unwrap();
    fs::write(dir.path().join("my-rules/bad.yar"), "rule bad { condition: nonsense }").unwrap();
    let options = ["--define", "place=over there", "--skip-invalid"];
    let output = scan(dir.path(), &[&options[..], &["in/a.txt"]].concat());
    let text = stdout(&output);
    assert!(text.contains("my-rules/two") && text.contains("my-rules/evil"), "{text}{}", stderr(&output));
    assert!(text.ends_with("rules push my-rules --define 'place=over there' --skip-invalid\n"), "{text}");
    assert!(stderr(&output).contains("skipped: 1 rule\n  bad.yar:1:23: "), "{}", stderr(&output));

    let explain = |args: &[&str]| {
        let args = [&["rules", "explain", "two"], args, &options].concat();
        dragnet(&args).current_dir(dir.path()).output().unwrap()
    };
    assert!(stdout(&explain(&["--rules", "my-rules"])).contains("\"evil\""));
    let without_path = explain(&[]);
    assert!(without_path.status.code() == Some(64) && stderr(&without_path).contains("pass --rules PATH"));
}

/// A pipe is not scanned, so it must not count as clean. A pipe without a writer must not block the scan.
#[test]
fn special_file_is_not_counted_as_clean() {
    let dir = setup();
    let pipe = dir.path().join("pipe");
    rustix::fs::mknodat(CWD, &pipe, FileType::Fifo, Mode::RWXU, 0).unwrap();
    let output = scan(dir.path(), &["--json", "pipe", "/dev/null", "in/a.txt"]);
    let last: Value = serde_json::from_str(stdout(&output).lines().last().unwrap()).unwrap();
    let reported = ["unreadable", "clean", "matched"].map(|term| last["receipt"][term].as_u64().unwrap());
    assert_eq!(reported, [1, 1, 1]);
    assert!(stderr(&output).contains("failed to scan pipe: it is a pipe"), "{}", stderr(&output));
}

#[test]
fn raises_the_open_file_limit() {
    let dir = setup();
    for number in 0..1000 {
        fs::write(dir.path().join(format!("in/{number}")), "clean").unwrap();
    }
    let script = "ulimit -Sn 100 && exec \"$0\" scan --json --threads 2 --rules my-rules in";
    let output = Command::new("sh").args(["-c", script, PROGRAM]).current_dir(dir.path()).output().unwrap();
    let last: Value = serde_json::from_str(stdout(&output).lines().last().unwrap()).unwrap();
    assert_eq!((&last["receipt"]["matched"], &last["receipt"]["clean"]), (&2.into(), &1002.into()), "{output:?}");
}

/// A dumb terminal, as in an editor, gets all findings but no progress bar.
#[test]
fn dumb_terminal_gets_findings_and_warnings() {
    let dir = setup();
    rustix::fs::mknodat(CWD, dir.path().join("pipe"), FileType::Fifo, Mode::RWXU, 0).unwrap();
    let command = format!("'{PROGRAM}' scan --rules my-rules in pipe");
    let shown = |terminal: &str| {
        let mut script = Command::new("script");
        script.args(["--quiet", "--return", "--command", &command, "/dev/null"]).env("TERM", terminal);
        script.env_remove("CI");
        let output = script.stdin(Stdio::null()).current_dir(dir.path()).output().unwrap();
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        stdout(&output)
    };
    for terminal in ["dumb", "xterm"] {
        let text = shown(terminal);
        assert!(text.contains("$a  evil  and 1 more\r\n"), "{terminal}: {text:?}");
        assert!(text.contains(" failed to scan pipe: it is a pipe"), "{terminal}: {text:?}");
        assert_eq!(text.contains('\u{1b}'), terminal == "xterm", "{text:?}");
    }
}

/// Starts a scan of a matching file, a file that never finishes, and one more. It has its own process group, as in a
/// terminal.
fn start_endless_scan(fixture: &Path) -> Child {
    let slow =
        "rule slow { condition: extension == \".slow\" and for all i in (0..9000000000000) : (uint8(i & 1) != 3) }";
    fs::write(fixture.join("my-rules/slow.yar"), slow).unwrap();
    fs::write(fixture.join("for-ever.slow"), "slow").unwrap();
    let files = ["in/a.txt", "for-ever.slow", "in/clean.txt"];
    let scan = dragnet(&[&["scan", "--json", "--threads", "1", "--rules", "my-rules"][..], &files].concat());
    let mut scan = interruptible(&scan);
    scan.current_dir(fixture).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0).spawn().unwrap()
}

/// A slow file must not delay the output for earlier files.
#[test]
fn findings_are_printed_immediately() {
    let dir = setup();
    let mut scan = start_endless_scan(dir.path());
    let mut line = String::new();
    BufReader::new(scan.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let is_scanning = scan.try_wait().unwrap().is_none();
    scan.kill().unwrap();
    scan.wait().unwrap();
    assert!(line.contains("in/a.txt") && is_scanning, "{line}");
}

#[test]
fn interrupted_scan_prints_a_partial_receipt() {
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143)] {
        let dir = setup();
        let mut scan = start_endless_scan(dir.path());
        let mut lines = BufReader::new(scan.stdout.take().unwrap()).lines().map(Result::unwrap);
        assert!(lines.next().unwrap().contains("in/a.txt"));
        // Signal the whole process group, including the scanner, as a terminal does.
        kill_process_group(Pid::from_raw(scan.id().cast_signed()).unwrap(), signal).unwrap();
        let last: Value = serde_json::from_str(&lines.next().unwrap()).unwrap();
        let output = scan.wait_with_output().unwrap();
        let reported =
            ["files", "matched", "clean", "crashed", "not_scanned"].map(|term| last["receipt"][term].as_u64());
        assert_eq!(reported, [3, 1, 0, 0, 2].map(Some), "{last} {}", stderr(&output));
        assert_eq!((&last["receipt"]["interrupted"], output.status.code()), (&true.into(), Some(code)));
    }
}

/// Copies the files that YARA-X scanned to `files` in `dir`. Returns the rules directory and the recorded output,
/// one line per file.
///
/// `testdata/yr/README.md` describes how the output was recorded.
fn recorded_by_yara_x(dir: &Path) -> (PathBuf, Vec<Value>) {
    let recording = testkit::package_path("testdata/yr");
    fs::create_dir(dir.join("files")).unwrap();
    for file in fs::read_dir(recording.join("files")).unwrap().map(Result::unwrap) {
        let name = file.file_name().into_string().unwrap();
        let name = if name == "odd.txt" { "odd \"name\" \\x41 ü.txt" } else { &name };
        fs::copy(file.path(), dir.join("files").join(name)).unwrap();
    }
    let found = fs::read_to_string(recording.join("recorded.ndjson")).unwrap();
    (recording.join("rules"), found.lines().map(|line| serde_json::from_str(line).unwrap()).collect())
}

/// The output of `dragnet scan --json` is a superset of the output of YARA-X.
#[test]
fn scan_output_is_compatible_with_yara_x() {
    let dir = tempfile::tempdir().unwrap();
    let (rules, theirs) = recorded_by_yara_x(dir.path());
    let scan = ["scan", "--json", "--rules", rules.to_str().unwrap(), "files"];
    let output = dragnet(&scan).current_dir(dir.path()).output().unwrap();
    let ours = json_lines(&output);
    assert!(theirs.len() > 1 && ours.len() == theirs.len() + 1, "a line per file, and the receipt: {ours:#?}");
    for theirs in theirs {
        let ours = ours.iter().find(|ours| ours["path"] == theirs["path"]);
        assert_eq!(ours.map(|ours| common(&theirs, ours)), Some(theirs));
    }
}

/// The findings that a worker has stored are also a superset of the output of YARA-X.
#[test]
fn hunt_findings_are_compatible_with_yara_x() {
    let cluster = Cluster::start();
    let dir = cluster.dir.path().canonicalize().unwrap();
    let (rules, theirs) = recorded_by_yara_x(&dir);
    cluster.ok(&["corpus", "add", "files", dir.join("files").to_str().unwrap()]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    let ours = cluster.objects(&["findings"]);
    assert_eq!(ours.len(), theirs.len(), "a line per file: {ours:#?}");
    for mut theirs in theirs {
        // Findings in a corpus have absolute paths.
        let path = dir.join(theirs["path"].as_str().unwrap());
        theirs["path"] = Value::from(path.to_str().unwrap());
        let ours = ours.iter().find(|ours| ours["path"] == theirs["path"]);
        assert_eq!(ours.map(|ours| common(&theirs, ours)), Some(theirs));
    }
}

/// Returns `ours` restricted, recursively, to the keys of `theirs`.
fn common(theirs: &Value, ours: &Value) -> Value {
    match (theirs, ours) {
        (Value::Object(theirs), Value::Object(ours)) => {
            let both = theirs.iter().filter_map(|(key, value)| Some((key.clone(), common(value, ours.get(key)?))));
            Value::Object(both.collect())
        }
        (Value::Array(theirs), Value::Array(ours)) if theirs.len() == ours.len() => {
            theirs.iter().zip(ours).map(|(theirs, ours)| common(theirs, ours)).collect()
        }
        (_, ours) => ours.clone(),
    }
}
