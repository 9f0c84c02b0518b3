//! A dataset's directory on the local disk.
//!
//! ```text
//! <data-dir>/manager.lock                   held by the one process that writes versions
//! <data-dir>/server.lock                    held by the one process that serves them
//! <data-dir>/<dataset>/000007-1a2b3c4d/     a complete version, renamed into place after verification
//! <data-dir>/<dataset>/.tmp-000008-…/       a partial download, resumed if the version is still needed
//! <data-dir>/<dataset>/.gone-000005-…-0/    being deleted
//! <data-dir>/<dataset>/serving.json         the served version and overrides, restored after a restart
//! <data-dir>/<dataset>/announced.json       the last announcement and recent failures
//! ```
//!
//! A name without a dot is a complete version. Everything else can be deleted at any time, at the cost of fetching it
//! again.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use dataset::{VersionId, manifest::ShardEntry};
use serde::{Serialize, de::DeserializeOwned};
use service::fs::write_atomic_via;
use tracing::{info, warn};

const DOWNLOAD_PREFIX: &str = ".tmp-";
const DELETING_PREFIX: &str = ".gone-";

/// Deletion rate limit in bytes per second. Freeing many blocks at once can stall other writes to the disk.
const REMOVAL_RATE: u64 = 512 << 20;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to {operation} {}", path.display())]
    Io { operation: &'static str, path: PathBuf, source: io::Error },
    #[error("another {holder} uses {}; pass a different --data-dir", dir.display())]
    Locked { holder: &'static str, dir: PathBuf },
    #[error(
        "dataset name {name:?} is not a valid directory name; use letters, digits, '-', '_' and '.', and do not start with '.'"
    )]
    Name { name: String },
    #[error("{} holds a dataset's stored versions, which the server would delete; pass a different --data-dir", dir.display())]
    StoredVersions { dir: PathBuf },
}

pub(crate) fn failed<P: Into<PathBuf>>(operation: &'static str, path: P) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Io { operation, path: path.into(), source }
}

/// A file lock held for the life of the process. The OS releases it even after `kill -9`.
#[derive(Debug)]
pub struct Lock(#[expect(dead_code, reason = "keeping the file open holds the lock")] File);

impl Lock {
    /// Takes the lock for the process that serves from `data_dir`.
    pub fn for_server(data_dir: &Path) -> Result<Self, Error> {
        Self::acquire(data_dir, "server.lock", "server")
    }

    /// Takes the manager lock. Only the holder may download or delete dataset versions in `data_dir`.
    pub fn for_manager(data_dir: &Path) -> Result<Self, Error> {
        Self::acquire(data_dir, "manager.lock", "manager")
    }

    fn acquire(data_dir: &Path, name: &str, holder: &'static str) -> Result<Self, Error> {
        fs::create_dir_all(data_dir).map_err(failed("create", data_dir))?;
        let path = data_dir.join(name);
        let file = File::options().create(true).truncate(false).write(true).open(&path);
        let file = file.map_err(failed("open", &path))?;
        match file.try_lock() {
            Ok(()) => Ok(Self(file)),
            Err(TryLockError::WouldBlock) => Err(Error::Locked { holder, dir: data_dir.to_owned() }),
            Err(TryLockError::Error(source)) => Err(failed("lock", &path)(source)),
        }
    }
}

/// The directory of one dataset. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct DatasetDir {
    dir: PathBuf,
}

