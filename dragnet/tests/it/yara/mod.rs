//! Compares the output and exit codes of `dragnet yara` with those of the real `yara`.

mod cache;
mod features;
mod peer;

use std::{
    fs::{self, File},
    io::Write as _,
    os::unix::{ffi::OsStrExt as _, fs::symlink},
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use testcluster::Checkout;

use self::peer::Comparable;
use crate::cluster::{PROGRAM, dragnet, eventually, stderr, stdout};

const RULES: &str = r#"import "elf"
rule words : one two {
    meta:
        author = "me \"and\" you \t é"
        number = 5
        below = -3
        yes = true
    strings:
        $text = "hello" nocase
        $hex = { 68 65 6C [1-3] 6F }
        $ = "anonymous"
        $ = { 61 6E 6F 6E }
        $long = /start.{600}end/
        $hidden = "hello" private
    condition:
        any of them
}
private rule hidden { condition: true }
rule one_letter : two { strings: $x = "x" condition: $x and hidden }
rule both { strings: $no = "not there" $hello = "hello" condition: $no and $hello }
rule program { condition: elf.type == elf.ET_DYN or elf.type == elf.ET_EXEC }
rule always { condition: true }
"#;

/// A directory with rules and a variety of files.
struct Fixture {
    dir: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let fixture = Self { dir: tempfile::tempdir().unwrap() };
        fixture.write("rules.yar", RULES);
        fixture.write("more.yar", "include \"deep/included.yar\"\nrule more { condition: included or hidden_below }\n");
        fixture.write(
            "deep/included.yar",
            "include \"below.yar\"\nrule included { strings: $a = \"world\" condition: $a }\n",
        );
        fixture.write("deep/below.yar", "private rule hidden_below { condition: filesize == 0 }\n");
        fixture.write("latin.yar", b"rule latin { strings: $a = \"caf\xe9\" condition: $a } // \xe9\n");
        fixture.write(
            "variables.yar",
            "rule variables { condition: name matches /^a.c$/ and filesize > size and on and part < 1.5 }\n",
        );
        fixture.write("names.yar", "rule names { condition: filename == \"text\" }\n");
        fixture.write("open.yar", "rule first { condition: true } /* never closed\nrule second { condition: true }\n");
        let mistakes =
            "rule a { condition: nothing }\nrule b { strings: $a = \"x\" condition: true }\nimport \"none\"\n";
        fixture.write("mistakes.yar", mistakes);
        fixture.write("syntax.yar", "rule a { condition: true }\nrule b { condition: and }\n");
        fixture.write("again.yar", "rule always { condition: true }\n");
        fixture.write("none.yar", "rule nothing { condition: false }\ninclude \"missing.yar\"\n");
        fixture.write("files/text", "Hello world x, hello anonymous\u{1}\n");
        fixture.write("files/latin", b"a caf\xe9");
        fixture.write("files/long", format!("start{}end", "-".repeat(600)));
        fixture.write("files/empty", "");
        fixture.write("files/x", "x");
        fixture.write("files/many", "x ".repeat(3000));
        fixture.write("files/below/text", "another world");
        fixture.write(Path::new("files").join(std::ffi::OsStr::from_bytes(b"odd \x1b[31m\xe9 name")), "hello");
        fs::copy("/usr/bin/env", fixture.path("files/program")).unwrap();
        symlink("./text", fixture.path("files/link")).unwrap();
        symlink("below", fixture.path("files/folder-link")).unwrap();
        symlink("nowhere", fixture.path("files/dangling")).unwrap();
        fixture.write("list", "files/text\nmissing\nfiles/below\n\nfiles/x\n");
        fixture
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: impl AsRef<Path>, text: impl AsRef<[u8]>) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn ours(&self, args: &[&str]) -> Output {
        let mut command = dragnet(&[&["yara"], args].concat());
        command.current_dir(self.dir.path()).env("XDG_CACHE_HOME", self.path("cache")).output().unwrap()
    }

    fn theirs(&self, args: &[&str]) -> Output {
        let yara = Command::new("yara").args(args).current_dir(self.dir.path()).output();
        yara.expect("`make setup` installs yara, which this test compares with")
    }

    /// Checks that both programs have the same exit code and output. For a single file, the order must match too.
    fn compare(&self, line: &str) {
        let args: Vec<_> = line.split(' ').collect();
        let is_dir = args.last().is_some_and(|last| self.path(last).is_dir()) || args.contains(&"--scan-list");
        // yara prints console messages without its output lock, so they can land inside another thread's line.
        let threads: &[&str] = if is_dir && !args.contains(&"-p") { &["-p", "1"] } else { &[] };
        let (ours, theirs) = (self.ours(&args), self.theirs(&[threads, &args].concat()));
        let reported = || {
            format!("{line}\nours: {}\nyara {:?}: {}", display_output(&ours), *peer::VERSION, display_output(&theirs))
        };
        let comparable = |output| {
            let mut comparable = Comparable::new(&args, output);
            if is_dir {
                comparable.stdout.sort();
            }
            comparable.stderr.sort();
            comparable
        };
        assert!(comparable(&ours) == comparable(&theirs), "{}", reported());
    }
}

