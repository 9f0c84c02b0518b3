//! Keeps a record of each report's hits, so that its answer is not recomputed and outlives retention.
//!
//! Only the leader's job changes records. Clients read live what a record does not cover, so a late one only costs time.
//! See `docs/design/reports.md`.

mod backlog;
mod definition;
mod hit;
mod job;
mod look_up;
mod prefilter;
mod record;
mod replacements;
mod saved;
mod stamps;
#[cfg(test)]
pub(crate) mod tests;
mod unopened;
mod update;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use objects::Object;
use scheduling::{Command, Report, ReportChange, ReportCommand, ReportRecord, Ruleset, State};
use store::{Store, keys};
use tokio::{sync::watch, time::timeout};
use types::{Digest, Lock as _, RulesetId, Tenant};

pub(crate) use self::{
    backlog::{Backlog, Subject},
    hit::{Hit, Place},
    job::Recorder,
    record::Record,
};
use self::{saved::SavedRecords, stamps::StampCache};
use crate::{
    cluster::Replica,
    jobs::{Failure, Jobs},
    leader::on_demand::Dispatcher,
    low_priority::{blocking, run_blocking},
    proposer::Proposer,
};

/// The name of the background job.
pub(crate) const JOB: &str = "report_records";
const STORAGE_TIMEOUT: Duration = Duration::from_secs(20);
/// Memory of unsaved records beyond which they are saved at once, and no other record is updated.
const MAX_UNSAVED_BYTES: usize = 96 << 20;
/// Number of saved records that may be read from storage at once.
const CONCURRENT_LOADS: usize = 8;

/// The records of all reports.
pub(crate) struct Records {
    replica: Arc<Replica>,
    proposer: Arc<Proposer>,
    dispatcher: Arc<Dispatcher>,
    store: Store,
    saved: SavedRecords,
    /// Records whose changes exist nowhere else. They cannot be evicted, so they are outside the limit of the caches.
    unsaved: Mutex<BTreeMap<RulesetId, Unsaved>>,
    /// Locked while a saved record is read, so that concurrent readers share one copy. Its digest selects the lock.
    loading: [tokio::sync::Mutex<()>; CONCURRENT_LOADS],
    stamps: StampCache,
    /// The number of unanswered requests to update each record.
    requests: watch::Sender<BTreeMap<RulesetId, u64>>,
}

struct Unsaved {
    /// The saved record that this one extends. It is void once the state has another.
    base: Option<Digest>,
    record: Arc<Record>,
    bytes: usize,
}

impl Records {
    pub(crate) fn new(
        replica: Arc<Replica>,
        proposer: Arc<Proposer>,
        dispatcher: Arc<Dispatcher>,
        store: Store,
    ) -> Self {
        let (saved, unsaved, loading, stamps, requests) = Default::default();
        Self { replica, proposer, dispatcher, store, saved, unsaved, loading, stamps, requests }
    }

    /// Frees the memory of a former leader.
    pub(crate) fn clear(&self) {
        self.saved.clear();
        self.unsaved.locked().clear();
        self.requests.send_modify(BTreeMap::clear);
    }

    /// Makes the job bring a record up to date.
    pub(crate) fn request(&self, jobs: &Jobs, id: RulesetId) {
        self.requests.send_modify(|requests| *requests.entry(id).or_default() += 1);
        jobs.waker(JOB).notify_one();
    }

    /// Waits until the job has done all that it can for the requests about these reports.
    pub(crate) async fn wait_for(&self, ids: &[RulesetId]) {
        let mut requests = self.requests.subscribe();
        _ = requests.wait_for(|requests| !ids.iter().any(|id| requests.contains_key(id))).await;
    }

    fn has_unsaved(&self, id: RulesetId) -> bool {
        self.unsaved.locked().contains_key(&id)
    }

    /// Returns the work that would make `record` current.
    pub(crate) fn backlog(&self, subject: Subject<'_>, record: &Record) -> Backlog {
        run_blocking(|| Backlog::new(subject, record, &self.stamps))
    }

    /// Returns a report's record if it is in memory.
    pub(crate) fn cached(&self, subject: Subject<'_>) -> Option<Arc<Record>> {
        self.unsaved_copy(subject).or_else(|| self.saved.get(subject.report.record?.digest))
    }

    fn unsaved_copy(&self, subject: Subject<'_>) -> Option<Arc<Record>> {
        let base = saved_digest(subject.state, subject.id);
        self.unsaved.locked().get(&subject.id).filter(|it| it.base == base).map(|it| Arc::clone(&it.record))
    }

