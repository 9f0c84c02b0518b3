//! Selects the next verdicts in a destination's queues, and reads the names and versions of their files.

use std::{collections::BTreeMap, sync::Arc};

use formats::{Alert, AlertId, Subject, VerdictChange};
use futures::future::try_join_all;
use roaring::RoaringBitmap;
use scheduling::{Corpus, Destination, Gate, HandledVerdicts, QueuedVerdicts, State, VerdictCause, VerdictQueue};
use store::Store;
use types::{CorpusId, CorpusKey, FileOrdinal, FileVerdict, SegmentOrdinal, Timestamp};
use verdicts::{FileVersion, ReadError, SegmentFiles, recorded_causes};

use super::{Rejected, events, tags};
use crate::{reader::root_path, shared::Shared};

/// Maximum number of segments whose objects one batch reads.
const MAX_SEGMENTS: usize = 32;
const LOST: &str = "an object that identifies the file is missing or corrupt; see `dragnet status`";

/// Some queued verdicts of one corpus.
pub(super) struct Batch {
    pub(super) destination: Destination,
    pub(super) id: CorpusId,
    pub(super) corpus: Arc<Corpus>,
    /// The source of the causes. `None` for tags, which have none.
    gate: Option<Gate>,
    entries: BTreeMap<SegmentOrdinal, Vec<QueuedVerdicts>>,
    /// Whether the verdicts are not queued, and only lost or unsafe tags are written.
    pub(super) is_repair: bool,
}

/// The verdict of one file in a batch.
pub(super) struct Item {
    pub(super) segment: SegmentOrdinal,
    pub(super) ordinal: FileOrdinal,
    pub(super) sequence: u64,
    pub(super) cause: VerdictCause,
    pub(super) modified_at: Option<Timestamp>,
    /// The event and its ID. They are `None` if the segment's manifest is lost, and the item then has an outcome.
    pub(super) alert: Option<Arc<Alert>>,
    pub(super) id: Option<AlertId>,
    /// `None` until an attempt has had a result for this file.
    pub(super) outcome: Option<Outcome>,
    pub(super) access: Access,
}

/// The evidence that one object gives about a destination's permission to write tags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Unknown,
    /// A write succeeded.
    Granted,
    /// The server responded with 403 or 404.
    Denied,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Delivered,
    /// No tag is due.
    HeldBack,
    /// No attempt can succeed.
    Failed(&'static str),
    /// The verdict stays queued.
    Rejected(String),
}

impl Batch {
    /// Selects from the first corpus after `last` that has any verdicts to send, so that corpora take turns.
    pub(super) fn next(state: &State, shared: &Shared, last: CorpusId, rejected: &Rejected) -> Option<Self> {
        let (destination, _) = shared.find(state).filter(|(destination, _)| destination.is_active())?;
        let limit =
            if destination.spec.writes_tags() { tags::BATCH_FILES } else { events::batch_files(&destination.spec) };
        let mut queues: Vec<_> = state.verdict_queues(&shared.key).collect();
        queues.sort_by_key(|(id, _)| *id <= last);
        let mut selections = queues.into_iter().map(|(id, queue)| (id, select(id, queue, limit, rejected)));
        let (id, entries) = selections.find(|(_, entries)| !entries.is_empty())?;
        let gate = state.gate(id).filter(|_| !destination.spec.writes_tags());
        Some(Self {
            destination: destination.clone(),
            id,
            corpus: state.shared_corpus(id)?,
            gate,
            entries,
            is_repair: false,
        })
    }

    /// Returns an empty batch for repairing tags, or `None` unless the destination may tag a corpus now.
    pub(super) fn for_repair(state: &State, shared: &Shared) -> Option<Self> {
        let (destination, _) = shared.find(state).filter(|(destination, _)| destination.is_active())?;
        let name = destination.spec.tagged_corpus()?.clone();
        let id = state.corpus_id(&CorpusKey { tenant: shared.key.tenant.clone(), name })?;
        let (destination, corpus) = (destination.clone(), state.shared_corpus(id).filter(|it| it.spec.is_gated())?);
        Some(Self { destination, id, corpus, gate: None, entries: BTreeMap::new(), is_repair: true })
    }

    /// Returns the batch's verdicts, oldest first.
    pub(super) async fn read(&self, store: &Store) -> Result<Vec<Item>, ReadError> {
        let reads: Vec<_> =
            self.entries.iter().map(|(segment, entries)| self.read_segment(store, *segment, entries)).collect();
        let mut items: Vec<_> = try_join_all(reads).await?.into_iter().flatten().collect();
        items.sort_by_key(|item| item.sequence);
        Ok(items)
    }

    async fn read_segment(
        &self,
        store: &Store,
        segment: SegmentOrdinal,
        entries: &[QueuedVerdicts],
    ) -> Result<Vec<Item>, ReadError> {
        let files = SegmentFiles::read(store, &self.corpus, segment).await?;
        let causes = match &self.gate {
            Some(gate) => recorded_causes(store, gate, segment).await?,
            None => BTreeMap::new(),
        };
        Ok(self.items(segment, entries, &files, causes))
    }

