//! Tests commands that need no cluster, and the errors of those that do.

use std::{
    ffi::OsStr,
    fs,
    io::{Read as _, Write as _},
    os::unix::ffi::OsStrExt as _,
    process::Stdio,
};

use serde_json::Value;

use crate::cluster::{dragnet, stderr, stdout};

#[test]
fn rule_error_shows_its_location_and_prevents_the_push() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("bad.yar");
    fs::write(&rules, "rule fine { condition: true }\n\nrule broken {\n    condition:\n        fine and nonsense\n}\n")
        .unwrap();
    for command in ["check", "push"] {
        let output = dragnet(&["rules", command, rules.to_str().unwrap()]).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{command}");
        let text = stderr(&output);
        assert!(text.contains("bad.yar:5:18"), "{text}");
        assert!(text.contains("fine and nonsense"), "{text}");
        assert!(text.contains("error: 1 error in"), "{text}");
        assert_eq!(stdout(&output), "");
    }
}

#[test]
fn lint_validates_manifests() {
    let lint = |manifest: &str| {
        let mut lint = dragnet(&["lint", "-"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        lint.stdin.take().unwrap().write_all(manifest.as_bytes()).unwrap();
        let output = lint.wait_with_output().unwrap();
        (output.status.code(), stdout(&output))
    };
    let good = "apiVersion: dragnet.dev/v1alpha1\nkind: Corpus\nmetadata: {name: in}\nspec: {url: s3://bucket/in}\n";
    let others = "apiVersion: v1\nkind: Secret\nmetadata: {name: keys}\n";
    let (code, text) = lint(&format!("{good}---\n{others}"));
    assert!(code == Some(0) && text.contains("checked 1 resource, no errors"), "{text}");
    let (code, text) = lint(others);
    assert!(code == Some(0) && text.contains("no Dragnet resources found"), "{text}");
    let listed = good.replace("s3://", "http://").replace('\n', "\n  ");
    let (code, text) = lint(&format!("apiVersion: v1\nkind: List\nitems:\n- {listed}"));
    assert!(code == Some(1) && text.contains("Corpus in: spec"), "{text}");
    let (code, text) = lint(&good.replace("s3://", "http://"));
    assert!(code == Some(1) && text.contains("Corpus in: spec") && text.contains("url must be"), "{text}");
    let (code, text) = lint(&good.replace("/in}", "/in, gatingRulesets: [a], archives: {enabled: false}}"));
    assert!(code == Some(1) && text.contains("Corpus in: spec.gatingRulesets: "), "{text}");
    let pool = "apiVersion: dragnet.dev/v1alpha1\nkind: ScanWorker\nmetadata: {name: pool}\nspec: {}\n";
    let (code, text) = lint(&format!("{}---\n{pool}", good.replace("/in}", "/in, datasets: [known]}")));
    assert!(code == Some(0) && text.contains("set `datasets: [known]` in the spec of ScanWorker pool"), "{text}");
    let rules = "apiVersion: dragnet.dev/v1alpha1\nkind: YaraRuleset\nmetadata: {name: r}\n\
                 spec: {sources: [{name: a.yar, inline: 'rule a { condition: nonsense }'}]}\n";
    let (code, text) = lint(rules);
    assert!(code == Some(1) && text.contains("spec.sources: a.yar:1:21: "), "{text}");
}

#[test]
fn lint_warns_about_ignored_input_and_succeeds() {
    let manifests = "\
{apiVersion: dragnet.dev/v1alpha1, kind: ScanWorker, metadata: {name: w}, spec: {pods: {affinity: {nodeAfinity: {}}}}}
---
{apiVersion: dragnet.dev/v1alpha1, kind: YaraRuleset, metadata: {name: r}, spec: {
  sources: [{name: all, configMap: {name: rules}}], variables: [{name: level, value: '1'}]}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: rules, namespace: team}, data: {
  a.yar: 'rule a { condition: true }', b.rules: '', C.YAR: ''}}
";
    let mut lint = dragnet(&["lint", "-"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    lint.stdin.take().unwrap().write_all(manifests.as_bytes()).unwrap();
    let output = lint.wait_with_output().unwrap();
    let expected = "\
-: ScanWorker w: warning: spec.pods.affinity.nodeAfinity is ignored: there is no such field; check its spelling and \
indentation
-: YaraRuleset r: warning: spec.sources[0].configMap: ConfigMap rules has ignored keys: C.YAR, b.rules; end a key in \
lowercase .yar or .yara, or name it in the configMap.key of another source
-: YaraRuleset r: warning: spec.variables: no rule uses level
checked 2 resources, no errors, 3 warnings
";
    assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(0), expected));
}

#[test]
fn missing_include_is_reported_at_its_location() {
    let dir = tempfile::tempdir().unwrap();
    let rules = dir.path().join("a.yar");
    fs::write(&rules, "include \"gone.yar\"\nrule a { condition: true }\n").unwrap();
    let output = dragnet(&["rules", "check", rules.to_str().unwrap()]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let text = stderr(&output);
    assert!(text.contains("a.yar:1:9") && text.contains("^^^^^^^^^^ no such file"), "{text}");
    let output = dragnet(&["rules", "push", rules.to_str().unwrap(), "--json"]).output().unwrap();
    let problem: serde_json::Value = serde_json::from_str(stderr(&output).trim()).unwrap();
    assert_eq!((&problem["line"], &problem["column"]), (&1.into(), &9.into()));
}

#[test]
fn skipped_rule_files_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let subdir = dir.path().join("rules");
    fs::create_dir(&subdir).unwrap();
    fs::write(subdir.join("UPPER.YAR"), "rule one { strings: $a = \"needle one\" condition: $a }").unwrap();
    fs::write(dir.path().join("two.yar"), "rule two { strings: $a = \"needle two\" condition: $a }").unwrap();
    std::os::unix::fs::symlink("../two.yar", subdir.join("two.yar")).unwrap();
    let check = |flags: &[&str]| {
        let output = dragnet(&[&["rules", "check", subdir.to_str().unwrap()], flags].concat()).output().unwrap();
        assert!(output.status.success(), "{}", stderr(&output));
        (stdout(&output), stderr(&output))
    };
    let (counted, message) = check(&[]);
    assert!(counted.starts_with("1 rule in 1 source"), "{counted}");
    assert!(
        message.contains("two.yar is skipped: it links to") && message.contains("help: pass --follow-links"),
        "{message}"
    );
    let (_, message) = check(&["--json"]);
    let problem: serde_json::Value = serde_json::from_str(message.trim()).unwrap();
    assert_eq!((&problem["severity"], &problem["length"]), (&"warning".into(), &0.into()));
    let (counted, message) = check(&["--follow-links"]);
    assert!(counted.starts_with("2 rules in 2 sources") && message.is_empty(), "{counted}{message}");
}

#[test]
fn diagnostics_escape_control_characters() {
    let dir = tempfile::tempdir().unwrap();
    let control_chars = "\u{1b}[2J\u{9b}\u{202e}";
    let file = dir.path().join(format!("{control_chars}.yar"));
    fs::write(&file, format!("rule a {{ condition: /* {control_chars} */ nonsense }}")).unwrap();
    let message = |args: &[&str]| {
        let output = dragnet(&[&["rules", "check"], args].concat()).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert!(!stderr(&output).contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{:?}", stderr(&output));
        stderr(&output)
    };
    let text = message(&[file.to_str().unwrap()]);
    let lines: Vec<&str> = text.lines().collect();
    let mark = lines.iter().position(|line| line.contains('^')).unwrap();
    let column = |line: &str, description: &str| line[..line.find(description).unwrap()].chars().count();
    assert_eq!(column(lines[mark], "^"), column(lines[mark - 1], "nonsense"), "{text}");
    let json = message(&[file.to_str().unwrap(), "--json"]);
    let problem: serde_json::Value = serde_json::from_str(json.trim()).unwrap();
    assert!(
        problem["file"].as_str().unwrap().contains(control_chars)
            && problem["excerpt"].as_str().unwrap().contains(control_chars)
    );
    message(&[dir.path().join(control_chars).to_str().unwrap()]);
}

#[test]
fn rules_that_compile_are_counted() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("a.yar"), "rule one { condition: filesize > 10 } rule two { condition: one }").unwrap();
    let output = dragnet(&["rules", "check", dir.path().to_str().unwrap(), "--json"]).output().unwrap();
    assert!(output.status.success(), "{}", stderr(&output));
    let object: serde_json::Value = serde_json::from_str(&stdout(&output)).unwrap();
    assert_eq!((&object["ok"], &object["rules"], &object["units"]), (&true.into(), &2.into(), &2.into()));
}

