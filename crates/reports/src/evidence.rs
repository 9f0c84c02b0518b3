//! Collects the places of a report's indicators, from look-ups and from the findings of its pass.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    ops::ControlFlow,
    sync::Arc,
};

use client::{
    Cluster,
    coverage::{Coverage, Gap, GapKind},
    findings::{Filter, ObjectReader},
    look_up::{FilePlace, HashReport, LookUpOptions},
    text::{error_chain, plural},
};
use findings::{Finding, HostPatterns, Presence};
use protocol::v1;
use types::{Digest, FileHash, Name, report::StoredIndicator};

use crate::{Error, Grade, MAX_INDICATORS, ReportMatch, ReportPlace, places::Places, suppressions::Suppressions};

/// Number of strong hits in findings after which a bounded answer keeps only each indicator's first on a host.
const MAX_BOUNDED_STRONG: u64 = 100_000;
/// The same limit for each other grade. It is separate, so that weak hits never displace strong ones.
const MAX_BOUNDED_WEAK: u64 = 20_000;

/// The report whose evidence to collect.
pub(crate) struct Query<'a> {
    pub(crate) report: &'a Name,
    pub(crate) entries: &'a [StoredIndicator],
    pub(crate) options: LookUpOptions,
    pub(crate) host_patterns: Arc<HostPatterns>,
    pub(crate) suppressions: &'a Suppressions<'a>,
}

/// The places of all hunted indicators, and the gaps of the methods that found them.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    /// In the order of the entries.
    pub(crate) places: Vec<Places>,
    pub(crate) hash_gaps: Vec<Gap>,
    pub(crate) name_gaps: Vec<Gap>,
    /// The findings that could not be read.
    pub(crate) finding_gaps: Vec<Gap>,
    /// Whether the times of some matching files could not be looked up.
    pub(crate) lacks_times: bool,
}

impl Evidence {
    pub(crate) async fn collect(cluster: &Cluster, query: &Query<'_>) -> Result<Self, Error> {
        let mut evidence =
            Self { places: query.entries.iter().map(|_| Places::default()).collect(), ..Self::default() };
        evidence.look_up_hashes(cluster, query).await?;
        evidence.look_up_names(cluster, query).await?;
        if query.entries.iter().any(|entry| entry.rule.is_some()) {
            evidence.read_findings(cluster, query).await?;
            evidence.look_up_times(cluster, &query.options).await;
        }
        Ok(evidence)
    }

    fn add_found(&mut self, query: &Query<'_>, at: usize, found: Vec<FilePlace>, is_capped: bool) {
        let (entry, places) = (&query.entries[at], &mut self.places[at]);
        for place in found {
            places.add(query.suppressions.apply(entry, ReportPlace::of_look_up(entry, place)));
        }
        places.is_capped = is_capped;
    }

    async fn look_up_hashes(&mut self, cluster: &Cluster, query: &Query<'_>) -> Result<(), Error> {
        let Query { entries, options, .. } = query;
        let wanted = entries.iter().enumerate().filter_map(|(at, entry)| Some((at, entry.hash()?)));
        let (positions, hashes): (Vec<_>, Vec<_>) = wanted.unzip();
        if hashes.is_empty() {
            return Ok(());
        }
        match look_up_all(cluster, &hashes, hashes.len(), options).await {
            Ok(report) => {
                self.hash_gaps = gaps_of(&report.gaps);
                for (at, result) in positions.into_iter().zip(report.results) {
                    self.add_found(query, at, result.places, result.copies_capped || report.cursor.is_some());
                }
            }
            Err(error) => self.hash_gaps = vec![failed_look_up(error)?],
        }
        Ok(())
    }

