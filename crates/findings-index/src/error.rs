//! The error type of the indexes.

use std::{
    io,
    path::{Path, PathBuf},
};

/// A result whose error is an [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A failure to use an index.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to update the findings index at {}", .path.display())]
    Io { path: PathBuf, source: io::Error },
    /// An index file is corrupt or unreadable. The next snapshot of the index omits the file and counts the file's
    /// findings as not yet indexed.
    #[error("the findings index file {} is damaged", .path.display())]
    Damaged { path: PathBuf },
}

impl Error {
    pub(crate) fn io(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io { path: path.to_owned(), source }
    }
}
