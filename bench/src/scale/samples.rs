//! Fills a bucket with real files of about 1 MB, of which archives take 10% of the bytes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use testcluster::S3Server;

use crate::generate::Distinct;
use crate::index::{Sample, sample_files};

/// Sizes of the sampled files. Small files are more common, so the mean is near 1 MB.
const FILE_BYTES: RangeInclusive<u64> = 256 << 10..=4 << 20;
const ARCHIVE_PERCENT: u64 = 10;
/// The first bytes of ZIP, gzip, xz, zstd, bzip2, ar and PDF files.
const ARCHIVE_MAGIC: [&[u8]; 7] =
    [b"PK\x03\x04", b"\x1f\x8b", b"\xfd7zXZ", b"\x28\xb5\x2f\xfd", b"BZh", b"!<arch>", b"%PDF"];

/// Stores about `bytes` bytes of the files below `dirs` under `prefix`, with padded copies if there are too few.
/// Returns the size of each object by its name.
pub(super) fn upload(server: &S3Server, prefix: &str, dirs: &[PathBuf], bytes: u64) -> Result<BTreeMap<String, u64>> {
    let candidates = sample_files(dirs, u64::MAX)?.into_iter().filter(|file| FILE_BYTES.contains(&file.size));
    let (archives, plain): (Vec<_>, Vec<_>) = candidates.partition(|file| is_archive(&file.path));
    ensure!(!archives.is_empty() && !plain.is_empty(), "--files needs archives and other files of about 1 MB");
    let (mut objects, mut distinct) = (BTreeMap::new(), Distinct::default());
    for (number, file) in mix(&plain, &archives, bytes).into_iter().enumerate() {
        let content = fs::read(&file.path).with_context(|| format!("failed to read {}", file.path.display()))?;
        let (name, content) = (format!("{number:08}"), distinct.pad(content));
        server.put(&format!("{prefix}/{name}"), &content)?;
        objects.insert(name, content.len() as u64);
    }
    println!("{} objects, from {} archives and {} other files", objects.len(), archives.len(), plain.len());
    Ok(objects)
}

/// Returns at least `bytes` bytes of files, with the archives spread evenly.
fn mix<'s>(plain: &'s [Sample], archives: &'s [Sample], bytes: u64) -> Vec<&'s Sample> {
    let (mut plain, mut archives) = (plain.iter().cycle(), archives.iter().cycle());
    let (mut files, mut total, mut in_archives) = (Vec::new(), 0, 0);
    while total < bytes {
        let wants_archive = in_archives * 100 < total * ARCHIVE_PERCENT;
        let Some(file) = if wants_archive { &mut archives } else { &mut plain }.next() else { break };
        total += file.size;
        in_archives += if wants_archive { file.size } else { 0 };
        files.push(file);
    }
    files
}

fn is_archive(path: &Path) -> bool {
    let mut start = [0; 8];
    let is_read = File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok();
    is_read && ARCHIVE_MAGIC.iter().any(|magic| start.starts_with(magic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn archives_take_a_tenth_of_the_bytes() {
        let sample = |size| [Sample { path: PathBuf::new(), size }];
        let (plain, archives) = (sample(9), sample(2));
        let sizes: Vec<_> = mix(&plain, &archives, 200).iter().map(|file| file.size).collect();
        assert_eq!(sizes.iter().sum::<u64>(), 200);
        assert_eq!(sizes.iter().filter(|size| **size == 2).sum::<u64>(), 20);
    }
}
