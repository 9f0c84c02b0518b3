use std::{
    ffi::OsStr,
    fs,
    os::unix::{ffi::OsStrExt as _, fs::symlink, net::UnixListener},
    path::PathBuf,
};

use corpus::{FileEntry, ListingSummary, Source};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use tempfile::TempDir;

/// A temporary corpus directory whose file names need not be UTF-8.
pub(crate) struct TestDir {
    root: TempDir,
}

impl TestDir {
    pub(crate) fn new() -> Self {
        Self { root: TempDir::new().unwrap() }
    }

    pub(crate) fn with_files(keys: &[&str]) -> Self {
        let dir = Self::new();
        for key in keys {
            dir.write(key, key);
        }
        dir
    }

    pub(crate) fn path(&self, key: impl AsRef<[u8]>) -> PathBuf {
        self.root.path().join(OsStr::from_bytes(key.as_ref()))
    }

    /// Writes a file, creating its parent directories.
    pub(crate) fn write(&self, key: impl AsRef<[u8]>, content: impl AsRef<[u8]>) {
        let path = self.path(key);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    pub(crate) fn remove(&self, key: &str) {
        fs::remove_file(self.path(key)).unwrap();
    }

    pub(crate) fn link(&self, key: &str, target: &str) {
        symlink(target, self.path(key)).unwrap();
    }

    pub(crate) fn fifo(&self, key: &str) {
        mknodat(CWD, self.path(key), FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
    }

    /// Creates a socket file, which outlives its listener.
    pub(crate) fn socket(&self, key: &str) {
        drop(UnixListener::bind(self.path(key)).unwrap());
    }

    pub(crate) fn url(&self) -> String {
        file_url(self.root.path().to_str().unwrap())
    }

    pub(crate) fn source(&self) -> Source {
        Source::open(&self.url()).unwrap()
    }

    pub(crate) fn list(&self) -> (Vec<FileEntry>, ListingSummary) {
        let mut listing = self.source().list();
        let entries = listing.by_ref().collect();
        (entries, listing.finish().unwrap())
    }

    pub(crate) fn keys(&self) -> Vec<String> {
        self.list().0.iter().map(|entry| corpus::display_key(&entry.key)).collect()
    }

    pub(crate) fn entry(&self, key: &str) -> FileEntry {
        self.list().0.into_iter().find(|entry| entry.key == key.as_bytes()).unwrap()
    }
}

pub(crate) fn file_url(path: &str) -> String {
    format!("file://{path}")
}
