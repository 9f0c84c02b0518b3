//! Manages the directory of a corpus, which is either temporary or kept for later runs.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::scan::command_inputs::flush;

/// The file that records the options with which a directory was filled.
const SETTINGS_FILE: &str = "settings.txt";

/// The directory of one corpus. It exists only once it is complete.
pub(super) struct CorpusDir {
    parent: PathBuf,
    root: PathBuf,
    settings: String,
    _temporary: Option<TempDir>,
}

impl CorpusDir {
    /// Returns the directory `name` under `kept`, or under a temporary directory that is removed on drop.
    ///
    /// `settings` describes the options that select the files.
    pub(super) fn new(kept: Option<&Path>, name: &str, settings: String) -> Result<Self> {
        let mut temporary = None;
        let parent = match kept {
            Some(dir) => dir,
            None => temporary.insert(tempfile::tempdir().context("failed to create a directory for files")?).path(),
        };
        fs::create_dir_all(parent).with_context(|| format!("failed to create {}", parent.display()))?;
        // Some programs resolve links in their arguments before they print paths.
        let parent = parent.canonicalize().with_context(|| format!("failed to resolve {}", parent.display()))?;
        let root = parent.join(name);
        Ok(Self { parent, root, settings, _temporary: temporary })
    }

    pub(super) fn path(&self) -> &Path {
        &self.root
    }

    /// Returns whether an earlier run filled the directory. Fails if that run had other settings.
    pub(super) fn is_filled(&self) -> Result<bool> {
        if !self.root.exists() {
            return Ok(false);
        }
        let has_same_settings =
            fs::read_to_string(self.root.join(SETTINGS_FILE)).is_ok_and(|stored| stored == self.settings);
        ensure!(
            has_same_settings,
            "{} was not created with these options; remove it, or give --keep-files another directory",
            self.root.display()
        );
        Ok(true)
    }

    /// Creates the directory with the files that `write` puts under its argument.
    pub(super) fn fill(&self, write: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        // The rename keeps a later run from using the files of an interrupted one.
        let staging = tempfile::Builder::new().prefix("incomplete-").tempdir_in(&self.parent);
        let staging = staging.with_context(|| format!("failed to write to {}", self.parent.display()))?;
        write(staging.path())?;
        fs::write(staging.path().join(SETTINGS_FILE), &self.settings).context("failed to write the settings")?;
        flush(staging.path())?;
        fs::rename(staging.path(), &self.root).with_context(|| format!("failed to create {}", self.root.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(kept: Option<&Path>, settings: &str) -> CorpusDir {
        CorpusDir::new(kept, "pe", settings.to_owned()).unwrap()
    }

    #[test]
    fn kept_directory_is_reused_only_with_the_same_settings() {
        let parent = tempfile::tempdir().unwrap();
        let kept = Some(parent.path());
        assert!(!open(kept, "one").is_filled().unwrap());
        open(kept, "one").fill(|root| Ok(fs::write(root.join("file"), "text")?)).unwrap();

        assert!(open(kept, "one").is_filled().unwrap());
        let error = open(kept, "other").is_filled().unwrap_err().to_string();
        assert!(error.contains("was not created with these options"), "{error}");
        assert_eq!(fs::read_to_string(parent.path().join("pe/file")).unwrap(), "text");
    }

    #[test]
    fn failed_fill_leaves_nothing() {
        let parent = tempfile::tempdir().unwrap();
        let dir = open(Some(parent.path()), "one");
        dir.fill(|_| Err(anyhow::anyhow!("the disk is full"))).unwrap_err();
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 0);
    }

    #[test]
    fn temporary_directory_is_removed_on_drop() {
        let dir = open(None, "one");
        dir.fill(|_| Ok(())).unwrap();
        let path = dir.path().to_owned();
        assert!(path.is_dir());
        drop(dir);
        assert!(!path.exists());
    }
}
