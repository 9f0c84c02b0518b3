//! Keeps a corpus's scans from workers that cannot look up its files in its datasets yet.
//!
//! Findings store the results of those look-ups, so a scan that starts too early leaves them `unavailable`. Other jobs
//! never wait. The worker limits the wait for a starting dataset, by reporting it as ready after a timeout.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
};

use types::{CorpusId, Name, SessionId, Tenant};

use super::{ArchiveFormats, Fleet, Planner};
use crate::{Corpus, State, Work};

/// The datasets for which a worker has an address.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WorkerDatasets {
    /// The datasets that have responded to the worker, or that it no longer waits for.
    pub ready: BTreeSet<Name>,
    pub starting: BTreeSet<Name>,
}

impl WorkerDatasets {
    fn has(&self, name: &Name) -> bool {
        self.ready.contains(name) || self.starting.contains(name)
    }

    /// Returns whether this worker has each of a corpus's datasets that `other` has, and at least one more.
    fn has_more_than(&self, other: &Self, corpus: &Corpus) -> bool {
        let names = || corpus.spec.datasets.iter();
        names().all(|name| self.has(name) || !other.has(name)) && names().any(|name| self.has(name) && !other.has(name))
    }
}

/// Returns the datasets that keep a worker from scanning a corpus, in the corpus's order. `peers` are the workers that
/// serve the corpus's tenant, and may include `worker`.
///
/// A worker waits for a dataset that is starting on it. It also leaves the scans to a peer that has its datasets and
/// more. Workers therefore never wait for each other, or for a dataset that none of them has.
pub fn awaited_datasets(
    state: &State,
    corpus: CorpusId,
    worker: &WorkerDatasets,
    peers: &[&WorkerDatasets],
) -> Vec<Name> {
    let Some(corpus) = state.corpus(corpus) else { return Vec::new() };
    let is_on_better_peer = |name: &Name| peers.iter().any(|peer| peer.has(name) && peer.has_more_than(worker, corpus));
    let is_awaited = |name: &&Name| worker.starting.contains(*name) || (!worker.has(name) && is_on_better_peer(name));
    corpus.spec.datasets.iter().filter(is_awaited).cloned().collect()
}

/// Sessions, grouped by the tenant that they are dedicated to and by their datasets.
type Pools<'a> = BTreeMap<Option<&'a Tenant>, BTreeMap<&'a WorkerDatasets, Vec<SessionId>>>;

/// Applies [`awaited_datasets`] to sessions during one planning pass.
pub(super) struct DatasetWaits<'a> {
    state: &'a State,
    datasets: &'a BTreeMap<SessionId, WorkerDatasets>,
    dedicated: &'a BTreeMap<SessionId, Tenant>,
    fleet: &'a Fleet,
    formats: &'a ArchiveFormats,
    /// Computed when a worker first lacks a dataset.
    pools: OnceCell<Pools<'a>>,
}

impl<'a> DatasetWaits<'a> {
    pub(super) fn new(
        state: &'a State,
        datasets: &'a BTreeMap<SessionId, WorkerDatasets>,
        dedicated: &'a BTreeMap<SessionId, Tenant>,
        fleet: &'a Fleet,
        formats: &'a ArchiveFormats,
    ) -> Self {
        Self { state, datasets, dedicated, fleet, formats, pools: OnceCell::new() }
    }

    /// Returns whether a session's worker must not run `work` yet. `None` stands for any scan of the corpus.
    pub(super) fn holds(&self, session: SessionId, id: CorpusId, work: Option<&Work>) -> bool {
        let (Some(worker), Some(corpus)) = (self.datasets.get(&session), self.state.corpus(id)) else { return false };
        if !matches!(work, None | Some(Work::Scan { .. })) {
            return false;
        }
        let has_all = corpus.spec.datasets.iter().all(|name| worker.has(name));
        let peers = if has_all { Vec::new() } else { self.peers(session, corpus) };
        !awaited_datasets(self.state, id, worker, &peers).is_empty()
    }

    /// Returns the distinct datasets of the workers that could run a session's scans of a corpus in its place.
    fn peers(&self, session: SessionId, corpus: &Corpus) -> Vec<&'a WorkerDatasets> {
        let can_replace = |peer: &SessionId| {
            self.formats.can_run(*peer, corpus, None)
                && self.fleet.of(*peer).rule_support() >= self.fleet.of(session).rule_support()
        };
        let mut peers = Vec::new();
        for (tenant, pools) in self.pools.get_or_init(|| self.group_sessions()) {
            if tenant.is_none_or(|tenant| *tenant == corpus.key.tenant) {
                let capable = pools.iter().filter(|(_, sessions)| sessions.iter().any(can_replace));
                peers.extend(capable.map(|(datasets, _)| *datasets));
            }
        }
        peers
    }

    fn group_sessions(&self) -> Pools<'a> {
        let mut pools = Pools::new();
        for (session, datasets) in self.datasets.iter().filter(|(session, _)| self.state.session(**session).is_some()) {
            pools.entry(self.dedicated.get(session)).or_default().entry(datasets).or_default().push(*session);
        }
        pools
    }
}

impl Planner {
    /// Records the datasets of a session's worker. With `None`, which is the default, it never waits for a dataset.
    pub fn set_datasets(&mut self, session: SessionId, datasets: Option<WorkerDatasets>) {
        match datasets {
            Some(datasets) => self.datasets.insert(session, datasets),
            None => self.datasets.remove(&session),
        };
    }

    /// Returns whether a session's worker gets no scans of a corpus because of its datasets.
    pub fn awaits_datasets(&self, state: &State, session: SessionId, corpus: CorpusId) -> bool {
        let waits = DatasetWaits::new(state, &self.datasets, &self.dedicated, &self.fleet, &self.archive_formats);
        waits.holds(session, corpus, None)
    }
}
