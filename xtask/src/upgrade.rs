//! `cargo xtask upgrade`: runs orchestrators from an earlier release and from this checkout in one Raft cluster.
//!
//! Each earlier binary is built once from its commit and cached.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::process::{Process, cargo, program};
use crate::test_runner::{Packages, runner};
use crate::workspace::{Workspace, cache, path};

/// Directory of data written by releases, with one subdirectory per release commit.
const RELEASES: &str = "orchestrator/testdata";
/// The release that `cargo xtask verify` tests against. As the oldest release, it supports the fewest Raft log
/// commands.
const FIRST_RELEASE: &str = "67ba489";
/// The mixed-version test. It is ignored by default because it needs an earlier binary.
pub(crate) const TEST: &str = "upgrade::members_of_two_releases_read_one_log_and_hold_one_state";

pub(crate) fn run(commits: &[String]) -> Result<()> {
    let workspace = Workspace::load()?;
    let root = path(&workspace.workspace_root)?;
    let commits = if commits.is_empty() { releases(&workspace.workspace_root)? } else { commits.to_vec() };
    ensure!(!commits.is_empty(), "{RELEASES} contains no release");
    for commit in &commits {
        let previous = build(&root, commit).with_context(|| format!("failed to build the orchestrator of {commit}"))?;
        eprintln!("\n== from {commit}: {previous}");
        test(&previous)?.run()?;
    }
    Ok(())
}

/// Returns the path of the [`FIRST_RELEASE`] binary, or `None` in a shallow clone or outside a git checkout.
pub(crate) fn first_release() -> Result<Option<String>> {
    let root = path(&Workspace::load()?.workspace_root)?;
    if !has_commit(&root, FIRST_RELEASE)? {
        return Ok(None);
    }
    build(&root, FIRST_RELEASE)
        .with_context(|| format!("failed to build the orchestrator of {FIRST_RELEASE}"))
        .map(Some)
}

/// Returns the command that tests the `previous` binary together with the current one.
pub(crate) fn test(previous: &str) -> Result<Process> {
    let runner = runner(Packages::Only("orchestrator"))?;
    let test = ["test", "--locked", "--release", "--workspace", "--config", &runner, "--test", "it", "--"];
    let process = cargo(&[&test[..], &["--include-ignored", "--exact", TEST]].concat());
    Ok(process.with_env("DRAGNET_FORMER_ORCHESTRATOR", previous))
}

/// Returns whether the repository at `root` contains `commit`. A shallow clone may not.
pub(crate) fn has_commit(root: &str, commit: &str) -> Result<bool> {
    let commit = format!("{commit}^{{commit}}");
    Ok(program("git", &["-C", root, "cat-file", "-e", &commit]).failure_output()?.is_none())
}

/// Returns the commits of all releases.
pub(crate) fn releases(root: &Path) -> Result<Vec<String>> {
    let dir = root.join(RELEASES);
    let failed = || format!("failed to list {}", dir.display());
    let entries = fs::read_dir(&dir).with_context(failed)?.collect::<Result<Vec<_>, _>>().with_context(failed)?;
    let dirs = entries.iter().filter(|entry| entry.path().is_dir());
    let mut names: Vec<_> = dirs.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    Ok(names)
}

/// Builds the orchestrator at `commit` unless it is cached, and returns the binary's path.
fn build(root: &str, commit: &str) -> Result<String> {
    let found = program("git", &["-C", root, "rev-parse", "--verify", &format!("{commit}^{{commit}}")]).output()?;
    let commit = String::from_utf8_lossy(&found).trim().to_owned();
    let dir = cache()?.join("former").join(&commit);
    let built = dir.join("orchestrator");
    if !built.exists() {
        let tree = dir.join("tree");
        fs::create_dir_all(&tree).with_context(|| format!("failed to create {}", tree.display()))?;
        let (tree, archive) = (path(&tree)?, path(&dir.join("tree.tar"))?);
        program("git", &["-C", root, "archive", "--output", &archive, &commit]).run()?;
        // `-m` sets the files' mtimes to now. All releases share one target directory, so with older mtimes cargo would
        // treat the sources as unchanged and reuse its build of another release.
        program("tar", &["-xmf", &archive, "-C", &tree]).run()?;
        let manifest = format!("{tree}/Cargo.toml");
        let target = path(&cache()?.join("former/target"))?;
        let build = ["build", "--locked", "--release", "--manifest-path", &manifest, "--package", "orchestrator"];
        // Optimizing would take longer than the test itself.
        let process =
            cargo(&build).with_env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0").with_env("CARGO_PROFILE_RELEASE_DEBUG", "0");
        process.with_env("CARGO_TARGET_DIR", &target).run()?;
        // Copy to a temporary file and then rename it, because later runs assume that an existing binary is complete.
        let new = dir.join("orchestrator.new");
        let cached = fs::copy(format!("{target}/release/orchestrator"), &new).and_then(|_| fs::rename(&new, &built));
        cached.with_context(|| format!("failed to cache {}", built.display()))?;
        fs::remove_dir_all(&tree)
            .and_then(|()| fs::remove_file(&archive))
            .context("failed to remove the extracted sources")?;
    }
    path(&built)
}
