//! Detects unmounted storage by checking for a marker object.
//!
//! An unmounted volume looks like an empty directory. Data written there disappears when the volume is mounted again.
//! If a required marker is absent, the store fails with [`Error::MarkerMissing`] instead of writing data or reporting
//! an object as missing. The orchestrator decides when to write the marker.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use object_store::ObjectStoreExt as _;
use tokio::{sync::RwLock, time::Instant};
use types::Lock as _;

use crate::{
    Error, Store, durable,
    read_errors::is_storage_failure,
    store::{local_error, parse_key},
};

const CONTENT: &[u8] = b"A Dragnet cluster keeps its data here. It stops writing if this object is missing.\n";

/// Caches a successful check for 1 s, to save requests to a bucket.
#[derive(Debug, Default)]
pub(crate) struct CachedCheck(Mutex<Option<Instant>>);

impl CachedCheck {
    const VALID_FOR: Duration = Duration::from_secs(1);

    pub(crate) fn is_valid(&self) -> bool {
        self.passed_within(Self::VALID_FOR)
    }

    fn passed_within(&self, age: Duration) -> bool {
        self.0.locked().is_some_and(|at| at.elapsed() < age)
    }

    pub(crate) fn set(&self, passed: bool) {
        *self.0.locked() = passed.then(Instant::now);
    }
}

#[derive(Debug)]
pub(crate) struct Marker {
    key: String,
    verified: CachedCheck,
    /// Locked for writing while [`Store::refresh_marker`] runs.
    refreshing: RwLock<()>,
}

impl Store {
    /// Opens storage with the URL and marker key that the leader sent.
    pub fn open_marked(url: &str, marker: &str) -> Result<Self, Error> {
        let store = if marker.is_empty() { Self::open(url) } else { Self::open_existing(url) };
        Ok(store?.requiring_marker(marker))
    }

    /// Guards against unmounted storage by requiring the marker object `key` to exist.
    ///
    /// While the marker is absent, writes and removals fail, and reads report "marker missing" instead of "not found".
    /// An empty `key`, as sent by leaders of earlier releases, disables the check.
    #[must_use]
    pub fn requiring_marker(self, key: &str) -> Self {
        let (verified, refreshing) = Default::default();
        let marker = (!key.is_empty()).then(|| Arc::new(Marker { key: key.to_owned(), verified, refreshing }));
        Self { marker, ..self }
    }

    /// Returns the key of the required marker object, if any.
    ///
    /// With a marker, callers can trust "not found" to mean that an object is lost, because an unmounted volume reports
    /// "marker missing" instead.
    pub fn marker(&self) -> Option<&str> {
        self.marker.as_ref().map(|marker| marker.key.as_str())
    }

    /// Reads the marker object from storage, and fails if it is missing. Does nothing if this store requires no marker.
    pub async fn check_marker(&self) -> Result<(), Error> {
        let Some(marker) = &self.marker else { return Ok(()) };
        let to_error = |source| Error::Get { key: marker.key.clone(), source: Box::new(source) };
        // Unlike HEAD, GET returns the server's error code.
        let exists = match self.inner.objects.get(&parse_key(&marker.key).map_err(to_error)?).await {
            Ok(found) => found.bytes().await.map(|_| true).map_err(to_error)?,
            Err(source @ object_store::Error::NotFound { .. }) if !is_storage_failure(&source) => false,
            Err(source) => return Err(to_error(source)),
        };
        marker.verified.set(exists);
        if exists {
            Ok(())
        } else {
            Err(Error::MarkerMissing { url: self.url().to_owned(), marker: marker.key.clone() })
        }
    }

    /// Renews a bucket's cached marker check if it expires soon. Run it concurrently with reads, so that a missing
    /// object or a subsequent write does not cost a further round trip.
    pub async fn refresh_marker(&self) {
        if let Some(marker) = self.marker.as_ref().filter(|_| !self.is_local())
            && !marker.verified.passed_within(CachedCheck::VALID_FOR / 4)
            && let Ok(_refreshing) = marker.refreshing.try_write()
        {
            // The next request that needs the marker repeats a failed check and reports its error.
            let _ = Box::pin(self.check_marker()).await;
        }
    }

