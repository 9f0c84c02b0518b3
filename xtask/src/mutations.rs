//! `cargo xtask mutations`: checks that tests catch a set of plausible bugs.
//!
//! Each bug is a patch in `xtask/mutations/`. Its header describes the bug in one sentence and names the test that must
//! fail:
//!
//! ```text
//! A vote is acknowledged before it is persisted.
//! Test: orchestrator raft::log_store::tests::votes_and_entries_survive_reopening
//! ```
//!
//! Patches are applied one at a time to a copy of the repository. The copy keeps its own target directory, so later
//! runs compile little.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::process::{Process, cargo, program};
use crate::workspace::{Workspace, cache, path};

const DIR: &str = "xtask/mutations";

struct Mutation {
    name: String,
    bug: String,
    package: String,
    test: String,
    patch: PathBuf,
}

pub(crate) fn run(selected: &[String]) -> Result<()> {
    let workspace = Workspace::load()?;
    let mut mutations = all(&workspace)?;
    let unknown: Vec<_> = selected.iter().filter(|name| !mutations.iter().any(|it| it.name == **name)).collect();
    ensure!(unknown.is_empty(), "unknown patches in {DIR}: {unknown:?}");
    mutations.retain(|mutation| selected.is_empty() || selected.contains(&mutation.name));
    // Group by package. Alternating between `scheduling` and `orchestrator` would recompile both each time.
    mutations.sort_by(|one, other| one.package.cmp(&other.package));
    let copy = Checkout::create(&workspace)?;
    copy.check_baseline(&mutations)?;
    let mut missed = Vec::new();
    for (number, mutation) in (1..).zip(&mutations) {
        let Mutation { name, bug, .. } = mutation;
        eprintln!("\n== {number}/{} {name}: {bug}", mutations.len());
        copy.apply(mutation, &[])?;
        let is_caught = copy.catches(mutation);
        copy.apply(mutation, &["--reverse"])?;
        if !is_caught.with_context(|| format!("failed to test the mutation {name}"))? {
            missed.push(format!("{name} ({bug}) is not caught by {}", mutation.test));
        }
    }
    ensure!(missed.is_empty(), "undetected mutations:\n{}", missed.join("\n"));
    println!("\n{} bugs, each caught by its test", mutations.len());
    Ok(())
}

/// Reports the mutation patches that no longer apply to the source tree. Runs as part of `cargo xtask verify`.
pub(crate) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let root = path(&workspace.workspace_root)?;
    let mut problems = Vec::new();
    for Mutation { name, patch, .. } in all(workspace)? {
        let applies = program("git", &["-C", &root, "apply", "--recount", "--check", &path(&patch)?]);
        if let Some(failure_output) = applies.failure_output()? {
            problems.push(format!(
                "{DIR}/{name}.patch no longer applies; update it to introduce the same bug ({failure_output})"
            ));
        }
    }
    Ok(problems)
}

fn all(workspace: &Workspace) -> Result<Vec<Mutation>> {
    let patches = workspace.files()?.into_iter().filter(|file| file.starts_with(DIR));
    let patches = patches.filter(|file| file.extension().is_some_and(|extension| extension == "patch"));
    patches.map(|file| read(&workspace.workspace_root.join(file))).collect()
}

fn read(patch: &Path) -> Result<Mutation> {
    let display = patch.display();
    let text = fs::read_to_string(patch).with_context(|| format!("failed to read {display}"))?;
    let (bug, rest) = text.split_once('\n').with_context(|| format!("{display} is empty"))?;
    let test = rest.lines().find_map(|line| line.strip_prefix("Test: ")?.split_once(' '));
    let (package, test) = test.with_context(|| format!("{display} has no line `Test: PACKAGE TEST_NAME`"))?;
    let name = patch.file_stem().and_then(|name| name.to_str()).context("a patch has no name")?;
    let [name, bug, package, test] = [name, bug, package, test].map(str::to_owned);
    Ok(Mutation { name, bug, package, test, patch: patch.to_owned() })
}

/// The copy of the repository to which patches are applied.
struct Checkout {
    tree: String,
    target: String,
}

