//! Gives each process a private directory for its indexes.

use std::{
    fs::{DirBuilder, File, TryLockError},
    io,
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use types::Tenant;

use crate::{Error, Result};

/// Maximum number of processes that can share a root directory.
const MAX_PROCESSES: u32 = 64;

/// A directory that no other process uses while this value exists.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    _lock: File,
}

impl Directory {
    /// Locks the first numbered subdirectory of `root` that is not in use. The names are stable, so a restarted process
    /// can reuse its index files.
    pub fn lock(root: &Path) -> Result<Self> {
        for number in 0..MAX_PROCESSES {
            let path = root.join(number.to_string());
            create_private(&path)?;
            let lock = File::options().create(true).append(true).mode(0o600).open(path.join("lock"));
            let lock = lock.map_err(Error::io(&path))?;
            match lock.try_lock() {
                Ok(()) => return Ok(Self { path, _lock: lock }),
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(source)) => return Err(Error::Io { path, source }),
            }
        }
        Err(Error::io(root)(io::Error::other(format!("{MAX_PROCESSES} other processes are using it"))))
    }

    pub(crate) fn tenant_path(&self, tenant: &Tenant) -> PathBuf {
        self.path.join("tenants").join(tenant.to_string())
    }
}

/// Creates a directory and its parents, accessible only to this user.
pub(crate) fn create_private(path: &Path) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(Error::io(path))
}
