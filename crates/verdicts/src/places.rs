//! Evaluates every hunt for single places, whether or not the corpus is gated.
//!
//! Unlike a verdict, the result never falls back on a recorded one. It reads only the objects of the places' segments.

use std::{collections::BTreeSet, slice, sync::Arc};

use findings::{Finding, Matcher};
use scheduling::{Gate, GatingHunt};
use store::Store;
use types::{Cause, Decision, ScanFacts, SegmentOrdinal};

use crate::{
    Delay, HuntOutcome, PlaceFindings, ReadError, SegmentFiles, WantedPlace, assessment::judge, download::Source,
    evaluation::lacks_rules,
};

const LOST_FINDINGS: &str = "the findings of its segment are lost; see `dragnet status`";
const RULE_FAILED: &str = "a rule failed on it";
const LOST_FAILURES: &str = "a rule failed in its segment, possibly on this file";

/// The results of all hunts for one place.
#[derive(Clone, Debug)]
pub struct PlaceResult {
    pub decision: Decision,
    /// The hunts that have not ended, and the others if they have findings here.
    pub hunts: Vec<HuntOutcome>,
    pub findings: PlaceFindings,
}

/// The results of some hunts for one place.
#[derive(Clone, Default)]
struct Partial {
    hunts: Vec<HuntOutcome>,
    /// The positions in `hunts` of those that started after the file was gone.
    late: BTreeSet<usize>,
    findings: PlaceFindings,
}

/// Returns the result for each of the `places`, which must be in the live `segment`. `kept` has the pinned
/// findings that may belong to them.
pub(crate) async fn evaluate(
    store: &Store,
    gate: &Gate,
    matcher: &Arc<Matcher>,
    segment: SegmentOrdinal,
    places: &[WantedPlace],
    kept: &[Finding],
) -> Result<Vec<PlaceResult>, ReadError> {
    let mut partials = vec![Partial::default(); places.len()];
    for hunt in &gate.hunts {
        let results = Box::pin(evaluate_hunt(store, gate, matcher, hunt, segment, places)).await?;
        for ((partial, place), (outcome, findings)) in partials.iter_mut().zip(places).zip(results) {
            if outcome.has_ended && !outcome.has_findings {
                continue;
            }
            if starts_after_deletion(gate, hunt, place) {
                partial.late.insert(partial.hunts.len());
            }
            partial.hunts.push(outcome);
            partial.findings.merge(findings, place.max_findings);
        }
    }
    // Only the manifest tells copies apart, and most places need not read it.
    if kept.iter().any(|row| places.iter().any(|place| place.has_content_of(row))) {
        let files = Box::pin(SegmentFiles::read(store, &gate.corpus, segment)).await?;
        for (partial, place) in partials.iter_mut().zip(places) {
            let Some(file) = files.get(place.file) else { continue };
            for row in kept.iter().filter(|row| row.key == file.key && place.has_content_of(row)) {
                for judged in judge(slice::from_ref(row), matcher, gate.triage.as_deref()) {
                    partial.findings.add_kept(place, &judged);
                }
            }
        }
    }
    let finish = |(partial, place): (Partial, &WantedPlace)| PlaceResult {
        decision: partial.decide(gate.corpus.is_gone(segment, place.file)),
        hunts: partial.hunts,
        findings: partial.findings,
    };
    Ok(partials.into_iter().zip(places).map(finish).collect())
}

async fn evaluate_hunt(
    store: &Store,
    gate: &Gate,
    matcher: &Arc<Matcher>,
    hunt: &GatingHunt,
    segment: SegmentOrdinal,
    places: &[WantedPlace],
) -> Result<Vec<(HuntOutcome, PlaceFindings)>, ReadError> {
    let has_rules = !lacks_rules(store, gate, hunt, segment).await?;
    let mut results = Vec::with_capacity(places.len());
    for place in places {
        let mut outcome = HuntOutcome::new(gate, hunt, segment, place.file, has_rules);
        if place.member_sha256.is_some() {
            outcome.narrow_to_member(hunt);
        }
        results.push((outcome, PlaceFindings::default()));
    }
    let Some(source) = Source::of_hunt(gate, hunt, segment) else { return Ok(results) };
    let (mut download, _turn) = source.download(store).await?;
    let failed = download.failed.take();
    let decoded = PlaceFindings::decode(download, places.to_vec(), Arc::clone(matcher), gate.triage.clone()).await?;
    let Some(decoded) = decoded else {
        // The object could have named any file.
        for (outcome, _) in &mut results {
            outcome.add_failure(LOST_FINDINGS);
        }
        return Ok(results);
    };
    for (((outcome, findings), found), place) in results.iter_mut().zip(decoded).zip(places) {
        outcome.has_findings = found.total > 0;
        *findings = found;
        match &failed {
            Some(files) if files.contains(&place.file.0) => outcome.add_failure(RULE_FAILED),
            // A failure on a file without findings is its exception.
            None if outcome.has_findings => outcome.add_failure(LOST_FAILURES),
            Some(_) | None => {}
        }
    }
    Ok(results)
}

/// Returns whether the file was known to be gone before the ruleset began to hunt in the corpus.
fn starts_after_deletion(gate: &Gate, hunt: &GatingHunt, place: &WantedPlace) -> bool {
    let Some(gone_at) = gate.corpus.gone_at(place.segment, place.file) else { return false };
    hunt.coverage.as_ref().is_none_or(|coverage| gone_at < coverage.started_at())
}

impl Partial {
    fn decide(&self, is_gone: bool) -> Decision {
        let mut running: Vec<_> = self.hunts.iter().enumerate().filter(|(_, hunt)| !hunt.has_ended).collect();
        // A deleted file keeps its last result when a ruleset is added.
        if running.iter().any(|(position, _)| !self.late.contains(position)) {
            running.retain(|(position, _)| !self.late.contains(position));
        }
        let mut facts = ScanFacts {
            has_rules: running.is_empty() || running.iter().any(|(_, hunt)| hunt.has_rules),
            is_matched: self.findings.blocking > 0,
            is_pending: running.is_empty(),
            problems: BTreeSet::new(),
        };
        for (_, hunt) in running {
            // A later version cannot read a gone file, but its findings prove that an earlier one did.
            let was_scanned = is_gone && hunt.has_findings;
            facts.problems.extend(hunt.causes.iter().filter(|cause| !was_scanned || **cause != Cause::Changed));
            // No later scan can read a gone file.
            let is_final = is_gone && hunt.scanned_version.is_some() && hunt.delay != Some(Delay::Held);
            facts.is_pending |= hunt.delay.is_some() && !is_final;
        }
        // The next listing either confirms the change, or has the file scanned again.
        if !is_gone && facts.problems.remove(&Cause::Changed) {
            facts.is_pending = true;
        }
        facts.decide()
    }
}