impl Checkout {
    /// Creates or updates the copy of the repository. Unchanged files are not rewritten, because a new mtime makes
    /// cargo recompile them.
    fn create(workspace: &Workspace) -> Result<Self> {
        let dir = cache()?.join("mutations");
        let tree = dir.join("tree");
        let files: BTreeSet<PathBuf> = workspace.files()?.into_iter().collect();
        for file in &files {
            let (from, to) = (workspace.workspace_root.join(file), tree.join(file));
            let bytes = fs::read(&from).with_context(|| format!("failed to read {}", from.display()))?;
            if fs::read(&to).is_ok_and(|before| before == bytes) {
                continue;
            }
            let written = to.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&to, bytes));
            written.with_context(|| format!("failed to write {}", to.display()))?;
        }
        remove_deleted(&tree, &tree, &files)?;
        Ok(Self { tree: path(&tree)?, target: path(&dir.join("target"))? })
    }

    fn apply(&self, mutation: &Mutation, extra_args: &[&str]) -> Result<()> {
        let patch = path(&mutation.patch)?;
        let arguments =
            [&["-C", &self.tree, "apply", "--recount", "--whitespace=nowarn"], extra_args, &[&patch]].concat();
        // Stop git from searching the parent directories for a repository. If it found one, it would treat the paths in
        // the patch as relative to that repository.
        program("git", &arguments).with_env("GIT_CEILING_DIRECTORIES", &self.parent_dir()?).run()
    }

    fn parent_dir(&self) -> Result<String> {
        path(Path::new(&self.tree).parent().context("the checkout has no parent directory")?)
    }

    /// Returns a `cargo test` command for `package`.
    fn cargo(&self, package: &str, extra_args: &[&str]) -> Process {
        let manifest = format!("{}/Cargo.toml", self.tree);
        let test = ["test", "--locked", "--manifest-path", &manifest, "--package", package, "--lib"];
        let process = cargo(&[&test, extra_args].concat()).with_env("CARGO_TARGET_DIR", &self.target);
        // The first part of the site simulation then runs seeds 1 to 20.
        process.with_env("DRAGNET_SIM_SEEDS", "160")
    }

    /// Checks that each mutation's test exists and passes on unmodified code. Otherwise, a failure after patching would
    /// not show that the test catches the bug.
    fn check_baseline(&self, mutations: &[Mutation]) -> Result<()> {
        let mut tests: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for Mutation { package, test, .. } in mutations {
            tests.entry(package).or_default().insert(test);
        }
        for (package, tests) in tests {
            let mut passed = BTreeSet::new();
            let names: Vec<&str> = tests.iter().copied().collect();
            let run = self.cargo(package, &[&["--", "--exact"][..], &names].concat());
            run.run_observed(|line| {
                let name = line.strip_prefix("test ").and_then(|line| line.strip_suffix(" ... ok"));
                passed.extend(name.map(str::to_owned));
            })?;
            let missing: Vec<_> = tests.iter().filter(|test| !passed.contains(**test)).collect();
            ensure!(missing.is_empty(), "{package} has no such tests: {missing:?}");
        }
        Ok(())
    }

    fn catches(&self, Mutation { package, test, .. }: &Mutation) -> Result<bool> {
        self.cargo(package, &["--no-run"]).run()?;
        Ok(self.cargo(package, &["--", "--exact", test]).run().is_err())
    }
}

/// Deletes files from the copy of the repository if they no longer exist in the original.
fn remove_deleted(tree: &Path, dir: &Path, files: &BTreeSet<PathBuf>) -> Result<()> {
    let failed = || format!("failed to remove deleted files from {}", dir.display());
    for entry in fs::read_dir(dir).with_context(failed)? {
        let path = entry.with_context(failed)?.path();
        if path.is_dir() {
            remove_deleted(tree, &path, files)?;
        } else if path.strip_prefix(tree).is_ok_and(|file| !files.contains(file)) {
            fs::remove_file(&path).with_context(failed)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_bug_and_test_from_patch_header() {
        let dir = tempfile::tempdir().unwrap();
        let patch = dir.path().join("vote-not-kept.patch");
        fs::write(&patch, "A vote is not kept.\nTest: orchestrator raft::a_vote_is_kept\n\ndiff --git a/x b/x\n")
            .unwrap();
        let Mutation { name, bug, package, test, .. } = read(&patch).unwrap();
        assert_eq!(
            [name, bug, package, test],
            ["vote-not-kept", "A vote is not kept.", "orchestrator", "raft::a_vote_is_kept"]
        );
        fs::write(&patch, "A vote is not kept.\ndiff --git a/x b/x\n").unwrap();
        assert!(read(&patch).is_err());
    }
}
