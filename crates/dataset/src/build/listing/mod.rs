//! Expands the paths and URLs of a source into files, and fingerprints the result.
//!
//! Spark, Hive and data warehouses write a table as many files, with partition directories such as `day=2026-12-01/`
//! and with marker and metadata files next to the data. Listing reads no file contents.

mod error;
mod local;
mod markers;
mod partitioned;
mod remote;
mod rocksdb;

use std::{
    collections::BTreeSet,
    ffi::OsStr,
    path::{Path, PathBuf},
};

use tokio::task::spawn_blocking;
use types::Digest;
use url::Url;

pub use error::ListError;
pub use local::list_files;
use markers::Markers;
pub(super) use partitioned::SHARD_COLUMN;
pub use remote::RemoteObject;
pub(super) use remote::{download, download_dir};
pub(super) use rocksdb::CURRENT;

use super::{Error, Format, PartitionColumn, SourceFile};

/// The marker that Spark and Hadoop write after all data files.
const SUCCESS_MARKER: &str = "_SUCCESS";

/// The paths or URLs of a build's input, and the options for listing them.
#[derive(Clone, Debug)]
pub struct SourceSpec {
    /// Local paths or URLs of files and directories, in reading order.
    pub from: Vec<PathBuf>,
    /// The format of all files, or `None` to detect it from each file's extension.
    pub format: Option<Format>,
    /// The number of shards, if the source is partitioned by shard.
    pub partitions: Option<u16>,
    /// Whether to require that no job is writing to the source, and that every machine sees the same files throughout
    /// the build. This is always required of a partitioned source and of RocksDB.
    pub require_stable: bool,
}

/// The state of a source at the time it was listed.
#[derive(Clone, Debug)]
pub struct Listing {
    spec: SourceSpec,
    /// A digest of the listing, or `None` if any file has no revision (ETag or modification time).
    fingerprint: Option<Digest>,
    /// The path of each file, with its size and its ETag or modification time. Used to report which file changed
    /// between two listings.
    revisions: BTreeSet<(PathBuf, String)>,
    /// The canonical paths of the local files and directories in [`SourceSpec::from`].
    pub(super) local_roots: Vec<PathBuf>,
    /// Directories of Delta or Hudi tables, whose transaction logs are ignored.
    pub tables_with_logs: BTreeSet<PathBuf>,
    /// Number of directories in [`SourceSpec::from`] that are marked as complete. A directory is marked if it has a
    /// `_SUCCESS` marker, or if each of its data files is below one.
    pub marked_dirs: u32,
    /// The first directory that lacks a `_SUCCESS` marker, if any directory in [`SourceSpec::from`] is not marked.
    pub unmarked: Option<PathBuf>,
    /// A staging directory or marker of an unfinished job. It is an error instead if the source must be stable.
    pub uncommitted: Option<PathBuf>,
}

/// The result of listing one path or URL of the source.
#[derive(Debug, Default)]
struct Found {
    /// The local path or URL that was listed.
    root: PathBuf,
    /// The non-empty data files, sorted by name.
    files: Vec<FoundFile>,
    /// The relative paths of the empty files, except tool metadata.
    empty: Vec<PathBuf>,
    /// The canonical path of a local source, or `None` for a remote source. The listing's fingerprint includes it,
    /// because unrelated files can have the same size and modification time.
    local_root: Option<PathBuf>,
    is_dir: bool,
    markers: Markers,
    /// A Spark or Hadoop staging directory that still holds uncommitted files, if any.
    uncommitted: Option<PathBuf>,
    tables_with_logs: BTreeSet<PathBuf>,
}

#[derive(Debug)]
struct FoundFile {
    /// The local path or URL.
    path: PathBuf,
    /// The file's path relative to the listed directory. If the source names the file directly, this is the file name.
    name: PathBuf,
    /// The file's size and its ETag or modification time, for detecting changes. `None` if these are unavailable, as
    /// for a pipe.
    revision: Option<String>,
    object: Option<RemoteObject>,
}

