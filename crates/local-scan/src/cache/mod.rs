//! Caches the analysis of each rule between runs. Entries are stored in files called packs.
//!
//! ```text
//!  Analyzer ──get──► packs in the directory, most recently used first
//!           ──insert──► memory ──save──► one new pack with every entry that this run used
//! ```
//!
//! Packs are immutable and replaced atomically, so concurrent runs need no lock. The cache never fails: an entry that
//! is missing or damaged is computed again.

mod directory;
mod feed;
mod pack;
mod programs;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, path::Path, sync::Mutex};

use types::{Digest, Lock as _};

use directory::Directory;
pub use feed::{FeedCache, FeedCopy, FeedFailure};
use pack::Pack;
pub use programs::ProgramCache;

/// A [`rules::Cache`] in a directory or in memory. The default is empty and in memory.
#[derive(Debug, Default)]
pub struct RuleCache {
    directory: Option<Directory>,
    packs: Vec<Pack>,
    added: Mutex<BTreeMap<Digest, Vec<u8>>>,
}

impl RuleCache {
    /// Opens the cache in `path`, creating the directory if necessary.
    ///
    /// Returns an empty cache in memory if that fails, or if another user could write to the directory.
    pub fn open(path: &Path) -> Self {
        let Some(directory) = Directory::open(path) else { return Self::default() };
        Self { packs: directory.packs(), directory: Some(directory), ..Self::default() }
    }

    /// Creates a cache in memory from the result of [`RuleCache::export`].
    ///
    /// This cache is never saved to disk, so entries from an untrusted file cannot affect other scans.
    pub fn import(pack: Vec<u8>) -> Self {
        Self { packs: vec![Pack::from_bytes(pack)], ..Self::default() }
    }

    /// Serializes the entries that were read or added.
    pub fn export(&self) -> Vec<u8> {
        let added = self.added.locked();
        let added = added.iter().map(|(key, value)| (*key, &value[..]));
        pack::encode(&self.packs.iter().flat_map(Pack::used_entries).chain(added).collect())
    }

    /// Writes the added entries to the cache directory. Removes cache files that are obsolete or that exceed the
    /// directory's size limit.
    pub fn save(&self) {
        let Some(directory) = &self.directory else { return };
        let is_saved = !self.added.locked().is_empty() && directory.write(&self.export(), &self.packs).is_ok();
        if !is_saved {
            self.packs.iter().for_each(Pack::touch_if_used);
        }
    }
}

impl rules::Cache for RuleCache {
    fn get(&self, key: &Digest) -> Option<&[u8]> {
        self.packs.iter().find_map(|pack| pack.get(key))
    }

    fn insert(&self, key: Digest, value: Vec<u8>) {
        self.added.locked().insert(key, value);
    }
}
