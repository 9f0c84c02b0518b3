//! The demo's example rules: the bundled ones, or those of `--examples`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use cli::{examples, report::UsageError};

/// A directory of rulesets. One that the user chose may also have their next versions, and samples.
#[derive(Debug)]
pub(super) struct Examples {
    root: PathBuf,
    is_bundled: bool,
}

impl Examples {
    /// Uses a directory that is laid out like `examples` in the source tree.
    pub(super) fn from_dir(root: &Path) -> Result<Self> {
        let rules = root.join("rules");
        if !rules.is_dir() {
            return Err(UsageError(format!(
                "--examples {}: directory {} does not exist",
                root.display(),
                rules.display()
            ))
            .into());
        }
        let root = fs::canonicalize(root).context("failed to open the examples directory")?;
        Ok(Self { root, is_bundled: false })
    }

    /// Writes the bundled examples to `root`, and uses their rulesets. The story replaces their other files.
    pub(super) fn bundled(root: PathBuf) -> Result<Self> {
        examples::write_all(&root)?;
        Ok(Self { root, is_bundled: true })
    }

    pub(super) fn is_bundled(&self) -> bool {
        self.is_bundled
    }

    /// Returns the ruleset directories, sorted by name.
    pub(super) fn rulesets(&self) -> Result<Vec<PathBuf>> {
        subdirs(&self.root.join("rules"))
    }

    /// Returns the directories with newer versions of some rulesets.
    pub(super) fn next_versions(&self) -> Result<Vec<PathBuf>> {
        match self.optional_dir("rules-next") {
            Some(dir) => subdirs(&dir),
            None => Ok(Vec::new()),
        }
    }

    /// Returns the directory of samples, which are files that the rules match.
    pub(super) fn samples(&self) -> Option<PathBuf> {
        self.optional_dir("samples")
    }

    fn optional_dir(&self, name: &str) -> Option<PathBuf> {
        let dir = self.root.join(name);
        if self.is_bundled || !dir.is_dir() { None } else { Some(dir) }
    }
}

fn subdirs(dir: &Path) -> Result<Vec<PathBuf>> {
    Ok(entries(dir)?.into_iter().filter(|path| path.is_dir()).collect())
}

fn entries(dir: &Path) -> Result<Vec<PathBuf>> {
    let failed = || format!("failed to list {}", dir.display());
    let entries: std::io::Result<Vec<_>> =
        fs::read_dir(dir).with_context(failed)?.map(|entry| entry.map(|entry| entry.path())).collect();
    let mut entries = entries.with_context(failed)?;
    entries.sort();
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn examples_come_from_the_bundle_or_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        let bundled = Examples::bundled(dir.path().join("examples")).unwrap();
        let given = Examples::from_dir(&dir.path().join("examples")).unwrap();
        assert_eq!(given.rulesets().unwrap().len(), bundled.rulesets().unwrap().len());
        assert!(given.samples().is_some() && !given.next_versions().unwrap().is_empty());
        assert!(bundled.samples().is_none() && bundled.next_versions().unwrap().is_empty());
        assert!(Examples::from_dir("/nowhere".as_ref()).unwrap_err().to_string().contains("--examples /nowhere"));
    }
}
