//! Tests a candidate source for one dataset with real lookups (dark reads).
//!
//! The candidate answers a share of the keys, and the current source answers the rest. In the background, a sample of
//! each source's answers is compared with the other source.

mod background;
mod batch_size;

use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::future::join;
use tokio::time::Instant;
use tracing::{info, warn};
use types::{Lock as _, Name};

use self::batch_size::BatchSize;
use super::{
    Metrics, Percentages, Side, Sources,
    comparison::{Outcome, Reply, SampleLimiter, log_sample},
    metrics::Series,
    queue::Queue,
};
use crate::{
    Answer, Error, Lookup, Options, Reason, Variants,
    dataset::Dataset,
    datasets::{Routed, no_variants},
    lookup::Lookups,
};

/// Maximum number of keys to queue for comparison while a source is down. Reading these few keys detects when the
/// source recovers.
const PROBE_KEYS: usize = 32;

/// Routes one dataset's lookups between its current and candidate sources, and compares their answers. Callers pass
/// keys without a source's key prefix.
pub struct DarkRead {
    name: Name,
    percentages: Mutex<Percentages>,
    /// The client for the keys that the candidate source answers.
    candidate: Dataset,
    /// The comparers, indexed by [`Side`]. Each comparer reads from the source on its own side.
    comparers: [Comparer; 2],
    initial_batch: BatchSize,
    series: Series,
    samples: Mutex<SampleLimiter>,
}

/// Checks one source against the other source's answers. `queue` holds those answers, and `client` looks up the same
/// keys in this source.
struct Comparer {
    queue: Queue,
    client: Option<Dataset>,
    /// Whether every lookup in this source's last batch failed. While this is set, only a few answers are queued for
    /// comparison. That saves time, and is enough to detect when the source recovers.
    is_down: AtomicBool,
}

impl DarkRead {
    pub(super) fn new(
        Sources { current, candidate }: Sources,
        options: Options,
        metrics: &Metrics,
        lookup_metrics: &crate::Metrics,
    ) -> Result<Self, Error> {
        let comparer = |source: Option<_>| -> Result<_, Error> {
            // The state of these circuit breakers is not exported, because it does not affect lookups.
            let client = source.map(|source| Dataset::new(source, options, crate::Metrics::default())).transpose()?;
            Ok(Comparer { queue: Queue::new(options.comparison_queue), client, is_down: AtomicBool::new(false) })
        };
        Ok(Self {
            name: candidate.name.clone(),
            percentages: Mutex::default(),
            comparers: [comparer(current)?, comparer(Some(candidate.clone()))?],
            initial_batch: BatchSize::new(options),
            series: metrics.series(&candidate.name),
            samples: Mutex::default(),
            candidate: Dataset::new(candidate, options, lookup_metrics.clone())?,
        })
    }

    /// Returns the percentages in effect.
    pub fn percentages(&self) -> Percentages {
        *self.percentages.locked()
    }

    pub(super) fn set_percentages(&self, new: Percentages) {
        let old = std::mem::replace(&mut *self.percentages.locked(), new);
        self.series.compare_percent.set(new.compare);
        self.series.live_percent.set(new.live);
        if old != new {
            info!(dataset = %self.name, compare = new.compare, live = new.live, "dark-read percentages changed");
        }
    }

    /// Looks up keys in the candidate source. Returns one result per key, in order.
    pub async fn read_candidate<K: AsRef<[u8]>>(&self, keys: &[K]) -> Vec<Lookup> {
        self.read(Side::Candidate, &self.candidate, keys, |_| Vec::new()).await.results
    }

    /// Returns the client for the keys that the candidate source answers.
    pub(crate) fn candidate(&self) -> &Dataset {
        &self.candidate
    }

    /// Returns a client for the candidate source whose failures do not affect lookups.
    pub(crate) fn background_candidate(&self) -> Option<&Dataset> {
        self.comparers[Side::Candidate as usize].client.as_ref()
    }

