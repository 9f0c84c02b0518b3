//! Walks the tagged corpus at a limited rate, and restores the tags that were removed or wrongly set to `clean`.
//!
//! A repair commits and counts nothing. Its errors are only warnings, so that they cause no backoff for new verdicts.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};

use roaring::RoaringBitmap;
use scheduling::{Corpus, QueuedVerdicts, SegmentVerdicts, VerdictCause, VerdictQueue};
use store::Store;
use tokio::time::Instant;
use types::{CorpusId, FileOrdinal, Name, SegmentOrdinal, Timestamp};
use verdicts::{ReadError, SegmentFiles};

use super::{Batch, Item, Outcome, VerdictSender, tags::BATCH_FILES};

/// Minimum interval between the starts of two passes, and the pause after an error.
const PASS_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of objects whose problems are remembered. With keys of 1 KiB, they take about 1 MiB.
const MAX_PROBLEMS: usize = 1_000;

/// The progress of the current pass.
#[derive(Default)]
pub(super) struct Repair {
    corpus: CorpusId,
    next_pass: Option<Instant>,
    next_batch: Option<Instant>,
    /// The segments that the pass has yet to start.
    segments: RoaringBitmap,
    current: Option<Segment>,
    problems: BTreeMap<(SegmentOrdinal, FileOrdinal), String>,
    /// The reason why the last batch failed as a whole.
    error: Option<String>,
}

/// A segment that is being verified.
struct Segment {
    ordinal: SegmentOrdinal,
    files: SegmentFiles,
    /// The verdicts from before `files` was read. `files` may be outdated for those that have changed since.
    verdicts: SegmentVerdicts,
    remaining: RoaringBitmap,
}

impl VerdictSender<'_> {
    /// Verifies the next few tags, if the rate allows it.
    pub(super) async fn repair_tags(&mut self) {
        let (rate, started) = (self.context.verify_tags_per_s, Instant::now());
        if rate == 0 || self.repair.next_batch.is_some_and(|at| started < at) {
            return;
        }
        let Some(batch) = self.context.host.read(|state| Batch::for_repair(state, self.shared)) else {
            self.repair = Repair::default();
            return;
        };
        self.repair.update(&batch, started);
        let result = self.repair_batch(&batch, BATCH_FILES.min(rate as usize)).await;
        let pause = match &result {
            Ok(files) => Duration::from_secs((*files).max(1) as u64) / rate,
            Err(_) => PASS_INTERVAL,
        };
        self.repair.next_batch = Some(started + pause);
        self.repair.error = result.err().map(|error| format!("failed to verify tags: {error}"));
    }

    /// Verifies up to `limit` tags, and returns their number.
    async fn repair_batch(&mut self, batch: &Batch, limit: usize) -> Result<usize, String> {
        let opened = self.repair.open_segment(&self.context.store, &batch.corpus).await;
        opened.map_err(|error| error.to_string())?;
        let Some(segment) = &mut self.repair.current else { return Ok(0) };
        // A new leader may not have applied the verdicts that its predecessor has already written as tags.
        let is_leader = self.context.host.confirm_leadership().await;
        let latest = self.context.host.read(|state| Batch::for_repair(state, self.shared));
        let latest = latest.filter(|it| is_leader && it.id == batch.id && it.corpus.segment(segment.ordinal).is_some());
        let Some(batch) = &latest else { return Ok(0) };
        let mut items = segment.take(batch, &self.shared.key.name, limit);
        if !items.is_empty()
            && let Err(attempt) = self.send(batch, &mut items).await
        {
            // The role's credentials may have been revoked.
            self.endpoint = None;
            return Err(attempt.message);
        }
        self.repair.record(&items);
        Ok(items.len())
    }
}

impl Repair {
    pub(super) fn warning(&self) -> Option<String> {
        self.error.as_ref().or(self.problems.values().next()).cloned()
    }

