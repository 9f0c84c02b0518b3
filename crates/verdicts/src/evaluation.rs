//! Reads a segment's findings, and decides which of them block their files.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use findings::{Finding, Matcher, RuleFailureRecord};
use objects::Object;
use scheduling::{Coverage, Evidence, FindingsObject, Gate, GatingHunt, Triage, TriageState};
use store::{Store, keys};
use types::{Cause, CorpusKey, FileOrdinal, FileVerdict, RulesetKey, SegmentOrdinal, Timestamp};

use crate::{READ_TIMEOUT, ReadError, blocking, has_enabled_rules};

/// The findings of all gating rulesets in one segment.
#[derive(Default)]
pub(crate) struct Evaluation {
    pub(crate) evidence: Evidence,
    pub(crate) findings: Vec<Assessed>,
    /// Whether a findings object is missing or corrupt. It could have named any file, so none is clean.
    pub(crate) has_lost_findings: bool,
}

/// The parts of a finding that verdicts need.
pub(crate) struct Assessed {
    pub(crate) id: u128,
    pub(crate) file: u32,
    pub(crate) ruleset: String,
    pub(crate) rule: String,
    pub(crate) is_blocking: bool,
}

impl Evaluation {
    /// Evaluates a live segment. Reads none of its objects if it has no findings.
    pub(crate) async fn read(
        store: &Store,
        gate: &Gate,
        matcher: &Arc<Matcher>,
        segment: SegmentOrdinal,
    ) -> Result<Self, ReadError> {
        let mut all = Self::default();
        for hunt in &gate.hunts {
            if lacks_rules(store, gate, hunt, segment).await? {
                all.evidence.without_rules.push(hunt.ruleset.clone());
            }
            let Some(&FindingsObject { version, lease, .. }) = object_of(hunt, segment) else { continue };
            let (matcher, triage) = (Arc::clone(matcher), gate.triage.clone());
            let key = keys::findings(&hunt.ruleset, version, &gate.corpus.key, segment, lease);
            let assessed = objects::findings(key).map(move |rows| assess(rows, &matcher, triage.as_deref()));
            let Ok(findings) = assessed.read_within(store, READ_TIMEOUT).await? else {
                all.has_lost_findings = true;
                all.evidence.blocking |= gate.corpus.verdicts_of(segment).matched;
                all.evidence.doubtful.insert_range(0..gate.corpus.segment(segment).map_or(0, |it| it.files));
                continue;
            };
            if let Some(coverage) = &hunt.coverage {
                let failed = files_with_failed_rules(store, &hunt.ruleset, &gate.corpus.key, coverage, segment).await?;
                all.evidence.doubtful.extend(failed.unwrap_or_else(|| findings.iter().map(|it| it.file).collect()));
            }
            all.evidence.blocking.extend(findings.iter().filter(|it| it.is_blocking).map(|it| it.file));
            all.findings.extend(findings);
        }
        Ok(all)
    }
}

/// Returns the cause codes of a segment's recorded verdicts, without reading its findings. Omits clean files.
pub async fn recorded_causes(
    store: &Store,
    gate: &Gate,
    segment: SegmentOrdinal,
) -> Result<BTreeMap<FileOrdinal, Vec<String>>, ReadError> {
    let recorded = gate.corpus.verdicts_of(segment);
    let mut evidence = Evidence { doubtful: recorded.incomplete.clone(), ..Evidence::default() };
    for hunt in &gate.hunts {
        if lacks_rules(store, gate, hunt, segment).await? {
            evidence.without_rules.push(hunt.ruleset.clone());
        }
    }
    let decisions = gate.decisions(segment, &evidence).filter(|(file, _)| recorded.of(*file) != FileVerdict::Clean);
    Ok(decisions.map(|(file, decision)| (file, Cause::codes(&decision.causes))).collect())
}

/// Returns whether no rule of the segment's last scan counts. A disabled rule's findings stop blocking at once, before
/// the next scan, so the current overrides apply too.
async fn lacks_rules(
    store: &Store,
    gate: &Gate,
    hunt: &GatingHunt,
    segment: SegmentOrdinal,
) -> Result<bool, ReadError> {
    let Some(ruleset) = &hunt.stored else { return Ok(false) };
    let Some(version) = hunt.version_of(segment).and_then(|it| ruleset.version(it)) else { return Ok(false) };
    let now = gate.policy.as_ref().map(|policy| policy.disabled_rules(&hunt.ruleset.name)).unwrap_or_default();
    Ok(!has_enabled_rules(store, version, ruleset.disabled_rules(version.number)).await?
        || !has_enabled_rules(store, version, now).await?)
}

/// Returns the files on which a rule failed, if the segment has findings, or `None` if their list is lost.
///
/// Before log format 13, only that list recorded a failure on a matched file. [`Coverage::causes_of`] has the others.
pub async fn files_with_failed_rules(
    store: &Store,
    ruleset: &RulesetKey,
    corpus: &CorpusKey,
    coverage: &Coverage,
    segment: SegmentOrdinal,
) -> Result<Option<Vec<u32>>, ReadError> {
    let Some(object) = coverage.findings_of(segment).filter(|_| coverage.rule_failures_of(segment) > 0) else {
        return Ok(Some(Vec::new()));
    };
    let key = keys::rule_failures(ruleset, object.version, corpus, segment, object.lease);
    let failures = Object::new(key, |bytes| RuleFailureRecord::decode(&bytes));
    Ok(failures.map(|all| all.iter().map(|it| it.file).collect()).read_within(store, READ_TIMEOUT).await?.ok())
}

fn assess(findings: Vec<Finding>, matcher: &Matcher, triage: Option<&Triage>) -> Vec<Assessed> {
    let ids: Vec<_> = findings.iter().map(|it| u128::from(it.id())).collect();
    // Members with the same name used to share an ID, so an older decision may have been about any one of them.
    let marked = findings.iter().filter(|it| it.base_namespace() != it.namespace_in_id());
    let twins: HashSet<_> = marked.flat_map(|it| [it.id(), it.shared_id()]).map(u128::from).collect();
    let assess = |(id, finding): (u128, Finding)| {
        let decision = triage.and_then(|it| it.get(id)).filter(|it| it.is_exact || !twins.contains(&id));
        let is_false_positive = decision.is_some_and(|it| it.state == TriageState::FalsePositive);
        let is_blocking = !is_false_positive && matcher.verdict(&finding).suppression.is_none();
        Assessed { id, file: finding.file, ruleset: finding.ruleset, rule: finding.rule, is_blocking }
    };
    ids.into_iter().zip(findings).map(assess).collect()
}

pub(crate) fn object_of(hunt: &GatingHunt, segment: SegmentOrdinal) -> Option<&FindingsObject> {
    hunt.coverage.as_ref()?.findings_of(segment)
}

/// Returns whether `matcher` has the gate's policy, and none of its suppressions has expired.
pub(crate) fn is_current(matcher: &Matcher, gate: &Gate, now: Timestamp) -> bool {
    gate.policy.as_ref().map_or(matcher.policy().is_empty(), |policy| matcher.is_current(policy, now))
}

/// Returns `matcher` if it is [current](is_current), and otherwise a new one.
pub(crate) async fn refresh(matcher: Arc<Matcher>, gate: &Gate, now: Timestamp) -> Arc<Matcher> {
    if is_current(&matcher, gate, now) {
        return matcher;
    }
    let policy = gate.policy.clone().unwrap_or_default();
    Arc::new(blocking(move || Matcher::new(policy, now)).await)
}