fn display_output(output: &Output) -> String {
    format!("{}\n{}{}", output.status, output.stdout.escape_ascii(), output.stderr.escape_ascii()).replace("\\n", "\n")
}

#[test]
fn options_match_yara() {
    let fixture = Fixture::new();
    for line in [
        "rules.yar files/text",
        "-w rules.yar files/text",
        "-ws rules.yar files/text",
        "-wsL rules.yar files/long",
        "-wL rules.yar files/program",
        "-wgme rules.yar files/text",
        "-ws rules.yar files/many",
        "-wn rules.yar files/text",
        "-wns rules.yar files/text",
        "-wnge rules.yar files/x",
        "-wc rules.yar files/text",
        "-wcn rules.yar files/text",
        "-wfs rules.yar files/text",
        "-w -t two rules.yar files/text",
        "-w --tag=one --tag=none rules.yar files/text",
        "-w -t two -i always rules.yar files/text",
        "-w -i always -i one_letter rules.yar files/text",
        "-w -l 1 rules.yar files/text",
        "-w --max-rules=2 rules.yar files/text",
        "-w -a 100 -k 100000 --max-strings-per-rule=100 rules.yar files/text",
        "-w -a 0 rules.yar files/text",
        "--fail-on-warnings rules.yar files/text",
        "-w --fail-on-warnings rules.yar files/text",
        "-w rules.yar files/empty",
        "-w rules.yar /dev/null",
        "rules.yar files/text -w",
        "-w rules.yar files",
        "-wr rules.yar files",
        "-wrN rules.yar files",
        "-wrs rules.yar files/",
        "-wrc rules.yar files",
        "-w -r -p 3 rules.yar files",
        "-w -z 6 rules.yar files",
        "-w --skip-larger=6 rules.yar files",
        "-w -a 0 rules.yar files",
        "-w --scan-list rules.yar list",
        "-wr --scan-list rules.yar list",
        "-wc --scan-list rules.yar list",
        "-w --scan-list rules.yar files",
        "-w --scan-list rules.yar missing",
    ] {
        fixture.compare(line);
    }
}

#[test]
fn rule_file_handling_matches_yara() {
    let fixture = Fixture::new();
    for line in [
        "-e more.yar files/text",
        "-we more.yar rules.yar files/text",
        "-we a:more.yar b:rules.yar a:names.yar files/text",
        "-we a:rules.yar b:again.yar a:more.yar files/text",
        "-w rules.yar again.yar files/text",
        "-ws latin.yar files/latin",
        "open.yar files/text",
        "names.yar files/text",
        "-w names.yar files/text",
        "-d filename=text names.yar files/x",
        "-d name=abc -d size=-1 -d on=true -d part=1.25 variables.yar files/text",
        "-d name=abc -d size=100000 -d on=true -d part=1.25 variables.yar files/text",
        "-d name again.yar files/text",
        "-d name=1 variables.yar files/text",
        "mistakes.yar files/text",
        "syntax.yar files/text",
        "syntax.yar mistakes.yar files/text",
        "none.yar files/text",
        "rules.yar missing.yar files/text",
        "x:missing.yar files/text",
    ] {
        fixture.compare(line);
    }
}

#[test]
fn usage_errors_match_yara() {
    let fixture = Fixture::new();
    for line in [
        "-w rules.yar missing",
        "-w rules.yar -",
        "rules.yar",
        "-7 rules.yar files/text",
        "--nothing",
        "-wz5 rules.yar files",
        "--skip-larger 5 rules.yar files",
        "-w -w rules.yar files/text",
        "rules.yar files/text -t",
    ] {
        let args: Vec<_> = line.split(' ').collect();
        let comparable = |output: Output| {
            let mut comparable = Comparable::new(&args, &output);
            // The usage follows the error.
            comparable.stderr.truncate(1);
            comparable
        };
        assert_eq!(comparable(fixture.ours(&args)), comparable(fixture.theirs(&args)), "{line}");
    }
}

