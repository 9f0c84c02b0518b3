//! Builds a file's signature for the content index.

use content_index::Builder;
use tokio::time::Instant;
use types::{Digest, FileHash};

use super::{hashes::sha256, members::file_name};

/// The request to index one file.
pub(super) struct Indexer<'a> {
    pub(super) builder: &'a mut Builder,
    pub(super) percent: u8,
    pub(super) path: &'a [u8],
    /// The file's size according to the segment's manifest. Index queries use this value as `filesize`.
    pub(super) size: u64,
    /// The deadline for both scanning and indexing the file. Indexing gets only the time that remains after the scan.
    pub(super) deadline: Instant,
}

impl Indexer<'_> {
    /// Returns the SHA-256 of `content` and its encoded signature, or `None` if the file cannot be indexed.
    ///
    /// `is_archive` is the result of unpacking the file, or `None` if unpacking is disabled. `known` has the hashes
    /// that the scan computed.
    pub(super) fn run(self, content: &[u8], known: &[FileHash], is_archive: Option<bool>) -> Option<(Digest, Vec<u8>)> {
        let is_expired = || Instant::now() >= self.deadline;
        if content.len() as u64 != self.size || is_expired() {
            return None;
        }
        let sha256 = sha256(content, known);
        let is_archive = is_archive.unwrap_or_else(|| archive::is_archive(content, &file_name(self.path)));
        let signature = self.builder.build(content, &sha256, is_archive, self.percent, &is_expired)?;
        Some((sha256, signature.encode()))
    }
}
