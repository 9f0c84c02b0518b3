//! Checks that building `dragnet` alone enables the same Cargo features as building the whole workspace.
//!
//! Cargo unifies features across the selected packages. The demo builds only `dragnet`, and the tests build the
//! workspace. If the features differed, running both would compile most crates twice. A release also builds
//! `dragnet` together with the operator, so the packages' SBOM, which describes `dragnet` alone, could miss crates.

use std::collections::BTreeSet;

use anyhow::{Context, Result};

use crate::process::cargo;
use crate::test_steps;
use crate::workspace::Workspace;

const BUNDLE: &str = "dragnet";

pub(super) fn check(_workspace: &Workspace) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    // Build dependencies have features of their own, which could hide a difference in the programs' dependencies.
    for edges in ["normal,build", "normal,no-proc-macro"] {
        problems.extend(missing(&features(edges, &["--package", BUNDLE])?, &features(edges, &["--workspace"])?));
    }
    let (tested, all) = (features("all", &test_steps::PACKAGES)?, features("all", &["--workspace"])?);
    problems.extend(tested.difference(&all).map(|package| format!("bench changes features: {package}")));
    Ok(problems)
}

/// Lists the dependencies of the given kinds. Each line names a package and its enabled features.
fn features(edges: &str, selection: &[&str]) -> Result<BTreeSet<String>> {
    let tree = ["tree", "--locked", "--edges", edges, "--prefix", "none", "--format", "{p} {f}"];
    let output = cargo(&[&tree, selection].concat()).output()?;
    let text = String::from_utf8(output).context("the output of cargo tree is not UTF-8")?;
    // Remove the `(*)` that cargo appends to a package whose dependencies it has already listed.
    Ok(text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}

fn missing(bundle: &BTreeSet<String>, workspace: &BTreeSet<String>) -> Vec<String> {
    let others = bundle.difference(workspace);
    others.map(|package| format!("features differ when only {BUNDLE} is built: {package}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_with_fewer_features_is_named() {
        let set = |lines: &[&str]| lines.iter().map(|line| (*line).to_owned()).collect::<BTreeSet<_>>();
        let workspace = set(&["nix v0.31.3 fs,net", "bytes v1.10.1 std", "kube v5.0.0 client"]);
        assert_eq!(missing(&set(&["bytes v1.10.1 std"]), &workspace), [""; 0]);
        let problems = missing(&set(&["nix v0.31.3 fs"]), &workspace);
        assert_eq!(problems, ["features differ when only dragnet is built: nix v0.31.3 fs"]);
    }
}
