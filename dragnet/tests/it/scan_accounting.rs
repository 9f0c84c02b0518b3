//! `dragnet scan` accounts for what it did not scan, reports it in its exit code, and leaves access times alone.

use std::{
    fs::{self, File, FileTimes},
    os::unix::{
        fs::{MetadataExt as _, PermissionsExt as _, symlink},
        process::CommandExt as _,
    },
    path::Path,
    process::{Command, Output, Stdio},
    time::{Duration, SystemTime},
};

use local_scan::{ListedFile, Queue, ScanPlan};
use rustix::fs::{CWD, FileType, Mode};
use scanner::{
    Launcher,
    wire::{HashPolicy, Settings},
};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::{Wait, skip};
use types::{Digest, RulesetSource};

use crate::{
    cluster::{Cluster, PROGRAM, dragnet, stderr, stdout},
    runner::json_lines,
};

const RULE: &str = "rule marker { strings: $a = \"tiger-beetle\" condition: $a }";
const OLD_ATIME: u32 = 1_500_000_000;

/// Creates the rule file `marker.yar` and the given files. Files with `bad` in their path match the rule.
fn setup(files: &[&str]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("marker.yar"), RULE).unwrap();
    for name in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, if name.contains("bad") { "a tiger-beetle" } else { "plain" }).unwrap();
    }
    dir
}

fn scan(dir: &TempDir, args: &[&str]) -> Output {
    dragnet(&[&["scan", "--rules", "marker.yar"], args].concat()).current_dir(dir).output().unwrap()
}

/// Returns the matched files and the receipt from the output of `--json`.
fn parse(output: &Output) -> (Vec<Value>, Value) {
    let mut lines = json_lines(output);
    let receipt = lines.pop().unwrap_or_else(|| panic!("{output:?}"))["receipt"].take();
    (lines, receipt)
}

fn fifo(path: &Path) {
    rustix::fs::mknodat(CWD, path, FileType::Fifo, Mode::RWXU, 0).unwrap();
}

/// Runs a shell script in a mount namespace of its own, with the program as `$0`. `None` if that is not permitted.
fn with_own_mounts(dir: &TempDir, script: &str) -> Option<Output> {
    let run = |script| {
        let mut unshare = Command::new("unshare");
        unshare.args(["--map-root-user", "--mount", "sh", "-ec", script, PROGRAM]).current_dir(dir).output()
    };
    run("mount --rbind /proc /proc").is_ok_and(|output| output.status.success()).then(|| run(script).unwrap())
}

fn set_old_atime(path: &Path) {
    let old = SystemTime::UNIX_EPOCH + Duration::from_secs(OLD_ATIME.into());
    File::open(path).unwrap().set_times(FileTimes::new().set_accessed(old)).unwrap();
}

fn has_old_atime(path: &Path) -> bool {
    fs::metadata(path).unwrap().atime() == i64::from(OLD_ATIME)
}

#[test]
fn a_file_that_reports_size_zero_is_scanned_to_its_end() {
    let dir = setup(&[]);
    // Longer than a page, so that the marker is not in the first read.
    let value = format!("{}tiger-beetle", "x".repeat(100_000));
    let mut cat = Command::new("cat").env_clear().env("A", &value).stdin(Stdio::piped()).spawn().unwrap();
    let (path, content) = (format!("/proc/{}/environ", cat.id()), format!("A={value}\0"));
    crate::cluster::eventually("cat has started", || fs::read(&path).unwrap() == content.as_bytes());
    let sha256 = json!(Digest::of(content.as_bytes()).to_string());

    let (found, receipt) = parse(&scan(&dir, &["--json", &path]));
    assert_eq!((&found[0]["sha256"], &receipt["bytes"]), (&sha256, &json!(content.len())));
    let yara = dragnet(&["yara", "marker.yar", &path]).current_dir(&dir).output().unwrap();
    assert_eq!(stdout(&yara), format!("marker {path}\n"));

    let cluster = Cluster::start();
    cluster.ok(&["rules", "push", dir.path().join("marker.yar").to_str().unwrap()]);
    assert_eq!(cluster.objects(&["scan", "--on-cluster", &path])[0]["sha256"], sha256);
    cat.kill().unwrap();
    cat.wait().unwrap();
}

#[test]
fn endless_content_is_unreadable_and_not_clean() {
    let (_, receipt) = parse(&scan(&setup(&[]), &["--json", &format!("/proc/{}/pagemap", std::process::id())]));
    assert_eq!((&receipt["unreadable"], &receipt["clean"]), (&json!(1), &json!(0)));
}

