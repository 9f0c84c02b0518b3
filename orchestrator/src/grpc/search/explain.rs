//! Answers `Search/Explain`. It needs no worker, reads no corpus files, and stores nothing.

use std::collections::BTreeMap;

use findings::{Enrichment, LookupResult};
use futures::{StreamExt as _, stream};
use protocol::{
    look_up::MAX_EXPLAINED_PLACES,
    v1::{self, file_fact::Knowledge},
};
use scheduling::{Corpus, Gate, State};
use tonic::Status;
use types::{Cause, CorpusKey, Digest, FileOrdinal, SegmentOrdinal, Tenant, Timestamp};
use verdicts::{Delay, HuntOutcome, KeptObjects, PlaceFinding, PlaceResult, Queries, WantedPlace};

use crate::{
    cell::path_of,
    grpc::{triage::state_to_wire, verdicts::exclusion},
};

/// Number of findings that the places of one response share.
const LISTED_FINDINGS: usize = 2_000;
const MAX_FINDINGS_PER_PLACE: usize = 200;
const CONCURRENT_SEGMENTS: usize = 4;
/// Memory of one hunt's outcome for one place, with its description and its encoding.
const OUTCOME_BYTES: usize = 1024;

const NO_CORPUS: &str = "the corpus has been removed";
const NO_FILE: &str = "its segment has been merged or dropped since the look-up; try again";

/// A valid request, with the parts of the state that answer it.
pub(super) struct Plan {
    gates: BTreeMap<String, Gate>,
    /// The places by corpus and segment, with their positions in the request.
    segments: BTreeMap<(String, SegmentOrdinal), (Vec<usize>, Vec<WantedPlace>)>,
    kept: BTreeMap<String, KeptObjects>,
    response: v1::ExplainResponse,
}

impl Plan {
    pub(super) fn new(state: &State, tenant: &Tenant, request: &v1::ExplainRequest) -> Result<Self, Status> {
        let count = request.places.len();
        if count > MAX_EXPLAINED_PLACES {
            return Err(Status::invalid_argument(format!("a request can name at most {MAX_EXPLAINED_PLACES} places")));
        }
        let response = v1::ExplainResponse {
            places: vec![v1::ExplainedPlace::default(); count],
            corpora: explain_path(state, tenant, &request.path),
            facts: Vec::new(),
        };
        let mut plan = Self { gates: BTreeMap::new(), segments: BTreeMap::new(), kept: BTreeMap::new(), response };
        for (position, place) in request.places.iter().enumerate() {
            let wanted = WantedPlace {
                segment: SegmentOrdinal(place.segment),
                file: FileOrdinal(place.file),
                file_sha256: parse_sha256(&place.file_sha256)?,
                member_sha256: parse_sha256(&place.member_sha256)?,
                max_findings: (LISTED_FINDINGS / count).min(MAX_FINDINGS_PER_PLACE),
                with_datasets: position == 0,
            };
            plan.add_gate(state, tenant, &place.corpus)?;
            plan.add_place(place, position, wanted);
        }
        plan.add_kept_objects(state);
        Ok(plan)
    }

    fn add_kept_objects(&mut self, state: &State) {
        let mut by_corpus: BTreeMap<&String, Vec<WantedPlace>> = BTreeMap::new();
        for ((corpus, _), (_, places)) in &self.segments {
            by_corpus.entry(corpus).or_default().extend(places);
        }
        for (corpus, places) in by_corpus {
            self.kept.insert(corpus.clone(), KeptObjects::new(state, &self.gates[corpus].corpus, places));
        }
    }

    fn add_gate(&mut self, state: &State, tenant: &Tenant, corpus: &str) -> Result<(), Status> {
        if !self.gates.contains_key(corpus) {
            let key: CorpusKey = v1::Key { tenant: tenant.to_string(), name: corpus.to_owned() }.try_into()?;
            if let Some(gate) = state.corpus_id(&key).and_then(|id| state.gate_of_all_hunts(id)) {
                self.gates.insert(corpus.to_owned(), gate);
            }
        }
        Ok(())
    }

