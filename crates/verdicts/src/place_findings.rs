//! Collects the findings of single places, with their severity, triage and suppression.

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use findings::{Enrichment, Finding, FindingId, Matcher};
use objects::{Object, pool};
use scheduling::{Decision, Triage, TriageState};
use types::{Digest, FileOrdinal, SegmentOrdinal, Severity, SuppressionId};

use crate::{
    ReadError,
    assessment::{FILE_ROWS, Judged, judge},
    download::Download,
};

/// Approximate memory of a finding with its matches and metadata.
pub(crate) const ROW_BYTES: usize = 2048;

/// A stored file, or a member of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WantedPlace {
    pub segment: SegmentOrdinal,
    pub file: FileOrdinal,
    /// The stored file's hash. A scan may have read another version at its key, whose findings are then left out.
    pub file_sha256: Option<Digest>,
    /// `None` for the stored file, whose findings include those of its members.
    pub member_sha256: Option<Digest>,
    /// Maximum number of findings to list.
    pub max_findings: usize,
    /// Whether to return the dataset values that a finding recorded.
    pub with_datasets: bool,
}

/// The findings of one place.
#[derive(Clone, Debug, Default)]
pub struct PlaceFindings {
    /// Blocking findings first, and then by descending severity.
    pub listed: Vec<PlaceFinding>,
    pub total: u32,
    pub blocking: u32,
    /// The dataset values of a finding in the content itself.
    pub datasets: Vec<Enrichment>,
    /// The findings that are kept only because work on them has started. The other fields do not count them.
    pub kept: Vec<PlaceFinding>,
    /// The IDs of the started findings, including those that are not listed.
    started: BTreeSet<u128>,
}

/// A finding with its triage and the policy's effect on it.
#[derive(Clone, Debug)]
pub struct PlaceFinding {
    pub id: FindingId,
    pub ruleset: String,
    pub rule: String,
    pub severity: Option<Severity>,
    pub member: Vec<String>,
    pub state: TriageState,
    pub note: String,
    /// The reason of the suppression, or of the override that disables the rule.
    pub suppression_reason: Option<String>,
    pub suppression_id: Option<SuppressionId>,
    /// Whether the finding is neither suppressed nor a false positive.
    pub is_blocking: bool,
}

impl WantedPlace {
    fn contains(&self, row: &Finding) -> bool {
        row.file == self.file.0 && self.has_content_of(row)
    }

    /// Returns whether a finding's hashes fit this place, whatever its file.
    pub(crate) fn has_content_of(&self, row: &Finding) -> bool {
        if self.file_sha256.is_some_and(|sha256| sha256 != row.sha256) {
            return false;
        }
        let Some(wanted) = self.member_sha256 else { return true };
        let Some(member) = &row.member else { return false };
        member.sha256 == wanted || member.inner_archives.iter().any(|archive| archive.sha256 == wanted)
    }
}

impl PlaceFinding {
    fn new(judged: &Judged<'_>) -> Self {
        let &Judged { row, id, decision, verdict } = judged;
        Self {
            id: id.into(),
            ruleset: row.ruleset.clone(),
            rule: row.rule.clone(),
            severity: verdict.severities.level(findings::stated_severity_level(row)),
            member: row.member.as_ref().map_or_else(Vec::new, |member| member.path.clone()),
            state: decision.map_or(TriageState::New, |decision| decision.state),
            note: decision.map_or_else(String::new, |decision| decision.note.clone()),
            suppression_reason: verdict.suppression.map(|suppression| suppression.reason.to_owned()),
            suppression_id: verdict.suppression.and_then(|suppression| suppression.id),
            is_blocking: judged.is_blocking(),
        }
    }
}

impl PlaceFindings {
    /// Returns the findings of each of the `places` in one object, or `None` if it is missing or corrupt.
    pub(crate) async fn decode(
        download: Download,
        places: Vec<WantedPlace>,
        matcher: Arc<Matcher>,
        triage: Option<Arc<Triage>>,
    ) -> Result<Option<Vec<Self>>, ReadError> {
        let Download { source, findings: bytes, .. } = download;
        let weight = source.rows.min(FILE_ROWS) as usize * ROW_BYTES;
        let object = Object::new(source.key.clone(), move |bytes| collect(bytes, &places, &matcher, triage.as_deref()));
        match pool::run(weight, move || object.decode(bytes)).await {
            Ok(Ok(found)) => Ok(Some(found)),
            // The decoder has logged the loss.
            Ok(Err(_)) => Ok(None),
            Err(panicked) => Err(ReadError { key: source.key, reason: panicked.to_string() }),
        }
    }

    /// Adds the findings of another hunt.
    pub(crate) fn merge(&mut self, other: Self, max_findings: usize) {
        self.listed.extend(other.listed);
        self.started.extend(other.started);
        self.total = self.total.saturating_add(other.total);
        self.blocking = self.blocking.saturating_add(other.blocking);
        if self.datasets.is_empty() {
            self.datasets = other.datasets;
        }
        self.keep_first(max_findings);
    }

    /// Adds a pinned finding, unless the results have it. Call this after all hunts are merged.
    pub(crate) fn add_kept(&mut self, place: &WantedPlace, judged: &Judged<'_>) {
        if self.kept.len() < place.max_findings && self.started.insert(judged.id) {
            self.kept.push(PlaceFinding::new(judged));
        }
    }

    fn add(&mut self, place: &WantedPlace, judged: &Judged<'_>) {
        let &Judged { row, id, decision, .. } = judged;
        if decision.is_some_and(Decision::is_started) {
            self.started.insert(id);
        }
        self.total = self.total.saturating_add(1);
        self.blocking = self.blocking.saturating_add(judged.is_blocking().into());
        // A finding in a member has the member's dataset values, not the archive's.
        let is_own = row.member.as_ref().map(|member| member.sha256) == place.member_sha256;
        if place.with_datasets && is_own && self.datasets.is_empty() {
            self.datasets.clone_from(&row.enrichment);
        }
        self.listed.push(PlaceFinding::new(judged));
        // An archive can have any number of findings, so the list is cut while it grows.
        if self.listed.len() > 2 * place.max_findings {
            self.keep_first(place.max_findings);
        }
    }

    fn keep_first(&mut self, max_findings: usize) {
        self.listed.sort_by_key(|finding| (!finding.is_blocking, Reverse(finding.severity)));
        self.listed.truncate(max_findings);
    }
}

fn collect(
    bytes: Bytes,
    places: &[WantedPlace],
    matcher: &Matcher,
    triage: Option<&Triage>,
) -> Result<Vec<PlaceFindings>, findings::Error> {
    let files: BTreeSet<u32> = places.iter().map(|place| place.file.0).collect();
    let mut all = vec![PlaceFindings::default(); places.len()];
    findings::Rows::new(bytes).of_files(&files).for_each_name(&mut |rows| {
        for judged in judge(rows, matcher, triage) {
            for (place, found) in places.iter().zip(&mut all) {
                if place.contains(judged.row) {
                    found.add(place, &judged);
                }
            }
        }
    })?;
    for (place, found) in places.iter().zip(&mut all) {
        found.keep_first(place.max_findings);
    }
    Ok(all)
}
