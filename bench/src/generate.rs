//! Generates files deterministically from a seed.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use testkit::Rng;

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

#[cfg(test)]
mod tests {
    use super::*;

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
