//! An immutable snapshot of the versions being served.

use std::{sync::Arc, time::SystemTime};

use super::{DatasetSpec, Version};

/// The current version of each dataset and the routes from keys to datasets. Immutable: a switch creates a new
/// snapshot.
#[derive(Clone)]
pub struct Serving {
    generation: u64,
    datasets: Vec<ServedDataset>,
    routes: Arc<Routes>,
}

/// The serving state of one dataset.
#[derive(Clone, Default)]
pub struct ServedDataset {
    pub current: Option<Arc<Version>>,
    /// Time of the switch to `current`.
    pub since: Option<SystemTime>,
}

/// The result of routing a key.
#[derive(Clone, Copy)]
pub enum Route<'a> {
    Version {
        version: &'a Version,
        /// The key as stored, without the dataset's prefix.
        key: &'a [u8],
    },
    /// The dataset has no version open yet.
    Loading,
    /// No dataset in the database has a matching prefix.
    NoDataset,
}

/// The table that routes keys to datasets. For each Redis database, holds pairs of key prefix and dataset index,
/// longest prefix first.
struct Routes(Vec<Vec<(Vec<u8>, usize)>>);

impl Serving {
    pub(super) fn empty(specs: &[DatasetSpec]) -> Self {
        let mut routes = Vec::new();
        for (index, spec) in specs.iter().enumerate() {
            let db = usize::try_from(spec.db).expect("database numbers are below 1024");
            routes.resize_with(routes.len().max(db + 1), Vec::new);
            routes[db].push((spec.prefix.clone(), index));
        }
        for database in &mut routes {
            database.sort_by_key(|(prefix, _)| std::cmp::Reverse(prefix.len()));
        }
        Self { generation: 0, datasets: vec![ServedDataset::default(); specs.len()], routes: Arc::new(Routes(routes)) }
    }

    /// Copies this snapshot, making the dataset at `index` serve `version`. Returns the copy and the version that was
    /// replaced.
    pub(super) fn with_version(&self, index: usize, version: Arc<Version>) -> (Self, Option<Arc<Version>>) {
        let mut next = self.clone();
        next.generation += 1;
        let dataset = &mut next.datasets[index];
        dataset.since = Some(SystemTime::now());
        let replaced = dataset.current.replace(version);
        (next, replaced)
    }

    /// Returns a counter that increases by 1 each time a dataset switches versions.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns all datasets, in the order of [`super::Catalog::specs`].
    pub fn datasets(&self) -> &[ServedDataset] {
        &self.datasets
    }

    /// Returns the highest database number in use, plus 1.
    pub fn databases(&self) -> usize {
        self.routes.0.len()
    }

    /// Returns the prefixes and datasets of one database, longest prefix first.
    pub fn in_database(&self, db: usize) -> impl ExactSizeIterator<Item = (&[u8], usize, &ServedDataset)> {
        let routes = self.routes.0.get(db).map_or(&[][..], Vec::as_slice);
        routes.iter().map(|(prefix, index)| (prefix.as_slice(), *index, &self.datasets[*index]))
    }

    /// Returns the version that serves `key`, using the longest matching prefix.
    #[inline]
    pub fn find<'a>(&'a self, db: usize, key: &'a [u8]) -> Route<'a> {
        let Some(routes) = self.routes.0.get(db) else { return Route::NoDataset };
        for (prefix, index) in routes {
            if let Some(key) = key.strip_prefix(prefix.as_slice()) {
                return match &self.datasets[*index].current {
                    Some(version) => Route::Version { version, key },
                    None => Route::Loading,
                };
            }
        }
        Route::NoDataset
    }
}