impl SourceSpec {
    /// Lists the source's files. They follow the order of the paths in `from`, and are sorted by name within a
    /// directory.
    pub async fn list(&self) -> Result<(Vec<SourceFile>, Listing), ListError> {
        let mut listing = Listing {
            spec: self.clone(),
            fingerprint: None,
            revisions: BTreeSet::new(),
            local_roots: Vec::new(),
            tables_with_logs: BTreeSet::new(),
            marked_dirs: 0,
            unmarked: None,
            uncommitted: None,
        };
        let (mut sources, mut fields, mut lacks_revision) = (Vec::new(), Vec::new(), false);
        for location in &self.from {
            let mut found = find(location, self.is_rocksdb()).await?;
            if self.partitions.is_some() {
                partitioned::check_complete(location, &found)?;
            }
            listing.add_markers(&found)?;
            sources.extend(self.sources(&mut found)?);
            listing.local_roots.extend(found.local_root.clone());
            fields.extend(found.local_root.map(|root| root.into_os_string().into_encoded_bytes()));
            listing.tables_with_logs.extend(found.tables_with_logs);
            for file in found.files {
                let format = self.format_of(&file, found.is_dir)?;
                lacks_revision |= file.revision.is_none();
                let revision = file.revision.unwrap_or_default();
                fields.push(file.name.into_os_string().into_encoded_bytes());
                fields.push(format!("{format} {revision}").into_bytes());
                listing.revisions.insert((file.path, revision));
            }
        }
        listing.fingerprint = (!lacks_revision).then(|| Digest::of(&fields.join(&0)));
        Ok((sources, listing))
    }

    /// Returns a data file that is newer than the `_SUCCESS` marker in its directory, a sign that the source is still
    /// being copied. Callers should only warn, because a finished copy may have written the marker first.
    ///
    /// Lists the source again, ignoring errors. Returns `None` if the source is allowed to change during the build.
    pub async fn find_newer_than_marker(&self) -> Option<PathBuf> {
        for location in self.from.iter().filter(|_| self.must_be_stable()) {
            let newer = match Location::parse(location).ok()? {
                Location::Remote(url) => remote::find_newer_than_marker(url).await,
                Location::Local(path) => spawn_blocking(move || local::find_newer_than_marker(&path)).await.ok()?,
            };
            if newer.is_some() {
                return newer;
            }
        }
        None
    }

    fn must_be_stable(&self) -> bool {
        self.require_stable || self.partitions.is_some() || self.is_rocksdb()
    }

    fn is_rocksdb(&self) -> bool {
        self.format == Some(Format::RocksDb)
    }

    /// Returns the sources among the files of `found`, and removes the files that are not read from it.
    fn sources(&self, found: &mut Found) -> Result<Vec<SourceFile>, ListError> {
        if self.is_rocksdb() {
            return rocksdb::databases(found, self.partitions);
        }
        if self.format.is_none() && found.is_dir && found.files.iter().any(|file| file.name.ends_with(CURRENT)) {
            return Err(ListError::UnexpectedRocksDb { dir: found.root.clone() });
        }
        found.files.iter().map(|file| self.source_file(file, found.is_dir)).collect()
    }

    fn format_of(&self, found: &FoundFile, is_in_dir: bool) -> Result<Format, ListError> {
        let format = self.format.or_else(|| Format::from_path(&found.path));
        match format {
            Some(format) => Ok(format),
            // A directory may hold checksums of its data files, which must not become rows.
            None if is_in_dir => Err(ListError::UnknownFormat { file: found.path.clone() }),
            None => Ok(Format::Unknown),
        }
    }

    fn source_file(&self, found: &FoundFile, is_in_dir: bool) -> Result<SourceFile, ListError> {
        let dir = found.name.parent().unwrap_or(Path::new(""));
        let shard = self.partitions.map(|shards| partitioned::shard_of(dir, &found.path, shards)).transpose()?;
        let file = SourceFile::new(found.path.clone(), self.format_of(found, is_in_dir)?);
        // The shard's directory is not a column.
        let dirs = dir.iter().skip(usize::from(shard.is_some()));
        let partitions = dirs.filter_map(OsStr::to_str).filter_map(PartitionColumn::parse).collect();
        Ok(SourceFile { partitions, shard, object: found.object.clone(), ..file })
    }
}

impl Found {
    /// Returns the local path or URL of a relative path.
    fn path_of(&self, name: &Path) -> PathBuf {
        if name.as_os_str().is_empty() { self.root.clone() } else { self.root.join(name) }
    }

