//! Finds the verdicts of one corpus that differ from the recorded ones.
//!
//! A tracker compares states instead of following commands, so no command can bypass it. It is not replicated: a new
//! one evaluates every segment once.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
    time::Duration,
};

use findings::Matcher;
use futures::future::join_all;
use roaring::RoaringBitmap;
use scheduling::{Gate, SegmentVerdicts, Triage, VerdictCommand};
use store::Store;
use tokio::time::Instant;
use types::{SegmentOrdinal, Timestamp};

use crate::{
    blocking,
    evaluation::{self, Evaluation, object_of},
};

/// Maximum number of segments in one step, which limits its command to about 4 MB.
const MAX_SEGMENTS: usize = 512;
/// A step ends once it has this many findings, or about 50 MB in memory. An object counts as at least 1,000, which
/// limits the concurrent reads.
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
    /// The segments whose findings could not be read.
    failed: RoaringBitmap,
    /// The segments for which a ruleset had no enabled rule.
    without_rules: RoaringBitmap,
    retry_at: Option<Instant>,
    error: Option<String>,
    /// The IDs of each segment's findings, 16 bytes each. Triage names only those.
    finding_ids: BTreeMap<u32, BTreeSet<u128>>,
}

impl Tracker {
    /// Returns whether a step could find a change.
    pub fn has_work(&self, gate: &Gate, now: Timestamp) -> bool {
        !self.stale.is_empty()
            || !self.proposed.is_empty()
            || self.retry_at.is_some_and(|at| at <= Instant::now())
            || !self.seen.as_ref().is_some_and(|seen| gate.is_same_as(seen))
            || !evaluation::is_current(&self.matcher, gate, now)
    }

    /// Returns the last error, until every segment has been evaluated.
    pub fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    /// Evaluates the newest of the segments that may have changed, and returns the command that records the changes.
    /// The next step repeats them unless the command has been applied by then.
    pub async fn step(&mut self, store: &Store, gate: Gate, now: Timestamp) -> Option<VerdictCommand> {
        let matcher = evaluation::refresh(Arc::clone(&self.matcher), &gate, now).await;
        let (tracker, current) = (mem::take(self), gate.clone());
        *self = blocking(move || tracker.observe(current, matcher)).await;
        let (batch, mut error) = (self.take_batch(&gate), None);
        let reads: Vec<_> =
            batch.iter().map(|segment| Evaluation::read(store, &gate, &self.matcher, *segment)).collect();
        let evaluations = join_all(reads).await;
        for (segment, evaluation) in batch.into_iter().zip(evaluations) {
            if !evaluation.as_ref().is_ok_and(|it| !it.has_lost_findings) {
                self.failed.insert(segment.0);
                self.retry_at.get_or_insert_with(|| Instant::now() + RETRY_DELAY);
            }
            match evaluation {
                Ok(evaluation) => self.record(&gate, segment, &evaluation),
                Err(failure) => error = Some(failure),
            }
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
        let proposed = mem::take(&mut self.proposed);
        match self.seen.take().filter(|seen| is_expected(&gate, seen, &proposed)) {
            None => self.stale = gate.corpus.live(),
            Some(seen) => {
                self.stale |= gate.changes_since(&seen, &self.without_rules);
                // A merge can copy verdicts that were stale.
                self.stale.insert_range(seen.corpus.next_ordinal().0..gate.corpus.next_ordinal().0);
                for dropped in gate.corpus.dropped() - seen.corpus.dropped() {
                    self.finding_ids.remove(&dropped);
                }
                // An override can decide whether a pending file has been scanned with any rule that counts.
                if matcher.key() != self.matcher.key() {
                    self.stale |= mem::take(&mut self.without_rules);
                }
                match triaged(seen.triage.as_deref(), gate.triage.as_deref()) {
                    Some(ids) if matcher.key() == self.matcher.key() => self.mark_segments_with(&ids),
                    Some(_) | None => self.stale.extend(self.finding_ids.keys()),
                }
            }
        }
        if self.retry_at.take_if(|at| *at <= Instant::now()).is_some() {
            self.stale |= mem::take(&mut self.failed);
        }
        self.stale -= gate.corpus.dropped();
        Self { seen: Some(gate), matcher, ..self }
    }

    fn mark_segments_with(&mut self, ids: &BTreeSet<u128>) {
        if !ids.is_empty() {
            self.stale.extend(self.finding_ids.iter().filter(|(_, own)| !own.is_disjoint(ids)).map(|(it, _)| it));
        }
    }

    /// Takes the newest stale segments, so that new files never wait for a retrohunt.
    fn take_batch(&mut self, gate: &Gate) -> Vec<SegmentOrdinal> {
        let (mut batch, mut findings) = (Vec::new(), 0_u32);
        while batch.len() < MAX_SEGMENTS
            && findings < MAX_FINDINGS
            && let Some(segment) = self.stale.max().map(SegmentOrdinal)
        {
            self.stale.remove(segment.0);
            let objects = gate.hunts.iter().filter_map(|hunt| object_of(hunt, segment));
            findings = objects.map(|object| object.findings.max(1_000)).fold(findings, u32::saturating_add);
            batch.push(segment);
        }
        batch
    }

    fn record(&mut self, gate: &Gate, segment: SegmentOrdinal, evaluation: &Evaluation) {
        match evaluation.findings.is_empty() {
            true => self.finding_ids.remove(&segment.0),
            false => self.finding_ids.insert(segment.0, evaluation.findings.iter().map(|it| it.id).collect()),
        };
        self.without_rules.extend(evaluation.evidence.without_rules.first().map(|_| segment.0));
        let verdicts = gate.verdicts(segment, &evaluation.evidence);
        if !verdicts.changes_from(&gate.corpus.verdicts_of(segment)).is_empty() {
            self.proposed.push((segment, verdicts));
        }
    }
}

/// Returns whether the recorded verdicts are those of `seen` with the `proposed` changes. They are not after a failed
/// or late commit, or if the gating rulesets were removed and set again.
fn is_expected(gate: &Gate, seen: &Gate, proposed: &[(SegmentOrdinal, SegmentVerdicts)]) -> bool {
    let mut live = proposed.iter().filter(|(segment, _)| gate.corpus.segment(*segment).is_some());
    gate.corpus.verdicts.sequence().cmp(&seen.corpus.verdicts.sequence()) == proposed.len().cmp(&0)
        && live.all(|(segment, verdicts)| verdicts.changes_from(&gate.corpus.verdicts_of(*segment)).is_empty())
}

/// Returns the findings whose triage has changed, or `None` if that is no longer known.
fn triaged(before: Option<&Triage>, now: Option<&Triage>) -> Option<BTreeSet<u128>> {
    let Some(now) = now else { return before.is_none().then(BTreeSet::new) };
    let revision = Some(before.map_or(0, Triage::revision)).filter(|it| *it >= now.oldest_revision())?;
    Some(now.changes_after(revision).into_iter().flat_map(|(_, findings)| findings).collect())
}
