//! Dark reads: compares a dataset's current source with a candidate, and moves lookups to the candidate gradually.
//!
//! ```text
//!  file ──► Percentages ──► live key? ──► current or candidate source ──► answer
//!                │                                                          │
//!                └────────► sampled? ──► queue ◄────────────────────────────┘
//!                                          └──► the other source ──► comparison ──► metrics, log samples
//! ```
//!
//! Comparisons run in the background with their own connections and circuit breakers, so they cannot delay or fail a
//! lookup. A lookup never falls back to the other source, because that would hide the failures of the candidate.

mod comparison;
mod file;
mod metrics;
mod percentages;
mod queue;
mod read;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::future::{join, join_all};
use tokio::{task::spawn_blocking, time::sleep};
use tracing::{info, warn};
use types::Name;

use self::file::read_file;
pub use self::{
    file::FileError,
    metrics::{Counts, Metrics},
    percentages::Percentages,
    read::DarkRead,
};
use crate::{Error, Options, Source};

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// One of the two sources of a dataset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    Current,
    Candidate,
}

impl Side {
    /// Returns the name used in metrics, logs and findings.
    pub fn label(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Candidate => "candidate",
        }
    }

    fn other(self) -> Self {
        match self {
            Self::Current => Self::Candidate,
            Self::Candidate => Self::Current,
        }
    }
}

/// The current and candidate sources of one dataset. The dataset's name is taken from `candidate`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sources {
    /// The source that currently serves the dataset, used here only to check the candidate's answers. If `None`, those
    /// checks are counted as unavailable.
    pub current: Option<Source>,
    pub candidate: Source,
}

/// Validates the dark read configuration. Each candidate source must name one of the `current` datasets, and a dataset
/// may have only one candidate source. Also validates the percentages in `file`.
pub fn check(current: &[Name], candidates: &[Source], file: &Path) -> Result<(), Error> {
    let mut names = Vec::new();
    for name in candidates.iter().map(|candidate| candidate.name.clone()) {
        if !current.contains(&name) {
            return Err(Error::CandidateWithoutCurrent { name });
        }
        if names.contains(&name) {
            return Err(Error::DuplicateCandidate { name });
        }
        names.push(name);
    }
    read_file(file, &names)?;
    Ok(())
}

/// Compares lookups between each dataset's current source and its candidate replacement. Covers only the datasets that
/// have a candidate source. Clones are cheap and share their state.
#[derive(Clone)]
pub struct DarkReads {
    file: PathBuf,
    by_name: BTreeMap<Name, Arc<DarkRead>>,
    metrics: Metrics,
}

impl std::fmt::Debug for DarkReads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}

impl DarkReads {
    /// Reads the percentages from `file` and creates the clients without connecting.
    ///
    /// Nothing is compared or reloaded unless [`Self::run`] is running.
    pub fn new(file: PathBuf, sources: Vec<Sources>, options: Options) -> Result<Self, Error> {
        Self::with_lookup_metrics(file, sources, options, &crate::Metrics::default())
    }

    /// Like [`Self::new`], but also exports the state of the candidate sources' circuit breakers to `lookup_metrics`.
    /// Background comparisons have their own breakers, which are not exported.
    pub(crate) fn with_lookup_metrics(
        file: PathBuf,
        sources: Vec<Sources>,
        options: Options,
        lookup_metrics: &crate::Metrics,
    ) -> Result<Self, Error> {
        let metrics = Metrics::default();
        let mut by_name = BTreeMap::new();
        for sources in sources {
            let name = sources.candidate.name.clone();
            let dark_read = DarkRead::new(sources, options, &metrics, lookup_metrics)?;
            if by_name.insert(name.clone(), Arc::new(dark_read)).is_some() {
                return Err(Error::DuplicateCandidate { name });
            }
        }
        let dark_reads = Self { file, by_name, metrics };
        dark_reads.apply(&read_file(&dark_reads.file, &dark_reads.names())?);
        Ok(dark_reads)
    }

    /// Returns a dataset's dark read state, or `None` if the dataset has no candidate source.
    pub fn get(&self, name: &Name) -> Option<&Arc<DarkRead>> {
        self.by_name.get(name)
    }

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Runs the queued comparisons, and reloads the percentages from the dark-reads file every second.
    pub async fn run(&self) -> ! {
        let comparisons = join_all(self.by_name.values().map(|dark_read| dark_read.run_comparisons()));
        join(self.watch_file(), comparisons).await.0
    }

    /// Reloads the dark-reads file periodically. If the file is invalid, the old percentages stay in effect, and each
    /// new error is logged once.
    async fn watch_file(&self) -> ! {
        let mut last_error = None;
        loop {
            sleep(RELOAD_INTERVAL).await;
            let (file, names) = (self.file.clone(), self.names());
            let Ok(result) = spawn_blocking(move || read_file(&file, &names)).await else { continue };
            let error = result.map(|percentages| self.apply(&percentages)).err().map(|error| error.to_string());
            self.metrics.set_file_invalid(error.is_some());
            match &error {
                _ if error == last_error => {}
                Some(error) => warn!(error, "failed to reload the dark-reads file; keeping the old percentages"),
                None => info!(file = ?self.file, "the dark-reads file is valid again"),
            }
            last_error = error;
        }
    }

    fn names(&self) -> Vec<Name> {
        self.by_name.keys().cloned().collect()
    }

    fn apply(&self, percentages: &BTreeMap<Name, Percentages>) {
        for (name, dark_read) in &self.by_name {
            dark_read.set_percentages(percentages.get(name).copied().unwrap_or_default());
        }
    }
}
