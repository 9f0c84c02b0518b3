//! The status of all of a server's datasets, including unmanaged RocksDB directories.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use kv_admin::{Report, State, Status};
use service::clock::since_epoch;

use super::{
    disk,
    open_versions::{OpenVersions, VersionError},
};
use crate::catalog::{Catalog, Source};

pub struct Datasets {
    catalog: Arc<Catalog>,
    managed: BTreeMap<String, Arc<OpenVersions>>,
}

impl Datasets {
    /// Creates an `OpenVersions` for each versioned dataset in `catalog`. Each dataset has a directory in `data_dir`.
    ///
    /// If `owned` is true, an external controller such as the operator selects the versions to serve. Otherwise, the
    /// server follows the announcements in object storage.
    pub fn new(catalog: Arc<Catalog>, data_dir: &Path, owned: bool) -> Result<Self, disk::Error> {
        let mut managed = BTreeMap::new();
        for spec in catalog.specs() {
            if let Source::Repository(url) = &spec.source {
                let versions = OpenVersions::new(data_dir, &spec.name, url.as_str(), owned, catalog.clone())?;
                managed.insert(spec.name.clone(), Arc::new(versions));
            }
        }
        Ok(Self { catalog, managed })
    }

    /// Returns the versioned datasets.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<OpenVersions>> {
        self.managed.values()
    }

    pub fn versions(&self, name: &str) -> Result<Arc<OpenVersions>, VersionError> {
        match self.managed.get(name) {
            Some(versions) => Ok(versions.clone()),
            None if self.catalog.specs().iter().any(|spec| spec.name == name) => {
                Err(VersionError::Unversioned { name: name.to_owned() })
            }
            None => Err(VersionError::UnknownDataset { name: name.to_owned() }),
        }
    }

    pub fn status(&self, name: &str) -> Result<Status, VersionError> {
        let status = self.statuses().into_iter().find(|status| status.name == name);
        status.ok_or_else(|| VersionError::UnknownDataset { name: name.to_owned() })
    }

    /// Returns the status of every dataset, in command-line order.
    pub fn statuses(&self) -> Vec<Status> {
        let serving = self.catalog.serving();
        let datasets = self.catalog.specs().iter().zip(serving.datasets());
        let statuses = datasets.map(|(spec, dataset)| match self.managed.get(&spec.name) {
            Some(versions) => versions.status(),
            None => Status {
                name: spec.name.clone(),
                report: Report { state: State::Fixed, ..Report::default() },
                keys: dataset.current.as_ref().map_or(0, |version| version.keys()),
                bytes: dataset.current.as_ref().map_or(0, |version| version.bytes()),
                serving_created_at_ms: None,
                serving_since_ms: dataset.since.and_then(|at| since_epoch(at).as_millis().try_into().ok()),
                ..Status::default()
            },
        });
        statuses.collect()
    }
}
