//! `cargo xtask upgrade`: runs orchestrators from an earlier release and from this checkout in one Raft cluster.
//! It also upgrades a local cluster of release 0.5 or later, and checks its triage and alerts.

use std::fs;

use anyhow::{Context, Result};

use crate::process::program;
use crate::test_steps;
use crate::workspace::cache;

/// Number of releases that lack commands which the `dragnet` package's tests use: 0.1 to 0.4.
const ORCHESTRATOR_ONLY_RELEASES: usize = 4;

/// The commits of all releases, oldest first.
pub(crate) fn releases() -> Vec<&'static str> {
    let lines = include_str!("../releases.txt").lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_whitespace().nth(1)).collect()
}

/// Returns the release that CI upgrades from. Fixtures test what earlier ones stored.
pub(crate) fn last_release() -> &'static str {
    releases().pop().expect("there is a release")
}

/// Builds the programs of the last release, unless they are cached.
pub(crate) fn build_last_release() -> Result<()> {
    build(last_release(), &[]).map(drop)
}

/// Returns whether [`build_last_release`] has nothing to do.
pub(crate) fn is_last_release_built() -> bool {
    let Ok(Ok(releases)) = cache().map(|cache| fs::read_dir(cache.join("releases"))) else { return false };
    let mut dirs = releases.flatten().filter(|dir| dir.file_name().to_string_lossy().starts_with(last_release()));
    dirs.any(|dir| dir.path().join("dragnet").is_file())
}

/// Tests an upgrade from each commit to the last build of this checkout.
pub(crate) fn test(commits: &[&str]) -> Result<()> {
    commits.iter().try_for_each(|commit| {
        let programs = tested_programs(commit);
        let dir = build(commit, programs)?;
        let filter = programs.iter().map(|name| format!("package({name})")).collect::<Vec<_>>().join(" | ");
        test_steps::nextest(&["--profile", "upgrade", "--run-ignored", "only", "-E", &filter])?
            .with_env("DRAGNET_FORMER_ORCHESTRATOR", &format!("{dir}/orchestrator"))
            .with_env("DRAGNET_FORMER_PROGRAM", &format!("{dir}/dragnet"))
            .run()
    })
}

/// Returns the programs of `commit` that are tested. Each has a package of the same name with its tests.
fn tested_programs(commit: &str) -> &'static [&'static str] {
    if releases()[ORCHESTRATOR_ONLY_RELEASES..].contains(&commit) {
        &["orchestrator", "dragnet"]
    } else {
        &["orchestrator"]
    }
}

/// Builds the given programs of `commit`, or all of them, and returns their directory.
fn build(commit: &str, programs: &[&str]) -> Result<String> {
    let output = program("tools/build-release.sh", &[&[commit], programs].concat()).output()?;
    Ok(String::from_utf8(output).context("the release's path is not UTF-8")?.trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_clusters_are_upgraded_from_release_0_5_and_later() {
        assert_eq!(tested_programs("3dca61ec"), ["orchestrator"]);
        for commit in ["25a7afcf", "7114a51d", last_release()] {
            assert_eq!(tested_programs(commit), ["orchestrator", "dragnet"], "{commit}");
        }
    }
}