#[test]
fn example_rules_match_the_same_files_as_with_yara() {
    let location = Checkout::find().unwrap();
    let examples = location.repository().join("examples");
    let fixture = Fixture::new();
    for sample in fs::read_dir(examples.join("samples")).unwrap() {
        let sample = sample.unwrap();
        fs::copy(sample.path(), fixture.path("files").join(sample.file_name())).unwrap();
    }
    let mut rules = Vec::new();
    for dir in fs::read_dir(examples.join("rules")).unwrap().map(|dir| dir.unwrap().path()) {
        let files = fs::read_dir(dir).into_iter().flatten().map(|file| file.unwrap().path());
        rules.extend(files.filter(|file| file.extension().is_some_and(|extension| extension == "yar")));
    }
    assert!(rules.len() > 10, "{rules:?}");
    for rules in &rules {
        // Dragnet predefines these variables, and yara does not.
        let defined = "-d filename=f -d filepath=/f -d extension= -d file_size=1 -d known_good=false";
        let rules = rules.display();
        fixture.compare(&format!("{defined} -d package= -d package_version= -d prevalence=0 -rgs {rules} files"));
    }
}

#[test]
fn link_named_yara_runs_the_yara_command() {
    let fixture = Fixture::new();
    symlink(PROGRAM, fixture.path("yara")).unwrap();
    let output = Command::new(fixture.path("yara"))
        .args(["-w", "again.yar", "files/x"])
        .current_dir(fixture.dir.path())
        .output();
    let output = output.unwrap();
    assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(0), "always files/x\n"), "{}", stderr(&output));
}

#[test]
fn scan_list_accepts_bom_and_crlf() {
    let fixture = Fixture::new();
    fixture.write("list", "\u{feff}files/x\r\nfiles/empty\r\n");
    let output = fixture.ours(&["-w", "--scan-list", "again.yar", "list"]);
    assert_eq!(stdout(&output), "always files/x\nalways files/empty\n", "{}", stderr(&output));
}