#[test]
fn limit_for_unsized_files_does_not_apply_to_regular_files() {
    let dir = setup(&[]);
    let size = scanner::content::MAX_UNSIZED_BYTES as u64 + 1;
    File::create(dir.path().join("large")).unwrap().set_len(size).unwrap();
    // Console output takes a second pass over the file.
    let rule = "import \"console\" rule sized { condition: console.log(filesize) }";
    fs::write(dir.path().join("sized.yar"), rule).unwrap();
    let output = dragnet(&["yara", "sized.yar", "large"]).current_dir(&dir).output().unwrap();
    assert_eq!(stdout(&output), format!("{size}\nsized large\n"), "{output:?}");
}

#[test]
fn links_and_special_files_are_counted() {
    let dir = setup(&["store/bad", "in/plain"]);
    symlink("../store/bad", dir.path().join("in/first")).unwrap();
    symlink("../store", dir.path().join("in/current")).unwrap();
    fifo(&dir.path().join("in/pipe"));
    let text = stdout(&scan(&dir, &["in"]));
    assert!(text.contains("\n  not listed: 1 special file, 2 symbolic links\n"), "{text}");
    let (_, receipt) = parse(&scan(&dir, &["--json", "in"]));
    let counts = ["symlinks", "special", "unreadable"].map(|name| receipt["not_listed"][name].as_u64());
    assert_eq!((counts, &receipt["files"]), ([2, 1, 0].map(Some), &json!(1)));
}

#[test]
fn nested_pseudo_file_system_is_reported_and_skipped() {
    let dir = setup(&["in/plain"]);
    let script = "mkdir in/proc; mount --rbind /proc in/proc
        \"$0\" scan --json --rules marker.yar in; \"$0\" yara -r marker.yar in";
    let Some(output) = with_own_mounts(&dir, script) else {
        return skip("this user cannot create a mount namespace");
    };
    let (_, receipt) = parse(&output);
    assert_eq!((&receipt["files"], &receipt["not_listed"]["special"]), (&json!(1), &json!(1)));
    assert_eq!(stderr(&output), "skipping in/proc because it is a pseudo file system.\n");
}

#[test]
fn patterns_select_files_and_the_rest_is_counted() {
    let dir = setup(&["in/bad.exe", "in/bin/bad.exe", "in/bin/bad.txt", "in/cache/bad.exe", "in/cache/deep/bad"]);
    let selected = |args: &[&str]| {
        let (found, receipt) = parse(&scan(&dir, &[&["--json"], args].concat()));
        let mut paths: Vec<_> = found.iter().map(|file| file["path"].as_str().unwrap()).collect();
        paths.sort_unstable();
        format!("{}; {} excluded", paths.join(" "), receipt["not_listed"]["filtered"])
    };
    assert_eq!(selected(&["--include", "*.exe", "in"]), "in/bad.exe; 4 excluded");
    assert_eq!(selected(&["--include", "*.exe", "in/"]), "in//bad.exe; 4 excluded");
    let both = ["--include", "**/*.exe", "--exclude", "cache/**", "in"];
    assert_eq!(selected(&both), "in/bad.exe in/bin/bad.exe; 3 excluded");
    assert_eq!(selected(&["--exclude", "*.txt", "in/bin/bad.txt", "in/bad.exe"]), "in/bad.exe; 1 excluded");

    let text = stdout(&scan(&dir, &both));
    assert!(text.contains("not listed: 3 files filtered out by include and exclude patterns\n"), "{text}");
    assert!(text.contains("/in --include '**/*.exe' --exclude 'cache/**' && dragnet rules push"), "{text}");
    assert!(stderr(&scan(&dir, &["--include", "*.EXE", "in"])).contains("the patterns exclude every file"));
    for pattern in ["", "/srv/cache/**", "./cache/**", "cache/"] {
        let rejected = scan(&dir, &["--exclude", pattern, "in"]);
        assert!(rejected.status.code() == Some(2) && stderr(&rejected).contains("relative to"), "{rejected:?}");
    }
}

