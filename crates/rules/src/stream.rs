//! Reads rules from a pipe, such as `/dev/stdin` or the shell's `<(command)`.

use std::{
    fs::{self, File},
    io::Read as _,
    os::unix::fs::FileTypeExt as _,
    path::{Path, PathBuf},
};

use types::MAX_RULESET_BYTES;

use crate::{
    LoadError,
    directory::{Listing, RuleFile, display_path},
};

/// The namespace for rules that are read from an unnamed pipe. The pipe's path is unsuitable as a namespace, because it
/// ends in a descriptor number that may differ between runs.
const UNNAMED: &str = "stdin";

/// Returns whether `path` refers to a pipe or to an open file that has been deleted. Shells use deleted files for
/// here-documents.
pub fn is_stream(path: &Path) -> bool {
    let Ok(metadata) = fs::metadata(path) else { return false };
    metadata.file_type().is_fifo() || (metadata.is_file() && path.canonicalize().is_err())
}

/// Rule text that was read from a pipe. It is assigned a path so that it can be loaded like a rule file.
pub(crate) struct Stream {
    /// The pipe's path, for messages.
    pub(crate) display_path: String,
    /// The path that determines the namespace.
    path: PathBuf,
    /// The canonical form of `path`. Includes are resolved relative to it.
    pub(crate) key: PathBuf,
    pub(crate) bytes: Vec<u8>,
}

impl Stream {
    /// Reads a pipe to its end. For an unnamed pipe, includes are resolved relative to the current directory.
    pub(crate) fn read(pipe: &Path) -> Result<Self, LoadError> {
        let failed = |source| LoadError::Read { path: display_path(pipe), source };
        let mut bytes = Vec::new();
        File::open(pipe).map_err(failed)?.take(MAX_RULESET_BYTES as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
        if bytes.len() > MAX_RULESET_BYTES {
            return Err(LoadError::TooLarge { path: display_path(pipe) });
        }
        let (path, key) = match pipe.canonicalize() {
            Ok(key) => (pipe.to_owned(), key),
            Err(_) => (PathBuf::from(UNNAMED), fs::canonicalize(".").map_err(failed)?.join(UNNAMED)),
        };
        Ok(Self { display_path: display_path(pipe), path, key, bytes })
    }

    /// Returns the file's directory, and a listing that contains only this file.
    pub(crate) fn listing(&self) -> (PathBuf, Listing) {
        let dir = self.path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let roots = self.key.parent().map(Path::to_owned).into_iter().collect();
        let files = vec![RuleFile { path: self.path.clone(), canonical: self.key.clone() }];
        (dir.to_owned(), Listing { roots, files, skipped: Vec::new() })
    }
}