impl DatasetDir {
    /// Opens the dataset's directory, creating it if necessary.
    pub(crate) fn open(data_dir: &Path, dataset: &str) -> Result<Self, Error> {
        let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        if dataset.is_empty() || dataset.starts_with('.') || !dataset.chars().all(plain) {
            return Err(Error::Name { name: dataset.to_owned() });
        }
        let dir = data_dir.join(dataset);
        if dataset::is_versions_dir(&dir) {
            return Err(Error::StoredVersions { dir });
        }
        fs::create_dir_all(&dir).map_err(failed("create", &dir))?;
        sync_dir(data_dir)?;
        Ok(Self { dir })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn version(&self, version: VersionId) -> PathBuf {
        self.dir.join(version.to_string())
    }

    pub(crate) fn download(&self, version: VersionId) -> PathBuf {
        self.dir.join(format!("{DOWNLOAD_PREFIX}{version}"))
    }

    /// Returns the complete versions, in arbitrary order.
    pub(crate) fn versions(&self) -> Result<Vec<VersionId>, Error> {
        Ok(self.names()?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// Returns the partially downloaded versions, in arbitrary order.
    pub(crate) fn downloads(&self) -> Result<Vec<VersionId>, Error> {
        Ok(self.names()?.iter().filter_map(|name| download(name)).collect())
    }

    /// Returns the garbage left by killed processes: unfinished deletions, and download directories with invalid names.
    pub(crate) fn leftovers(&self) -> Result<Vec<PathBuf>, Error> {
        let mut names = self.names()?;
        names.retain(|name| {
            name.starts_with(DELETING_PREFIX) || (name.starts_with(DOWNLOAD_PREFIX) && download(name).is_none())
        });
        Ok(names.iter().map(|name| self.dir.join(name)).collect())
    }

    /// Returns how many bytes of the given shards a partial download has written to disk. The bytes are not verified.
    pub(crate) fn downloaded(&self, version: VersionId, shards: &[&ShardEntry]) -> u64 {
        let dir = self.download(version);
        let files = shards.iter().flat_map(|shard| shard.files.iter().map(|file| (shard.dir_name(), file)));
        let size_on_disk = |name: PathBuf| fs::symlink_metadata(name).map_or(0, |metadata| metadata.len());
        files.map(|(shard, file)| size_on_disk(dir.join(shard).join(&file.name)).min(file.size)).sum()
    }

    /// Durably renames a verified download into place as a version.
    pub(crate) fn commit_download(&self, version: VersionId) -> Result<(), Error> {
        let (from, to) = (self.download(version), self.version(version));
        sync_tree(&from)?;
        fs::rename(&from, &to).map_err(failed("rename to", &to))?;
        sync_dir(&self.dir)
    }

    /// Renames the partial download of `version`, if any, in preparation for deletion. Pass the returned directory to
    /// [`remove_slowly`].
    pub(crate) fn set_download_aside(&self, version: VersionId) -> Result<Option<PathBuf>, Error> {
        let from = self.download(version);
        match from.exists() {
            true => self.move_aside(&from, version).map(Some),
            false => Ok(None),
        }
    }

    /// Renames the directory of `version` in preparation for deletion, so that the version is no longer listed. Pass
    /// the returned directory to [`remove_slowly`].
    pub(crate) fn set_aside(&self, version: VersionId) -> Result<PathBuf, Error> {
        self.move_aside(&self.version(version), version)
    }

    fn move_aside(&self, from: &Path, version: VersionId) -> Result<PathBuf, Error> {
        // An earlier directory of the same version may still be in the process of being deleted.
        let mut names = (0..).map(|number| self.dir.join(format!("{DELETING_PREFIX}{version}-{number}")));
        let to = names.find(|name| !name.exists()).expect("the sequence is infinite");
        fs::rename(from, &to).map_err(failed("rename", from))?;
        sync_dir(&self.dir)?;
        Ok(to)
    }

    fn names(&self) -> Result<Vec<String>, Error> {
        let failed = || failed("list", &self.dir);
        let entries = fs::read_dir(&self.dir).map_err(failed())?;
        let names = entries.map(|entry| Ok(entry?.file_name().into_string().unwrap_or_default()));
        names.collect::<io::Result<_>>().map_err(failed())
    }
}

fn download(name: &str) -> Option<VersionId> {
    name.strip_prefix(DOWNLOAD_PREFIX)?.parse().ok()
}

/// Returns the free space available in `dir`, in bytes.
pub(crate) fn free_bytes(dir: &Path) -> Result<u64, Error> {
    let stat = rustix::fs::statvfs(dir).map_err(|error| failed("get the free space of", dir)(error.into()))?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Deletes a directory file by file at a limited rate. Failures are logged and retried at the next start.
pub(crate) async fn remove_slowly(dir: PathBuf) {
    match remove_files(&dir).await {
        Ok(bytes) => info!(dir = %dir.display(), bytes, "directory deleted"),
        Err(error) => {
            warn!(dir = %dir.display(), error = %error, "failed to delete directory; will retry at the next start")
        }
    }
}

async fn remove_files(dir: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        let mut entries = tokio::fs::read_dir(&dir).await?;
        while let Some(entry) = entries.next_entry().await? {
            let metadata = entry.metadata().await?;
            if metadata.is_dir() {
                dirs.push(entry.path());
                continue;
            }
            tokio::fs::remove_file(entry.path()).await?;
            bytes += metadata.len();
            tokio::time::sleep(Duration::from_millis(metadata.len() * 1000 / REMOVAL_RATE)).await;
        }
    }
    tokio::fs::remove_dir_all(dir).await?; // only empty directories remain
    Ok(bytes)
}

/// Atomically and durably replaces a small JSON file.
pub(crate) fn write_json(path: &Path, value: &impl Serialize) -> Result<(), Error> {
    let text = serde_json::to_vec_pretty(value).expect("all map keys are strings");
    write_atomic_via(&path.with_extension("json.new"), path, &text).map_err(failed("write", path))
}

/// Reads a file written by [`write_json`]. Returns the default value if the file is missing, unreadable or corrupt. An
/// unreadable or corrupt file is also logged.
pub(crate) fn read_json<T: DeserializeOwned + Default>(path: &Path) -> T {
    let text = match fs::read(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return T::default(),
        Err(error) => {
            warn!(path = %path.display(), %error, "failed to read state file; using defaults");
            return T::default();
        }
    };
    serde_json::from_slice(&text).unwrap_or_else(|error| {
        warn!(path = %path.display(), %error, "state file is corrupt; using defaults");
        T::default()
    })
}

fn sync_dir(dir: &Path) -> Result<(), Error> {
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(failed("flush", dir))
}

/// Flushes `dir` and everything in it to disk.
fn sync_tree(dir: &Path) -> Result<(), Error> {
    for entry in fs::read_dir(dir).map_err(failed("list", dir))? {
        let path = entry.map_err(failed("list", dir))?.path();
        match path.is_dir() {
            true => sync_tree(&path)?,
            false => File::open(&path).and_then(|file| file.sync_all()).map_err(failed("flush", &path))?,
        }
    }
    sync_dir(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version() -> VersionId {
        "000007-1a2b3c4d".parse().unwrap()
    }

    #[test]
    fn directory_allows_one_manager_and_one_server() {
        let dir = tempfile::tempdir().unwrap();
        let manager = Lock::for_manager(dir.path()).unwrap();
        let _server = Lock::for_server(dir.path()).unwrap();
        assert!(matches!(Lock::for_manager(dir.path()), Err(Error::Locked { holder: "manager", .. })));
        assert!(matches!(Lock::for_server(dir.path()), Err(Error::Locked { holder: "server", .. })));
        drop(manager);
        Lock::for_manager(dir.path()).unwrap();
    }

    #[test]
    fn rejects_dataset_names_that_escape_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["", "..", ".hidden", "a/b", "../x", "a b"] {
            assert!(matches!(DatasetDir::open(dir.path(), name), Err(Error::Name { .. })), "{name:?}");
        }
        DatasetDir::open(dir.path(), "packages_v1.2-a").unwrap();
    }

    #[test]
    fn stored_versions_are_not_used_as_local_copies() {
        let dir = tempfile::tempdir().unwrap();
        DatasetDir::open(dir.path(), "versions").unwrap();
        fs::create_dir(dir.path().join("sequences")).unwrap();
        assert!(matches!(DatasetDir::open(dir.path(), "versions"), Err(Error::StoredVersions { .. })));
    }

    #[test]
    fn download_becomes_a_version_only_when_committed() {
        let dir = tempfile::tempdir().unwrap();
        let dataset_dir = DatasetDir::open(dir.path(), "facts").unwrap();
        fs::create_dir_all(dataset_dir.download(version()).join("shard-0000")).unwrap();
        fs::write(dataset_dir.download(version()).join("shard-0000/1.sst"), "records").unwrap();
        fs::write(dataset_dir.path().join("serving.json"), "{}").unwrap();
        assert_eq!(dataset_dir.versions().unwrap(), []);
        assert_eq!((dataset_dir.downloads().unwrap(), dataset_dir.leftovers().unwrap()), (vec![version()], Vec::new()));
        fs::create_dir(dataset_dir.path().join(".tmp-f3Xk2a")).unwrap();
        assert_eq!(
            dataset_dir.leftovers().unwrap(),
            [dataset_dir.path().join(".tmp-f3Xk2a")],
            "the name is not a version ID"
        );
        fs::remove_dir(dataset_dir.path().join(".tmp-f3Xk2a")).unwrap();

        dataset_dir.commit_download(version()).unwrap();
        assert_eq!(dataset_dir.versions().unwrap(), [version()]);
        assert_eq!((dataset_dir.downloads().unwrap(), dataset_dir.leftovers().unwrap()), (Vec::new(), Vec::new()));
    }

    #[tokio::test]
    async fn removal_unlists_a_version_before_deleting_its_files() {
        let dir = tempfile::tempdir().unwrap();
        let dataset_dir = DatasetDir::open(dir.path(), "facts").unwrap();
        fs::create_dir_all(dataset_dir.version(version()).join("shard-0000")).unwrap();
        fs::write(dataset_dir.version(version()).join("shard-0000/1.sst"), "records").unwrap();

        let deleting = dataset_dir.set_aside(version()).unwrap();
        assert_eq!(dataset_dir.versions().unwrap(), []);
        assert_eq!(dataset_dir.leftovers().unwrap(), std::slice::from_ref(&deleting));
        remove_slowly(deleting.clone()).await;
        assert!(!deleting.exists());
    }

    #[test]
    fn state_file_round_trips_and_corruption_yields_the_default() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("serving.json");
        assert!(read_json::<Vec<u32>>(&path).is_empty());
        write_json(&path, &[1, 2]).unwrap();
        assert_eq!(read_json::<Vec<u32>>(&path), [1, 2]);
        fs::write(&path, "[1,").unwrap();
        assert!(read_json::<Vec<u32>>(&path).is_empty());
    }
}
