//! Finds the verdicts of one corpus that differ from the recorded ones.
//!
//! A tracker compares states instead of following commands, so no command can bypass it. It is not replicated: a new
//! one evaluates every segment once.

use std::{mem, sync::Arc, time::Duration};

use findings::Matcher;
use futures::future::join_all;
use roaring::RoaringBitmap;
use scheduling::{Evidence, Gate, SegmentVerdicts, VerdictCommand};
use store::Store;
use tokio::time::Instant;
use types::{SegmentOrdinal, Timestamp};

use crate::{
    ReadError, assessment,
    evaluation::Evaluation,
    footprint::Difference,
    on_pool,
    summaries::{Summaries, Summary},
};

/// Maximum number of segments in one step, which limits its command to about 4 MB.
const MAX_SEGMENTS: usize = 512;
/// A step ends once it has this many findings to read.
const MAX_FINDINGS: u32 = 32_000;
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Follows the verdicts of one gated corpus.
#[derive(Default)]
pub struct Tracker {
    /// The inputs of the last step.
    seen: Option<Gate>,
    matcher: Arc<Matcher>,
    /// The verdicts that the last step returned.
    proposed: Vec<(SegmentOrdinal, SegmentVerdicts)>,
    /// The segments to evaluate.
    stale: RoaringBitmap,
    /// The segments whose objects could not be read, or whose findings are lost.
    failed: RoaringBitmap,
    /// The segments whose identities are lost. They are retried too, but have verdicts in the meantime.
    unidentified: RoaringBitmap,
    /// The segments for which a ruleset had no enabled rule.
    without_rules: RoaringBitmap,
    /// The segments that have had a file with a release. An added rule can fail on it without changing its outcome.
    with_releases: RoaringBitmap,
    retry_at: Option<Instant>,
    error: Option<String>,
    pub(crate) summaries: Summaries,
}

impl Tracker {
    /// Returns whether a step could find a change.
    pub fn has_work(&self, gate: &Gate, now: Timestamp) -> bool {
        !self.stale.is_empty()
            || !self.proposed.is_empty()
            || self.retry_at.is_some_and(|at| at <= Instant::now())
            || !self.seen.as_ref().is_some_and(|seen| gate.is_same_as(seen))
            || !assessment::is_current(&self.matcher, gate, now)
    }

    /// Returns the last error, until every segment has been evaluated.
    pub fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    /// Evaluates the newest of the segments that may have changed, and returns the command that records the changes.
    /// The next step repeats them unless the command has been applied by then.
    pub async fn step(&mut self, store: &Store, gate: Gate, now: Timestamp) -> Option<VerdictCommand> {
        let matcher = assessment::refresh(Arc::clone(&self.matcher), &gate, now).await;
        let (tracker, current) = (mem::take(self), gate.clone());
        *self = on_pool(move || tracker.observe(current, matcher)).await;
        let (batch, mut error) = (self.take_batch(&gate), None);
        let reads: Vec<_> = batch.iter().map(|segment| self.evaluate(store, &gate, *segment)).collect();
        let results = join_all(reads).await;
        for (segment, result) in batch.into_iter().zip(results) {
            match result {
                Ok((summary, evidence)) => self.record(&gate, segment, summary, &evidence),
                Err(failure) => {
                    self.failed.insert(segment.0);
                    error = Some(failure);
                }
            }
        }
        if !self.failed.is_empty() || !self.unidentified.is_empty() {
            self.retry_at.get_or_insert_with(|| Instant::now() + RETRY_DELAY);
        }
        match error {
            Some(error) => self.error = Some(format!("corpus {}: {error}", gate.corpus.key)),
            None if !self.failed.is_empty() => {
                self.error.get_or_insert_with(|| format!("corpus {} has missing or corrupt findings", gate.corpus.key));
            }
            None if self.stale.is_empty() => self.error = None,
            None => {}
        }
        let (after, segments) = (gate.corpus.verdicts.sequence(), self.proposed.clone());
        (!segments.is_empty()).then_some(VerdictCommand::Decide { after, segments })
    }

