//! `dragnet scan` finds what `yara` finds in the extracted files, and never calls an unopened archive clean.

use std::{
    collections::BTreeSet,
    fs,
    process::{Command, Output},
};

use serde_json::{Value, json};
use tempfile::TempDir;
use types::Digest;

use crate::{
    cluster::{dragnet, stderr, stdout},
    runner::json_lines,
};

const RULES: &str = r#"
rule marker { strings: $a = "lantern-moth" condition: $a }
rule program { strings: $a = "lantern-moth" condition: uint32(0) == 0x464c457f and $a }
rule exact_size { condition: filesize == 4013 }
"#;

/// A directory with `rules.yar`, the files to pack in `tree`, and an empty `in`.
struct Fixture(TempDir);

impl Fixture {
    fn new() -> Self {
        let fixture = Self(tempfile::tempdir().unwrap());
        fixture.shell("mkdir -p in tree/docs");
        let text = format!("{0}lantern-moth\n{0}", "filler 123".repeat(200));
        let program = [fs::read("/usr/bin/env").unwrap(), text.clone().into_bytes()].concat();
        let files: [(_, &[u8]); 4] = [
            ("rules.yar", RULES.as_bytes()),
            ("tree/docs/café.txt", text.as_bytes()),
            ("tree/tool.exe", &program),
            ("tree/harmless", b"nothing here"),
        ];
        files.into_iter().for_each(|(name, bytes)| fs::write(fixture.0.path().join(name), bytes).unwrap());
        fixture
    }

    fn shell(&self, script: &str) -> String {
        let output =
            Command::new("sh").args(["-ec", script]).current_dir(&self.0).env("LC_ALL", "C.UTF-8").output().unwrap();
        assert!(output.status.success(), "{script}: {}", stderr(&output));
        stdout(&output)
    }

    fn run(&self, args: &[&str]) -> Output {
        dragnet(&[&["scan", "--no-cache", "--rules", "rules.yar"], args].concat())
            .current_dir(&self.0)
            .output()
            .unwrap()
    }

    /// Returns the lines with findings, and the receipt.
    fn scan(&self, args: &[&str]) -> (Vec<Value>, Value) {
        let output = self.run(&[&["--json"], args].concat());
        let mut lines = json_lines(&output);
        let receipt = lines.pop().unwrap_or_else(|| panic!("{output:?}"))["receipt"].take();
        let outcomes = ["matched", "clean", "timed_out", "crashed", "unreadable", "too_large"];
        assert_eq!(outcomes.map(|name| receipt[name].as_u64().unwrap()).iter().sum::<u64>(), receipt["files"]);
        (lines, receipt)
    }
}

/// Returns `RULE NAME` for each finding in a member at the given depth.
fn member_findings(lines: &[Value], depth: usize) -> BTreeSet<String> {
    let of_line = |line: &Value| {
        let path = line["member"]["path"].as_array().filter(|path| path.len() == depth)?;
        let name = path.last()?.as_str()?;
        let finding = |rule: &Value| format!("{} {name}", rule["identifier"].as_str().unwrap());
        Some(line["rules"].as_array()?.iter().map(finding).collect::<Vec<_>>())
    };
    lines.iter().filter_map(of_line).flatten().collect()
}

#[test]
fn findings_equal_those_of_yara_on_the_extracted_files() {
    let fixture = Fixture::new();
    let expected: BTreeSet<_> = fixture.shell("yara -r rules.yar tree").lines().map(str::to_owned).collect();
    assert_eq!(expected.len(), 4);
    let mail = "import email.message, sys\n\
        m = email.message.EmailMessage(); m['From'] = m['To'] = 'a@example.com'; m['Subject'] = 'x'; m.set_content('hi')\n\
        m.add_attachment(open('x.zip', 'rb').read(), maintype='application', subtype='zip', filename='x.zip')\n\
        sys.stdout.buffer.write(m.as_bytes())";
    for (depth, script) in [
        (1, "zip -qr - tree"),
        (1, "zip -qr -P infected x.zip tree; cat x.zip"),
        (1, "zip -qr x.zip tree; cat /usr/bin/env x.zip"),
        (1, "7z a -tzip -mem=AES256 -pinfected x.zip tree >&2; cat x.zip"),
        (1, "7z a -mhe=on -pinfected x.7z tree >&2; cat x.7z"),
        (1, "tar c tree"),
        (1, "tar cz tree"),
        (1, "tar cj tree"),
        (1, "tar cJ tree"),
        (1, "tar c --zstd tree"),
        (2, "zip -qr x.zip tree; ar rc x.a x.zip; cat x.a"),
        (2, &format!("zip -qr x.zip tree; python3 -c \"{mail}\"")),
        (3, "tar cz tree > x.tgz; 7z a x.7z x.tgz >&2; zip -q - x.7z"),
    ] {
        fixture.shell(&format!("rm -f x.*; ({script}) > in/sample"));
        let (lines, receipt) = fixture.scan(&["in"]);
        assert_eq!(member_findings(&lines, depth), expected, "{script}");
        let archives = &receipt["archives"];
        assert_eq!([&receipt["matched"], &archives["files"], &archives["incomplete"]], [1, 1, 0], "{script}");
    }
}

