//! Builds a file's signature for the content index.

use content_index::Builder;
use tokio::time::Instant;
use types::Digest;

/// The request to index one file.
pub(super) struct Indexer<'a> {
    pub(super) builder: &'a mut Builder,
    pub(super) percent: u8,
    /// The file's size according to the segment's manifest. Index queries use this value as `filesize`.
    pub(super) size: u64,
    /// The deadline for both scanning and indexing the file. Indexing gets only the time that remains after the scan.
    pub(super) deadline: Instant,
}

impl Indexer<'_> {
    /// Returns the SHA-256 of `content` and its encoded signature, or `None` if the file cannot be indexed.
    pub(super) fn run(self, content: &[u8]) -> Option<([u8; 32], Vec<u8>)> {
        let is_expired = || Instant::now() >= self.deadline;
        if content.len() as u64 != self.size || is_expired() {
            return None;
        }
        let sha256 = Digest::of(content);
        let signature = self.builder.build(content, &sha256, may_be_archive(content), self.percent, &is_expired)?;
        Some((*sha256.as_bytes(), signature.encode()))
    }
}

fn may_be_archive(content: &[u8]) -> bool {
    archive::may_be_archive(content.len() as u64, &mut |offset, buffer| {
        let rest = usize::try_from(offset).ok().and_then(|offset| content.get(offset..)).unwrap_or_default();
        let len = rest.len().min(buffer.len());
        buffer[..len].copy_from_slice(&rest[..len]);
        len
    })
}
