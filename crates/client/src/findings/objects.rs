//! Fetches findings objects, either directly from object storage or through the leader.
//!
//! A local directory is read directly. A bucket is read through the leader unless the client has bucket access. A
//! cluster has one object store, so the choice made for the first object applies to all.

use protocol::v1;
use store::Store;

use crate::{Cluster, Error, Notice, Result, storage};

/// A reader for the findings objects that the leader lists.
pub struct ObjectReader<'a> {
    cluster: &'a Cluster,
    /// The way in which objects are fetched. `None` until one has been chosen.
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

    /// Reads every object through the leader.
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
            None => match storage::open(self.cluster, &object.storage_url, key).await {
                Ok(store) => Route::Storage(store),
                Err(cause) => {
                    self.cluster.notify(Notice::ReadingThroughLeader { cause });
                    Route::Leader
                }
            },
        };
        match self.route.insert(route) {
            Route::Storage(store) => {
                store.get(key).await.map(Vec::from).map_err(|source| Error::ReadObject { object: "findings", source })
            }
            Route::Leader => self.cluster.read_findings(object).await,
        }
    }
}
