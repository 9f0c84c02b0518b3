//! Fetches findings objects, either directly from object storage or through the leader.
//!
//! A local directory is read directly. A bucket is read through the leader unless the user passed `--read-bucket`. A
//! cluster has one object store, so the choice made for the first object applies to all.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use protocol::v1;
use store::Store;
use tokio::time::timeout;

use crate::{client::Cluster, parse, report::notify};

/// Timeout for the first request to the object store, including fetching credentials.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// A reader for the findings objects that the leader lists.
pub struct ObjectReader<'a> {
    cluster: &'a Cluster,
    /// `None` until the first object is read.
    route: Option<Route>,
}

enum Route {
    Storage(Store),
    Leader,
}

impl<'a> ObjectReader<'a> {
    /// Reads the storage directly if that is allowed and works, and otherwise through the leader.
    pub fn new(cluster: &'a Cluster) -> Self {
        Self { cluster, route: None }
    }

    pub fn through_leader(cluster: &'a Cluster) -> Self {
        Self { cluster, route: Some(Route::Leader) }
    }

    pub(super) fn cluster(&self) -> &'a Cluster {
        self.cluster
    }

    pub(super) async fn get(&mut self, object: &v1::FindingsObject, key: &str) -> Result<Vec<u8>> {
        let route = match self.route.take() {
            Some(route) => route,
            None if !self.cluster.may_read_storage(&object.storage_url) => Route::Leader,
            None => match open_storage(self.cluster, &object.storage_url, key).await {
                Ok(store) => Route::Storage(store),
                Err(error) => {
                    notify(format!("note: findings come through the leader: {error:#}"));
                    Route::Leader
                }
            },
        };
        match self.route.insert(route) {
            Route::Storage(store) => Ok(store.get(key).await?.into()),
            Route::Leader => self.cluster.read_findings(object).await,
        }
    }
}

/// Opens the storage if this client may read it and it has the object `key`.
pub(in crate::commands) async fn open_storage(cluster: &Cluster, url: &str, key: &str) -> Result<Store> {
    let opened = async {
        if !cluster.may_read_storage(url) {
            bail!("pass --read-bucket to read it with your own credentials");
        }
        if parse::missing_dir(url).is_some() {
            bail!("it is a folder of another machine");
        }
        let store = Store::open(url)?;
        match timeout(PROBE_TIMEOUT, store.size(key)).await {
            Ok(Ok(Some(_))) => Ok(store),
            Ok(Ok(None)) => bail!("it does not have the object {key}"),
            Ok(Err(error)) => Err(anyhow!(error.summary())),
            Err(_) => bail!("no answer within {} s", PROBE_TIMEOUT.as_secs()),
        }
    };
    opened.await.with_context(|| format!("the object storage {url} is not reached from here"))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn open_storage(url: &str, key: &str) -> Result<Store> {
        super::open_storage(&Cluster::new(Vec::new(), types::Tenant::default()), url, key).await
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
        let folder = dir.path().join("objects");
        let url = format!("file://{}", folder.display());
        let error = open_storage(&url, "findings/a").await.unwrap_err();
        assert!(format!("{error:#}").contains("another machine"), "{error:#}");
        assert!(!folder.exists());
    }

    #[tokio::test]
    async fn storage_opens_only_if_it_has_the_object() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("file://{}", dir.path().display());
        assert!(open_storage(&url, "findings/a").await.is_err(), "another storage at the same place");
        std::fs::create_dir(dir.path().join("findings")).unwrap();
        std::fs::write(dir.path().join("findings/a"), "x").unwrap();
        assert_eq!(open_storage(&url, "findings/a").await.unwrap().get("findings/a").await.unwrap(), "x");
    }

    #[tokio::test]
    async fn unsupported_url_is_an_error() {
        assert!(open_storage("ftp://nowhere/x", "findings/a").await.is_err());
    }
}
