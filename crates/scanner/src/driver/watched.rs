//! Notices that a file changed while it was scanned in place.

use std::{
    fs::{File, Metadata},
    io,
    os::unix::fs::MetadataExt as _,
    sync::Arc,
};

/// An open file, and its metadata from before its scan.
#[derive(Clone, Debug)]
pub struct WatchedFile {
    pub file: Arc<File>,
    pub opened: Metadata,
}

impl WatchedFile {
    pub fn new(file: File) -> io::Result<Self> {
        Ok(Self { opened: file.metadata()?, file: Arc::new(file) })
    }

    /// Returns whether the scan may have missed content, or hashed other content than it matched.
    ///
    /// The change time counts too, because a writer can set the modification time back.
    pub fn has_changed(&self) -> bool {
        let stamp = |it: &Metadata| (it.len(), it.mtime(), it.mtime_nsec(), it.ctime(), it.ctime_nsec());
        !self.file.metadata().is_ok_and(|now| stamp(&now) == stamp(&self.opened))
    }
}
