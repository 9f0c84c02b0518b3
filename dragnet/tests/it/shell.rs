//! Tests the parts of the CLI that only an interactive shell uses: color and completions.

use std::process::Command;

use crate::{
    cluster::{Cluster, stderr, stdout},
    terminal::Terminal,
};

const RULE: &str = r#"rule needle { meta: severity = "high" strings: $a = "needle" condition: $a }"#;

/// Starts a cluster whose hunt has one finding, in a file with a color code in its name.
fn cluster_with_finding() -> Cluster {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("a\x1b[32m.txt", "needle")]);
    let rules = cluster.write_dir("words", &[("needle.yar", RULE)]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok("hunt watch --until-caught-up");
    cluster
}

fn without_color(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let start = parts.next().unwrap().to_owned();
    parts.fold(start, |plain, part| plain + part.split_once('m').unwrap().1)
}

#[test]
fn only_a_terminal_gets_color_and_its_text_is_the_same() {
    let cluster = cluster_with_finding();
    let shown = |script: &str| Terminal::start(&cluster, &format!("export TERM=xterm NO_COLOR=; {script}")).finish().1;
    for (command, colored) in [
        ("findings", "words/needle  \x1b[31m[high]\x1b[0m  "),
        ("findings", "needle  \x1b[31mhigh\x1b[0m      "),
        ("hunt list", "files   \x1b[32mcaught up\x1b[0m  100%"),
        ("receipt", "words in files: \x1b[32mcaught up\x1b[0m\n"),
        ("corpus show absent", "\x1b[1m\x1b[31merror:\x1b[0m "),
    ] {
        let text = shown(&format!("\"$DRAGNET\" {command}"));
        assert!(text.contains(colored) && !text.contains("\x1b[32m.txt"), "{text:?}");
        let plain = without_color(&text);
        assert_eq!(shown(&format!("NO_COLOR=1 \"$DRAGNET\" {command}")), plain);
        assert_eq!(shown(&format!("CLICOLOR_FORCE=1 \"$DRAGNET\" {command} 2>&1 | cat")), plain);
    }
    assert!(!shown("\"$DRAGNET\" findings --json").contains('\x1b'));
}

#[test]
fn no_color_applies_to_errors_in_rules() {
    let cluster = Cluster::unstarted(1);
    cluster.write_dir("broken", &[("a.yar", "rule a { condition: nothing }")]);
    for (no_color, has_color) in [("", true), ("1", false)] {
        let script = format!("TERM=xterm NO_COLOR={no_color} \"$DRAGNET\" rules check broken");
        let (_, text) = Terminal::start(&cluster, &script).finish();
        assert!(text.contains("nothing"), "{text:?}");
        assert_eq!(text.contains('\x1b'), has_color, "{text:?}");
    }
}

/// Returns bash's completions for the last word of `line`.
fn complete_in_bash(cluster: &Cluster, line: &str) -> Vec<String> {
    let script = r#"
        source <("$1" completions bash)
        COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
        _dragnet "$1" "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
        echo "${COMPREPLY[@]}"
    "#;
    let dragnet = cluster.command(&[]);
    let output = Command::new("bash")
        .args(["-c", script, "bash"])
        .arg(dragnet.get_program())
        .args(line.split(' '))
        .envs(dragnet.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .output()
        .unwrap();
    assert_eq!(stderr(&output), "");
    stdout(&output).split_whitespace().map(str::to_owned).collect()
}

#[test]
fn bash_completes_servers_and_names() {
    let mut cluster = cluster_with_finding();
    for (line, expected) in [
        ("we", &["web"][..]),
        ("web logi", &["login"]),
        ("web login --ro", &["--role"]),
        ("kv-server man", &["manage"]),
        ("orchestrator --jso", &[]),
        ("corpus show --jso", &["--json"]),
        ("corpus show ", &["files"]),
        ("findings --ruleset w", &["words"]),
        ("findings --ruleset x", &[]),
        ("--tenant other corpus show ", &[]),
    ] {
        assert_eq!(complete_in_bash(&cluster, line), expected, "{line:?}");
    }
    cluster.stop();
    assert_eq!(complete_in_bash(&cluster, "corpus show "), [""; 0]);
}
