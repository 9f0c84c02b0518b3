//! Keeps a copy of each feed that local scans use, so that they also work offline.
//!
//! A copy is one file with a checksum, and is replaced atomically. Concurrent scans therefore need no lock, and a
//! damaged copy counts as none.

use std::{io, path::Path};

use scanner::bundle::Selected;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use types::Timestamp;

use super::directory::Directory;

/// The extensions end with the version of their format.
const COPY_EXTENSION: &str = "copy1";
const FAILURE_EXTENSION: &str = "failure1";

/// The files of one revision of a feed.
#[derive(Serialize, Deserialize)]
pub struct FeedCopy {
    /// The feed's location and the settings that selected the files.
    pub source: String,
    pub revision: String,
    /// The last time at which the revision was known to be the newest.
    pub checked_at: Timestamp,
    pub files: Selected,
}

/// A failed attempt to update a copy.
#[derive(Debug, Serialize, Deserialize)]
pub struct FeedFailure {
    pub at: Timestamp,
    pub reason: String,
}

/// The cache entry of one feed.
#[derive(Debug)]
pub struct FeedCache {
    directory: Directory,
    name: String,
}

impl FeedCache {
    /// Opens the entry of the feed `name` in the directory `path`, creating the directory if necessary.
    ///
    /// Returns `None` if that fails, or if another user could write to the directory.
    pub fn open(path: &Path, name: &str) -> Option<Self> {
        Some(Self { directory: Directory::open(path)?, name: name.to_owned() })
    }

    pub fn copy(&self) -> Option<FeedCopy> {
        self.read(COPY_EXTENSION)
    }

    /// Replaces the copy, and forgets the last failure.
    pub fn save_copy(&self, copy: &FeedCopy) -> io::Result<()> {
        self.write(COPY_EXTENSION, copy)?;
        self.directory.remove_file(&self.file_name(FAILURE_EXTENSION));
        Ok(())
    }

    /// Returns the last failure since the copy was saved.
    pub fn failure(&self) -> Option<FeedFailure> {
        self.read(FAILURE_EXTENSION)
    }

    pub fn save_failure(&self, failure: &FeedFailure) -> io::Result<()> {
        self.write(FAILURE_EXTENSION, failure)
    }

    fn file_name(&self, extension: &str) -> String {
        format!("{}.{extension}", self.name)
    }

    fn read<T: DeserializeOwned>(&self, extension: &str) -> Option<T> {
        let bytes = self.directory.read_file(&self.file_name(extension))?;
        let (content, checksum) = bytes.split_last_chunk()?;
        if crc32fast::hash(content) != u32::from_le_bytes(*checksum) {
            return None;
        }
        rmp_serde::from_slice(content).ok()
    }

    fn write(&self, extension: &str, value: &impl Serialize) -> io::Result<()> {
        let mut bytes = rmp_serde::to_vec(value).map_err(io::Error::other)?;
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        self.directory.replace_file(&self.file_name(extension), &bytes)
    }
}
