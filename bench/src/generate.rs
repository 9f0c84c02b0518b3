//! Generates files deterministically from a seed, and makes copies distinct.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use testkit::Rng;
use types::Digest;

/// Makes repeated contents distinct, so that workers cannot reuse their results.
#[derive(Default)]
pub(crate) struct Distinct {
    copies: BTreeMap<Digest, usize>,
}

impl Distinct {
    /// Appends 4 zero bytes for each earlier call with this content. Other bytes would add a member to an archive.
    pub(crate) fn pad(&mut self, mut content: Vec<u8>) -> Vec<u8> {
        let copies = self.copies.entry(Digest::of(&content)).or_default();
        content.resize(content.len() + 4 * *copies, 0);
        *copies += 1;
        content
    }
}

/// Writes `count` distinct files of `size` bytes under `dir`, at most 1,000 per directory. Each is half text and
/// half random bytes, to resemble real files.
pub(crate) fn files(dir: &Path, count: usize, size: usize, seed: u64) -> Result<()> {
    let mut random = Rng::new(seed);
    for number in 0..count {
        let subdir = dir.join(format!("{:03}", number / 1000));
        if number % 1000 == 0 {
            fs::create_dir_all(&subdir).with_context(|| format!("failed to create {}", subdir.display()))?;
        }
        let file = subdir.join(format!("{number:06}.dat"));
        fs::write(&file, contents(size, &mut random)).with_context(|| format!("failed to write {}", file.display()))?;
    }
    Ok(())
}

/// Returns `size` bytes, half text and half random.
pub(crate) fn contents(size: usize, random: &mut Rng) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(size + 8);
    while bytes.len() < size / 2 {
        bytes.extend(format!("{:x} ", random.next_u64()).bytes());
    }
    while bytes.len() < size {
        bytes.extend(random.next_u64().to_le_bytes());
    }
    bytes.truncate(size);
    bytes
}

pub(crate) const TAR_BLOCK_BYTES: usize = 512;

/// Returns the ustar header of a regular file of `size` bytes. See tar(5).
pub(crate) fn tar_header(name: &str, size: usize) -> [u8; TAR_BLOCK_BYTES] {
    const CHECKSUM_OFFSET: usize = 148;
    let size = format!("{size:011o}");
    let fields = [
        (0, name),
        (100, "0000644"), // mode
        (108, "0000000"), // user
        (116, "0000000"), // group
        (124, size.as_str()),
        (136, "00000000000"),          // modification time
        (CHECKSUM_OFFSET, "        "), // counts as spaces in the sum
        (156, "0"),                    // type
        (257, "ustar"),
        (263, "00"), // version
    ];
    let mut header = [0; TAR_BLOCK_BYTES];
    for (offset, text) in fields {
        header[offset..][..text.len()].copy_from_slice(text.as_bytes());
    }
    let checksum = format!("{:06o}\0", header.iter().copied().map(u32::from).sum::<u32>());
    header[CHECKSUM_OFFSET..][..checksum.len()].copy_from_slice(checksum.as_bytes());
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_contents_are_padded() {
        let mut distinct = Distinct::default();
        assert_eq!([1, 2, 1, 1].map(|byte| distinct.pad(vec![byte]).len()), [1, 1, 5, 9]);
    }

    #[test]
    fn the_same_seed_gives_the_same_files() {
        let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for dir in [&one, &other] {
            files(dir.path(), 3, 100, 7).unwrap();
        }
        let read = |dir: &tempfile::TempDir, name| fs::read(dir.path().join("000").join(name)).unwrap();
        assert_eq!(read(&one, "000002.dat"), read(&other, "000002.dat"));
        assert_ne!(read(&one, "000001.dat"), read(&one, "000002.dat"));
        assert_eq!(read(&one, "000000.dat").len(), 100);
    }
}
