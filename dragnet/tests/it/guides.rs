//! Runs the commands of each guide, and compares their output with what the guide shows.
//!
//! `tests/guides/run_guide.py` reads the page and runs it, so a writer can check a guide without compiling anything.

use std::{collections::BTreeSet, fs, process::Command};

use testkit::{free_ports, package_path};

use crate::cluster::{PROGRAM, stderr, stdout};

/// The number of consecutive ports that the runner uses.
const PORTS: u16 = 64;

/// The guides that are not run. `documented_commands_parse` checks their commands.
const NOT_RUN: &[&str] = &[
    // This one needs an S3 server with SQS, which `make test` does not install.
    "guides/buckets.md",
    // This one needs Kubernetes.
    "operations/kubernetes-install.md",
    // This one rebuilds Dragnet.
    "operations/system-libyara.md",
    // `web/ui/tests/team.spec.ts` follows this one in a browser.
    "operations/team.md",
];

/// Defines a test for each page, and the list `RUN` of those pages.
macro_rules! guides {
    ($($name:ident: $page:literal,)*) => {
        const RUN: &[&str] = &[$($page),*];

        $(
            #[test]
            fn $name() {
                run($page);
            }
        )*
    };
}

guides! {
    concepts: "concepts.md",
    install: "install.md",
    quickstart: "quickstart.md",
    alerts: "guides/alerts.md",
    attention: "guides/attention.md",
    automate: "guides/automate.md",
    backup: "guides/backup.md",
    clamd: "guides/clamd.md",
    feeds: "guides/feeds.md",
    hosts: "guides/hosts.md",
    known_hashes: "guides/known-hashes.md",
    kubernetes: "guides/kubernetes.md",
    monitoring: "guides/monitoring.md",
    noise: "guides/noise.md",
    reports: "guides/reports.md",
    roles: "guides/roles.md",
    rule_changes: "guides/rule-changes.md",
    scan: "guides/scan.md",
    search: "guides/search.md",
    triage: "guides/triage.md",
    unscanned: "guides/unscanned.md",
    upgrade: "guides/upgrade.md",
    uploads: "guides/uploads.md",
}

fn run(page: &str) {
    let mut runner = Command::new("python3");
    runner.arg("-B").arg(package_path("tests/guides/run_guide.py")).arg(package_path("../docs").join(page));
    runner.args(["--program", PROGRAM, "--port", &free_ports(PORTS).to_string()]);
    let output = runner.output().unwrap();
    assert!(output.status.success(), "{}{}", stdout(&output), stderr(&output));
}

#[test]
fn every_guide_is_listed() {
    let listed: BTreeSet<&str> = RUN.iter().chain(NOT_RUN).copied().collect();
    for dir in ["guides", "operations"] {
        for entry in fs::read_dir(package_path("../docs").join(dir)).unwrap() {
            let page = format!("{dir}/{}", entry.unwrap().file_name().to_str().unwrap());
            assert!(listed.contains(page.as_str()), "add {page} to `guides!` or to NOT_RUN");
        }
    }
    for page in listed {
        assert!(package_path("../docs").join(page).is_file(), "docs/{page} does not exist");
    }
}

#[test]
fn runner_passes_its_own_tests() {
    let mut tests = Command::new("python3");
    tests.args(["-B", "-m", "unittest"]).current_dir(package_path("tests/guides"));
    let output = tests.output().unwrap();
    assert!(output.status.success(), "{}{}", stdout(&output), stderr(&output));
}
