//! Fetches findings objects, either directly from object storage or through the leader.
//!
//! A local directory is read directly. A bucket is read through the leader unless the client has bucket access. The
//! choice is made once per object store, when its first object is read. Each cell has one object store.

use std::collections::BTreeMap;

use protocol::v1;
use store::Store;

use crate::{Cluster, Error, Notice, Result, storage};

/// A reader for the findings objects that the leader lists.
pub struct ObjectReader<'a> {
    cluster: &'a Cluster,
    reads_storage: bool,
    /// The object stores, by URL. An entry is `None` if its store could not be opened.
    stores: BTreeMap<String, Option<Store>>,
}

impl<'a> ObjectReader<'a> {
    /// Creates a reader that prefers direct access to the object storage. It reads through the leader if direct access
    /// is not allowed or fails.
    pub fn new(cluster: &'a Cluster) -> Self {
        Self { cluster, reads_storage: true, stores: BTreeMap::new() }
    }

    /// Creates a reader that reads every object through the leader.
    pub fn through_leader(cluster: &'a Cluster) -> Self {
        Self { reads_storage: false, ..Self::new(cluster) }
    }

    pub(super) fn cluster(&self) -> &'a Cluster {
        self.cluster
    }

    pub(super) async fn get(&mut self, object: &v1::FindingsObject, key: &str) -> Result<Vec<u8>> {
        let cluster = self.cluster;
        let Some(store) = self.store(&object.storage_url, key).await else {
            return cluster.read_findings(object).await;
        };
        let source = match store.get(key).await {
            Ok(bytes) => return Ok(bytes.into()),
            Err(source) => source,
        };
        // The tenant may have moved since the object was listed, and its old cell may have deleted its copy.
        if matches!(source, store::Error::NotFound { .. }) {
            match cluster.read_findings(object).await {
                Err(error) if error.moved_hint().is_none() => {}
                result => return result,
            }
        }
        Err(Error::ReadObject { object: "findings", source })
    }

    /// Returns the object store at `url`, or `None` if its objects must be read through the leader. On first use, opens
    /// the store and checks that the object `key` exists there.
    async fn store(&mut self, url: &str, key: &str) -> Option<&Store> {
        if !self.reads_storage || !self.cluster.may_read_storage(url) {
            return None;
        }
        if !self.stores.contains_key(url) {
            let opened = storage::open(self.cluster, url, key).await;
            let store = opened.map_err(|cause| self.cluster.notify(Notice::ReadingThroughLeader { cause })).ok();
            self.stores.insert(url.to_owned(), store);
        }
        self.stores.get(url)?.as_ref()
    }
}