    /// Returns a report's record. It is empty if there is none, or if it is lost.
    pub(crate) async fn get(&self, subject: Subject<'_>) -> Result<Arc<Record>, String> {
        if let Some(record) = self.unsaved_copy(subject) {
            return Ok(record);
        }
        // The job may have saved its copy since the caller's snapshot.
        match self.replica.view.read(|state| saved_digest(state, subject.id)) {
            Some(digest) => Box::pin(self.load(&subject.ruleset.key.tenant, digest)).await,
            None => Ok(Arc::default()),
        }
    }

    async fn load(&self, tenant: &Tenant, digest: Digest) -> Result<Arc<Record>, String> {
        if let Some(record) = self.saved.get(digest) {
            return Ok(record);
        }
        // Without a timeout, each waiting reader would add its own to the next one's during a storage outage.
        let lock = &self.loading[usize::from(digest.as_bytes()[0]) % CONCURRENT_LOADS];
        let turn = timeout(STORAGE_TIMEOUT, lock.lock()).await;
        let _turn = turn.map_err(|_| "timed out waiting for the record of a report to be read")?;
        if let Some(record) = self.saved.get(digest) {
            return Ok(record);
        }
        let object = Object::new(keys::report_record(tenant, &digest), move |bytes| Record::decode(digest, &bytes));
        let read = self.read(object.map(|record| (record.memory(), Arc::new(record)))).await?;
        Ok(read.map(|(bytes, record)| self.saved.get_or_insert(digest, record, bytes)).unwrap_or_default())
    }

    /// Reads an object. Returns `None` if it is lost, and fails if it may only be unavailable.
    async fn read<T: Send + 'static, E: std::fmt::Display + Send + 'static>(
        &self,
        object: Object<T, E>,
    ) -> Result<Option<T>, String> {
        let found = object.read_within(&self.store, STORAGE_TIMEOUT).await.map_err(|error| error.to_string())?.ok();
        if found.is_none()
            && let Some(marker) = self.store.marker()
        {
            let content = objects::within(STORAGE_TIMEOUT, marker, Box::pin(self.store.get_optional(marker))).await;
            content.map_err(|error| error.to_string())?.ok_or("the object storage is not mounted")?;
        }
        Ok(found)
    }

    /// Makes a changed record visible to readers.
    fn publish(&self, subject: Subject<'_>, record: Arc<Record>) {
        let (base, bytes) = (saved_digest(subject.state, subject.id), record.memory());
        self.unsaved.locked().insert(subject.id, Unsaved { base, record, bytes });
    }

    fn is_full(&self) -> bool {
        self.unsaved.locked().values().map(|it| it.bytes).sum::<usize>() > MAX_UNSAVED_BYTES
    }

    async fn write(&self, key: &str, content: Vec<u8>) -> Result<(), Failure> {
        let written = timeout(STORAGE_TIMEOUT, Box::pin(self.store.put(key, content.into()))).await;
        written.map_err(|_| format!("timed out writing {key}"))??;
        Ok(())
    }

    /// Writes a record, and then commits the reference to it.
    async fn save(&self, subject: Subject<'_>, record: Arc<Record>) -> Result<(), Failure> {
        let Subject { state, id, ruleset: Ruleset { key, .. }, report: &Report { created_at, .. } } = subject;
        let (findings, as_of) = record.findings_read.unwrap_or((Digest::from_bytes([0; 32]), created_at));
        let copy = Arc::clone(&record);
        let (digest, content) = blocking(move || copy.encode()).await??;
        self.write(&keys::report_record(&key.tenant, &digest), content).await?;
        if let Some(previous) = saved_digest(state, id) {
            // As after a merge, garbage collection then needs no retention period.
            let previous = keys::report_record(&key.tenant, &previous).into_bytes();
            let list = keys::replaced(&Digest::of(&previous));
            self.write(&list, previous).await?;
        }
        let bytes = record.memory();
        self.saved.get_or_insert(digest, record, bytes);

        // Cluster time may have been set back.
        let record = ReportRecord { digest, findings, as_of: as_of.min(state.now()) };
        let change = ReportChange::Record { created_at, previous: saved_digest(state, id), record };
        let command = Command::Report(Box::new(ReportCommand { key: key.clone(), change }));
        Box::pin(self.proposer.propose(command, None)).await?;
        if self.replica.view.read(|state| saved_digest(state, id)) != Some(digest) {
            return Err(Failure::transient(format!("report {key} changed while its record was saved")));
        }
        self.unsaved.locked().remove(&id);
        Ok(())
    }
}

fn saved_digest(state: &State, id: RulesetId) -> Option<Digest> {
    Some(state.ruleset(id)?.report.as_ref()?.record?.digest)
}
