//! Direct access to a cluster's object storage, which avoids passing objects through the leader.

use std::{path::PathBuf, time::Duration};

use corpus::Manifest;
use futures::future::BoxFuture;
use store::Store;
use tokio::time::timeout;
use types::Digest;
use url::Url;

use crate::{Cluster, Error, Result};

/// Timeout for the first request to the object store, including fetching credentials.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// The reason why a cluster's object storage cannot be read directly.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("direct access is not enabled; pass --read-bucket to use your own credentials")]
    NotEnabled,
    #[error("it is a directory on another machine")]
    NotLocal,
    /// The client cannot find an object that the cluster has stored, so the URL must lead the client to different
    /// storage.
    #[error("object {key} does not exist there")]
    MissingObject { key: String },
    #[error("{}", .0.summary())]
    Store(store::Error),
    #[error("no response within {} s", PROBE_TIMEOUT.as_secs())]
    Timeout,
}

/// Opens the object storage at `url`. Fails if the client may not read the storage directly, or if the object `key`
/// does not exist there.
pub fn open<'a>(cluster: &'a Cluster, url: &'a str, key: &'a str) -> BoxFuture<'a, Result<Store>> {
    Box::pin(async move {
        probe(cluster, url, key).await.map_err(|source| Error::OpenStorage { url: url.to_owned(), source })
    })
}

async fn probe(cluster: &Cluster, url: &str, key: &str) -> Result<Store, OpenError> {
    if !cluster.may_read_storage(url) {
        return Err(OpenError::NotEnabled);
    }
    if missing_dir(url).is_some() {
        return Err(OpenError::NotLocal);
    }
    let store = Store::open(url).map_err(OpenError::Store)?;
    let size = timeout(PROBE_TIMEOUT, store.size(key)).await.map_err(|_| OpenError::Timeout)?;
    match size.map_err(OpenError::Store)? {
        Some(_) => Ok(store),
        None => Err(OpenError::MissingObject { key: key.to_owned() }),
    }
}

/// Reads a segment's manifest and verifies its digest.
pub fn read_manifest<'a>(store: &'a Store, digest: &'a Digest) -> BoxFuture<'a, Result<Manifest>> {
    Box::pin(async move {
        let key = store::keys::manifest(digest);
        let bytes = store.get(&key).await.map_err(|source| Error::ReadObject { object: "a manifest", source })?;
        Manifest::decode(digest, &bytes).map_err(|source| Error::DecodeManifest { key, source })
    })
}

/// Returns the directory of a `file://` URL if that directory does not exist. Call this before opening a store, because
/// opening would create the directory even for a mistyped URL.
pub fn missing_dir(url: &str) -> Option<PathBuf> {
    let dir = Url::parse(url).ok().filter(|url| url.scheme() == "file")?.to_file_path().ok()?;
    (!dir.is_dir()).then_some(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn open_storage(url: &str, key: &str) -> Result<Store> {
        open(&Cluster::new(Vec::new(), types::Tenant::default()), url, key).await
    }

    #[test]
    fn bucket_is_read_only_on_request() {
        let cluster = |read_bucket| Cluster::new(Vec::new(), types::Tenant::default()).with_bucket_access(read_bucket);
        for url in ["s3://bucket/cell", "gs://bucket", "az://container@account.blob.core.windows.net"] {
            assert!(!cluster(false).may_read_storage(url) && cluster(true).may_read_storage(url), "{url}");
        }
        assert!(cluster(false).may_read_storage("file:///objects"));
    }

    #[tokio::test]
    async fn missing_directory_is_not_created() {
        let dir = tempfile::tempdir().unwrap();
        let missing = dir.path().join("objects");
        let url = format!("file://{}", missing.display());
        let error = open_storage(&url, "findings/a").await.unwrap_err();
        assert!(matches!(error, Error::OpenStorage { source: OpenError::NotLocal, .. }), "{error:?}");
        assert!(!missing.exists());
    }

    #[tokio::test]
    async fn storage_opens_only_if_it_has_the_object() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("file://{}", dir.path().display());
        assert!(open_storage(&url, "findings/a").await.is_err(), "a different storage at the same URL");
        std::fs::create_dir(dir.path().join("findings")).unwrap();
        std::fs::write(dir.path().join("findings/a"), "x").unwrap();
        assert_eq!(open_storage(&url, "findings/a").await.unwrap().get("findings/a").await.unwrap(), "x");
    }

    #[tokio::test]
    async fn unsupported_url_is_an_error() {
        assert!(open_storage("ftp://nowhere/x", "findings/a").await.is_err());
    }
}
