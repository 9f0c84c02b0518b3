//! Tests `dragnet scan` with several rulesets, ZIP files of rules, many warnings, and `--min-severity`.

use std::{fs, process::Command};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::runner::{Cli, json_lines};

struct Dir {
    root: TempDir,
    cli: Cli,
}

fn rule(name: &str, word: &str, severity: &str) -> String {
    let meta = if severity.is_empty() { String::new() } else { format!("meta: severity = \"{severity}\"") };
    format!("rule {name} {{ {meta} strings: $a = \"{word}\" condition: $a }}\n")
}

impl Dir {
    fn with(files: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let cli = Cli::without_cluster(dir.path());
        Self { root: dir, cli }
    }

    /// Writes `rules.zip`. Unlike the `zip` program, Python stores any name as it is.
    fn zip(&self, members: &[(&str, &str)]) {
        let script = "import sys, zipfile\n\
                      with zipfile.ZipFile('rules.zip', 'w', zipfile.ZIP_DEFLATED) as file:\n \
                      for name, text in zip(sys.argv[1::2], sys.argv[2::2]): file.writestr(name, text)";
        let mut command = Command::new("python3");
        command.args(["-W", "ignore", "-c", script]).args(members.iter().flat_map(|(name, text)| [name, text]));
        assert!(command.current_dir(self.root.path()).status().unwrap().success());
    }

    /// Scans, and returns each finding as `RULESET NAMESPACE RULE`, sorted, and the receipt.
    #[track_caller]
    fn scan(&self, arguments: &str) -> (Vec<String>, Value) {
        let mut lines = json_lines(&self.cli.exits_with(&format!("scan --json {arguments}"), 0));
        let receipt = lines.pop().unwrap()["receipt"].take();
        let rules = lines.iter().flat_map(|line| line["rules"].as_array().unwrap());
        let name =
            |rule: &Value| ["ruleset", "namespace", "identifier"].map(|key| rule[key].as_str().unwrap()).join(" ");
        let mut found: Vec<_> = rules.map(name).collect();
        found.sort();
        (found, receipt)
    }
}

#[test]
fn several_rulesets_lose_nothing_to_equal_names() {
    let (alpha, beta) = (rule("same", "alpha", ""), rule("same", "beta", ""));
    let gated = format!("global rule gate {{ condition: false }}\n{alpha}");
    let dir = Dir::with(&[
        ("a/rules/x.yar", &alpha),
        ("b/rules/x.yar", &beta),
        ("c/rules/x.yar", &alpha),
        ("gated/x.yar", &gated),
        ("rules-2/sub/x.yar", &alpha),
        ("both", "alpha beta"),
        ("second", "beta"),
    ]);
    let rules =
        ["a/rules", "b/rules", "./a/rules/", "c/rules", "gated", "rules-2"].map(|path| format!("--rules {path}"));
    let rules = rules.join(" ");
    for options in ["--engine libyara", "--engine yara-x", "--no-prefilter"] {
        let (found, receipt) = dir.scan(&format!("{rules} {options} both"));
        assert_eq!(found, ["rules x same", "rules-2 sub/x same", "rules-3 x same", "rules-4 x same"], "{options}");
        assert_eq!((&receipt["files"], &receipt["matched"]), (&json!(1), &json!(1)));
    }
    let (output, messages) = dir.cli.streams(&format!("scan {rules} second"), 0);
    assert!(output.starts_with("rules-3/same  second\n") && output.contains("\n1 finding by 1 rule\n"), "{output}");
    assert!(output.contains("rules push a/rules && dragnet rules push b/rules --name rules-3 && "), "{output}");
    assert!(messages.contains("findings show b/rules as rules-3"), "{messages}");
}

#[test]
fn one_unusable_ruleset_fails_the_scan() {
    let defined = "rule here { condition: place == 1 }";
    let dir = Dir::with(&[("a.yar", &rule("a", "alpha", "")), ("b.yar", defined), ("sample", "alpha")]);
    let (output, error) = dir.cli.streams("scan --rules a.yar --rules b.yar sample", 1);
    assert!(output.is_empty() && error.contains("1 error in b.yar"), "{output}{error}");
    let messages = dir.cli.streams("scan --rules a.yar --rules b.yar --define place=1 --define other=1 sample", 0).1;
    assert_eq!(messages, "warning: --define other: no rule uses it\n");
}

#[test]
fn zip_files_load_as_archivers_write_them() {
    let dir = Dir::with(&[("sample", "alpha beta")]);
    let (a, b) = (rule("a", "alpha", ""), rule("b", "beta", ""));
    let from_windows = format!("\u{feff}include \"..\\lib\\b.inc\"\r\n{}", a.replace('\n', "\r\n"));
    let (outside, metadata) = (format!("include \"../lib/b.inc\"\n{a}"), "\u{5}\u{16}\u{7}Mac OS X");
    let check = |members: &[(&str, &str)], expected: &[&str]| {
        dir.zip(members);
        assert_eq!(dir.scan("--rules rules.zip sample").0, expected, "{members:?}");
    };
    check(
        &[
            ("repo-main/", ""),
            ("repo-main/README.md", "Rules"),
            ("repo-main/.ci/t.yar", "?"),
            ("repo-main/y/a.yar", &a),
        ],
        &["rules y/a a"],
    );
    check(&[("packages/core/", ""), ("packages/core/all.yar", &(a.clone() + &b))], &["rules rules a", "rules rules b"]);
    check(&[("Règles\\y\\A.YAR", &from_windows), ("Règles\\lib\\b.inc", &b)], &["rules y/A a", "rules y/A b"]);
    check(
        &[("y/a.yar", &a), ("y/b.yara", &b), ("y/.DS_Store", metadata), ("__MACOSX/y/._a.yar", metadata)],
        &["rules a a", "rules b b"],
    );
    check(&[("y/a.yar", &outside), ("lib/b.inc", &b)], &["rules y/a a", "rules y/a b"]);
    assert!(dir.cli.streams("rules check rules.zip", 0).0.starts_with("2 rules in 1 source compiled"));
}

