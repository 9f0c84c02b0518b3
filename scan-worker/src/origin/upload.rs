//! A file uploaded for an on-demand scan. It is anonymous, and is freed when its last descriptor is closed.

use std::{
    fs::File,
    io::{self, Write as _},
    sync::Arc,
};

use download::memfd;

use super::OpenError;

#[derive(Clone, Debug)]
pub struct UploadedFile(Arc<File>);

impl UploadedFile {
    pub(super) fn open(&self) -> Result<File, OpenError> {
        self.0.try_clone().map_err(|error| OpenError::Transient(error.to_string()))
    }
}

/// An upload in progress.
pub struct Upload {
    file: File,
    remaining: u64,
}

impl Upload {
    pub fn new(bytes: u64) -> io::Result<Self> {
        Ok(Self { file: memfd::create(bytes)?, remaining: bytes })
    }

    pub fn is_complete(&self) -> bool {
        self.remaining == 0
    }

    /// Appends a chunk. Fails if there is no space, or if the file exceeds its declared size.
    pub fn append(&mut self, chunk: &[u8]) -> io::Result<()> {
        let remaining = self.remaining.checked_sub(chunk.len() as u64);
        self.remaining = remaining.ok_or_else(|| io::Error::other("the upload exceeds its declared size"))?;
        self.file.write_all(chunk)
    }

    pub fn finish(self) -> UploadedFile {
        UploadedFile(Arc::new(memfd::seal(self.file)))
    }
}
