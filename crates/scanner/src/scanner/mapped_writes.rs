//! Notices that a mapped file changed between its scan and its hash.
//!
//! The supervisor compares the file's times, but a write through a shared mapping need not move them. The result would
//! then be cached under the hash of other content, and given to the files that have it.

/// The checksum of content from before its scan. A private copy needs none.
pub(super) struct Baseline(Option<u32>);

impl Baseline {
    /// Takes the checksum if the result may be cached, and `bytes` is a mapping.
    pub(super) fn new(bytes: &[u8], is_cached: bool) -> Self {
        Self((is_cached && engine::is_mapped(bytes.len() as u64)).then(|| crc32fast::hash(bytes)))
    }

    /// Returns whether a hash from before this baseline describes the same content.
    pub(super) fn is_private_copy(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn has_changed(&self, bytes: &[u8]) -> bool {
        // The compiler may otherwise assume that borrowed bytes stay the same.
        self.0.is_some_and(|before| before != crc32fast::hash(std::hint::black_box(bytes)))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use super::*;

    #[test]
    fn write_during_a_scan_changes_only_mapped_content() {
        for (size, is_mapped) in [(4 << 20, false), ((4 << 20) + 1, true)] {
            let file = tempfile::tempfile().unwrap();
            file.set_len(size).unwrap();
            let seen = engine::with_contents(&file, &mut Vec::new(), |bytes| {
                let baseline = Baseline::new(bytes, true);
                assert!(!baseline.has_changed(bytes));
                file.write_all_at(b"x", 1000).unwrap();
                (std::hint::black_box(bytes)[1000] == b'x', baseline.has_changed(bytes))
            });
            assert_eq!(seen.unwrap(), (is_mapped, is_mapped));
        }
    }
}