#[test]
fn skip_invalid_skips_rules_that_do_not_compile() {
    let dir = tempfile::tempdir().unwrap();
    let check = |extra_args: &[&str]| {
        dragnet(&[&["rules", "check", dir.path().to_str().unwrap()], extra_args].concat()).output()
    };
    fs::write(dir.path().join("bad.yar"), "import \"androguard\"\nrule bad { condition: androguard.x }").unwrap();
    let nothing = check(&["--skip-invalid"]).unwrap();
    assert!(stderr(&nothing).contains("2 errors in "), "{}", stderr(&nothing));

    // The first file's missing brace is detected only in the second file.
    let index = "include \"a_open.inc\"\ninclude \"b_good.inc\"\ninclude \"c_needs.inc\"\nrule last { condition: b }";
    for (file, text) in [
        ("index.yar", index),
        ("a_open.inc", "rule a { condition: true"),
        ("b_good.inc", "rule b { condition: true }"),
        ("c_needs.inc", "rule c { condition: a }"),
    ] {
        fs::write(dir.path().join(file), text).unwrap();
    }
    fs::write(dir.path().join("latin.yar"), b"rule l\xe4tin { condition: true } rule fine { condition: true }")
        .unwrap();
    fs::write(dir.path().join("good.yar"), "rule good { condition: true }").unwrap();
    let rejected = check(&[]).unwrap();
    assert_eq!(rejected.status.code(), Some(1));
    let checked = check(&["--skip-invalid", "--json"]).unwrap();
    let object: serde_json::Value = serde_json::from_str(&stdout(&checked)).unwrap();
    let skipped = object["left_out"].as_array().unwrap();
    let named: Vec<_> = skipped.iter().map(|part| (part["file"].as_str().unwrap(), part["rule"].as_str())).collect();
    let expected = [
        ("a_open.inc", Some("a")),
        ("bad.yar", None),
        ("bad.yar", Some("bad")),
        ("c_needs.inc", Some("c")),
        ("latin.yar", Some("l?tin")),
    ];
    assert_eq!(named, expected, "{object}");
    assert_eq!((&object["rules"], &object["sources"]), (&4.into(), &3.into()), "{object}");
    let message = stdout(&check(&["--skip-invalid"]).unwrap());
    assert!(message.contains("skipped: 4 rules, 1 other statement\n"), "{message}");
    assert!(message.contains("bad.yar:2:1: unknown module \"androguard\" (rule bad)"), "{message}");

    fs::remove_file(dir.path().join("latin.yar")).unwrap();
    fs::remove_file(dir.path().join("index.yar")).unwrap();
    let rejected = check(&[]).unwrap();
    assert!(stderr(&rejected).contains("1 other file compiles; --skip-invalid"), "{}", stderr(&rejected));
}