    /// Returns an error if a job that writes the source has failed or is still running.
    fn check_committed(&self) -> Result<(), ListError> {
        if let Some(dir) = &self.uncommitted {
            return Err(ListError::Uncommitted { dir: dir.clone() });
        }
        self.markers.unfinished().map_or(Ok(()), |name| Err(ListError::Unfinished { marker: self.path_of(name) }))
    }

    /// Returns the first directory that lacks a `_SUCCESS` marker, or `None` if markers cover all data files.
    fn unmarked_dir(&self) -> Option<PathBuf> {
        if self.files.is_empty() && !self.markers.has_success() {
            return Some(self.root.clone());
        }
        let file = self.files.iter().find(|file| !self.markers.covers(&file.name))?;
        file.name.parent().map(|dir| self.path_of(dir))
    }
}

impl Listing {
    /// Returns the digest of the files' names, formats, sizes, and ETags or modification times.
    pub(super) fn fingerprint(&self) -> Option<Digest> {
        self.fingerprint
    }

    /// Returns whether the source must stay unchanged during the build. See [`SourceSpec::require_stable`].
    pub(super) fn must_be_stable(&self) -> bool {
        self.spec.must_be_stable()
    }

    /// Records the markers of one path or URL. Fails if a job is unfinished and the source must be stable.
    fn add_markers(&mut self, found: &Found) -> Result<(), ListError> {
        if let Err(error) = found.check_committed() {
            if self.must_be_stable() {
                return Err(error);
            }
            self.uncommitted = self.uncommitted.take().or_else(|| error.changed_file());
        }
        if found.is_dir {
            let unmarked = found.unmarked_dir();
            self.marked_dirs += u32::from(unmarked.is_none());
            self.unmarked = self.unmarked.take().or(unmarked);
        }
        Ok(())
    }

    /// Lists the source again, and returns [`Error::SourceChanged`] if it differs.
    pub(super) async fn check_unchanged(&self) -> Result<(), Error> {
        let file = match self.spec.list().await {
            Ok((_, now)) => self.revisions.symmetric_difference(&now.revisions).next().map(|(file, _)| file.clone()),
            Err(error) => Some(error.changed_file().ok_or(error)?),
        };
        file.map_or(Ok(()), |file| Err(Error::SourceChanged { file }))
    }
}

enum Location<'a> {
    Local(PathBuf),
    Remote(&'a str),
}

impl<'a> Location<'a> {
    fn parse(location: &'a Path) -> Result<Self, ListError> {
        let url = location.to_str().filter(|text| text.contains("://") || text.starts_with("file:/"));
        match url.and_then(|text| Some((text, Url::parse(text).ok()?))) {
            None => Ok(Self::Local(location.to_owned())),
            Some((text, url)) if url.scheme() != "file" => Ok(Self::Remote(text)),
            Some((text, url)) => {
                let path = url.to_file_path().ok().filter(|_| url.query().is_none() && url.fragment().is_none());
                path.map(Self::Local).ok_or_else(|| ListError::FileUrl { url: text.to_owned() })
            }
        }
    }
}

async fn find(location: &Path, is_rocksdb: bool) -> Result<Found, ListError> {
    let found = match Location::parse(location)? {
        Location::Remote(url) => return remote::find(url).await,
        Location::Local(path) => spawn_blocking(move || local::find(&path, is_rocksdb)).await,
    };
    found.map_err(|error| ListError::Io { path: location.to_owned(), source: error.into() })?
}

/// Returns whether a name is tool metadata, such as `_SUCCESS`, `_temporary/` or `.part-0.csv.crc`. Partition
/// directories such as `_day=1/` are not tool metadata.
pub fn is_tool_metadata(name: &str) -> bool {
    name.starts_with('.') || (name.starts_with('_') && !name.contains('='))
}

/// Returns whether `name` is a directory name that Spark, Hadoop or the S3A magic committer uses for uncommitted files.
fn is_staging_dir(name: &str) -> bool {
    matches!(name, "_temporary" | "__magic") || name.starts_with(".spark-staging-") || name.starts_with("__magic_job-")
}

/// Returns whether `name` names the transaction log directory of a Delta or Hudi table.
fn is_table_log(name: &str) -> bool {
    matches!(name, "_delta_log" | ".hoodie")
}

#[cfg(test)]
mod tests;
