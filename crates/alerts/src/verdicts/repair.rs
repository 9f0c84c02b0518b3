//! Walks the tagged corpus at a limited rate, and restores the tags that were removed or wrongly set to `clean`.
//!
//! By default each segment is verified once, and then only a small sample every hour, so that the cost of an idle
//! destination does not grow with its corpus. With a configured rate, passes over the whole corpus repeat.
//!
//! A repair commits and counts nothing. Its errors are only warnings, so that they cause no backoff for new verdicts.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};

use roaring::RoaringBitmap;
use scheduling::{Corpus, QueuedVerdicts, SegmentVerdicts, VerdictCause, VerdictQueue};
use store::{Store, keys};
use tokio::time::Instant;
use types::{FileOrdinal, Name, SegmentOrdinal, Timestamp};
use verdicts::{ReadError, SegmentFiles};

use super::{
    Batch, Item, Outcome, VerdictSender,
    tags::BATCH_FILES,
    unchecked::{Checkpoint, Unchecked},
};

/// Objects per second, unless a rate is configured.
const DEFAULT_RATE: u32 = 2;
/// The samples take about 48,000 requests a month.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(3600);
const SAMPLE_FILES: usize = 64;
/// Minimum interval between the starts of two passes, and the pause after an error.
const PASS_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of objects whose problems are remembered. With keys of 1 KiB, they take about 1 MiB.
const MAX_PROBLEMS: usize = 1_000;

/// The progress of the verification.
#[derive(Default)]
pub(super) struct Repair {
    /// Whether all segments are to be verified, whatever the checkpoint says.
    is_requested: bool,
    /// The time of the next sample, or of the next pass at a configured rate.
    next_pass: Option<Instant>,
    next_batch: Option<Instant>,
    /// The segments that have yet to be started.
    unchecked: Unchecked,
    /// `None` until it has been read, and at a configured rate.
    checkpoint: Option<Checkpoint>,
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
    is_sample: bool,
}

impl VerdictSender<'_> {
    /// Verifies the next few tags, if the rate allows it.
    pub(super) async fn repair_tags(&mut self) {
        let rate = self.context.verify_tags_per_s.unwrap_or(DEFAULT_RATE);
        let started = Instant::now();
        if rate == 0 || self.repair.next_batch.is_some_and(|at| started < at) {
            return;
        }
        let Some(batch) = self.context.host.read(|state| Batch::for_repair(state, self.shared)) else {
            self.repair = Repair::new(self.repair.is_requested);
            return;
        };
        self.repair.update(&batch);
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
        let now = Instant::now();
        let is_sample_due = if self.context.verify_tags_per_s.is_some() {
            self.repair.start_pass_if_due(&batch.corpus, now);
            false
        } else {
            Box::pin(self.track_new_segments(&batch.corpus, now)).await.map_err(|error| error.summary())?;
            self.repair.take_due_sample(now)
        };
        let opened = self.repair.open_segment(&self.context.store, &batch.corpus, is_sample_due).await;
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
            self.repair.requeue_current();
            return Err(attempt.message);
        }
        self.repair.record(&items);
        Ok(items.len())
    }

    /// Queues the segments that no leader has verified, and stores the progress if that is due.
    async fn track_new_segments(&mut self, corpus: &Corpus, now: Instant) -> Result<(), store::Error> {
        let store = &self.context.store;
        if self.repair.checkpoint.is_none() {
            let key = keys::tag_checkpoint(&self.context.cluster_id, &self.shared.key);
            self.repair.resume(Checkpoint::read(store, key).await?, now);
        }
        self.repair.unchecked.add_new(corpus);
        if self.repair.checkpoint.as_ref().is_some_and(|checkpoint| checkpoint.is_due(now)) {
            let unfinished = self.repair.unfinished();
            if let Some(checkpoint) = &mut self.repair.checkpoint {
                checkpoint.save(store, unfinished).await?;
            }
        }
        Ok(())
    }
}

impl Repair {
    /// Returns a repair that verifies all tags if that `is_requested`, and otherwise continues from the checkpoint.
    pub(super) fn new(is_requested: bool) -> Self {
        Self { is_requested, ..Self::default() }
    }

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

    /// Drops what the corpus no longer has.
    fn update(&mut self, Batch { id, corpus, destination, .. }: &Batch) {
        if self.unchecked.corpus != *id || self.unchecked.generation != destination.generation {
            let unchecked = Unchecked { corpus: *id, generation: destination.generation, ..Unchecked::default() };
            *self = Self { unchecked, ..Self::new(self.is_requested) };
        }
        self.problems.retain(|&(segment, file), _| corpus.segment(segment).is_some() && !corpus.is_gone(segment, file));
        self.current.take_if(|segment| segment.remaining.is_empty() || corpus.segment(segment.ordinal).is_none());
    }