#[test]
fn rules_are_skipped_with_the_global_rule_of_an_unloadable_file() {
    let dir = tempfile::tempdir().unwrap();
    for (file, text) in [
        ("main.yar", "include \"limits.inc\"\nrule governed { condition: true }"),
        ("limits.inc", "include \"gone.inc\"\n\nglobal rule small { condition: filesize < 9 }"),
        ("other.yar", "rule other { condition: true }"),
    ] {
        fs::write(dir.path().join(file), text).unwrap();
    }
    let message =
        stdout(&dragnet(&["rules", "check", dir.path().to_str().unwrap(), "--skip-invalid"]).output().unwrap());
    for line in [
        "skipped: 1 file, 2 rules\n",
        "limits.inc:3:1: its file is skipped (rule small)",
        "main.yar:2:1: it depends on the global rule \"small\", which is skipped (rule governed)",
        "1 rule in 1 source",
    ] {
        assert!(message.contains(line), "{message}");
    }
}

#[test]
fn define_sets_external_variables() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    fs::write(dir.path().join("a.yar"), "rule a { condition: level > 3 }").unwrap();
    let check =
        |extra_args: &[&str]| dragnet(&[&["rules", "check", path, "--json"], extra_args].concat()).output().unwrap();
    let digest = |value: &str| {
        let output = check(&["--define", value, "--define", "other=x"]);
        let object: serde_json::Value = serde_json::from_str(&stdout(&output)).unwrap();
        assert_eq!(object["unused_definitions"], serde_json::json!(["other"]));
        assert!(stderr(&output).contains("warning: --define other: no rule uses it"), "{}", stderr(&output));
        object["digest"].to_string()
    };
    assert_ne!(digest("level=4"), digest("level=5"));
    for (definition, code, text) in
        [("owner=me", 64, "owner is built in"), ("level", 2, "NAME=VALUE"), ("filesize=1", 2, "a YARA keyword")]
    {
        let rejected = check(&["--define", definition]);
        assert_eq!(rejected.status.code(), Some(code), "{definition}");
        assert!(stderr(&rejected).contains(text), "{}", stderr(&rejected));
    }
}