    /// Forgets the problems of objects that have had another attempt.
    pub(super) fn forget(&mut self, items: &[Item]) {
        for item in items.iter().filter(|item| item.outcome.is_some()) {
            self.problems.remove(&(item.segment, item.ordinal));
        }
    }

    fn record(&mut self, items: &[Item]) {
        self.forget(items);
        for item in items {
            match &item.outcome {
                Some(Outcome::Rejected(reason)) if self.problems.len() < MAX_PROBLEMS => {
                    self.problems.insert((item.segment, item.ordinal), item.explain(reason));
                }
                Some(Outcome::Delivered) => {
                    tracing::debug!(segment = %item.segment, file = item.ordinal.0, "tag repaired")
                }
                Some(Outcome::Rejected(_) | Outcome::HeldBack | Outcome::Failed(_)) | None => {}
            }
        }
    }

    /// Drops what the corpus no longer has, and starts a pass if one is due.
    fn update(&mut self, Batch { id, corpus, .. }: &Batch, now: Instant) {
        if self.corpus != *id {
            *self = Self { corpus: *id, ..Self::default() };
        }
        self.problems.retain(|&(segment, file), _| corpus.segment(segment).is_some() && !corpus.is_gone(segment, file));
        self.current.take_if(|it| it.remaining.is_empty() || corpus.segment(it.ordinal).is_none());
        if self.current.is_none() && self.segments.is_empty() && self.next_pass.is_none_or(|at| at <= now) {
            (self.segments, self.next_pass) = (corpus.live(), Some(now + PASS_INTERVAL));
        }
    }

    /// Reads the next segment, unless one is in progress. The order is random, because a new leader starts a new pass.
    async fn open_segment(&mut self, store: &Store, corpus: &Corpus) -> Result<(), ReadError> {
        while self.current.is_none()
            && let Some(ordinal) = remove_random(&mut self.segments).map(SegmentOrdinal)
        {
            let Some(count) = corpus.segment(ordinal).map(|segment| segment.files) else { continue };
            let verdicts = corpus.verdicts_of(ordinal);
            let remaining = RoaringBitmap::from_iter(0..count) - &verdicts.pending;
            if remaining.is_empty() || corpus.is_all_gone(ordinal) {
                break;
            }
            let files = SegmentFiles::read(store, corpus, ordinal).await?;
            self.current = Some(Segment { ordinal, files, verdicts, remaining });
        }
        Ok(())
    }
}

impl Segment {
    /// Returns the next `limit` files that are present, have kept their verdicts and are not queued.
    fn take(&mut self, batch: &Batch, destination: &Name, limit: usize) -> Vec<Item> {
        let (ordinal, queue) = (self.ordinal, batch.corpus.verdicts.queue(destination));
        self.remaining -= batch.corpus.verdicts_of(ordinal).changes_from(&self.verdicts);
        for (_, queued) in queue.into_iter().flat_map(VerdictQueue::iter).filter(|(segment, _)| *segment == ordinal) {
            self.remaining -= &queued.files;
        }
        let present = self.remaining.iter().filter(|file| !batch.corpus.is_gone(ordinal, FileOrdinal(*file)));
        let files: RoaringBitmap = present.take(limit).collect();
        self.remaining.remove_range(..=files.max().unwrap_or(u32::MAX));
        let cause =
            if queue.is_some_and(VerdictQueue::is_replayed) { VerdictCause::Replay } else { VerdictCause::First };
        let entry = QueuedVerdicts { sequence: 0, at: Timestamp(0), cause, files };
        let mut items = batch.items(ordinal, &[entry], &self.files, BTreeMap::new());
        // The others lack a manifest or identities, which the storage's repair reports.
        items.retain(|item| item.outcome.is_none());
        items
    }
}

fn remove_random(values: &mut RoaringBitmap) -> Option<u32> {
    let rank = RandomState::new().hash_one(values.len()).checked_rem(values.len())?;
    let value = values.select(u32::try_from(rank).ok()?)?;
    values.remove(value);
    Some(value)
}
