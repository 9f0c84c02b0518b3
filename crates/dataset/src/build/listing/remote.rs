//! Lists a source in object storage, and downloads the files that a build reads.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use store::{Entry, Read, Store};

use super::{Found, FoundFile, ListError, SUCCESS_MARKER, is_staging_dir, is_table_log, is_tool_metadata};
use crate::build::{Build, BuildProgress, Error, ProgressFn, source_file::percent_decode};

/// Prefix of the environment variables that apply only to the source, such as `DRAGNET_SOURCE_AWS_ENDPOINT`.
const ENV_PREFIX: &str = "DRAGNET_SOURCE_";
/// Maximum number of concurrent downloads. Each buffers about [`WRITE_BYTES`].
const MAX_DOWNLOADS: usize = 4;
/// Number of bytes to collect before writing them to disk.
const WRITE_BYTES: usize = 1 << 20;

/// A source file in object storage, with its ETag at the time of the listing.
#[derive(Clone, Debug)]
pub struct RemoteObject {
    store: Store,
    entry: Entry,
}

pub(super) async fn find(url: &str) -> Result<Found, ListError> {
    let url = url.trim_end_matches('/');
    if let Some(object) = find_object(url).await {
        return Ok(Found { root: url.into(), files: vec![object.into_file(url.into())], ..Found::default() });
    }
    let failed = |error: store::Error| ListError::Store { url: url.to_owned(), reason: error.summary() };
    let store = Store::open_with_env_prefix(url, ENV_PREFIX).map_err(failed)?;
    let entries: Vec<Entry> = store.entries().try_collect().await.map_err(failed)?;
    if entries.is_empty() {
        return Err(ListError::NotFound { url: url.to_owned() });
    }
    let mut found = Found { root: url.into(), is_dir: true, ..Found::default() };
    for mut entry in entries {
        found.markers.add(Path::new(&entry.key));
        if entry.key.split('/').any(is_table_log) {
            found.tables_with_logs.insert(url.into());
        }
        // Empty objects include the placeholders of directories.
        if entry.bytes > 0 && found.uncommitted.is_none() {
            found.uncommitted = staging_dir_of(&entry.key).map(|dir| format!("{url}/{dir}").into());
        }
        if entry.key.split('/').any(is_tool_metadata) {
            continue;
        }
        if entry.bytes == 0 {
            found.empty.push(entry.key.into());
        } else {
            if !entry.has_server_etag() {
                // An S3 gateway in front of a file system omits the ETag from listings if the file was not uploaded
                // through the gateway. A request for the object itself returns an ETag based on the modification time.
                entry.etag = store.etag(&entry.key).await.map_err(failed)?.unwrap_or_default();
            }
            let path = format!("{url}/{}", entry.key).into();
            found.files.push(RemoteObject { store: store.clone(), entry }.into_file(path));
        }
    }
    found.files.sort_unstable_by(|left, right| left.name.cmp(&right.name));
    Ok(found)
}

/// Returns the Spark or Hadoop staging directory that holds the object `key`, if any.
pub(super) fn staging_dir_of(key: &str) -> Option<&str> {
    let mut dirs = key.match_indices('/').map(|(end, _)| &key[..end]);
    dirs.find(|dir| dir.rsplit('/').next().is_some_and(is_staging_dir))
}

/// Returns a data file below `url` that was written after the `_SUCCESS` marker.
///
/// Returns `None` if `url` is the root of a bucket, because the store cannot list modification times there.
pub(super) async fn find_newer_than_marker(url: &str) -> Option<PathBuf> {
    let url = url.trim_end_matches('/');
    let (parent, name) = url.rsplit_once('/').filter(|(parent, _)| parent.contains("://"))?;
    let store = Store::open_with_env_prefix(parent, ENV_PREFIX).ok()?;
    let objects: Vec<_> = store.list_with_times(&percent_decode(name)).try_collect().await.ok()?;
    let mut objects = objects.iter().filter_map(|object| Some((object.key.split_once('/')?.1, object)));
    let (_, marker) = objects.clone().find(|(key, _)| *key == SUCCESS_MARKER)?;
    let (key, _) = objects.find(|(key, object)| {
        object.bytes > 0 && object.written_at_ms > marker.written_at_ms && !key.split('/').any(is_tool_metadata)
    })?;
    Some(format!("{url}/{key}").into())
}