    /// Marks the segments that may have changed since the last step.
    fn observe(mut self, gate: Gate, matcher: Arc<Matcher>) -> Self {
        let (seen, proposed) = (self.seen.take(), mem::take(&mut self.proposed));
        // Summaries outlive a failed commit, so they must follow every change.
        if let Some(seen) = &seen {
            self.stale |= self.summaries.follow(&seen.corpus, &gate.corpus);
            let triage = [seen.triage.as_deref(), gate.triage.as_deref()];
            if let Some(difference) = Difference::between(triage, [&*self.matcher, &*matcher]) {
                self.stale |= self.summaries.discard(&difference);
            }
        }
        match seen.filter(|seen| is_expected(&gate, seen, &proposed)) {
            None => self.stale = gate.corpus.live(),
            Some(seen) => {
                self.stale |= gate.changes_since(&seen, &(&self.without_rules | &self.with_releases));
                // A merge can copy verdicts that were stale.
                self.stale.insert_range(seen.corpus.next_ordinal().0..gate.corpus.next_ordinal().0);
                // An override can decide whether a pending file has been scanned with any rule that counts.
                if matcher.key() != self.matcher.key() {
                    self.stale |= mem::take(&mut self.without_rules);
                }
            }
        }
        if self.retry_at.take_if(|at| *at <= Instant::now()).is_some() {
            self.stale |= mem::take(&mut self.failed) | mem::take(&mut self.unidentified);
        }
        self.stale -= gate.corpus.dropped();
        Self { seen: Some(gate), matcher, ..self }
    }

    /// Takes the newest stale segments, so that new files never wait for a retrohunt.
    fn take_batch(&mut self, gate: &Gate) -> Vec<SegmentOrdinal> {
        let (mut batch, mut findings) = (Vec::new(), 0_u32);
        while batch.len() < MAX_SEGMENTS
            && findings < MAX_FINDINGS
            && let Some(segment) = self.stale.max().map(SegmentOrdinal)
        {
            self.stale.remove(segment.0);
            findings = findings.saturating_add(self.summaries.cost(gate, segment));
            batch.push(segment);
        }
        batch
    }

    async fn evaluate(
        &self,
        store: &Store,
        gate: &Gate,
        segment: SegmentOrdinal,
    ) -> Result<(Option<Summary>, Evidence), ReadError> {
        let (summary, empty) = (self.summaries.read(store, gate, &self.matcher, segment).await?, Evaluation::default());
        let evaluation = summary.as_ref().map_or(&empty, |summary| &summary.evaluation);
        let evidence = evaluation.evidence(store, gate, segment).await?;
        Ok((summary, evidence))
    }

    fn record(&mut self, gate: &Gate, segment: SegmentOrdinal, summary: Option<Summary>, evidence: &Evidence) {
        if let Some(summary) = &summary {
            self.failed.extend(summary.evaluation.has_lost_findings.then_some(segment.0));
            self.with_releases.extend(summary.evaluation.releases(gate).next().map(|_| segment.0));
            self.unidentified.extend(summary.has_lost_identities.then_some(segment.0));
        }
        self.summaries.set(segment, summary);
        self.without_rules.extend(evidence.without_rules.first().map(|_| segment.0));
        let verdicts = gate.verdicts(segment, evidence);
        if verdicts.differs_from(&gate.corpus.verdicts_of(segment)) {
            self.proposed.push((segment, verdicts));
        }
    }
}

/// Returns whether the recorded verdicts are those of `seen` with the `proposed` changes. They are not after a failed
/// or late commit, or if the gating rulesets were removed and set again.
fn is_expected(gate: &Gate, seen: &Gate, proposed: &[(SegmentOrdinal, SegmentVerdicts)]) -> bool {
    let mut live = proposed.iter().filter(|(segment, _)| gate.corpus.segment(*segment).is_some());
    gate.corpus.verdicts.sequence().cmp(&seen.corpus.verdicts.sequence()) == proposed.len().cmp(&0)
        && live.all(|(segment, verdicts)| !verdicts.differs_from(&gate.corpus.verdicts_of(*segment)))
}
