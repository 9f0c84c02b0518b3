//! Copies a bounded sample of this machine's programs and libraries, which the demo scans by default.
//!
//! A corpus is a whole directory or a few patterns, and neither bounds the number or size of its files. A copy does.

use std::{
    fs::{self, File},
    io,
    os::unix::{ffi::OsStrExt as _, fs::OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use types::Digest;

use super::corpus_dirs::{self, Amount, CorpusDir};

/// The usual directories of programs and libraries. Those that are missing or are links contribute nothing.
pub(super) const SOURCES: [&str; 6] =
    ["/usr/bin", "/usr/sbin", "/usr/libexec", "/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib64"];
/// Maximum size of the sample. With it, a development build runs the demo in about a minute on 2 slow cores.
pub(super) const LIMIT: Amount = Amount { files: 1_500, bytes: 128 << 20 };
/// Maximum size of one file, so that a few large files do not fill the sample.
const MAX_FILE_BYTES: u64 = 2 << 20;

/// Copies files from `sources` to the same paths below `to`, up to `limit` in total. Returns a corpus for each source
/// that has files. Blocks.
///
/// The sources take turns, so that a small directory is not crowded out. The same files always give the same sample.
pub(super) fn copy(sources: &[impl AsRef<Path>], to: &Path, limit: Amount) -> Result<Vec<CorpusDir>> {
    let (mut dirs, mut candidates) = (Vec::new(), Vec::new());
    for source in sources {
        let source = source.as_ref();
        let mut files = corpus_dirs::files_below(source);
        if files.is_empty() {
            continue;
        }
        let (path, total) = (below(to, source), Amount::of(&files));
        fs::create_dir_all(&path).with_context(|| format!("failed to create {}", path.display()))?;
        files.retain(|(_, bytes)| *bytes <= MAX_FILE_BYTES);
        // Names that sort together often belong to one package, so spread the sample by hash.
        files.sort_by_cached_key(|(path, _)| Digest::of(path.as_os_str().as_bytes()));
        let index = dirs.len();
        candidates.extend(files.into_iter().enumerate().map(|(turn, (path, bytes))| (turn, index, path, bytes)));
        dirs.push(CorpusDir { source: source.into(), total, path, scanned: Amount::default(), originals: Vec::new() });
    }
    candidates.sort_by_key(|(turn, ..)| *turn);
    let mut taken = Amount::default();
    for (_, index, path, bytes) in candidates {
        let size = Amount { files: 1, bytes };
        if !limit.contains(taken + size) {
            continue;
        }
        // An ordinary user cannot read every program.
        let Ok(original) = corpus::atime::open(&path) else { continue };
        let copy = below(to, &path);
        write(original, &copy).with_context(|| format!("failed to copy {} to {}", path.display(), copy.display()))?;
        let dir = &mut dirs[index];
        (taken, dir.scanned) = (taken + size, dir.scanned + size);
        dir.originals.push(path);
    }
    Ok(dirs)
}

/// Returns the location of the absolute `path` in the tree at `root`.
fn below(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}

/// Writes a private copy. It does not get the original's permissions, which may include set-user-ID.
fn write(mut original: File, path: &Path) -> io::Result<()> {
    path.parent().map(fs::create_dir_all).transpose()?;
    let mut copy = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    io::copy(&mut original, &mut copy).map(drop)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    /// Creates a directory with `files` files of 10 bytes each.
    fn source(root: &Path, name: &str, files: usize) -> PathBuf {
        let dir = root.join(name);
        fs::create_dir_all(&dir).unwrap();
        (0..files).for_each(|number| fs::write(dir.join(number.to_string()), [0; 10]).unwrap());
        dir
    }

    #[test]
    fn sample_is_bounded_in_files_and_bytes_and_shared_among_directories() {
        let dir = tempfile::tempdir().unwrap();
        let sources = [source(dir.path(), "large", 20), source(dir.path(), "small", 2)];
        for (name, limit) in [("files", Amount { files: 7, bytes: 1_000 }), ("bytes", Amount { files: 99, bytes: 79 })]
        {
            let to = dir.path().join(name);
            let dirs = copy(&sources, &to, limit).unwrap();
            let shares: Vec<_> = dirs.iter().map(|dir| (dir.scanned.files, dir.total.files)).collect();
            assert_eq!(shares, [(5, 20), (2, 2)], "{name}");
            assert_eq!(Amount::of(&corpus_dirs::files_below(&to)), Amount { files: 7, bytes: 70 }, "{name}");
            assert_eq!(copy(&sources, &to, limit).unwrap(), dirs, "{name}");
        }
    }

    #[test]
    fn skips_oversized_files_and_linked_missing_and_empty_directories() {
        let dir = tempfile::tempdir().unwrap();
        let (bin, link) = (source(dir.path(), "bin", 1), dir.path().join("link"));
        File::create(bin.join("large")).unwrap().set_len(MAX_FILE_BYTES + 1).unwrap();
        symlink(&bin, &link).unwrap();
        let sources = [link, dir.path().join("missing"), source(dir.path(), "empty", 0), bin.clone()];
        let to = dir.path().join("sample");
        let expected = CorpusDir {
            total: Amount { files: 2, bytes: MAX_FILE_BYTES + 11 },
            path: below(&to, &bin),
            scanned: Amount { files: 1, bytes: 10 },
            originals: vec![bin.join("0")],
            source: bin,
        };
        assert_eq!(copy(&sources, &to, LIMIT).unwrap(), [expected]);
    }

    #[test]
    fn copies_keep_their_content_but_are_not_executable() {
        let dir = tempfile::tempdir().unwrap();
        let program = source(dir.path(), "bin/sub", 0).join("su");
        fs::write(&program, "a program").unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o4755)).unwrap();
        let dirs = copy(&[dir.path().join("bin")], &dir.path().join("sample"), LIMIT).unwrap();
        let copied = dirs[0].path.join("sub/su");
        assert_eq!(fs::read_to_string(&copied).unwrap(), "a program");
        assert_eq!(fs::metadata(&copied).unwrap().permissions().mode() & 0o7777, 0o600);
    }
}
