//! Options and modules of yara 4.5.5, compiled rules, and pipes.
//!
//! Where the releases of `yara` differ, the tests state the output of 4.5.5 literally.

use std::{
    fs,
    io::Write as _,
    os::unix::fs::symlink,
    process::{Command, Output, Stdio},
};

use super::{Fixture, peer};
use crate::cluster::{PROGRAM, dragnet, stderr, stdout};

const MARKER: &str = "rule marker { strings: $a = \"hello\" condition: $a }";

fn command(fixture: &Fixture, line: &str) -> Command {
    let mut command = dragnet(&line.split(' ').collect::<Vec<_>>());
    command.current_dir(fixture.path(""));
    command
}

/// Returns the standard output of a command that must succeed without a message.
fn printed(fixture: &Fixture, line: &str) -> String {
    let output = command(fixture, line).output().unwrap();
    assert_eq!((output.status.code(), stderr(&output).as_str()), (Some(0), ""), "{line}");
    stdout(&output)
}

/// Returns the standard error of a command that must fail without a result.
fn error(fixture: &Fixture, line: &str) -> String {
    let output = command(fixture, line).output().unwrap();
    assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(1), ""), "{line}: {}", stderr(&output));
    stderr(&output)
}

fn piped(fixture: &Fixture, line: &str, input: &[u8]) -> Output {
    let mut command = command(fixture, line);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input).unwrap();
    child.wait_with_output().unwrap()
}

#[test]
fn a_file_name_cannot_forge_a_line() {
    let fixture = Fixture::new();
    fixture.write("odd/a\nb\rc", "hello");
    assert_eq!(printed(&fixture, "yara again.yar odd"), "always odd/a\\nb\\rc\n");
    assert_eq!(printed(&fixture, "yara -c again.yar odd"), "odd/a\\nb\\rc: 1\n");
    assert!(stderr(&fixture.ours(&["-z", "1", "again.yar", "odd"])).starts_with("skipping odd/a\\nb\\rc (5 bytes)"));
    assert_eq!(error(&fixture, "yara again.yar no\nfile"), "error scanning no\\nfile: could not open file\n");
}