    async fn look_up_names(&mut self, cluster: &Cluster, query: &Query<'_>) -> Result<(), Error> {
        let Query { entries, options, .. } = query;
        let wanted = entries.iter().enumerate().filter_map(|(at, entry)| Some((at, entry.file_name()?.to_owned())));
        let (positions, names): (Vec<_>, Vec<_>) = wanted.unzip();
        if names.is_empty() {
            return Ok(());
        }
        match cluster.look_up_names(&names, options).await {
            Ok(report) => {
                self.name_gaps = gaps_of(&report.gaps);
                for (at, result) in positions.into_iter().zip(report.results) {
                    self.add_found(query, at, result.places, report.cursor.is_some());
                }
            }
            Err(error) => self.name_gaps = vec![failed_look_up(error)?],
        }
        Ok(())
    }

    /// Adds the findings of the pass, including suppressed ones, because nothing may turn "seen" into "not seen".
    async fn read_findings(&mut self, cluster: &Cluster, query: &Query<'_>) -> Result<(), Error> {
        let mut positions = HashMap::<&str, usize>::new();
        for (at, entry) in query.entries.iter().enumerate() {
            positions.extend(entry.rules().map(|rule| (rule, at)));
        }
        let (is_bounded, host_patterns) = (query.options.is_bounded, Arc::clone(&query.host_patterns));
        let filter = Filter { ruleset: Some(query.report.clone()), gone: true, host_patterns, ..Filter::default() };
        let mut quota = is_bounded.then(Quota::default);
        let add = |findings: &[Finding], presence: Presence| {
            // A later version of the file has the same findings.
            if presence == Presence::Carried {
                return Ok(ControlFlow::Continue(()));
            }
            let hit = |finding: &Finding| {
                let at = *positions.get(finding.rule.as_str())?;
                let entry = &query.entries[at];
                Some((at, query.suppressions.apply(entry, ReportPlace::of_finding(entry, finding, presence))))
            };
            self.add_hits(findings.iter().filter_map(hit).collect(), &mut quota);
            Ok::<_, client::Error>(ControlFlow::Continue(()))
        };
        // A server must not read the storage with its own credentials.
        let reader = if is_bounded { ObjectReader::through_leader(cluster) } else { ObjectReader::new(cluster) };
        let lost = client::findings::read_indexed(reader, &filter, None, add).await?.skipped.findings();
        if lost > 0 {
            let action = "remove the report, and add it again with `dragnet report add`";
            self.finding_gaps.push(open_gap(format!("{} lost or corrupt", plural(lost, "finding")), action));
        }
        Ok(())
    }

    /// Adds the hits in some stored files, each with the position of its indicator.
    fn add_hits(&mut self, mut hits: Vec<(usize, ReportPlace)>, quota: &mut Option<Quota>) {
        // A place may match both rules of an indicator. It counts once, with the better grade.
        hits.sort_by_key(|(_, place)| place.rank());
        let mut counted = HashSet::new();
        for (at, place) in hits {
            let (places, key) = (&mut self.places[at], place.key());
            if !counted.insert((at, key)) {
                continue;
            }
            if places.contains(key) || quota.as_mut().is_none_or(|quota| quota.admits(at, &place)) {
                places.add(place);
            } else {
                (places.omitted, places.is_capped) = (places.omitted + 1, true);
            }
        }
    }

    /// Returns the hashes of the files that have findings, and how many have a strong hit. Those come first.
    fn undated_files(&self) -> (Vec<FileHash>, usize) {
        let (mut strong, mut weak) = (BTreeSet::<Digest>::new(), BTreeSet::<Digest>::new());
        for place in self.places.iter().flat_map(|places| &places.kept).filter(|place| is_undated(place)) {
            let files = if place.grade == Grade::Strong { &mut strong } else { &mut weak };
            files.extend(place.file_sha256);
        }
        let files = strong.iter().chain(weak.difference(&strong));
        (files.filter_map(|it| FileHash::from_slice(it.as_bytes())).collect(), strong.len())
    }

