//! Tests that the worker reads the current and the old names of its environment variables.

use std::process::Command;

use testkit::workspace_program;

const DRAIN: [&str; 2] = ["DRAGNET_DRAIN_TIMEOUT", "DRAGNET_DRAIN_S"];

/// Runs a worker with an invalid address, so that it exits after parsing. Returns all its output.
fn run(variables: &[(&str, &str)], flags: &[&str]) -> String {
    let mut worker = Command::new(workspace_program("scan-worker"));
    worker.args(["--orchestrators", "no-port"]).args(flags).envs(variables.iter().copied());
    let output = worker.output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn reads_current_and_old_variables() {
    let parsed = [
        ["DRAGNET_FILE_TIMEOUT", "DRAGNET_FILE_TIMEOUT_S"],
        ["DRAGNET_NO_PREFILTER", "DRAGNET_NO_SIEVE"],
        ["DRAGNET_NO_WORK_STEALING", "DRAGNET_NO_PIECES"],
        DRAIN,
    ];
    for name in parsed.concat() {
        let output = run(&[(name, "nonsense")], &[]);
        assert!(output.contains("invalid value 'nonsense'"), "{name}: {output}");
    }
    // Every path is valid, but the help shows which variable is used.
    for name in ["DRAGNET_EXCLUDE_DIR", "DRAGNET_NEVER_LIST", "DRAGNET_CACHE_DIR", "DRAGNET_KEEP"] {
        let output = run(&[(name, "/some/dir")], &["--help"]);
        assert!(output.contains(&format!("{name}=/some/dir")), "{name}: {output}");
    }
}

#[test]
fn flags_and_current_variables_override_old_variables() {
    let [current, old] = DRAIN;
    for output in [run(&[(old, "nonsense"), (current, "1s")], &[]), run(&[(old, "nonsense")], &["--drain-s", "1"])] {
        assert!(output.contains("no-port") && !output.contains("nonsense"), "{output}");
    }
}
