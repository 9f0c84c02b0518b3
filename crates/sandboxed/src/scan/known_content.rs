//! Compares a file with the contents that the supervisor has cached.

use scanner::wire::{Fingerprint, HashedContent, KnownContent, KnownContents};
use types::Digest;

/// A file's content, with its fingerprint from before the scan.
pub(super) struct Fingerprinted<'a> {
    known: &'a KnownContents,
    bytes: &'a [u8],
    fingerprint: Fingerprint,
}

impl<'a> Fingerprinted<'a> {
    pub(super) fn new(known: &'a KnownContents, bytes: &'a [u8]) -> Self {
        Self { known, bytes, fingerprint: known.key.fingerprint(bytes) }
    }

    pub(super) fn cached_result(&self) -> Option<&'a KnownContent> {
        self.known.with_results.iter().find(|it| it.fingerprint == self.fingerprint)
    }

    /// Like [`HashedContent::sha256_of`], without a second pass over the content.
    pub(super) fn cached_hash(&self, hashed: &HashedContent) -> Option<Digest> {
        (hashed.fingerprint == self.fingerprint).then_some(hashed.sha256)
    }

    /// Returns the unconfirmed fingerprint if the supervisor offers to confirm it, and to hash the content.
    pub(super) fn deferred(&self) -> Option<Fingerprint> {
        self.known.defers_hashes.then_some(self.fingerprint)
    }

    /// Returns the fingerprint, unless the content has changed since.
    ///
    /// The supervisor compares the file's times, but a write through a shared mapping need not move them. The result
    /// would then be cached for other content than was scanned.
    pub(super) fn confirm(self) -> Option<Fingerprint> {
        let Self { known, bytes, fingerprint } = self;
        (!engine::is_mapped(bytes.len() as u64) || known.key.fingerprint(bytes) == fingerprint).then_some(fingerprint)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use scanner::wire::FingerprintKey;
    use types::CorpusId;

    use super::*;

    fn knowing(content: &[u8]) -> KnownContents {
        let key = FingerprintKey::of(CorpusId(1));
        let fingerprint = key.fingerprint(content);
        let with_results = vec![KnownContent { fingerprint, per_copy_units: Vec::new() }];
        KnownContents { key, with_results, defers_hashes: false }
    }

    #[test]
    fn only_equal_content_gets_the_cached_result_and_hash() {
        let known = knowing(b"abc");
        let [equal, other] = [b"abc", b"abd"].map(|bytes| Fingerprinted::new(&known, bytes));
        assert!(equal.cached_result().is_some() && other.cached_result().is_none());
        let hashed = HashedContent { key: known.key, fingerprint: equal.fingerprint, sha256: Digest::of(b"abc") };
        assert_eq!([equal.cached_hash(&hashed), other.cached_hash(&hashed)], [Some(hashed.sha256), None]);
    }

    #[test]
    fn write_during_a_scan_changes_only_mapped_content() {
        let known = knowing(b"");
        for (size, is_mapped) in [(4 << 20, false), ((4 << 20) + 1, true)] {
            let file = tempfile::tempfile().unwrap();
            file.set_len(size).unwrap();
            let seen = engine::with_contents(&file, &mut engine::ReadBuffer::default(), |bytes| {
                assert!(Fingerprinted::new(&known, bytes).confirm().is_some());
                let content = Fingerprinted::new(&known, bytes);
                file.write_all_at(b"x", 1000).unwrap();
                (std::hint::black_box(bytes)[1000] == b'x', content.confirm().is_none())
            });
            assert_eq!(seen.unwrap(), (is_mapped, is_mapped));
        }
    }
}
