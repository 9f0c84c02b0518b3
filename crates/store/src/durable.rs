//! Makes new objects on a local disk durable by syncing their ancestor directories.
//!
//! With `with_fsync(true)`, `LocalFileSystem` syncs a new file, its directory and any directories that it created
//! itself. An ancestor just created by another task or a crashed process may still be unsynced, so a power failure
//! could lose it along with the object. This process therefore syncs all ancestors up to the root on its first write to
//! each directory.

use std::{
    collections::HashSet,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Mutex,
};

use types::Lock as _;

/// Maximum number of remembered directories. A store has 256 per kind of object, and gains one per corpus with each
/// ruleset version. At the limit, all are forgotten and synced again on their next write.
const MAX_DIRS: usize = 8_192;

#[derive(Debug)]
pub(crate) struct DurableDirs {
    root: PathBuf,
    /// Directories whose ancestors have been synced to disk.
    synced: Mutex<HashSet<PathBuf>>,
}

impl DurableDirs {
    pub(crate) fn new(root: PathBuf) -> Self {
        Self { root, synced: Mutex::default() }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Syncs the ancestor directories of the object `key`. Blocks on the first call for each directory.
    pub(crate) fn sync_ancestors(&self, key: &str) -> io::Result<()> {
        let object = self.root.join(key);
        let Some(dir) = object.parent() else { return Ok(()) };
        if self.synced.locked().contains(dir) {
            return Ok(());
        }
        for ancestor in dir.ancestors().skip(1).take_while(|ancestor| ancestor.starts_with(&self.root)) {
            sync_dir(ancestor)?;
        }
        let mut synced = self.synced.locked();
        if synced.len() >= MAX_DIRS {
            synced.clear();
        }
        synced.insert(dir.to_owned());
        Ok(())
    }
}

/// Creates `root` and any missing ancestors, and syncs their directory entries.
pub(crate) fn create_root(root: &Path) -> io::Result<()> {
    let missing: Vec<_> = root.ancestors().take_while(|dir| !dir.exists()).collect();
    fs::create_dir_all(root)?;
    for created in missing {
        if let Some(parent) = created.parent() {
            sync_dir(parent)?;
        }
    }
    Ok(())
}

pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}