    /// Adds the times of the files that have findings, which only look-ups know.
    async fn look_up_times(&mut self, cluster: &Cluster, options: &LookUpOptions) {
        let (mut hashes, mut strong) = self.undated_files();
        let mut is_capped = options.is_bounded && hashes.len() > MAX_INDICATORS;
        if is_capped {
            hashes.truncate(MAX_INDICATORS);
        }
        let mut stored = HashMap::new();
        for hashes in hashes.chunks(MAX_INDICATORS) {
            // Weak hits are often in system files that every host has. Their times do not justify a slow look-up.
            let Ok(report) = look_up_all(cluster, hashes, strong, options).await else { break };
            strong = strong.saturating_sub(hashes.len());
            is_capped |= report.cursor.is_some() || report.results.iter().any(|result| result.copies_capped);
            let places = report.results.into_iter().flat_map(|result| result.places).filter(|it| it.member.is_empty());
            stored.extend(places.map(|place| ((place.corpus.clone(), place.path.clone(), place.sha256), place)));
        }
        for places in &mut self.places {
            for place in places.kept.iter_mut().filter(|place| is_undated(place)) {
                let Some(file) = stored.get(&(place.corpus.clone(), place.path.clone(), place.file_sha256)) else {
                    self.lacks_times = true;
                    places.is_capped |= is_capped;
                    continue;
                };
                (place.first_seen, place.deleted_at) = (file.first_seen, file.deleted_at);
                place.modified_at = file.modified_at.filter(|_| place.member.is_empty());
            }
        }
    }
}

/// Limits the findings that a bounded answer keeps, without losing a host or its grade.
#[derive(Default)]
struct Quota {
    totals: HashMap<Grade, u64>,
    hosts: HashSet<(usize, Grade, Option<String>)>,
}

impl Quota {
    fn admits(&mut self, indicator: usize, place: &ReportPlace) -> bool {
        let limit = if place.grade == Grade::Strong { MAX_BOUNDED_STRONG } else { MAX_BOUNDED_WEAK };
        let total = self.totals.entry(place.grade).or_default();
        *total += 1;
        self.hosts.insert((indicator, place.grade, place.host.clone())) || *total <= limit
    }
}

fn is_undated(place: &ReportPlace) -> bool {
    place.matched == ReportMatch::Content
}

/// Looks up hashes, and repeats without a cap those of the first `required` whose earliest places a hash index omitted.
///
/// If the repetition is incomplete, a hash stays capped and has the places of both look-ups, some of them twice.
async fn look_up_all(
    cluster: &Cluster,
    hashes: &[FileHash],
    required: usize,
    options: &LookUpOptions,
) -> Result<HashReport, client::Error> {
    let mut report = cluster.look_up_hashes(hashes, options).await?;
    let positions: Vec<usize> =
        (0..required.min(hashes.len())).filter(|at| report.results[*at].copies_capped).collect();
    if positions.is_empty() {
        return Ok(report);
    }
    let capped: Vec<FileHash> = positions.iter().map(|at| hashes[*at]).collect();
    let uncapped = LookUpOptions { max_places: 0, ..options.clone() };
    let Ok(again) = cluster.look_up_hashes(&capped, &uncapped).await else { return Ok(report) };
    let is_complete = again.cursor.is_none() && again.errors.is_empty() && again.coverage.unreadable_files == 0;
    for (at, result) in positions.into_iter().zip(again.results) {
        if is_complete {
            report.results[at] = result;
        } else {
            report.results[at].places.extend(result.places);
        }
    }
    Ok(report)
}

fn gaps_of(coverage: &Coverage) -> Vec<Gap> {
    coverage.iter().cloned().collect()
}

/// Turns a failed look-up into a gap, so that the other indicators still get their answers.
fn failed_look_up(error: client::Error) -> Result<Gap, Error> {
    if error.is_worker_starting() {
        return Err(error.into());
    }
    Ok(open_gap(error_chain(&error), "check `dragnet status`, and open the report again"))
}

/// Returns a gap that is not limited to a corpus, and that makes an answer unknown.
pub(crate) fn open_gap(message: String, action: &str) -> Gap {
    Gap { message, action: Some(action.to_owned()), ..v1::CoverageGap::new(GapKind::NotSearched, "", 0).into() }
}
