//! Atomic file replacement: readers see the old contents or the new contents, never a partial file.
//!
//! A crash can leave a temporary file behind. Temporary files have predictable names, so the next write overwrites the
//! leftover file.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

/// Atomically and durably replaces `path`, using `<path>.tmp` as the temporary file.
///
/// Concurrent writers of the same path must use [`write_atomic_via`] with different temporary files.
pub fn write_atomic(path: &Path, contents: &[u8]) -> io::Result<()> {
    write_atomic_via(&temp_path(path), path, contents)
}

/// Like [`write_atomic`], but with a temporary file of the caller's choice, which must be in the same directory.
pub fn write_atomic_via(temp: &Path, path: &Path, contents: &[u8]) -> io::Result<()> {
    replace(temp, path, contents, File::sync_all)?;
    // The rename survives a power failure only once the directory is synced.
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(dir)?.sync_all()
}

/// Like [`write_atomic_via`], but does not sync to disk, so a power failure may leave `path` truncated.
///
/// Use this function only for files that have a checksum or are rewritten at startup.
pub fn write_atomic_unsynced(temp: &Path, path: &Path, contents: &[u8]) -> io::Result<()> {
    replace(temp, path, contents, |_| Ok(()))
}

/// Returns `path` with `.tmp` appended.
pub fn temp_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    name.into()
}

fn replace(temp: &Path, path: &Path, contents: &[u8], sync: fn(&File) -> io::Result<()>) -> io::Result<()> {
    let mut file = File::create(temp)?;
    let result = file.write_all(contents).and_then(|()| sync(&file)).and_then(|()| fs::rename(temp, path));
    if result.is_err() {
        // Free the space, because the disk may be full.
        let _ = fs::remove_file(temp);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_the_file_and_a_stale_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state.json");
        fs::write(&path, "old contents").unwrap();
        fs::write(dir.path().join("state.json.tmp"), "left by a crash").unwrap();

        write_atomic(&path, b"new").unwrap();

        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn failed_write_keeps_the_old_contents() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state.json");
        write_atomic_unsynced(&dir.path().join("next"), &path, b"old").unwrap();
        fs::create_dir(temp_path(&path)).unwrap();

        assert!(write_atomic(&path, b"new").is_err());
        assert_eq!(fs::read(&path).unwrap(), b"old");
    }

    #[test]
    fn failed_rename_removes_the_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("directory");
        fs::create_dir(&path).unwrap();

        assert!(write_atomic(&path, b"new").is_err());
        assert!(!temp_path(&path).exists());
    }
}