#[test]
fn links_to_parent_directories_are_skipped_with_a_warning() {
    let fixture = Fixture::new();
    fixture.write("links/..file", "");
    let targets = [("up", ".."), ("here", "."), ("file", "../files/x"), ("dots", "..file"), ("gone", "../nowhere")];
    for (name, target) in targets.into_iter().chain([("followed", "./../files/x")]) {
        symlink(target, fixture.path("links").join(name)).unwrap();
    }
    let sorted = |text: String| {
        let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    let results = ["always links/..file", "always links/followed"];
    assert_eq!(sorted(printed(&fixture, "yara -wr again.yar links")), results);
    assert_eq!(printed(&fixture, "yara -Nr again.yar links"), "always links/..file\n");
    assert_eq!(printed(&fixture, "yara again.yar links/file"), "always links/file\n");

    let warning =
        |name| format!("skipping links/{name} because it is a link to \".\" or to a path that starts with \"..\".");
    assert_eq!(sorted(stderr(&fixture.ours(&["again.yar", "links"]))), ["dots", "file"].map(warning));
    let recursive = fixture.ours(&["-r", "again.yar", "links"]);
    assert_eq!(sorted(stdout(&recursive)), results);
    assert_eq!(sorted(stderr(&recursive)), ["dots", "file", "here", "up"].map(warning));
    if *peer::VERSION >= peer::SKIPS_PARENT_LINKS && peer::has_known_wording() {
        fixture.compare("-wr again.yar links");
    }
}

#[test]
fn fast_scan_prints_only_the_first_match_of_a_pattern() {
    let fixture = Fixture::new();
    fixture.write("set.yar", "rule set { strings: $a = \"hello\" nocase condition: any of them }");
    let first = "set files/text\n0x0:$a: Hello\n";
    assert_eq!(printed(&fixture, "yara -fs set.yar files/text"), first);
    assert_eq!(printed(&fixture, "yara -s set.yar files/text"), format!("{first}0xf:$a: hello\n"));
}

#[test]
fn skipped_large_files_are_reported_even_without_warnings() {
    let fixture = Fixture::new();
    let output = fixture.ours(&["-w", "-z", "6", "again.yar", "files/below"]);
    assert_eq!(stderr(&output), "skipping files/below/text (13 bytes) because it's larger than 6 bytes.\n");
}

#[test]
fn namespace_tags_and_metadata_are_printed() {
    let expected =
        r#"default:words [one,two] [author="me \"and\" you \t \303\251",number =5,below =-3,yes=true] files/text"#;
    assert_eq!(printed(&Fixture::new(), "yara -wgme -i words rules.yar files/text").trim_end(), expected);
}

#[test]
fn xor_keys_are_printed_with_the_plain_text() {
    let fixture = Fixture::new();
    fixture.write("xor.yar", "rule r { strings: $x = \"hello\" xor $h = { 69 64 6D 6D } condition: all of them }");
    fixture.write("hidden", "idmmn");
    assert_eq!(
        printed(&fixture, "yara -X xor.yar hidden"),
        "r hidden\n0x0:$x:xor(0x01,hello)\n0x0:$h:xor(0x00,idmm)\n"
    );
    assert_eq!(
        printed(&fixture, "yara -XsL xor.yar hidden"),
        "r hidden\n0x0:5:$x:xor(0x01,hello): idmmn\n0x0:4:$h:xor(0x00,idmm): 69 64 6D 6D\n"
    );
}

#[test]
fn unknown_escapes_are_warnings_on_request() {
    let fixture = Fixture::new();
    fixture.write("slip.yar", r"rule slip { strings: $r = /C:\Users/ condition: $r }");
    assert_eq!(printed(&fixture, "yara --fail-on-warnings slip.yar files/x"), "");
    for line in ["yara -E --fail-on-warnings slip.yar files/x", "yarac -E --fail-on-warnings slip.yar out"] {
        assert_eq!(error(&fixture, line), "warning: rule \"slip\" in slip.yar(1): unknown escape sequence\n");
    }
    assert!(!fixture.path("out").exists());
}

#[test]
fn modules_are_listed() {
    let names = printed(&Fixture::new(), "yara -M").replace('\n', " ");
    assert_eq!(names, "tests pe elf math time console string dotnet cuckoo magic hash macho dex ");
}

#[test]
fn magic_works_in_the_sandbox() {
    let fixture = Fixture::new();
    let rules = r#"import "magic" import "console"
        rule text { condition: magic.mime_type() == "text/plain" }
        rule program { condition: magic.type() contains "ELF" }
        rule all_types { condition: console.log(magic.mime_type()) }"#;
    fixture.write("magic.yar", rules);
    assert_eq!(printed(&fixture, "yara -q -i program magic.yar files/program"), "program files/program\n");
    // Only MIME types are compared. Descriptions change with each release of libmagic, and the system's may be newer.
    for file in ["text", "latin", "long", "program", "empty"] {
        fixture.compare(&format!("magic.yar files/{file}"));
    }
}

#[test]
fn cuckoo_reads_the_report_that_is_given() {
    let fixture = Fixture::new();
    let rules = r#"import "cuckoo"
        rule mutex { condition: cuckoo.sync.mutex(/moth/) }
        rule either { condition: cuckoo.sync.mutex(/none/) or filesize == 1 }"#;
    fixture.write("cuckoo.yar", rules);
    fixture.write("report", r#"{"behavior": {"summary": {"mutexes": ["lantern-moth"]}}}"#);
    assert_eq!(printed(&fixture, "yara cuckoo.yar files/x"), "either files/x\n");
    assert_eq!(printed(&fixture, "yara -x cuckoo=report cuckoo.yar files/x"), "mutex files/x\neither files/x\n");
    for option in ["cuckoo=report", "cuckoo=files/empty", "cuckoo=missing", "cuckoo"] {
        fixture.compare(&format!("-x {option} cuckoo.yar files"));
    }
    assert!(error(&fixture, "yara -x cuckoo=files/text cuckoo.yar files/x").contains("cannot parse the data"));
}

#[test]
fn console_messages_are_printed_once_and_in_order() {
    let fixture = Fixture::new();
    let rules = r#"import "console"
        private rule size { condition: console.log("size ", filesize) }
        rule never { strings: $a = "hello" condition: console.hex("count ", #a) and #a > 5 }
        rule first { condition: size }
        rule second { condition: size and console.log("a\nb") }"#;
    fixture.write("log.yar", rules);
    fixture.write("other.yar", "import \"console\" rule other { condition: console.log(0.5) }");
    fixture.write("one/x", "x");
    let expected = "size 1\ncount 0x0\na\\x0ab\n0.500000\nfirst one/x\nsecond one/x\nother one/x\n";
    // A single file is scanned without the prefilter, a directory with it.
    for target in ["one/x", "one"] {
        assert_eq!(printed(&fixture, &format!("yara z:log.yar a:other.yar {target}")), expected);
    }
    assert_eq!(printed(&fixture, "yara -q log.yar one"), "first one/x\nsecond one/x\n");
    for options in ["-r", "-c", "-n"] {
        fixture.compare(&format!("{options} log.yar files"));
    }
    // With this many files, lines would mix if either program printed from several threads at once.
    (0..500).for_each(|number| fixture.write(format!("many/{number}"), "x"));
    fixture.compare("log.yar many");
}

#[test]
fn module_fields_and_statistics_are_printed() {
    let fixture = Fixture::new();
    fixture.write("elf.yar", "import \"elf\" rule r { strings: $a = \"hello\" condition: $a }");
    let fields = printed(&fixture, "yara -D elf.yar files/program");
    assert!(fields.starts_with("elf\n\t"), "{fields}");
    assert!(fields.contains("\n\tsections\n\t\t[0]\n\t\t\t") && fields.contains("\n\t\t\tname = \".text\"\n"));
    assert!(printed(&fixture, "yara -D elf.yar files/x").contains("\n\ttype = YR_UNDEFINED\n"));
    fixture.compare("-S elf.yar files/text");
}

#[test]
fn rules_may_be_named_like_dragnets_variables() {
    let fixture = Fixture::new();
    let names = ["filename", "extension", "package"];
    let rules = names.map(|name| format!("rule {name} {{ condition: true }}\n")).concat();
    fixture.write("named.yar", rules + "rule uses { condition: filename and all of (package*, extension) }");
    fixture.compare("named.yar files/x");
    fixture.compare("-w named.yar files");
}

#[test]
fn defined_variables_replace_only_variables() {
    let fixture = Fixture::new();
    let rules = "rule v1 { condition: on == 1 and tiny > 0 } \
                 rule r { condition: any of (v*) and for any v in (1..2) : (v == 2) and v == 7 }";
    fixture.write("defined.yar", rules);
    fixture.compare("-d v=7 -d on=true -d tiny=0.00000001 defined.yar files/x");
}

#[test]
fn compile_errors_fail_without_warnings_and_without_files() {
    let fixture = Fixture::new();
    fs::create_dir(fixture.path("nothing")).unwrap();
    fixture.write("private.yar", "private rule unused { condition: missing } rule fine { condition: true }");
    for rules in ["private.yar", "mistakes.yar", "syntax.yar", "again.yar again.yar"] {
        for target in ["nothing", "files", "files/x", "--scan-list files/empty"] {
            assert!(error(&fixture, &format!("yara -w {rules} {target}")).contains("error"));
        }
    }
}

#[test]
fn compiled_rules_give_the_results_of_their_sources() {
    let fixture = Fixture::new();
    let sources = "b:rules.yar a:more.yar b:latin.yar";
    let expected = command(&fixture, &format!("yara -wsmger {sources} files")).output().unwrap();
    assert!(expected.status.success() && !expected.stdout.is_empty());
    symlink(PROGRAM, fixture.path("yarac")).unwrap();
    let mut yarac = Command::new(fixture.path("yarac"));
    yarac.arg("-w").args(sources.split(' ')).arg("out").current_dir(fixture.path(""));
    assert!(yarac.status().unwrap().success());
    fs::remove_dir_all(fixture.path("deep")).unwrap();
    assert_eq!(fixture.ours(&["-C", "-smger", "out", "files"]), expected);
}

#[test]
fn variables_of_compiled_rules_can_get_new_values() {
    let fixture = Fixture::new();
    printed(&fixture, "yarac -d filename=text names.yar out");
    assert_eq!(printed(&fixture, "yara -C out files/x"), "names files/x\n");
    assert_eq!(printed(&fixture, "yara -C -d filename=other out files/x"), "");
    assert_eq!(error(&fixture, "yara -C -d filename=1 out files/x"), "invalid type for external variable\n");
    assert!(error(&fixture, "yara -C -d other=1 out files/x").contains("without the variable \"other\""));
}

#[test]
fn only_dragnets_compiled_rules_are_loaded() {
    let fixture = Fixture::new();
    assert!(
        Command::new("yarac").args(["again.yar", "foreign"]).current_dir(fixture.path("")).status().unwrap().success()
    );
    printed(&fixture, "yarac again.yar out");
    fixture.write("cut", &fs::read(fixture.path("out")).unwrap()[..30]);
    assert!(error(&fixture, "yara -C foreign files/x").contains("`dragnet yarac`"));
    assert!(error(&fixture, "yara out files/x").contains("`yara -C`"));
    assert!(error(&fixture, "yarac again.yar missing/out").contains("failed to write missing/out"));
    assert_eq!(error(&fixture, "yara -C cut files/x"), "corrupt compiled rules file.\n");
    let theirs = fixture.theirs(&["-C", "out", "files/x"]);
    assert!(!theirs.status.success());
    if peer::has_known_wording() {
        assert!(stderr(&theirs).contains("different version"), "{theirs:?}");
    }
    for line in ["-C again.yar files/x", "-C missing files/x", "-C out out files/x"] {
        fixture.compare(line);
    }
}

#[test]
fn a_pipe_is_scanned_to_its_end() {
    let fixture = Fixture::new();
    fixture.write("marker.yar", MARKER);
    let input = [&vec![0; 0x20_0000][..], b"hello"].concat();
    let output = piped(&fixture, "yara -s marker.yar /dev/stdin", &input);
    assert_eq!(stdout(&output), "marker /dev/stdin\n0x200000:$a: hello\n", "{}", stderr(&output));
    assert!(error(&fixture, "yara marker.yar /dev/zero").contains("a device"));
}

#[test]
fn every_command_reads_rules_from_a_pipe() {
    let fixture = Fixture::new();
    let rules = format!("include \"again.yar\"\n{MARKER}");
    let output = piped(&fixture, "scan --json --rules /dev/stdin files/text", rules.as_bytes());
    let found = stdout(&output);
    assert!(found.contains("\"marker\"") && found.contains("\"always\""), "{found}{}", stderr(&output));
    let output = piped(&fixture, "rules check /dev/stdin", b"\nrule bad { condition: nothing }");
    assert!(!output.status.success() && stderr(&output).contains("/dev/stdin:2:"), "{}", stderr(&output));
    assert_eq!(stdout(&piped(&fixture, "yara /dev/stdin files/text", MARKER.as_bytes())), "marker files/text\n");
    assert!(stderr(&piped(&fixture, "rules push /dev/stdin", b"")).contains("--name"));
}