#[test]
fn zip_files_cannot_escape_or_lose_rules_silently() {
    let (a, b) = (rule("a", "alpha", ""), rule("b", "beta", ""));
    let dir = Dir::with(&[("sample", "alpha beta"), ("local.inc", &b)]);
    let fails = |expected: &str| {
        let (output, error) = dir.cli.streams("scan --rules rules.zip sample", 1);
        assert!(output.is_empty() && error.contains("rules.zip") && error.contains(expected), "{output}{error}");
    };
    let local = dir.root.path().join("local.inc");
    let includes = [format!("include \"{}\"", local.display()), "include \"local.inc\"".to_owned()];
    for (name, text, expected) in [
        ("../b.yar", &b, "invalid path"),
        ("..\\b.yar", &b, "invalid path"),
        ("/b.yar", &b, "invalid path"),
        ("a.yar", &b, "two members"),
        ("b.yar", &includes[0], "not one of the ruleset's files"),
        ("b.yar", &includes[1], "not one of the ruleset's files"),
    ] {
        dir.zip(&[("a.yar", &a), (name, text)]);
        fails(expected);
    }
    dir.zip(&[("a.yar", ""), ("b.yar", "")]);
    fails("contains no rules");

    dir.zip(&[("a.yar", &a), ("b.yar", &b)]);
    let file = fs::File::options().write(true).open(dir.root.path().join("rules.zip")).unwrap();
    for (length, expected) in [(120, "ZIP archive"), (65 << 20, "larger than 64")] {
        file.set_len(length).unwrap();
        fails(expected);
    }

    dir.zip(&[("a.yar", &a), ("b.rule", &b), ("iocs.sha256", &"ab".repeat(32))]);
    let messages = dir.cli.streams("scan --rules rules.zip sample", 0).1;
    assert!(messages.contains("1 file skipped, 1 warning about content that is not loaded"), "{messages}");
}

#[test]
fn warnings_are_summarized_in_one_line() {
    let slow = |name: &str| format!("rule {name} {{ strings: $a = {{ 00 }} condition: $a }}\n");
    let others = "rule bad { condition: nonsense }\nrule thor { condition: filepath contains \"\\\\temp\" }";
    let dir = Dir::with(&[("r/a.yar", &(slow("a") + &slow("b"))), ("r/b.yar", others), ("sample", "alpha")]);
    let messages = dir.cli.streams("scan --rules r --skip-invalid sample", 0).1;
    let counts = "1 rule skipped, 1 rule written for --conventions thor, 2 compiler warnings";
    assert_eq!(messages, format!("warning: r: {counts}; for details: dragnet rules check r --skip-invalid\n"));
    let (output, warnings) = dir.cli.streams("rules check r --skip-invalid", 0);
    assert!(output.contains("nonsense") && warnings.contains("r/a.yar:2:"), "{output}{warnings}");

    let objects = dir.cli.streams("scan --rules r --skip-invalid --json sample", 0).1;
    assert_eq!(objects.lines().filter(|line| line.starts_with("{\"severity\":\"warning\"")).count(), 3, "{objects}");
}

#[test]
fn min_severity_counts_what_it_hides_and_never_makes_a_file_clean() {
    let rules = [rule("minor", "alpha", "low"), rule("major", "beta", "high"), rule("unrated", "gamma", "")].concat();
    let dir = Dir::with(&[
        ("r.yar", &rules),
        ("in/low", "alpha"),
        ("in/both", "alpha beta"),
        ("in/unrated", "gamma"),
        ("in/clean", "delta"),
    ]);
    let (found, receipt) = dir.scan("--rules r.yar --min-severity HIGH in");
    assert_eq!(found, ["r r major", "r r unrated"]);
    let fields = ["matched", "clean", "findings", "hidden_findings", "hidden_files", "findings_without_severity"];
    assert_eq!(fields.map(|field| receipt[field].as_u64().unwrap()), [3, 1, 2, 2, 1, 1]);
    assert_eq!(dir.scan("--rules r.yar in").1.get("hidden_findings"), None);

    let scan = |arguments: &str, exit_code| {
        dir.cli.streams(&format!("scan --rules r.yar --min-severity high --fail-on any {arguments}"), exit_code)
    };
    let effect = "--min-severity high hid 1 finding (1 matched file not shown)";
    let output = scan("in/low", 0).0;
    assert!(output.starts_with(&format!("no findings of severity high or higher\n{effect}\n")), "{output}");
    let (sarif, messages) = scan("in/low --format sarif", 0);
    assert!(sarif.contains(effect) && messages.contains(effect), "{sarif}{messages}");
    scan("in/both", 3);
    assert!(scan("in/unrated", 3).0.contains("--min-severity high kept 1 finding without a severity"));
    assert!(scan("in/low in/both --max-file-size 5", 4).0.contains("or higher, but 1 file could not be fully scanned"));
}
