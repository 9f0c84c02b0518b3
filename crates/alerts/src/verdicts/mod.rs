//! Delivers one destination's verdicts, as events or as tags, in rounds: select, read, send, commit.
//!
//! A destination has one sender, so the tag of an object is never written concurrently. A verdict that the receiver
//! rejects stays queued, and is retried without holding up the others. An idle sender repairs lost tags.

mod batch;
mod events;
mod object;
mod rejected;
mod repair;
mod s3;
mod tags;
mod unchecked;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use formats::AlertId;
use scheduling::{Destination, VerdictCommand};
use tokio::time::{sleep, timeout};
use types::{CorpusId, FileOrdinal, SegmentOrdinal};

use crate::{
    Failure,
    endpoint::{Endpoint, wait_for_missing_key},
    response::Attempt,
    shared::{Context, Shared, Signal},
};
use batch::{Access, Batch, Item, Outcome};
use rejected::Rejected;
use repair::Repair;
pub(crate) use s3::Bucket;

/// Minimum interval between an idle sender's checks of the replicated state.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);
const MAX_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The pause for each rejected verdict. It limits the requests to a receiver that rejects everything.
const REJECTION_PAUSE: Duration = Duration::from_millis(5);
/// Number of entries in [`VerdictSender::uncommitted`] at which it is cleared. That can only cause duplicates.
const MAX_UNCOMMITTED: usize = 16_384;
/// Number of entries in [`VerdictSender::denied`] at which the destination counts as failing.
const MAX_DENIED: usize = 3;

pub(crate) struct VerdictSender<'a> {
    context: &'a Context,
    shared: &'a Shared,
    /// The destination's revision and its number of passed tests. A change resets the sender.
    settings: (u64, u64),
    endpoint: Option<Arc<Endpoint>>,
    last_corpus: CorpusId,
    rejected: Rejected,
    /// The outcomes that were not recorded, because the commit failed or a merge had moved the files.
    uncommitted: HashMap<AlertId, Outcome>,
    /// The ongoing failure of all requests.
    outage: Option<Failure>,
    /// The objects whose first attempt was denied since a tag was last written, and the errors.
    denied: BTreeMap<(SegmentOrdinal, FileOrdinal), String>,
    repair: Repair,
}

impl<'a> VerdictSender<'a> {
    pub(crate) fn new(context: &'a Context, shared: &'a Shared) -> Self {
        let (settings, endpoint, last_corpus, rejected, uncommitted, outage, denied, repair) = Default::default();
        Self { context, shared, settings, endpoint, last_corpus, rejected, uncommitted, outage, denied, repair }
    }

    /// Delivers verdicts whenever the destination receives any, is approved and is not paused. Never returns.
    pub(crate) async fn run(mut self) {
        let (mut signal, mut changes) = (self.shared.signal.subscribe(), self.context.host.watch_state());
        loop {
            let Signal { revision, passed_tests, .. } = *signal.borrow_and_update();
            if self.settings != (revision, passed_tests) {
                // `dragnet alerts test` also requests a verification of all tags.
                let repair = Repair::new(passed_tests != self.settings.1);
                self = Self { settings: (revision, passed_tests), repair, ..Self::new(self.context, self.shared) };
            }
            let is_off = |it: &Destination| !it.is_active() || !it.spec.receives_verdicts();
            if self.context.host.read(|state| state.destination(&self.shared.key).is_none_or(is_off)) {
                self.publish();
                _ = signal.changed().await;
                continue;
            }
            changes.mark_unchanged();
            let result = Box::pin(self.round()).await;
            let fail =
                |attempt| Failure::after(self.outage.as_ref(), attempt, &self.shared.key, self.context.host.now());
            let (outage, delay) = result.as_ref().err().map(fail).unzip();
            self.outage = outage;
            self.publish();
            if let Some(delay) = delay {
                // The proxy's password or CA may have been rotated, and a new client reads them again.
                self.endpoint = None;
                let reset =
                    async { signal.wait_for(|it| (it.revision, it.passed_tests) != self.settings).await.is_ok() };
                tokio::select! {
                    _ = timeout(delay, reset) => {}
                    () = wait_for_missing_key(self.context, self.shared) => {}
                }
            } else if matches!(result, Ok(false)) {
                sleep(MIN_CHECK_INTERVAL).await;
                _ = timeout(MAX_CHECK_INTERVAL, changes.changed()).await;
            }
        }
    }

    /// Delivers the next batch. Returns whether there was one.
    async fn round(&mut self) -> Result<bool, Attempt> {
        self.rejected.release(self.context.host.now());
        let next = self.context.host.read(|state| Batch::next(state, self.shared, self.last_corpus, &self.rejected));
        let Some(batch) = next else {
            self.rejected.forget_released();
            if self.rejected.oldest_failure().is_none() {
                self.denied.clear();
            }
            Box::pin(self.repair_tags()).await;
            return Ok(false);
        };
        self.last_corpus = batch.id;
        let items = batch.read(&self.context.store).await;
        let mut items = items.map_err(|error| Attempt::unavailable(error.to_string()))?;
        for item in &mut items {
            item.outcome = item.id.and_then(|id| self.uncommitted.remove(&id)).or(item.outcome.take());
        }
        let sent = self.send(&batch, &mut items).await;
        self.commit(&batch, &items).await?;
        if sent.as_ref().is_err_and(Attempt::is_gone) {
            let Destination { generation, revision, .. } = batch.destination;
            // If this fails, the attempt is retried like any other.
            _ = self.context.host.mark_gone(self.shared.key.clone(), generation, revision).await;
        }
        self.count_denials(&batch, &items);
        self.repair.forget(&items);
        self.set_aside(&batch, &items).await;
        sent.map(|()| true)
    }