    fn add_place(&mut self, request: &v1::PlaceToExplain, position: usize, place: WantedPlace) {
        let corpus = request.corpus.as_str();
        let Some(gate) = self.gates.get(corpus) else {
            return NO_CORPUS.clone_into(&mut self.response.places[position].error);
        };
        // The state lists only the files that are not clean, so a file that does not exist would look clean.
        if gate.corpus.segment(place.segment).is_none_or(|segment| place.file.0 >= segment.files) {
            return NO_FILE.clone_into(&mut self.response.places[position].error);
        }
        let explained = &mut self.response.places[position];
        explained.ignores_archives = gate.corpus.spec.archives.is_none();
        if !request.path.is_empty() {
            explained.path = explain_path_in(&gate.corpus, &request.path);
        }
        let (positions, places) = self.segments.entry((corpus.to_owned(), place.segment)).or_default();
        positions.push(position);
        places.push(place);
    }

    pub(super) async fn run(self, queries: &Queries, now: Timestamp) -> Result<v1::ExplainResponse, Status> {
        let Self { gates, segments, kept, mut response } = self;
        let most_hunts = gates.values().map(|gate| gate.hunts.len()).max().unwrap_or(0);
        admission::reserve(most_hunts * response.places.len() * OUTCOME_BYTES).await?;
        let mut kept_rows = BTreeMap::new();
        for (corpus, objects) in kept {
            let rows = Box::pin(queries.read_kept(&gates[&corpus], &objects)).await;
            kept_rows.insert(corpus, rows.map_err(|error| Status::unavailable(error.to_string()))?);
        }
        let mut reads = Vec::new();
        for ((corpus, segment), (_, places)) in &segments {
            reads.push(Box::pin(queries.explain(&gates[corpus], *segment, places, &kept_rows[corpus], now)));
        }
        let results: Vec<_> = stream::iter(reads).buffered(CONCURRENT_SEGMENTS).collect().await;
        for ((positions, _), result) in segments.values().zip(results) {
            match result {
                Ok(places) => {
                    for (position, mut place) in positions.iter().zip(places) {
                        response.facts.extend(place.findings.datasets.drain(..).map(fact_to_wire));
                        add_result(&mut response.places[*position], place);
                    }
                }
                // The other segments' places are still worth showing.
                Err(error) => {
                    for position in positions {
                        response.places[*position].error = error.to_string();
                    }
                }
            }
        }
        Ok(response)
    }
}

/// Describes a request for the audit log, without its content.
pub(super) fn describe(request: &v1::ExplainRequest) -> String {
    match (request.places.len(), request.path.is_empty()) {
        (0, false) => "path".to_owned(),
        (count, false) => format!("path and {}", protocol::text::plural(count as u64, "place")),
        (count, true) => protocol::text::plural(count as u64, "place"),
    }
}

/// Returns the digest by which the audit log identifies a request.
pub(super) fn digest(request: &v1::ExplainRequest) -> Digest {
    let mut parts = vec![request.path.clone()];
    for place in &request.places {
        parts.push(place.corpus.clone().into_bytes());
        parts.push([place.segment.to_le_bytes(), place.file.to_le_bytes()].concat());
        parts.push(place.member_sha256.clone());
    }
    Digest::of_parts(parts.iter().map(Vec::as_slice))
}

fn parse_sha256(bytes: &[u8]) -> Result<Option<Digest>, Status> {
    if bytes.is_empty() {
        return Ok(None);
    }
    Digest::try_from(bytes).map(Some).map_err(|_| Status::invalid_argument("a SHA-256 must have 32 bytes"))
}

/// Returns the facts about `path` in each corpus whose location includes it.
fn explain_path(state: &State, tenant: &Tenant, path: &[u8]) -> Vec<v1::ExplainedPath> {
    if path.is_empty() {
        return Vec::new();
    }
    let own = state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant);
    own.filter_map(|(_, corpus)| explain_path_in(corpus, path)).collect()
}

fn explain_path_in(corpus: &Corpus, path: &[u8]) -> Option<v1::ExplainedPath> {
    // With a final slash, the path also names the corpus's root, or a directory that could not be read.
    let as_directory = [path.strip_suffix(b"/").unwrap_or(path), b"/"].concat();
    let directory_key = exclusion::key_of(&corpus.spec, &as_directory);
    if directory_key.len() == as_directory.len() {
        return None;
    }
    let key = directory_key.strip_suffix(b"/").unwrap_or(directory_key);
    let path = path_of(&corpus.spec.url, key);
    let exclusion = if key.is_empty() { None } else { exclusion::reason(&corpus.spec, &path, false) };
    let unreadable = corpus.gaps.unreadable_path(key).or_else(|| corpus.gaps.unreadable_path(directory_key));
    Some(v1::ExplainedPath {
        corpus: corpus.key.name.to_string(),
        path,
        exclusion: exclusion.map_or_else(String::new, str::to_owned),
        unreadable: unreadable.cloned().map(Into::into),
        has_unnamed_entries: corpus.gaps.may_omit_paths(corpus.listing.skipped.unreadable),
        listing_error: corpus.listing.last_error.clone().unwrap_or_default(),
        listed_at_ms: corpus.listing.last_done_at.map(|time| time.0),
    })
}