#[test]
fn fail_on_sets_the_exit_code() {
    let dir = setup(&["plain", "bad", "linked/plain"]);
    fifo(&dir.path().join("pipe"));
    symlink("..", dir.path().join("linked/up")).unwrap();
    let options: [&[&str]; 5] = [
        &[],
        &["--fail-on", "findings"],
        &["--fail-on=unscanned"],
        &["--fail-on", "findings,unscanned"],
        &["--fail-on"],
    ];
    for (targets, expected) in [
        (&["plain"][..], [0, 0, 0, 0, 0]),
        (&["bad"], [0, 3, 0, 3, 3]),
        (&["pipe"], [0, 0, 4, 4, 4]),
        (&["bad", "pipe"], [0, 3, 4, 3, 3]),
        (&["linked"], [0, 0, 4, 4, 4]),
        (&["linked", "--include", "**/plain"], [0, 0, 4, 4, 4]),
        (&["linked", "--exclude", "up"], [0, 0, 0, 0, 0]),
    ] {
        let codes = options.map(|option| scan(&dir, &[targets, option].concat()).status.code().unwrap());
        assert_eq!(codes, expected, "{targets:?}");
    }
}

#[test]
fn fail_on_applies_when_stdout_is_closed() {
    let dir = setup(&["bad"]);
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut scan = dragnet(&["scan", "--rules", "marker.yar", "bad", "--fail-on", "findings"]);
    let output = scan.current_dir(&dir).stdout(writer).output().unwrap();
    assert!(matches!(output.status.code(), Some(3 | 4)), "{output:?}");
}

#[test]
fn fail_on_and_patterns_apply_on_the_cluster() {
    let (dir, cluster) = (setup(&["plain", "bad"]), Cluster::start());
    cluster.ok(&["rules", "push", dir.path().join("marker.yar").to_str().unwrap()]);
    let scan = |args: &[&str]| {
        cluster.command(&[&["scan", "--json", "--on-cluster"], args].concat()).current_dir(&dir).output().unwrap()
    };
    for (args, expected) in [
        (&["bad"][..], 0),
        (&["plain", "--fail-on"], 0),
        (&["plain", "bad", "--fail-on"], 3),
        (&["--stored", "/nowhere"], 1),
        (&["--stored", "/nowhere", "--fail-on", "unscanned"], 4),
    ] {
        assert_eq!(scan(args).status.code(), Some(expected), "{args:?}");
    }
    let (_, receipt) = parse(&scan(&["plain", "bad", "--exclude", "bad"]));
    assert_eq!([&receipt["clean"], &receipt["files"], &receipt["not_listed"]["filtered"]], [&json!(1); 3]);
}

#[test]
fn scans_and_hunts_preserve_access_times() {
    let (dir, cluster) = (setup(&["in/bad", "in/sub/bad", "in/sub/plain"]), Cluster::start());
    // Large enough to be mapped.
    fs::write(dir.path().join("in/large"), [&vec![0; 5 << 20][..], b"tiger-beetle"].concat()).unwrap();
    let paths = ["in", "in/sub", "in/bad", "in/sub/bad", "in/sub/plain", "in/large"].map(|name| dir.path().join(name));
    paths.iter().for_each(|path| set_old_atime(path));
    let copy = format!("file://{}/copy", dir.path().display());
    for args in [
        &["scan", "--rules", "marker.yar", "in"][..],
        &["yara", "-r", "marker.yar", "in"],
        &["corpus", "add", "files", "in"],
        &["rules", "push", "marker.yar"],
        &["hunt", "watch", "--until-caught-up", "--timeout", "60s"],
        &["scan", "--on-cluster", "in/bad"],
        &["corpus", "upload", "in", &copy],
    ] {
        let output = cluster.command(args).current_dir(&dir).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let touched: Vec<_> = paths.iter().filter(|path| !has_old_atime(path)).collect();
        assert!(touched.is_empty(), "{args:?} touched {touched:?}");
    }
    assert_eq!(cluster.objects(&["findings"]).len(), 3);
}