#[test]
fn findings_and_variables_describe_the_member() {
    let fixture = Fixture::new();
    let rule = r#"rule described { condition: filename == "tool.exe" and extension == ".exe" and filetype == "ELF"
        and filepath endswith "/in/a.zip!/b.tar!/tree/tool.exe" }"#;
    fs::write(fixture.0.path().join("rules.yar"), rule).unwrap();
    fixture.shell("tar cf b.tar tree; zip -q in/a.zip b.tar");
    let read = |name| fs::read(fixture.0.path().join(name)).unwrap();
    let (member, stored) = (read("tree/tool.exe"), read("in/a.zip"));

    let (lines, receipt) = fixture.scan(&["in"]);
    let [line] = &lines[..] else { panic!("{lines:?}") };
    let sha256 = Digest::of(&member).to_string();
    assert_eq!(line["member"], json!({ "path": ["b.tar", "tree/tool.exe"], "size": member.len(), "sha256": sha256 }));
    assert_eq!([&line["path"], &line["sha256"]], ["in/a.zip", &Digest::of(&stored).to_string()]);
    assert_eq!(receipt["archives"]["members"], 4);
    assert!(stdout(&fixture.run(&["in"])).contains("in/a.zip!/b.tar!/tree/tool.exe"));
}

#[test]
fn an_archive_that_was_not_fully_scanned_is_never_clean() {
    let fixture = Fixture::new();
    for (script, options, outcome, problem) in [
        ("zip -q -P secret - tree/tool.exe", "", "unreadable", "encrypted"),
        ("head -c 100000 /dev/urandom | gzip | head -c 5000", "", "unreadable", "damaged"),
        ("zip -qr x.zip tree; zip -q - x.zip", "--max-archive-depth=1", "too_large", "depth_limit"),
        ("tar cz tree/harmless tree/tool.exe", "--max-archive-members=1", "too_large", "member_limit"),
        ("head -c 50000000 /dev/zero | gzip -1", "--max-archive-size=1MiB", "too_large", "total_size_limit"),
        ("zip -q - tree/tool.exe", "--max-member-size=1KiB", "too_large", "member_size_limit"),
    ] {
        fixture.shell(&format!("rm -f x.*; ({script}) > in/sample"));
        let args: Vec<_> = ["in"].into_iter().chain(options.split_whitespace()).collect();
        let (_, receipt) = fixture.scan(&args);
        assert_eq!(
            (&receipt[outcome], &receipt["archives"]["problems"]),
            (&json!(1), &json!({ problem: 1 })),
            "{script}"
        );

        let output = fixture.run(&[&args[..], &["--fail-on", "unscanned"]].concat());
        assert_eq!(output.status.code(), Some(4), "{script}");
        assert!(stderr(&output).contains(&problem.replace('_', " ")), "{}", stderr(&output));
    }
}

#[test]
fn readable_members_count_and_a_password_file_opens_the_rest() {
    let fixture = Fixture::new();
    fixture.shell(
        r"zip -q in/a.zip tree/docs/*; zip -q -P 'p w' in/a.zip tree/tool.exe; printf 'wrong\r\np w\r\n' > passwords",
    );
    let counts = |receipt: Value| ["matched", "partly_scanned", "findings"].map(|name| receipt[name].as_u64().unwrap());
    assert_eq!(counts(fixture.scan(&["in"]).1), [1, 1, 2]);
    assert_eq!(counts(fixture.scan(&["in", "--archive-passwords", "passwords"]).1), [1, 0, 4]);

    let missing = fixture.run(&["in", "--archive-passwords", "missing"]);
    assert!(!missing.status.success() && stderr(&missing).contains("archive passwords in missing"), "{missing:?}");
}

#[test]
fn archives_stay_closed_with_no_archives_and_in_yara_mode() {
    let fixture = Fixture::new();
    fixture.shell("zip -qr in/a.zip tree");
    let (lines, receipt) = fixture.scan(&["in", "--no-archives"]);
    assert_eq!((lines.len(), &receipt["archives"]["enabled"]), (0, &json!(false)));
    assert!(stdout(&fixture.run(&["in", "--no-archives"])).contains("archives  not opened"));
    let yara = dragnet(&["yara", "--no-cache", "rules.yar", "in"]).current_dir(&fixture.0).output().unwrap();
    assert_eq!((yara.status.code(), stdout(&yara)), (Some(0), String::new()));
}

#[test]
fn member_names_are_only_text() {
    let fixture = Fixture::new();
    fixture.shell(
        r#"python3 -W ignore -c "import zipfile
with zipfile.ZipFile('in/a.zip', 'w', zipfile.ZIP_DEFLATED) as z:
    for name in ['../escaped', 'red\x1b[31m\nline', 'twice', 'twice']: z.writestr(name, 'lantern-moth' * 9)
    z.writestr('bad\x1b[31m.gz', b'\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x03\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff')""#,
    );
    assert_eq!(fixture.scan(&["in"]).1["findings"], 4);
    let output = fixture.run(&["in"]);
    assert!(stderr(&output).contains("damaged"), "{output:?}");
    assert!(!output.stdout.contains(&0x1b) && !output.stderr.contains(&0x1b), "{output:?}");
    assert!(!fixture.0.path().join("escaped").exists());
}