#[test]
fn weak_rules_get_one_warning_and_an_explanation() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.yar");
    let text =
        "rule small { condition: filesize < 5MB } rule both { strings: $a = \"xmrig-needle\" condition: small and $a }";
    fs::write(&path, text).unwrap();
    let path = path.to_str().unwrap();
    let output = dragnet(&["rules", "check", path]).output().unwrap();
    assert!(output.status.success() && stdout(&output).starts_with("2 rules in 1 source compile"));
    let warning = format!(
        "warning: 1 rule runs on nearly every file or program, because its preconditions are not selective: small; \
         for details: dragnet rules explain --rules {path}\n"
    );
    assert_eq!(stderr(&output), warning);
    let output = dragnet(&["rules", "check", path, "--json"]).output().unwrap();
    let entry: serde_json::Value = serde_json::from_str(&stderr(&output)).unwrap();
    assert_eq!((&entry["severity"], &entry["rules"]), (&"warning".into(), &serde_json::json!(["small"])));

    let output = dragnet(&["rules", "explain", "--rules", path]).output().unwrap();
    let table = stdout(&output);
    let lines: Vec<_> = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(lines, ["RULE SOURCE RUNS ON", "small a nearly every file", "both a files that meet its preconditions"]);
    let output = dragnet(&["rules", "explain", "both", "--rules", path]).output().unwrap();
    assert!(
        stdout(&output).ends_with("preconditions:\n  filesize < 0x500000\n  \"xmrig-needle\"\n"),
        "{}",
        stdout(&output)
    );
    let output = dragnet(&["rules", "explain", "none", "--rules", path]).output().unwrap();
    assert!(output.status.code() == Some(1) && stderr(&output).contains("there is no rule \"none\""));
    assert_eq!(dragnet(&["rules", "explain"]).output().unwrap().status.code(), Some(64));
}

#[test]
fn rejects_empty_and_oversized_rulesets() {
    let dir = tempfile::tempdir().unwrap();
    let push_error = |file: &str, text: &str| {
        let path = dir.path().join(file);
        fs::write(&path, text).unwrap();
        // Without an engine, the command would first wait for the unreachable cluster.
        let output = dragnet(&["rules", "push", "--engine", "libyara", path.to_str().unwrap()]).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        stderr(&output)
    };
    assert!(push_error("empty.yar", "").contains("contains no rules"));
    assert!(push_error("typo.yar", "Rule typo { condition: true }").contains("typo.yar:1:1"));
    let padding = "/* */".repeat((64 << 20) / 5 + 1);
    let text = push_error("large.yar", &format!("rule a {{ condition: true }} {padding}"));
    assert!(text.contains("64 MiB"), "{text}");
}