/// Returns the object at `url`, or `None` if `url` may be a directory.
///
/// Errors are ignored, because this lookup may be denied if the credentials cover only a directory. The caller falls
/// back to listing `url`, which reveals any real storage problem.
async fn find_object(url: &str) -> Option<RemoteObject> {
    let (parent, name) = url.rsplit_once('/').filter(|(parent, _)| parent.contains("://"))?;
    let (store, key) = (Store::open_with_env_prefix(parent, ENV_PREFIX).ok()?, percent_decode(name));
    let etag = store.etag(&key).await.ok()??;
    // Storage with real directories reports them as empty objects.
    let bytes = store.size(&key).await.ok()?.filter(|bytes| *bytes > 0)?;
    Some(RemoteObject { store, entry: Entry { key, bytes, etag, modified_secs: 0 } })
}

/// Returns the download directory, which is inside a build's temporary directory. The name of each downloaded file or
/// database is its index in [`Build::sources`].
pub(crate) fn download_dir(temp_dir: &Path) -> PathBuf {
    temp_dir.join("source")
}

/// Downloads the remote source files. If `only` is set, downloads just the files needed for that shard.
pub(crate) async fn download(
    build: &Build,
    only: Option<u16>,
    temp_dir: &Path,
    on_progress: &ProgressFn,
) -> Result<(), Error> {
    let dir = download_dir(temp_dir);
    fs::create_dir(&dir).map_err(|source| Error::Temp { path: dir.clone(), source })?;
    let mut objects = Vec::new();
    for (index, source) in build.sources_for(only) {
        let target = dir.join(index.to_string());
        for member in &source.members {
            objects
                .extend(member.object.clone().map(|object| (object, member.path.clone(), target.join(&member.name))));
        }
        objects.extend(source.object.clone().map(|object| (object, source.path.clone(), target)));
    }
    let (done, total) = (AtomicU64::new(0), objects.iter().map(|(object, ..)| object.entry.bytes).sum());
    let progress = &|bytes| {
        on_progress(BuildProgress::Download { done: done.fetch_add(bytes, Ordering::Relaxed) + bytes, total });
    };
    let downloads = objects.into_iter().map(|(object, url, target)| object.download(url, target, progress));
    stream::iter(downloads.collect::<Vec<_>>()).buffer_unordered(MAX_DOWNLOADS).try_collect().await
}

impl RemoteObject {
    fn into_file(self, path: PathBuf) -> FoundFile {
        let Entry { key, bytes, etag, .. } = &self.entry;
        let revision = (!etag.is_empty()).then(|| format!("{bytes} {etag}"));
        FoundFile { path, name: key.into(), revision, object: Some(self) }
    }

    /// Copies the object to `target`. Returns [`Error::SourceChanged`] if the object's ETag has changed since the
    /// listing.
    async fn download(self, url: PathBuf, target: PathBuf, progress: &(dyn Fn(u64) + Sync)) -> Result<(), Error> {
        let failed = |error| match error {
            store::Error::NotFound { .. } => Error::SourceChanged { file: url.clone() },
            error => Error::Read { file: url.clone(), source: io::Error::other(error.summary()) },
        };
        let mut chunks = match self.store.read_if_unchanged(&self.entry).await.map_err(failed)? {
            Read::Content(chunks) => chunks,
            Read::Gone => return Err(Error::SourceChanged { file: url }),
            Read::Unreadable(reason) => return Err(Error::Read { file: url, source: io::Error::other(reason) }),
        };
        let unwritable = |source| Error::Temp { path: target.clone(), source };
        target.parent().map_or(Ok(()), fs::create_dir_all).map_err(unwritable)?;
        let mut file = File::create(&target).map_err(unwritable)?;
        loop {
            let mut buffer = Vec::new();
            while buffer.len() < WRITE_BYTES
                && let Some(chunk) = chunks.try_next().await.map_err(failed)?
            {
                buffer.extend_from_slice(&chunk);
            }
            let bytes = buffer.len();
            let written = tokio::task::spawn_blocking(move || file.write_all(&buffer).map(|()| file)).await;
            file = written.map_err(|_| Error::Panicked)?.map_err(unwritable)?;
            progress(bytes as u64);
            if bytes < WRITE_BYTES {
                return Ok(());
            }
        }
    }
}
