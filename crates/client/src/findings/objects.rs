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

    /// Reads an object, through the leader unless [`Self::open`] has opened its object store.
    pub(super) async fn get(&self, object: &v1::FindingsObject, key: &str) -> Result<Vec<u8>> {
        let cluster = self.cluster;
        let Some(Some(store)) = self.stores.get(&object.storage_url) else {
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

    /// Opens the object store at `url` on first use, if direct access is allowed and the object `key` exists there.
    pub(super) async fn open(&mut self, url: &str, key: &str) {
        if self.reads_storage && self.cluster.may_read_storage(url) && !self.stores.contains_key(url) {
            let opened = storage::open(self.cluster, url, key).await;
            let store = opened.map_err(|cause| self.cluster.notify(Notice::ReadingThroughLeader { cause })).ok();
            self.stores.insert(url.to_owned(), store);
        }
    }
}

#[cfg(test)]
mod tests {
    use testbucket::Bucket;
    use types::Tenant;

    use super::*;
    use crate::findings::{Filter, Pass, download::object_key};

    /// Returns the listing of an object without findings.
    fn listed(ordinal: u32, storage_url: &str) -> v1::FindingsObject {
        let key = Some(v1::Key { tenant: "default".to_owned(), name: "things".to_owned() });
        v1::FindingsObject {
            ruleset: key.clone(),
            corpus: key,
            version: Some(v1::VersionRef { number: 1, ..Default::default() }),
            segment: Some(v1::Segment { ordinal, ..Default::default() }),
            lease: Some(v1::LeaseId { index: 1, slot: 0 }),
            storage_url: storage_url.to_owned(),
            ..Default::default()
        }
    }

    #[tokio::test]
    async fn pass_fetches_batches_concurrently_and_yields_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let (bucket, cluster) = (Bucket::new(dir.path()), Cluster::new(Vec::new(), Tenant::default()));
        let (store, filter, empty) = (bucket.store(), Filter::default(), findings::encode(&[]).unwrap());
        let objects: Vec<_> = (0..40).map(|ordinal| listed(ordinal, store.url())).collect();
        for object in &objects {
            store.put(&object_key(object).unwrap().0, empty.clone()).await.unwrap();
        }
        let stores = BTreeMap::from([(store.url().to_owned(), Some(store))]);
        let mut reader = ObjectReader { stores, ..ObjectReader::new(&cluster) };
        let mut pass = Pass::over(objects, String::new(), &filter).unwrap();
        let mut segments = Vec::new();
        for batch in [4, 32, 4] {
            bucket.expect_concurrent_reads(batch);
            for _ in 0..batch {
                segments.push(pass.next(&mut reader).await.unwrap().unwrap().segment.1);
            }
            assert_eq!(bucket.reads(), segments.len());
        }
        assert!(pass.next(&mut reader).await.unwrap().is_none());
        assert_eq!(segments, (0..40).collect::<Vec<_>>());
    }
}