fn add_result(place: &mut v1::ExplainedPlace, PlaceResult { decision, hunts, findings }: PlaceResult) {
    place.verdict = decision.verdict.to_string();
    place.causes = Cause::codes(&decision.causes);
    place.hunts = hunts.into_iter().map(hunt_to_wire).collect();
    place.findings = findings.listed.into_iter().map(finding_to_wire).collect();
    place.kept = findings.kept.into_iter().map(finding_to_wire).collect();
    place.total_findings = findings.total;
    place.blocking_findings = findings.blocking;
}

fn hunt_to_wire(hunt: HuntOutcome) -> v1::ExplainedHunt {
    let delay = match hunt.delay {
        None => v1::HuntDelay::Unspecified,
        Some(Delay::Queued) => v1::HuntDelay::Queued,
        Some(Delay::Held) => v1::HuntDelay::Held,
        Some(Delay::Paused) => v1::HuntDelay::Paused,
    };
    v1::ExplainedHunt {
        ruleset: hunt.ruleset.to_string(),
        version: hunt.version.map_or(0, |version| version.0),
        scanned_version: hunt.scanned_version.map(|version| version.0),
        outcome: hunt.term().to_owned(),
        causes: hunt.causes.iter().map(Cause::to_string).collect(),
        detail: hunt.detail,
        delay: delay.into(),
        disabled_rules: hunt.disabled_rules as u64,
        awaits_check: hunt.awaits_check,
    }
}

fn finding_to_wire(finding: PlaceFinding) -> v1::ExplainedFinding {
    v1::ExplainedFinding {
        id: finding.id.as_bytes().to_vec(),
        ruleset: finding.ruleset,
        rule: finding.rule,
        severity: finding.severity.map_or(v1::Severity::Unspecified, v1::Severity::from).into(),
        member: finding.member,
        state: state_to_wire(finding.state).into(),
        note: finding.note,
        suppression_reason: finding.suppression_reason,
        suppression_id: finding.suppression_id.map_or_else(String::new, |id| id.to_string()),
        is_blocking: finding.is_blocking,
    }
}

fn fact_to_wire(Enrichment { dataset, version, result, source }: Enrichment) -> v1::FileFact {
    let knowledge = match result {
        LookupResult::Found(value) => Some(Knowledge::Value(value)),
        LookupResult::Missing => None,
        LookupResult::Unavailable(reason) => Some(Knowledge::Unavailable(reason)),
    };
    v1::FileFact { dataset, version, knowledge, source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::state_with;

    #[test]
    fn place_that_does_not_exist_has_an_error_and_too_many_are_rejected() {
        let state = state_with(&[("blue", 2)]);
        let key = &state.corpora().next().unwrap().1.key;
        let place = |corpus: &str, segment, file| v1::PlaceToExplain {
            corpus: corpus.to_owned(),
            segment,
            file,
            ..Default::default()
        };
        let plan =
            |tenant: &Tenant, places| Plan::new(&state, tenant, &v1::ExplainRequest { places, ..Default::default() });
        let errors = |plan: Plan| Vec::from_iter(plan.response.places.into_iter().map(|place| place.error));

        let name = key.name.as_str();
        let places = vec![place(name, 0, 0), place(name, 2, 0), place(name, 0, u32::MAX), place("other", 0, 0)];
        assert_eq!(errors(plan(&key.tenant, places).unwrap()), ["", NO_FILE, NO_FILE, NO_CORPUS]);
        assert_eq!(errors(plan(&"red".parse().unwrap(), vec![place(name, 0, 0)]).unwrap()), [NO_CORPUS]);
        assert!(plan(&key.tenant, vec![place(name, 0, 0); MAX_EXPLAINED_PLACES + 1]).is_err());
    }
}
