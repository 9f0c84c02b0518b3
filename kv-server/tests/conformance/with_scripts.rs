//! Conformance tests with clients in other languages. Each is a program that reads the scenario from a file.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use tempfile::TempDir;
use testkit::Process;

use crate::install::{go, java, node_modules, python, scripts};
use crate::process::{program, skip_without};
use crate::scenario::Scenario;
use crate::servers::in_all_scenarios;

#[test]
#[ignore = "needs Python packages; run by `make e2e`"]
fn redis_py_works_standalone_and_in_a_cluster() {
    let Some(python) = python().unwrap() else { return skip_without("python3") };
    in_all_scenarios(|scenario| {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(&python);
        // `-B` stops Python from writing bytecode next to the script.
        command.arg("-B").arg(scripts().join("python/check.py")).arg(scenario.write(dir.path()));
        run("redis-py", command, scenario)
    });
}

#[test]
#[ignore = "needs Node; run by `make e2e`"]
fn node_redis_works_standalone_and_in_a_cluster() {
    on_node("node-redis", "node-redis.mjs");
}

#[test]
#[ignore = "needs Node; run by `make e2e`"]
fn ioredis_works_standalone_and_in_a_cluster() {
    on_node("ioredis", "ioredis.mjs");
}

fn on_node(client: &str, script: &str) {
    let Some(modules) = node_modules().unwrap() else { return skip_without("node or npm") };
    // Node resolves modules relative to the script, so put both in one temporary directory.
    let script_dir: TempDir = tempfile::tempdir().unwrap();
    symlink(modules, script_dir.path().join("node_modules")).unwrap();
    for file in [script, "scenario.mjs"] {
        fs::copy(scripts().join("node").join(file), script_dir.path().join(file)).unwrap();
    }
    in_all_scenarios(|scenario| {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(program("node").expect("found above"));
        command.arg(script_dir.path().join(script)).arg(scenario.write(dir.path()));
        run(client, command, scenario)
    });
}

#[test]
#[ignore = "needs Go; run by `make e2e`"]
fn go_redis_works_standalone_and_in_a_cluster() {
    with_go("go-redis");
}

#[test]
#[ignore = "needs Go; run by `make e2e`"]
fn rueidis_works_standalone_and_in_a_cluster() {
    with_go("rueidis");
}

fn with_go(client: &str) {
    let Some(clients) = go().unwrap() else { return skip_without("go") };
    in_all_scenarios(|scenario| {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(&clients);
        command.arg(client).arg(scenario.write(dir.path()));
        run(client, command, scenario)
    });
}

#[test]
#[ignore = "needs Java; run by `make e2e`"]
fn jedis_works_standalone_and_in_a_cluster() {
    with_java("jedis");
}

#[test]
#[ignore = "needs Java; run by `make e2e`"]
fn lettuce_works_standalone_and_in_a_cluster() {
    with_java("lettuce");
}

fn with_java(client: &str) {
    let Some(classes) = java().unwrap() else { return skip_without("java, javac or mvn") };
    in_all_scenarios(|scenario| {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(program("java").expect("found above"));
        // The program runs for about 1 s, so optimizing JIT compilation costs more than it saves.
        command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-classpath"]).arg(&classes);
        command.args(["Clients", client]).arg(scenario.write(dir.path()));
        run(client, command, scenario)
    });
}

fn run(client: &str, mut command: Command, scenario: &Scenario) {
    let mut process = Process::spawn(&mut command);
    let (succeeded, log) = (process.wait().success(), process.log());
    assert!(succeeded, "{client}, {scenario}:\n{log}");
    assert!(log.lines().filter(|line| line.starts_with("ok ")).count() > 10, "{client} ran too few checks:\n{log}");
}