    fn resume(&mut self, checkpoint: Checkpoint, now: Instant) {
        if let Some(saved) = &checkpoint.saved
            && saved.corpus == self.unchecked.corpus
            && saved.generation == self.unchecked.generation
            && !self.is_requested
        {
            self.unchecked = saved.clone();
        }
        self.is_requested = false;
        self.checkpoint = Some(checkpoint);
        self.next_pass = Some(now + SAMPLE_INTERVAL);
    }

    /// Returns the segments that a new leader must verify. They include those with problems, so that warnings return.
    fn unfinished(&self) -> Unchecked {
        let mut unfinished = self.unchecked.clone();
        if let Some(Segment { ordinal, is_sample: false, .. }) = &self.current {
            unfinished.segments.insert(ordinal.0);
        }
        unfinished.segments.extend(self.problems.keys().map(|(segment, _)| segment.0));
        unfinished
    }

    /// Abandons the segment in progress, so that it is verified again later.
    fn requeue_current(&mut self) {
        if let Some(Segment { ordinal, is_sample: false, .. }) = self.current.take() {
            self.unchecked.segments.insert(ordinal.0);
        }
    }

    fn is_next_pass_due(&self, now: Instant) -> bool {
        self.current.is_none() && self.unchecked.segments.is_empty() && self.next_pass.is_none_or(|at| at <= now)
    }

    fn start_pass_if_due(&mut self, corpus: &Corpus, now: Instant) {
        if self.is_next_pass_due(now) {
            self.unchecked.segments = corpus.live();
            self.next_pass = Some(now + PASS_INTERVAL);
        }
    }

    /// Returns whether a sample is due, and if so schedules the next one.
    fn take_due_sample(&mut self, now: Instant) -> bool {
        let is_due = self.is_next_pass_due(now);
        if is_due {
            self.next_pass = Some(now + SAMPLE_INTERVAL);
        }
        is_due
    }

    /// Reads the next segment, unless one is in progress. The order is random, so that no segment holds up the others.
    async fn open_segment(&mut self, store: &Store, corpus: &Corpus, is_sample: bool) -> Result<(), ReadError> {
        if is_sample && let Some(ordinal) = remove_random(&mut corpus.live()) {
            self.current = Segment::open(store, corpus, SegmentOrdinal(ordinal)).await?.map(Segment::into_sample);
        } else if self.current.is_none()
            && let Some(ordinal) = remove_random(&mut self.unchecked.segments)
        {
            let opened = Segment::open(store, corpus, SegmentOrdinal(ordinal)).await;
            if opened.is_err() {
                self.unchecked.segments.insert(ordinal);
            }
            self.current = opened?;
        }
        Ok(())
    }
}

impl Segment {
    /// Reads a segment. Returns `None` if none of its files needs a tag.
    async fn open(store: &Store, corpus: &Corpus, ordinal: SegmentOrdinal) -> Result<Option<Self>, ReadError> {
        let Some(count) = corpus.segment(ordinal).map(|segment| segment.files) else { return Ok(None) };
        let verdicts = corpus.verdicts_of(ordinal);
        let remaining = RoaringBitmap::from_iter(0..count) - &verdicts.pending;
        if remaining.is_empty() || corpus.is_all_gone(ordinal) {
            return Ok(None);
        }
        let files = SegmentFiles::read(store, corpus, ordinal).await?;
        Ok(Some(Self { ordinal, files, verdicts, remaining, is_sample: false }))
    }

    fn into_sample(self) -> Self {
        Self { remaining: sample(self.remaining), is_sample: true, ..self }
    }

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

/// Returns up to [`SAMPLE_FILES`] of `files`, at random.
fn sample(mut files: RoaringBitmap) -> RoaringBitmap {
    std::iter::from_fn(|| remove_random(&mut files)).take(SAMPLE_FILES).collect()
}

fn remove_random(values: &mut RoaringBitmap) -> Option<u32> {
    let rank = RandomState::new().hash_one(values.len()).checked_rem(values.len())?;
    let value = values.select(u32::try_from(rank).ok()?)?;
    values.remove(value);
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_of_a_month_take_under_50_000_requests() {
        let start = Instant::now();
        let mut repair = Repair::default();
        let mut requests = 0;
        for minute in 0..30 * 24 * 60 {
            if repair.take_due_sample(start + Duration::from_secs(60 * minute)) {
                // A sample also reads the segment's manifest, hashes and identities.
                requests += 3 + sample(RoaringBitmap::from_iter(0..4096)).len();
            }
        }
        assert_eq!(requests, 48_240);
    }
}