    /// Writes the required marker object, which identifies this storage as belonging to the cluster.
    pub async fn write_marker(&self) -> Result<(), Error> {
        let Some(key) = self.marker() else { return Ok(()) };
        if let Some(root) = self.local_root() {
            let created = tokio::task::spawn_blocking(move || durable::create_root(&root)).await;
            let to_error = |source| Error::Put { key: key.to_owned(), source: Box::new(local_error(source)) };
            created.map_err(std::io::Error::other).flatten().map_err(to_error)?;
        }
        self.clone().requiring_marker("").put(key, Bytes::from_static(CONTENT)).await
    }

    /// Checks that the marker exists. A local store checks on every call; a bucket store reuses a successful check for
    /// 1 s.
    pub(crate) async fn ensure_marker(&self) -> Result<(), Error> {
        if let Some(marker) = self.marker.as_ref().filter(|_| !self.is_local()) {
            if !marker.verified.is_valid() {
                drop(marker.refreshing.read().await);
            }
            if marker.verified.is_valid() {
                return Ok(());
            }
        }
        Box::pin(self.check_marker()).await
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const MARKER: &str = "markers/blue";

    fn open(root: &std::path::Path) -> Store {
        Store::open_existing(&format!("file://{}", root.display())).unwrap().requiring_marker(MARKER)
    }

    #[tokio::test]
    async fn empty_mount_point_fails_reads_and_writes() {
        let dir = tempfile::tempdir().unwrap();
        let (root, volume, file) = (dir.path().join("objects"), dir.path().join("volume"), dir.path().join("file"));
        fs::write(&file, "content").unwrap();
        let store = open(&root);
        store.write_marker().await.unwrap();
        store.put("a/old", "old".into()).await.unwrap();
        fs::rename(&root, &volume).unwrap();
        fs::create_dir(&root).unwrap();

        let results = [
            store.put("a/new", "new".into()).await,
            store.put_new("a/new", "new".into()).await.map(drop),
            store.put_copy("a/new", &file).await.map(drop),
            store.copy("a/old", "a/new").await,
            store.compare_and_swap("a/new", None, "new".into()).await.map(drop),
            store.remove("a/old").await,
            store.remove_dir("a").await,
            store.get("a/old").await.map(drop),
            store.get_optional("a/old").await.map(drop),
            store.get_versioned("a/old").await.map(drop),
            store.get_range("a/old", 0..1).await.map(drop),
            store.size("a/old").await.map(drop),
            store.list("a").await.map(drop),
        ];

        for (number, result) in results.iter().enumerate() {
            let is_transient = |error: &Error| matches!(error, Error::MarkerMissing { .. }) && error.is_retryable();
            assert!(result.as_ref().is_err_and(is_transient), "call {number}: {result:?}");
        }
        fs::remove_dir(&root).expect("nothing was written");
        fs::rename(&volume, &root).unwrap();
        store.put("a/new", "new".into()).await.unwrap();
        assert_eq!(store.get("a/old").await.unwrap(), "old");
        assert_eq!(store.get_optional("a/never").await.unwrap(), None);
    }

    #[tokio::test]
    async fn missing_root_is_created_only_with_the_marker() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("mount point/objects");
        let store = open(&root);
        assert!(matches!(store.put("a", "a".into()).await, Err(Error::MarkerMissing { .. })));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);

        store.write_marker().await.unwrap();
        store.put("folder/a", "a".into()).await.unwrap();

        assert_eq!(fs::read(root.join("folder/a")).unwrap(), b"a");
        assert_eq!(store.list("folder").await.unwrap()[0].key, "folder/a");
    }

    #[tokio::test]
    async fn ignores_the_marker_of_another_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path());
        store.clone().requiring_marker("markers/green").write_marker().await.unwrap();
        assert!(matches!(store.check_marker().await, Err(Error::MarkerMissing { .. })));
    }
}