/// Regression rules for counts, long jumps, XOR keys and wide strings.
const FORMS: &str = r#"
rule gap { strings: $a = { 00 00 [300-400] 4D 5A 90 00 } condition: $a }
rule count { strings: $a = "alphabet" condition: #a > 3 and #a in (0..200) < 10 }
rule exact_count { strings: $a = "alphabet" condition: #a == 5 }
rule any_key { strings: $a = "This program" xor condition: $a }
rule wide_key { strings: $a = "beta" xor(1-255) wide condition: #a > 1 }
rule either_width { strings: $a = "beta" wide ascii condition: $a }
rule program { strings: $a = { 4D 5A 90 00 } condition: $a }
"#;

#[test]
fn counts_jumps_xor_and_wide_strings_match_yara() {
    let fixture = Fixture::new();
    fixture.write("forms.yar", FORMS);
    let keyed = |text: &[u8], key: u8| text.iter().map(|byte| byte ^ key).collect::<Vec<_>>();
    let words = [b"alphabet ".repeat(5), keyed(b"This program", 7), b"b\0e\0t\0a\0".to_vec()].concat();
    let wide_keys = [keyed(b"b\0e\0t\0a\0", 9), keyed(b"b\0e\0t\0a\0", 200)].concat();
    let zeros = |count| [&vec![0; count][..], b"MZ\x90\0"].concat();
    fixture.write("forms/words", &words);
    fixture.write("forms/keys", [&wide_keys[..], &words].concat());
    fixture.write("forms/gap", [&words[..], &zeros(350), &words].concat());
    fixture.write("forms/near", zeros(299));
    for file in ["words", "keys", "gap", "near"] {
        fixture.compare(&format!("-ws forms.yar forms/{file}"));
    }
    fixture.write("forms/zeros", zeros(900_000));
    fixture.compare("-w forms.yar forms/zeros");

    // Here libyara disables the pattern of `gap`. yara warns about it and prints the other rules.
    fixture.write("forms/zeros", zeros(1_100_000));
    let args = ["forms.yar", "forms/zeros"];
    let (ours, theirs) = (fixture.ours(&args), fixture.theirs(&args));
    assert_eq!((stdout(&ours), stdout(&ours).as_str()), (stdout(&theirs), "program forms/zeros\n"));
    if peer::has_known_wording() {
        assert!(stderr(&theirs).contains("rule \"gap\": too many matches"), "{}", stderr(&theirs));
    }
    assert!(
        stderr(&ours).contains("error scanning forms/zeros: rule \"gap\": a pattern exceeded"),
        "{}",
        stderr(&ours)
    );
    assert_eq!(ours.status.code(), Some(1), "a rule without a result should fail the scan");
}

#[test]
fn rules_may_come_from_standard_input() {
    let fixture = Fixture::new();
    let mut child = dragnet(&["yara", "-", "files/x"])
        .current_dir(fixture.dir.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(b"rule piped { condition: true }").unwrap();
    let output = child.wait_with_output().unwrap();
    assert_eq!(stdout(&output), "piped files/x\n");
}

/// Rules that take minutes for a file that starts with `slow`.
const SLOW: &str = "rule slow { condition: uint32be(0) == 0x736c6f77 and for all i in (1..2000000000) : (i > 0) }\n\
                    rule always { condition: true }\n";

#[test]
fn file_that_crashes_its_scanner_twice_does_not_affect_others() {
    let fixture = Fixture::new();
    fixture.write("slow.yar", SLOW);
    for name in ["a", "b", "c"] {
        fixture.write(format!("some/{name}"), if name == "b" { "slow" } else { "quick" });
    }
    let out = File::create(fixture.path("out")).unwrap();
    let child = dragnet(&["yara", "-w", "-p", "1", "slow.yar", "some"])
        .current_dir(fixture.dir.path())
        .stdout(out)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    for _ in 0..2 {
        let mut busy = None;
        eventually("a scanner is busy with the file", || {
            busy = scanners(child.id()).into_iter().find(|pid| cpu_ticks(*pid) > 20);
            busy.is_some()
        });
        let pid = busy.unwrap();
        kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), Signal::KILL).unwrap();
        eventually("the scanner has exited", || !scanners(child.id()).contains(&pid));
    }
    let output = child.wait_with_output().unwrap();
    let mut lines: Vec<_> = fs::read_to_string(fixture.path("out")).unwrap().lines().map(str::to_owned).collect();
    lines.sort();
    assert_eq!(lines, ["always some/a", "always some/c"]);
    let text = stderr(&output);
    assert!(text.starts_with("error scanning some/b: the scanner crashed") && text.lines().count() == 1, "{text}");
    assert_eq!(output.status.code(), Some(0), "yara also exits with 0 if files in a directory cannot be scanned");
}

#[test]
fn timeout_behaviour_matches_yara() {
    let fixture = Fixture::new();
    fixture.write("slow.yar", SLOW);
    fixture.write("slow", "slow");
    fixture.compare("-a 1 slow.yar slow");
}

#[test]
fn closed_stdout_ends_the_scan() {
    let fixture = Fixture::new();
    let script = format!("{PROGRAM} yara -wrs rules.yar files | head -n 1");
    let output = Command::new("sh").args(["-c", &script]).current_dir(fixture.dir.path()).output().unwrap();
    assert_eq!((stdout(&output).lines().count(), stderr(&output).as_str()), (1, ""));
}

fn children(parent: u32) -> Vec<u32> {
    let tasks = fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten();
    let task_children = |task: fs::DirEntry| fs::read_to_string(task.path().join("children")).unwrap_or_default();
    tasks
        .map(task_children)
        .flat_map(|pids| pids.split(' ').filter_map(|pid| pid.parse().ok()).collect::<Vec<_>>())
        .collect()
}

/// Returns the scanners' process IDs. With PID namespaces, they are the program's grandchildren.
fn scanners(program: u32) -> Vec<u32> {
    let working = |child| Some(children(child)).filter(|working| !working.is_empty()).unwrap_or(vec![child]);
    children(program).into_iter().flat_map(working).collect()
}

/// Returns a process's user CPU time in ticks of 10 ms.
fn cpu_ticks(pid: u32) -> u64 {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let fields = stat.rsplit_once(") ").map_or("", |(_, fields)| fields);
    fields.split(' ').nth(11).and_then(|ticks| ticks.parse().ok()).unwrap_or(0)
}
