//! The cache directory: its permissions, its size limit, and atomic writes.

use std::{
    cmp::Reverse,
    fs::{self, DirBuilder, File, Metadata},
    io::{self, Read as _, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    time::Duration,
};

use super::pack::Pack;

/// Size limit for all cache files (packs) together. The pack for 7,000 rules takes about 13 MB.
pub(super) const MAX_BYTES: u64 = 256 << 20;
/// Maximum number of cache files (packs). The number is limited because a cache miss searches every pack.
pub(super) const MAX_PACKS: usize = 32;

const PACK_SUFFIX: &str = ".pack";
/// The file suffix of a pack that is still being written. If a crash leaves such a file behind, it is evicted like any
/// other pack.
const UNFINISHED_SUFFIX: &str = ".unfinished";
/// The age at which an unfinished file is assumed to be left from a crash.
const ABANDONED_AGE: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(super) struct Directory(PathBuf);

impl Directory {
    /// Opens the cache directory, creating it if necessary. Returns `None` on failure, or if another user can modify
    /// the directory.
    pub(super) fn open(path: &Path) -> Option<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(path).ok()?;
        is_private(&fs::metadata(path).ok()?).then(|| Self(path.to_owned()))
    }

    /// Opens the cache files (packs), most recently used first.
    pub(super) fn packs(&self) -> Vec<Pack> {
        let open = |(path, _): (PathBuf, Metadata)| {
            let file = File::open(&path).ok()?;
            // Check the open file, because another user may be able to replace a parent directory.
            let bytes = file.metadata().ok().filter(is_private)?.len();
            Some(Pack::from_file(file, path, usize::try_from(bytes).ok().filter(|_| bytes <= MAX_BYTES)?))
        };
        self.files(&[PACK_SUFFIX]).into_iter().take(MAX_PACKS).filter_map(open).collect()
    }

    /// Writes `pack` as a new cache file, and deletes any packs in `old` that are now obsolete. Then evicts the least
    /// recently used packs until the cache is within its limits.
    pub(super) fn write(&self, pack: &[u8], old: &[Pack]) -> io::Result<()> {
        if pack.len() as u64 > MAX_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let mut file = tempfile::Builder::new().prefix("rules-").suffix(UNFINISHED_SUFFIX).tempfile_in(&self.0)?;
        file.write_all(pack)?;
        // No `fsync` is needed, because checksums detect damaged entries.
        let path = file.path().with_extension(&PACK_SUFFIX[1..]);
        file.persist(&path)?;

        // Another run may have removed a file first.
        let remove = |path: &Path| drop(fs::remove_file(path));
        old.iter().filter_map(Pack::path_if_obsolete).for_each(remove);
        let others = self.files(&[PACK_SUFFIX, UNFINISHED_SUFFIX]).into_iter().filter(|(other, _)| *other != path);
        let mut bytes = pack.len() as u64;
        for ((other, metadata), packs) in others.zip(2..) {
            bytes = bytes.saturating_add(metadata.len());
            if bytes > MAX_BYTES || packs > MAX_PACKS {
                remove(&other);
            }
        }
        Ok(())
    }

    /// Reads a file that is not a pack. Returns `None` on failure, or if another user can modify the file.
    pub(super) fn read_file(&self, name: &str) -> Option<Vec<u8>> {
        let file = File::open(self.0.join(name)).ok()?;
        file.metadata().ok().filter(is_private)?;
        let mut bytes = Vec::new();
        file.take(MAX_BYTES).read_to_end(&mut bytes).ok()?;
        Some(bytes)
    }

    /// Creates or replaces a file that is not a pack. After a crash, it has either its old or its new content.
    pub(super) fn replace_file(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        for (path, metadata) in self.files(&[UNFINISHED_SUFFIX]) {
            if metadata.modified().is_ok_and(|time| time.elapsed().is_ok_and(|age| age > ABANDONED_AGE)) {
                drop(fs::remove_file(path));
            }
        }
        let mut file = tempfile::Builder::new().suffix(UNFINISHED_SUFFIX).tempfile_in(&self.0)?;
        file.write_all(bytes)?;
        file.as_file().sync_data()?;
        file.persist(self.0.join(name))?;
        Ok(())
    }

    /// Removes a file if it exists.
    pub(super) fn remove_file(&self, name: &str) {
        drop(fs::remove_file(self.0.join(name)));
    }

    /// Lists the regular files with one of these suffixes, most recently used first.
    fn files(&self, suffixes: &[&str]) -> Vec<(PathBuf, Metadata)> {
        let has_suffix = |name: &str| suffixes.iter().any(|suffix| name.ends_with(suffix));
        let mut files: Vec<_> = (fs::read_dir(&self.0).into_iter().flatten().flatten())
            .filter(|entry| entry.file_name().to_str().is_some_and(has_suffix))
            .filter_map(|entry| Some((entry.path(), entry.metadata().ok().filter(Metadata::is_file)?)))
            .collect();
        files.sort_by_key(|(_, metadata)| Reverse(metadata.modified().ok()));
        files
    }
}

/// Returns whether only the current user can modify a file. Anyone with write access could forge a cache entry that
/// causes false negatives.
fn is_private(metadata: &Metadata) -> bool {
    metadata.uid() == rustix::process::geteuid().as_raw() && metadata.mode() & 0o022 == 0
}
