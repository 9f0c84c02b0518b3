//! Opens paths below a directory without ever leaving it.

use std::os::fd::{AsFd, OwnedFd};

use rustix::{
    fs::{Mode, OFlags, ResolveFlags, openat, openat2},
    io::Errno,
};

/// Maximum attempts when `openat2` fails because of concurrent renames.
const MAX_ATTEMPTS: u32 = 4;

/// Opens `key` below `root`. An empty key is the root itself.
///
/// Fails with `EINVAL` if the key is absolute, contains a NUL byte, or has an empty, `.` or `..` component. Listings
/// never produce such keys. Fails with `ELOOP` or `ENOTDIR` if the path contains a symbolic link. Other errors come
/// from the kernel.
pub(super) fn open(root: impl AsFd, key: &[u8], flags: OFlags) -> Result<OwnedFd, Errno> {
    if key.is_empty() {
        return openat(root, c".", flags, Mode::empty());
    }
    validate_key(key)?;
    match open_with_openat2(root.as_fd(), key, flags) {
        // `openat2` is unavailable before Linux 5.6, under gVisor, and with older seccomp profiles.
        Err(Errno::NOSYS | Errno::PERM | Errno::AGAIN) => open_by_component(root, key, flags),
        opened => opened,
    }
}

/// Opens a direct child of `dir`. No path resolution is needed. Returns the same errors as [`open`].
pub(super) fn open_in(dir: impl AsFd, name: &[u8], flags: OFlags) -> Result<OwnedFd, Errno> {
    if name.contains(&b'/') {
        return Err(Errno::INVAL);
    }
    validate_key(name)?;
    openat(dir, name, flags | OFlags::NOFOLLOW, Mode::empty())
}

pub(super) fn validate_key(key: &[u8]) -> Result<(), Errno> {
    let is_valid = |part: &[u8]| !matches!(part, b"" | b"." | b"..") && !part.contains(&0);
    if key.split(|&byte| byte == b'/').all(is_valid) { Ok(()) } else { Err(Errno::INVAL) }
}

fn open_with_openat2(root: impl AsFd, key: &[u8], flags: OFlags) -> Result<OwnedFd, Errno> {
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_MAGICLINKS;
    let mut result = Err(Errno::AGAIN);
    for _ in 0..MAX_ATTEMPTS {
        result = openat2(root.as_fd(), key, flags, Mode::empty(), resolve);
        if !matches!(result, Err(Errno::AGAIN | Errno::INTR)) {
            break;
        }
    }
    result
}

/// Opens `key` without `openat2`. Opens each component relative to its parent and rejects symbolic links, so that a
/// concurrent rename cannot redirect the path outside `root`.
fn open_by_component(root: impl AsFd, key: &[u8], flags: OFlags) -> Result<OwnedFd, Errno> {
    let traverse_flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut parts = key.split(|&byte| byte == b'/');
    let last = parts.next_back().unwrap_or(key);
    let mut dir = openat(root, c".", traverse_flags, Mode::empty())?;
    for part in parts {
        dir = openat(&dir, part, traverse_flags, Mode::empty())?;
    }
    openat(&dir, last, flags | OFlags::NOFOLLOW, Mode::empty())
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use rustix::fs::{CWD, fstat};
    use tempfile::TempDir;

    use super::*;

    /// The fallback rarely runs, so compare it with `openat2`.
    #[test]
    fn fallback_agrees_with_openat2() {
        let outer = TempDir::new().unwrap();
        let inner = outer.path().join("root");
        fs::create_dir_all(inner.join("a/b")).unwrap();
        fs::write(inner.join("a/b/file"), "").unwrap();
        fs::write(outer.path().join("secret"), "").unwrap();
        symlink("a", inner.join("to-folder")).unwrap();
        symlink("a/b/file", inner.join("to-file")).unwrap();
        symlink("..", inner.join("out")).unwrap();
        symlink("loop", inner.join("loop")).unwrap();

        let dir = OFlags::RDONLY | OFlags::DIRECTORY;
        let root = openat(CWD, &inner, dir, Mode::empty()).unwrap();
        let inode = |open: fn(&OwnedFd, &[u8], OFlags) -> Result<OwnedFd, Errno>, key: &[u8], flags| {
            open(&root, key, flags).map(|opened| fstat(opened).unwrap().st_ino)
        };
        let mut opened = 0;
        for key in
            ["a", "a/b", "a/b/file", "a/none", "none/a", "a/b/file/x", "to-folder/b", "to-file", "out/secret", "loop"]
        {
            for flags in [OFlags::RDONLY, dir] {
                let with_openat2 = inode(|root, key, flags| open_with_openat2(root, key, flags), key.as_bytes(), flags);
                let by_component = inode(|root, key, flags| open_by_component(root, key, flags), key.as_bytes(), flags);
                opened += usize::from(with_openat2.is_ok());
                // For a link in the path, one returns ELOOP and the other ENOTDIR. Both mean that the file is gone.
                let normalize = |result: Result<u64, Errno>| {
                    result.map_err(|error| if error == Errno::NOTDIR { Errno::LOOP } else { error })
                };
                assert_eq!(normalize(with_openat2), normalize(by_component), "{key} {flags:?}");
            }
        }
        assert_eq!(opened, 5);
    }

    #[test]
    fn rejects_keys_that_no_listing_produces() {
        let root = openat(CWD, "/", OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty()).unwrap();
        for key in ["..", ".", "a/../b", "a/./b", "/etc", "a//b", "a/", "a\0b"] {
            assert_eq!(open(&root, key.as_bytes(), OFlags::RDONLY).unwrap_err(), Errno::INVAL, "{key:?}");
        }
    }
}
