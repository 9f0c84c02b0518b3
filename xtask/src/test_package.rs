//! `cargo xtask test`: builds and runs the tests of one package without recompiling its dependencies.
//!
//! Cargo enables features for the selected packages only. Selecting `dragnet` too enables those of the whole workspace,
//! and naming the targets keeps `dragnet`'s own tests out of the build.

use anyhow::{Context, Result};

use crate::process::{cargo, program};
use crate::seed::Seed;
use crate::summary::Test;
use crate::workspace::{Package, Workspace, tool};

/// Packages whose tests start programs of other packages, which Cargo does not build for them.
const START_OTHER_PROGRAMS: &[&str] = &["e2e", "kv-server", "operator", "orchestrator", "scan-worker"];

#[derive(clap::Args)]
pub(crate) struct Args {
    package: String,
    /// Run only the tests whose names contain this text
    filter: Option<String>,
    /// Run only the test whose whole name is FILTER, even if it is marked `#[ignore]`
    #[arg(long, requires = "filter", conflicts_with = "ignored")]
    exact: bool,
    /// Run the tests marked `#[ignore]` instead
    #[arg(long)]
    ignored: bool,
    /// Run the examples in the documentation instead
    #[arg(long)]
    doc: bool,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let name = args.package.as_str();
    let workspace = Workspace::load()?;
    let package = workspace.members().find(|package| package.name == name);
    let package = package.with_context(|| format!("there is no package {name}; ARCHITECTURE.md lists them"))?;
    if START_OTHER_PROGRAMS.contains(&name) {
        let programs: &[&str] = match name {
            "e2e" => &["--bins"],
            "orchestrator" => &["--bin", "orchestrator"],
            "scan-worker" => &["--bin", "dragnet", "--bin", "scan-worker"],
            _ => &["--bin", "dragnet", "--bin", "orchestrator"],
        };
        cargo(&[&["build", "--locked"], &crate::test_steps::PACKAGES[..], programs].concat()).run()?;
    }
    let mut arguments =
        if args.doc { vec!["--package", "dragnet", "--package", name, "--doc"] } else { selection(package) };
    arguments.push("--");
    arguments.extend(args.filter.as_deref());
    arguments.extend(args.exact.then_some(["--exact", "--include-ignored"]).into_iter().flatten());
    arguments.extend(args.ignored.then_some("--ignored"));
    // cargo-nextest runs no examples, and the Kubernetes tests have their own harness.
    let process = if args.doc || name == "e2e" {
        cargo(&[&["test", "--locked"], &arguments[..]].concat())
    } else {
        program(&tool("cargo-nextest")?, &[&["nextest", "run", "--locked"], &arguments[..]].concat())
    };
    Seed::current().apply(process).run()
}

/// Returns the shell command that runs one test with `seed`.
pub(crate) fn command(seed: Seed, Test { package, name }: &Test) -> String {
    // The name of an example starts with its file, and has spaces, at which rustdoc would split a filter.
    seed.command(&match name.split_once(" - ") {
        Some((file, _)) => format!("test {package} {file} --doc"),
        None => format!("test {package} {name} --exact"),
    })
}

/// Returns Cargo's arguments for the test targets of `package`.
fn selection(package: &Package) -> Vec<&str> {
    let mut arguments = vec!["--package", "dragnet", "--package", &package.name];
    for target in package.targets.iter().filter(|target| target.test) {
        match target.kind.first().map(String::as_str) {
            Some("lib") => arguments.push("--lib"),
            Some("bin") => arguments.extend(["--bin", &target.name]),
            Some("test") => arguments.extend(["--test", &target.name]),
            _ => {}
        }
    }
    arguments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selects_only_the_test_targets_of_the_package() {
        let workspace = Workspace::load_separate("../Cargo.toml").unwrap();
        let package = |name: &str| workspace.members().find(|package| package.name == name).unwrap();
        assert_eq!(selection(package("operator")).join(" "), "--package dragnet --package operator --lib --test it");
        // A library, or a target with a common name, would be built for every other package.
        for target in &package("dragnet").targets {
            assert!(target.kind != ["lib"] && target.name != "it", "{target:?}");
        }
    }
}
