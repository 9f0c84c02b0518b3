//! The client for all configured datasets, with its options and errors.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
    time::Duration,
};

use tokio::time::Instant;
use types::Name;

use crate::{
    Answer, Limits, Lookup, Metrics, Reason, Source, Version,
    dark::{DarkRead, DarkReads, FileError, Percentages, Side, Sources},
    dataset::Dataset,
    lookup::Lookups,
};

/// A function that returns the alternative spellings of a key.
pub type Variants = fn(&[u8]) -> Vec<Vec<u8>>;

pub(crate) fn no_variants(_key: &[u8]) -> Vec<Vec<u8>> {
    Vec::new()
}

/// Default options for all datasets. A source may override the deadline.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// Timeout for one batch of keys, including connection setup.
    pub deadline: Duration,
    /// Maximum number of keys per batch.
    pub batch: usize,
    /// Maximum value size in bytes. Larger values are reported as unavailable. The size is limited because each finding
    /// stores a copy of the value.
    pub max_value: usize,
    /// Maximum number of connections to each server. A lookup uses the least busy connection, to avoid waiting behind a
    /// large reply.
    pub connections: usize,
    pub breaker: Limits,
    /// Maximum size of each comparison queue, in bytes. The queue holds lookup results until a dark read compares them.
    /// A dataset has one queue per source.
    pub comparison_queue: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            // This is about 1,000 times the typical latency, to allow for scheduling delays when all of a worker's
            // cores are busy. It is still short compared with a segment scan.
            deadline: Duration::from_secs(2),
            // A batch of 512 keys of 64 bytes with 200-byte values is 132 KiB. That takes one round trip, and is too
            // small to delay other clients.
            batch: 512,
            max_value: 64 << 10,
            connections: 1,
            breaker: Limits { failures: 3, cool_down: Duration::from_secs(10) },
            // About 50,000 keys of 64 bytes with 200-byte values, or 12 full segments.
            comparison_queue: 16 << 20,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("dataset {name} is configured twice")]
    Duplicate { name: Name },
    #[error("dataset {name} has two candidates; specify only one")]
    DuplicateCandidate { name: Name },
    #[error(
        "dark-read candidate {name} matches no configured dataset; rename it to match the dataset that it replaces"
    )]
    CandidateWithoutCurrent { name: Name },
    #[error(transparent)]
    DarkReadsFile(#[from] FileError),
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
    sources: Vec<Source>,
    options: Options,
    dark_reads: Option<DarkReads>,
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
        for source in &sources {
            let name = source.name.clone();
            let dataset = Dataset::new(source.clone(), options, metrics.clone())?;
            if by_name.insert(name.clone(), dataset).is_some() {
                return Err(Error::Duplicate { name });
            }
        }
        Ok(Self { by_name, sources, options, dark_reads: None, metrics })
    }

    /// Adds candidate sources for dark reads. The caller must also run [`DarkReads::run`].
    ///
    /// For each candidate, `file` configures what percentage of keys is compared, and what percentage the candidate
    /// serves.
    pub fn with_candidates(self, candidates: Vec<Source>, file: PathBuf) -> Result<Self, Error> {
        let with_current = |candidate: Source| match self.sources.iter().find(|source| source.name == candidate.name) {
            Some(current) => Ok(Sources { current: Some(current.clone()), candidate }),
            None => Err(Error::CandidateWithoutCurrent { name: candidate.name }),
        };
        let sources = candidates.into_iter().map(with_current).collect::<Result<_, _>>()?;
        let dark_reads = DarkReads::with_lookup_metrics(file, sources, self.options, &self.metrics)?;
        Ok(Self { dark_reads: Some(dark_reads), ..self })
    }

    pub fn dark_reads(&self) -> Option<&DarkReads> {
        self.dark_reads.as_ref()
    }

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub fn names(&self) -> impl Iterator<Item = &Name> {
        self.by_name.keys()
    }

    /// Looks up keys in one dataset. Returns one result per key, in order.
    ///
    /// The keys are sent in batches, and each successful batch may take up to the timeout. Each unresponsive server
    /// adds at most one more timeout to the call.
    pub async fn lookup<K: AsRef<[u8]>>(&self, name: &Name, keys: &[K]) -> Vec<Lookup> {
        self.lookup_with_variants(name, keys, no_variants).await.into_iter().map(|answer| answer.lookup).collect()
    }

    /// Looks up keys, retrying misses under alternative spellings, and also returns the source of each result.
    ///
    /// A key is [`Lookup::Missing`] only if all its spellings are missing. Metrics count each key once.
    pub async fn lookup_with_variants<K: AsRef<[u8]>>(
        &self,
        name: &Name,
        keys: &[K],
        variants: Variants,
    ) -> Vec<Answer> {
        if keys.is_empty() {
            return Vec::new();
        }
        let start = Instant::now();
        let keys: Vec<&[u8]> = keys.iter().map(AsRef::as_ref).collect();
        let answers = Box::pin(self.route(name).lookup(&keys, &keys, variants)).await.answers;
        self.metrics.record_lookup(name, &answers, start.elapsed());
        answers
    }

    pub(crate) fn dataset(&self, name: &Name) -> Option<&Dataset> {
        self.by_name.get(name)
    }

    pub(crate) fn route(&self, name: &Name) -> Route<'_> {
        match (self.dataset(name), self.dark_reads().and_then(|dark_reads| dark_reads.get(name))) {
            (Some(current), Some(dark_read)) => {
                Route::Split { current, dark_read, percentages: dark_read.percentages() }
            }
            (Some(dataset), None) => Route::Single(dataset),
            (None, _) => Route::Nowhere,
        }
    }

    /// Checks that the whole dataset is served, by looking up one made-up key on each slot owner.
    ///
    /// Unlike [`Datasets::sample`], this does not need `SCAN`, which ACLs and proxies often reject.
    /// If the candidate of `dark_read` answers all lookups, that is checked instead.
    pub async fn check(&self, name: &Name, dark_read: Option<&DarkRead>) -> Result<(), Reason> {
        Box::pin(self.main_source(name, dark_read)?.check()).await
    }

    fn main_source<'d>(&'d self, name: &Name, dark_read: Option<&'d DarkRead>) -> Result<&'d Dataset, Reason> {
        let source = match dark_read {
            Some(dark_read) if !dark_read.percentages().is_answering(Side::Current) => dark_read.background_candidate(),
            Some(_) | None => self.dataset(name),
        };
        source.ok_or(Reason::NotConfigured)
    }

    /// Discards a dataset's connections, circuit breakers and topology, so that earlier failures do not affect the next
    /// lookup. Lookups in flight still complete.
    pub async fn reset(&self, name: &Name) {
        if let Some(dataset) = self.by_name.get(name) {
            dataset.reset().await;
        }
    }

    /// Returns about 30 sample records from a dataset, or the reason that the dataset is unavailable.
    /// If the candidate of `dark_read` answers all lookups, that is sampled instead.
    pub async fn sample(&self, name: &Name, dark_read: Option<&DarkRead>) -> Result<Vec<(Vec<u8>, Vec<u8>)>, Reason> {
        Box::pin(self.main_source(name, dark_read)?.sample()).await
    }
}

