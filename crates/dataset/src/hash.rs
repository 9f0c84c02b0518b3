//! SHA-256 hashing of files and their chunks.

use std::{fs::File, io, path::Path};

use sha2::{Digest as _, Sha256};
use types::Digest;

use crate::{
    low_priority::in_slices,
    manifest::{CHUNK_BYTES, FileEntry},
};

/// Returns the SHA-256 of one chunk.
pub(crate) fn hash_chunk(chunk: &[u8]) -> Digest {
    let mut hasher = Sha256::new();
    in_slices(chunk, |slice| hasher.update(slice));
    Digest::from_bytes(hasher.finalize().into())
}

/// Computes a file's size, its SHA-256 and the SHA-256 of each chunk.
#[derive(Clone, Debug, Default)]
pub(crate) struct FileHasher {
    file: Sha256,
    chunks: Vec<Digest>,
    size: u64,
}

impl FileHasher {
    /// Adds the next chunk and returns its digest. Every chunk except the last must be [`CHUNK_BYTES`] long.
    pub(crate) fn add(&mut self, chunk: &[u8]) -> Digest {
        let digest = hash_chunk(chunk);
        self.add_hashed(chunk, digest);
        digest
    }

    /// Adds the next chunk, whose digest is already known.
    pub(crate) fn add_hashed(&mut self, chunk: &[u8], digest: Digest) {
        in_slices(chunk, |slice| self.file.update(slice));
        self.size += chunk.len() as u64;
        self.chunks.push(digest);
    }

    pub(crate) fn finish(self, name: String) -> FileEntry {
        let sha256 = Digest::from_bytes(self.file.finalize().into());
        FileEntry { name, size: self.size, sha256, chunks: self.chunks }
    }
}

/// Hashes a local file and returns its manifest entry.
pub fn hash_file(path: &Path) -> io::Result<FileEntry> {
    let mut hasher = FileHasher::default();
    read_chunks(path, |chunk| {
        hasher.add(chunk);
        Ok(())
    })?;
    let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    Ok(hasher.finish(name))
}

/// Reads a file chunk by chunk.
pub(crate) fn read_chunks(path: &Path, mut visit: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
    use io::Read as _;
    let mut file = File::open(path)?;
    let mut chunk = Vec::new();
    loop {
        chunk.clear();
        if (&mut file).take(CHUNK_BYTES).read_to_end(&mut chunk)? == 0 {
            return Ok(());
        }
        visit(&chunk)?;
    }
}