#[test]
#[ignore = "needs root; run by `make e2e`"]
fn files_of_other_owners_are_scanned_without_o_noatime() {
    if !rustix::process::geteuid().is_root() {
        return skip("it needs root");
    }
    let dir = setup(&["in/bad", "in/closed/bad"]);
    // The build directory may be closed to other users.
    testcluster::copy_program(PROGRAM.as_ref(), &dir.path().join("dragnet")).unwrap();
    for (name, mode) in [("", 0o755), ("in", 0o755), ("in/bad", 0o644), ("marker.yar", 0o644), ("in/closed", 0o700)] {
        fs::set_permissions(dir.path().join(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    let as_nobody = |args: &[&str]| {
        let mut scan = Command::new(dir.path().join("dragnet"));
        scan.args(["scan", "--json", "--rules", "marker.yar", "--fail-on", "unscanned", "in"]).args(args);
        let output = scan.current_dir(&dir).uid(65534).gid(65534).output().unwrap();
        let (found, receipt) = parse(&output);
        (found.len(), receipt["not_listed"]["unreadable"].as_u64(), output.status.code())
    };
    assert_eq!(as_nobody(&[]), (1, Some(1), Some(4)));
    assert_eq!(as_nobody(&["--exclude", "closed/**"]), (1, Some(0), Some(0)));
}

/// No rule is known to cause a prefilter false negative, so the test forces one by corrupting a rule's precondition.
#[test]
fn a_false_negative_of_the_prefilter_is_reported_with_its_file() {
    let dir = setup(&["bad"]);
    let artifact = rules::split(vec![RulesetSource { namespace: "n".to_owned(), text: RULE.to_owned() }]);
    let mut units = serde_json::to_value(rules::program(&artifact, None).units).unwrap();
    units["units"][0]["precondition"] = "Never".into();
    let launcher = local_scan::launcher(Duration::from_secs(60), Settings::default(), true);
    let plan = ScanPlan {
        units: serde_json::from_value::<rules::Units>(units).unwrap().encode(),
        programs: None,
        scanners: 1,
        launcher: Launcher { executable: PROGRAM.into(), ..launcher },
        hash: HashPolicy::Never,
        unpack: None,
        deadline: None,
        watches_files: false,
    };
    let file = ListedFile::at_path(dir.path().join("bad"), 0);
    let list = |queue: &Queue| assert!((0..4096).all(|_| queue.put(file.clone())));
    let mut warnings = Vec::new();
    local_scan::scan::<local_scan::Error>(
        &plan,
        list,
        || false,
        |response, _| {
            warnings.extend(response.iter().flat_map(local_scan::FileReport::prefilter_warnings));
            Ok(())
        },
    )
    .unwrap();
    let expected = format!("prefilter false negative: rule marker matches {} but", file.path.display());
    assert!(matches!(&warnings[..], [warning] if warning.starts_with(&expected)), "{warnings:?}");
}

#[test]
fn file_that_changes_once_is_scanned_again_unless_it_matched() {
    let dir = setup(&["plain", "bad"]);
    // A scanner starts after its first files were opened, so this one changes them in the middle of their scans.
    let scanner = dir.path().join("scanner");
    let script = "cd \"$(dirname \"$0\")\"; echo tiger-beetle > new; mv new plain; echo more >> bad";
    fs::write(dir.path().join("script"), format!("#!/bin/sh\n{script}\nexec '{PROGRAM}' \"$@\"\n")).unwrap();
    assert!(Command::new("install").args(["script", "scanner"]).current_dir(&dir).status().unwrap().success());
    let artifact = rules::split(vec![RulesetSource { namespace: "n".to_owned(), text: RULE.to_owned() }]);
    let launcher = local_scan::launcher(Duration::from_secs(60), Settings::default(), true);
    let plan = ScanPlan {
        units: rules::program(&artifact, None).units.encode(),
        programs: None,
        scanners: 1,
        launcher: Launcher { executable: scanner, ..launcher },
        hash: HashPolicy::Never,
        unpack: None,
        deadline: None,
        watches_files: true,
    };
    let mut results = Vec::new();
    for name in ["plain", "bad"] {
        let list = |queue: &Queue| assert!(queue.put(ListedFile::at_path(dir.path().join(name), 0)));
        let record = |report: Option<local_scan::FileReport>, _| {
            let is_matched = |it| matches!(it, local_scan::Outcome::Scanned { hits, .. } if !hits.is_empty());
            results.extend(report.map(|it| (is_matched(it.outcome), it.has_changed)));
            Ok(())
        };
        local_scan::scan::<local_scan::Error>(&plan, list, || false, record).unwrap();
    }
    assert_eq!(results, [(true, false), (true, true)]);
}

#[test]
fn file_that_keeps_growing_is_not_clean() {
    let dir = setup(&["log"]);
    let busy = "rule busy { condition: for any i in (0..8000000) : (i + filesize == 0) }";
    fs::write(dir.path().join("marker.yar"), busy).unwrap();
    let mut command = dragnet(&["scan", "--rules=marker.yar", "--no-cache", "--fail-on=any", "log"]);
    let mut scan = testkit::Process::spawn(command.current_dir(&dir));
    let log = File::options().write(true).open(dir.path().join("log")).unwrap();
    // The file must grow during the scan and during each rescan.
    let wait = Wait { max_pause: Wait::DEFAULT.min_pause, ..Wait::DEFAULT };
    let status = wait.until("the scan ends", || {
        log.set_len(log.metadata().unwrap().len() + 1).unwrap();
        scan.try_wait()
    });
    assert_eq!(status.unwrap().code(), Some(4));
    assert!(scan.log().contains("failed to scan log: it changed during its scan"), "{}", scan.log());
}