    /// Queues one source's answers for comparison with the other source. Pass only the keys selected by
    /// [`Percentages::should_compare`]. Never waits: if the queue is full, answers are dropped and counted.
    pub fn compare<'a>(&self, answered_by: Side, answers: impl IntoIterator<Item = (&'a [u8], &'a Lookup)>) {
        self.enqueue(answered_by, answers, no_variants);
    }

    /// Increments the metric for dropped comparisons. `keys` is the number of keys that the caller sampled but could
    /// not submit.
    pub fn record_dropped(&self, keys: u64) {
        self.series.dropped.inc_by(keys);
    }

    /// Records the latency of a lookup that the caller sent directly to a source.
    pub fn record_latency(&self, side: Side, elapsed: Duration) {
        self.series.latency[side as usize].observe(elapsed.as_secs_f64());
    }

    /// Looks up keys, and queues a sample of the answers for comparison. The `live` percentage sets the share of keys
    /// that go to the candidate source. The rest go to the current source. A key goes where its entry in `selectors`
    /// would.
    pub(crate) async fn lookup(
        &self,
        current: &Dataset,
        percentages: Percentages,
        keys: &[&[u8]],
        selectors: &[&[u8]],
        variants: Variants,
    ) -> Routed {
        let is_live: Vec<bool> = selectors.iter().map(|selector| percentages.is_live(selector)).collect();
        let lookup_in = async |side: Side, client: &Dataset| {
            let own = keys.iter().zip(&is_live).filter(|(_, is_live)| **is_live == (side == Side::Candidate));
            let keys: Vec<&[u8]> = own.map(|(key, _)| *key).collect();
            let Lookups { results, versions } = self.read(side, client, &keys, |index| variants(keys[index])).await;
            if percentages.compare > 0.0 {
                let sample = keys.iter().copied().zip(&results).filter(|_| percentages.should_compare());
                self.enqueue(side, sample, variants);
            }
            (results.into_iter().map(move |lookup| Answer { lookup, source: Some(side) }), versions)
        };
        let ((mut current, current_versions), (mut live, live_versions)) =
            join(lookup_in(Side::Current, current), lookup_in(Side::Candidate, &self.candidate)).await;
        let mut answers = Vec::with_capacity(keys.len());
        answers.extend(is_live.iter().filter_map(|is_live| if *is_live { live.next() } else { current.next() }));
        Routed { answers, versions: [current_versions, live_versions] }
    }

    /// Looks up keys with `client`, and records the duration as the latency of `side`.
    async fn read<K: AsRef<[u8]>>(
        &self,
        side: Side,
        client: &Dataset,
        keys: &[K],
        variants: impl Fn(usize) -> Vec<Vec<u8>>,
    ) -> Lookups {
        if keys.is_empty() {
            return Lookups::default();
        }
        let start = Instant::now();
        let lookups = client.lookup_with_variants(keys, variants).await;
        // Do not record the latency if the circuit breaker was open. Such lookups fail immediately, which would make a
        // dead source look fast.
        if !lookups.results.iter().all(|result| matches!(result, Lookup::Unavailable(Reason::CircuitOpen { .. }))) {
            self.record_latency(side, start.elapsed());
        }
        lookups
    }

    fn enqueue<'a>(
        &self,
        answered_by: Side,
        answers: impl IntoIterator<Item = (&'a [u8], &'a Lookup)>,
        variants: Variants,
    ) {
        let answers = answers.into_iter();
        let mut sample = Vec::with_capacity(answers.size_hint().1.unwrap_or(0));
        sample.extend(answers);
        let sampled = sample.len();
        sample.retain(|(_, lookup)| !matches!(lookup, Lookup::Unavailable(_)));
        let Comparer { queue, is_down, .. } = &self.comparers[answered_by.other() as usize];
        if is_down.load(Ordering::Relaxed) {
            sample.truncate(if queue.is_idle() { PROBE_KEYS } else { 0 });
        }
        self.count(Outcome::Unavailable, sampled - sample.len());
        let dropped = queue.push(sample, variants);
        self.record_dropped(dropped as u64);
    }

    /// Compares both sources' answers for `key`: `result` from the source `side`, and `reply` from the other one.
    /// Updates the metrics, and logs a sample of the mismatches.
    fn record(&self, key: &[u8], reply: Reply<'_>, side: Side, result: &Lookup) {
        let (current, candidate) = match (Reply::of(result), side) {
            (Some(other), Side::Current) => (other, reply),
            (Some(other), Side::Candidate) => (reply, other),
            (None, _) => return self.record_unavailable(side, result),
        };
        let outcome = Outcome::of(current, candidate);
        if outcome != Outcome::Equal && self.may_log(outcome) {
            log_sample(&self.name, outcome, key, current, candidate);
        }
        if outcome == Outcome::VersionSkew {
            self.series.count_skewed(Outcome::of_values(current.value, candidate.value));
        }
        self.count(outcome, 1);
    }

    fn record_unavailable(&self, side: Side, result: &Lookup) {
        // Do not log errors caused by an open circuit breaker. The breaker has already logged why it opened.
        if let Lookup::Unavailable(reason) = result
            && !matches!(reason, Reason::CircuitOpen { .. })
            && self.may_log(Outcome::Unavailable)
        {
            warn!(dataset = %self.name, source = side.label(), %reason, "dark read failed; comparison skipped");
        }
        self.count(Outcome::Unavailable, 1);
    }

    fn may_log(&self, outcome: Outcome) -> bool {
        self.samples.locked().allow(outcome, Instant::now())
    }

    fn count(&self, outcome: Outcome, keys: usize) {
        self.series.comparisons[outcome as usize].inc_by(keys as u64);
    }
}
