//! The input of a scan: a file's name, and where its content comes from.

use std::{fmt::Debug, fs::File, path::PathBuf, sync::Arc};

use types::{ContentEncoding, Exception};

/// A file to scan, with its size at listing time.
#[derive(Clone, Debug)]
pub struct ListedFile {
    pub path: PathBuf,
    pub size: u64,
    pub content: Content,
}

/// The source of a file's content.
#[derive(Clone, Debug)]
pub enum Content {
    /// The file is opened by its path when a scanner is ready for it.
    AtPath,
    /// The file is already open, and its path is only a name, such as a URL. `guard` is dropped when the file's scan
    /// ends, without waiting for the results of earlier files.
    Open { file: Arc<File>, encoding: ContentEncoding, guard: Arc<dyn Debug + Send + Sync> },
    /// The file is reported as [`crate::ScanFailure::Unavailable`] without being scanned.
    Unavailable(Exception, String),
}

impl ListedFile {
    pub fn at_path(path: PathBuf, size: u64) -> Self {
        Self { path, size, content: Content::AtPath }
    }

    pub(crate) fn encoding(&self) -> ContentEncoding {
        match self.content {
            Content::Open { encoding, .. } => encoding,
            Content::AtPath | Content::Unavailable(..) => ContentEncoding::default(),
        }
    }

    /// Returns a file that is only counted, with an outcome and a reason.
    pub fn unavailable(path: PathBuf, exception: Exception, reason: String) -> Self {
        Self { path, size: 0, content: Content::Unavailable(exception, reason) }
    }
}