/// The sources that answer one call's lookups.
pub(crate) enum Route<'d> {
    /// The dataset is not configured.
    Nowhere,
    Single(&'d Dataset),
    /// The dataset has a candidate source. The percentages stay the same for the whole call.
    Split {
        current: &'d Dataset,
        dark_read: &'d DarkRead,
        percentages: Percentages,
    },
}

/// The answers that a [`Route`] gave.
pub(crate) struct Routed {
    pub(crate) answers: Vec<Answer>,
    /// The versions that answered, indexed by [`Side`].
    pub(crate) versions: [BTreeSet<Version>; 2],
}

impl Route<'_> {
    /// Looks up keys. `selectors` has one entry per key, which selects the source that answers it.
    pub(crate) async fn lookup(&self, keys: &[&[u8]], selectors: &[&[u8]], variants: Variants) -> Routed {
        let Lookups { results, versions } = match self {
            Self::Split { current, dark_read, percentages } => {
                return Box::pin(dark_read.lookup(current, *percentages, keys, selectors, variants)).await;
            }
            Self::Single(dataset) => dataset.lookup_with_variants(keys, |index| variants(keys[index])).await,
            Self::Nowhere => {
                Lookups { results: vec![Lookup::Unavailable(Reason::NotConfigured); keys.len()], ..Lookups::default() }
            }
        };
        let answers = results.into_iter().map(|lookup| Answer { lookup, source: None }).collect();
        Routed { answers, versions: [versions, BTreeSet::new()] }
    }
}