#[test]
fn unreachable_cluster_is_an_error_with_a_hint() {
    let output = dragnet(&["corpus", "list"]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let text = stderr(&output);
    assert!(text.starts_with("error: failed to list corpora"), "{text}");
    assert!(text.contains("dragnet up"), "{text}");

    let output = dragnet(&["status"]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("127.0.0.1:1 is unreachable"), "{}", stderr(&output));
}

#[test]
fn wrong_usage_has_its_own_exit_codes() {
    for args in [&["nonsense"][..], &["corpus", "add", "Bad Name", "/usr"], &["up", "--orchestrators", "2"]] {
        assert_eq!(dragnet(args).output().unwrap().status.code(), Some(2), "{args:?}");
    }
    for (args, reason) in [
        (&["findings", "--limit", "0"][..], "must be at least 1"),
        (&["up", "--scanners", "0"], "must be at least 1"),
        (&["up", "--scanners", "9999"], "at most 1024"),
        (&["corpus", "add", "x", "/usr", "--max-file-size", "2GiB"], "at most 2GB"),
    ] {
        let output = dragnet(args).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{args:?}");
        assert!(stderr(&output).contains(reason), "{}", stderr(&output));
    }
    let output = dragnet(&["up", "--demo", "--json"]).output().unwrap();
    assert_eq!(output.status.code(), Some(64), "{}", stderr(&output));
}

#[test]
fn invalid_corpus_locations_are_rejected_before_connecting() {
    for (location, reason) in
        [("/nowhere/at/all", "does not exist"), ("/etc/passwd", "is a file"), ("ftp://x/y", "file://")]
    {
        let output = dragnet(&["corpus", "add", "x", location]).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{location}");
        assert!(stderr(&output).contains(reason), "{}", stderr(&output));
    }
}

#[test]
fn closed_stdout_is_not_a_failure() {
    let mut child = dragnet(&["completions", "bash"]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(child.stdout.take());
    let status = child.wait().unwrap();
    let mut message = String::new();
    child.stderr.take().unwrap().read_to_string(&mut message).unwrap();
    assert!(status.success(), "{status}: {message}");
    assert_eq!(message, "");
}

#[test]
fn completions_exist_for_each_shell() {
    for shell in ["bash", "zsh", "fish"] {
        let output = dragnet(&["completions", shell]).output().unwrap();
        assert!(output.status.success() && stdout(&output).contains("receipt"), "{shell}");
    }
}

#[test]
fn directory_names_need_not_be_utf8() {
    let dir = tempfile::tempdir().unwrap();
    let name = OsStr::from_bytes(b"caf\xe9");
    for command in [&["rules", "examples"][..], &["man"], &["identity", "ca"]] {
        let subdir = dir.path().join(command[0]).join(name);
        fs::create_dir_all(subdir.parent().unwrap()).unwrap();
        let output = dragnet(command).arg("--json").arg(&subdir).output().unwrap();
        let reported: Value = serde_json::from_str(&stdout(&output)).unwrap_or_else(|_| panic!("{}", stderr(&output)));
        assert!(reported["folder"].as_str().unwrap().ends_with("caf\u{fffd}"), "{reported}");
        assert!(subdir.exists());
    }
}

#[test]
fn help_covers_the_servers_and_every_exit_code() {
    let help = |line: &str| {
        let output = dragnet(&line.split(' ').collect::<Vec<_>>()).output().unwrap();
        assert!(output.status.success(), "{line}: {}", stderr(&output));
        stdout(&output)
    };
    let overview = help("--help");
    for server in ["kv-server", "orchestrator", "router", "scan-worker", "shadow", "site", "web", "web login"] {
        assert!(overview.contains(&format!("\n  {server}  ")), "{overview}");
        assert_eq!(help(&format!("help {server}")), help(&format!("{server} --help")));
    }
    let (_, codes) = overview.rsplit_once("codes:").unwrap();
    let codes: Vec<u8> = codes.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    assert_eq!(codes, [0, 1, 2, 64, 3, 4, 5, 130]);
}