    async fn send(&mut self, batch: &Batch, items: &mut [Item]) -> Result<(), Attempt> {
        let spec = &batch.destination.spec;
        // The state can have a new role or origin before the signal resets this sender.
        let endpoint = match self.endpoint.take().filter(|endpoint| endpoint.spec == *spec) {
            Some(endpoint) => endpoint,
            None => Endpoint::open(self.context, &self.shared.key, spec).await.map_err(Attempt::unavailable)?,
        };
        self.endpoint = Some(Arc::clone(&endpoint));
        match spec.writes_tags() {
            true => Box::pin(self.write_tags(&endpoint, batch, items)).await,
            false => Box::pin(self.send_events(&endpoint, batch, items)).await,
        }
    }

    /// Fails unless this member is still the leader, and the destination's settings and approval are those of `batch`.
    async fn confirm(&self, batch: &Batch) -> Result<(), Attempt> {
        let revision = || self.context.host.read(|state| self.shared.find(state).map(|(found, _)| found.revision));
        match self.context.host.confirm_leadership().await && revision() == Some(batch.destination.revision) {
            true => Ok(()),
            false => Err(Attempt::unavailable("the leader or the destination has changed".to_owned())),
        }
    }

    async fn commit(&mut self, batch: &Batch, items: &[Item]) -> Result<(), Attempt> {
        let (destination, handled) = (self.shared.key.name.clone(), batch::handled(items));
        if handled.is_empty() {
            return Ok(());
        }
        let committed =
            self.context.host.commit_verdicts(batch.id, VerdictCommand::Delivered { destination, handled }).await;
        if self.uncommitted.len() >= MAX_UNCOMMITTED {
            self.uncommitted.clear();
        }
        let corpus = self.context.host.read(|state| state.shared_corpus(batch.id)).filter(|_| committed.is_ok());
        let unrecorded = items.iter().filter(|item| corpus.as_ref().and_then(|it| it.segment(item.segment)).is_none());
        let unrecorded = unrecorded.filter(|item| item.outcome == Some(Outcome::Delivered));
        self.uncommitted.extend(unrecorded.filter_map(|item| Some((item.id?, Outcome::Delivered))));
        committed.map_err(|error| Attempt::unavailable(format!("failed to record deliveries: {error}")))
    }

    /// Updates [`Self::denied`]. Retries do not count, because a few objects may be denied for good.
    fn count_denials(&mut self, batch: &Batch, items: &[Item]) {
        if items.iter().any(|item| item.access == Access::Granted) {
            self.denied.clear();
            return;
        }
        for item in items.iter().filter(|item| item.access == Access::Denied) {
            if let Some(Outcome::Rejected(reason)) = &item.outcome
                && self.denied.len() < MAX_DENIED
                && !self.rejected.is_retry((batch.id, item.segment, item.sequence))
            {
                self.denied.insert((item.segment, item.ordinal), item.explain(reason));
            }
        }
    }

    /// Reports the verdicts that were not delivered, and excludes the rejected ones from the next batches.
    async fn set_aside(&mut self, batch: &Batch, items: &[Item]) {
        let mut pause = Duration::ZERO;
        for item in items {
            match &item.outcome {
                Some(Outcome::Failed(reason)) => *self.shared.last_loss() = Some(item.explain(reason)),
                Some(Outcome::Rejected(reason)) => {
                    let (entry, now) = ((batch.id, item.segment, item.sequence), self.context.host.now());
                    self.rejected.add(entry, item.ordinal, item.explain(reason), &self.shared.key, now);
                    pause += REJECTION_PAUSE;
                }
                Some(Outcome::Delivered | Outcome::HeldBack) | None => {}
            }
        }
        sleep(pause).await;
    }

    /// Updates the status. An uploader can make an object reject its tag, so that alone is only a warning.
    fn publish(&self) {
        let writes_tags =
            self.context.host.read(|state| state.destination(&self.shared.key).is_some_and(|it| it.spec.writes_tags()));
        let denial = self.denied.values().next().filter(|_| self.denied.len() >= MAX_DENIED);
        let (failure, warning) = match (self.rejected.oldest_failure().cloned(), denial) {
            (Some(rejection), Some(denial)) => (Some(Failure { message: denial.clone(), ..rejection }), None),
            (Some(rejection), None) if writes_tags => (None, Some(rejection.message)),
            (rejection, _) => (rejection, None),
        };
        let warnings: Vec<_> = warning.into_iter().chain(self.repair.warning()).collect();
        let mut observed = self.shared.observed();
        observed.verdict_failure = self.outage.clone().or(failure);
        observed.warning = (!warnings.is_empty()).then(|| warnings.join("; "));
    }
}