    /// Returns the current verdicts of the files in one segment's `entries`.
    pub(super) fn items(
        &self,
        segment: SegmentOrdinal,
        entries: &[QueuedVerdicts],
        files: &SegmentFiles,
        mut causes: BTreeMap<FileOrdinal, Vec<String>>,
    ) -> Vec<Item> {
        let releases = self.corpus.verdicts.releases();
        let releasable = match &self.gate {
            Some(gate) if !releases.is_empty() => gate.releasable(segment),
            Some(_) | None => RoaringBitmap::new(),
        };
        let (verdicts, mut items) = (self.corpus.verdicts_of(segment), Vec::new());
        for queued @ &QueuedVerdicts { sequence, cause, .. } in entries {
            for ordinal in queued.files.iter().map(FileOrdinal) {
                let (file, verdict) = (files.get(ordinal), verdicts.of(ordinal));
                // A file can be incomplete because no job has run far enough to store identities.
                let is_unread = verdict == FileVerdict::Incomplete && self.corpus.identities.get(segment).is_none();
                let needs_version =
                    verdict == FileVerdict::Clean || (self.destination.spec.writes_tags() && !is_unread);
                // A merge replaces lost identities with rows that lack version IDs, until a backfill reads them.
                let awaits_backfill =
                    self.destination.spec.writes_tags() && self.corpus.identities.level_of(segment).is_none();
                let is_damaged = !files.has_identities() || awaits_backfill;
                let outcome =
                    match file.as_ref().is_none_or(|it| needs_version && is_damaged && it.version_id.is_none()) {
                        true if self.corpus.is_gone(segment, ordinal) => Some(Outcome::Failed(LOST)),
                        true => Some(Outcome::Rejected(LOST.to_owned())),
                        false => None,
                    };
                let modified_at = file.as_ref().and_then(|file| file.modified_at);
                let codes = causes.remove(&ordinal).unwrap_or_default();
                let has_release = file.as_ref().and_then(|it| it.sha256).is_some_and(|it| releases.contains_key(&it));
                let released = has_release && verdict == FileVerdict::Clean && releasable.contains(ordinal.0);
                let alert = file.map(|file| Arc::new(self.alert(file, verdict, codes, released, queued)));
                let id = alert.as_ref().map(|alert| alert.id(self.corpus.key.tenant.0.as_str()));
                let access = Access::Unknown;
                items.push(Item { segment, ordinal, sequence, cause, modified_at, alert, id, outcome, access });
            }
        }
        items
    }

    fn alert(
        &self,
        file: FileVersion,
        verdict: FileVerdict,
        causes: Vec<String>,
        released: bool,
        &QueuedVerdicts { sequence, at, .. }: &QueuedVerdicts,
    ) -> Alert {
        let FileVersion { key, size, etag, version_id, sha256, .. } = file;
        let (corpus, path) = (self.corpus.key.name.to_string(), [&root_path(&self.corpus.spec.url)[..], &key].concat());
        let change =
            VerdictChange { verdict, causes, released, sequence, corpus, key, path, size, etag, version_id, sha256 };
        Alert { at, subject: Subject::Verdict(Box::new(change)) }
    }
}

impl Item {
    pub(super) fn change(&self) -> Option<&VerdictChange> {
        let Subject::Verdict(change) = &self.alert.as_ref()?.subject else { return None };
        Some(change)
    }

    /// Adds the file's name to the reason why its verdict was not delivered.
    pub(super) fn explain(&self, reason: &str) -> String {
        match self.change() {
            Some(change) => format!("the verdict of {}: {reason}", corpus::display_key(&change.path)),
            None => format!("a verdict in segment {}: {reason}", self.segment),
        }
    }
}

/// Returns the first `limit` files of a queue that do not await a retry.
fn select(
    id: CorpusId,
    queue: &VerdictQueue,
    mut limit: usize,
    rejected: &Rejected,
) -> BTreeMap<SegmentOrdinal, Vec<QueuedVerdicts>> {
    let mut entries = BTreeMap::<_, Vec<_>>::new();
    for (segment, queued) in queue.iter() {
        let due = &queued.files - rejected.files_of((id, segment, queued.sequence));
        let files: Vec<_> = due.iter().take(limit).collect();
        if !files.is_empty() {
            limit -= files.len();
            entries.entry(segment).or_default().push(QueuedVerdicts { files: files.iter().collect(), ..*queued });
        }
        if limit == 0 || entries.len() == MAX_SEGMENTS {
            break;
        }
    }
    entries
}

/// Returns the items that need no further attempt, as the log records them.
pub(super) fn handled(items: &[Item]) -> Vec<HandledVerdicts> {
    let mut all = BTreeMap::new();
    for &Item { segment, sequence, ordinal, ref outcome, .. } in items {
        let (entry, new) =
            (all.entry((segment, sequence)), HandledVerdicts { segment, sequence, ..Default::default() });
        match outcome {
            Some(Outcome::Delivered) => entry.or_insert(new).delivered.insert(ordinal.0),
            Some(Outcome::HeldBack) => entry.or_insert(new).held_back.insert(ordinal.0),
            Some(Outcome::Failed(_)) => entry.or_insert(new).failed.insert(ordinal.0),
            Some(Outcome::Rejected(_)) | None => continue,
        };
    }
    all.into_values().collect()
}
