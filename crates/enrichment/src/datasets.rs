//! The client for all configured datasets, with its options and errors.

use std::{collections::BTreeMap, io, path::PathBuf, time::Duration};

use tokio::time::Instant;
use types::Name;

use crate::{Limits, Lookup, Metrics, Reason, Source, dataset::Dataset};

/// Default options for all datasets. A source may override the deadline.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// Timeout for one batch of keys, including connection setup.
    pub deadline: Duration,
    /// Maximum number of keys per batch.
    pub batch: usize,
    /// Maximum value size in bytes. Larger values are reported as unavailable, because a value is stored with each
    /// finding.
    pub max_value: usize,
    pub breaker: Limits,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            // About 1,000 times the typical latency, since a worker's cores are all busy. Still short compared with a
            // segment scan.
            deadline: Duration::from_secs(2),
            // 512 keys of 64 bytes with 200-byte values are 132 KiB: one round trip that does not delay other clients.
            batch: 512,
            max_value: 64 << 10,
            breaker: Limits { failures: 3, cool_down: Duration::from_secs(10) },
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("dataset {name} is configured twice")]
    Duplicate { name: Name },
    #[error("failed to read the password of dataset {name} from {path:?}")]
    Password { name: Name, path: PathBuf, source: io::Error },
    #[error("failed to read the CA file of dataset {name}")]
    CaFile { name: Name, source: auth::credentials::Error },
    #[error("the password of dataset {name} is empty: expected it on the first line of {path:?}")]
    EmptyPassword { name: Name, path: PathBuf },
}

/// A client for all configured datasets.
#[derive(Default)]
pub struct Datasets {
    by_name: BTreeMap<Name, Dataset>,
    metrics: Metrics,
}

impl std::fmt::Debug for Datasets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}

impl Datasets {
    /// Creates the client without connecting, so that an unavailable server cannot prevent a worker from starting.
    pub fn new(sources: Vec<Source>, options: Options) -> Result<Self, Error> {
        let metrics = Metrics::default();
        let mut by_name = BTreeMap::new();
        for source in sources {
            let name = source.name.clone();
            let dataset = Dataset::new(source, options, metrics.clone())?;
            if by_name.insert(name.clone(), dataset).is_some() {
                return Err(Error::Duplicate { name });
            }
        }
        Ok(Self { by_name, metrics })
    }

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub fn names(&self) -> impl Iterator<Item = &Name> {
        self.by_name.keys()
    }

    /// Looks up keys in one dataset. Returns one result per key, in order.
    ///
    /// The call lasts at most one batch timeout for each successful batch, plus one timeout for each unresponsive
    /// server.
    pub async fn lookup<K: AsRef<[u8]>>(&self, name: &Name, keys: &[K]) -> Vec<Lookup> {
        self.lookup_with_variants(name, keys, |_| Vec::new()).await
    }

    /// Looks up keys, retrying misses under alternative spellings.
    ///
    /// `variants` returns the alternatives for the key at an index. A key is [`Lookup::Missing`] only if all its
    /// spellings are missing. Metrics count each key once.
    pub async fn lookup_with_variants<K: AsRef<[u8]>>(
        &self,
        name: &Name,
        keys: &[K],
        variants: impl Fn(usize) -> Vec<Vec<u8>>,
    ) -> Vec<Lookup> {
        if keys.is_empty() {
            return Vec::new();
        }
        let start = Instant::now();
        let results = match self.by_name.get(name) {
            Some(dataset) => {
                let mut results = Box::pin(dataset.lookup(keys)).await;
                Box::pin(dataset.lookup_variants(&mut results, variants)).await;
                results
            }
            None => vec![Lookup::Unavailable(Reason::NotConfigured); keys.len()],
        };
        self.metrics.record_lookup(name, &results, start.elapsed());
        results
    }

    /// Returns about 30 sample records from a dataset, or the reason that the dataset is unavailable.
    pub async fn sample(&self, name: &Name) -> Result<Vec<(Vec<u8>, Vec<u8>)>, Reason> {
        Box::pin(self.by_name.get(name).ok_or(Reason::NotConfigured)?.sample()).await
    }
}
