//! Recognizes the objects in a corpus's bucket that Dragnet itself writes.

/// The key prefixes of Dragnet's own objects, relative to a corpus. Each is empty or ends with a slash.
#[derive(Clone, Debug, Default)]
pub(super) struct OwnObjects {
    pub(super) storage_prefix: Option<String>,
    pub(super) backup_prefixes: Vec<String>,
}

impl OwnObjects {
    /// Returns whether `key` is in the cluster's storage, or is a backup.
    ///
    /// Backups can share their prefix with other objects, and even with the whole corpus, so those are still scanned.
    pub(super) fn contains(&self, key: &str) -> bool {
        let is_backup = |name: &str| store::keys::is_backup_name(name.as_bytes());
        self.storage_prefix.as_deref().is_some_and(|prefix| key.starts_with(prefix))
            || self.backup_prefixes.iter().any(|prefix| key.strip_prefix(prefix.as_str()).is_some_and(is_backup))
    }
}
