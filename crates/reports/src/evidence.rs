//! Collects the places of a report's indicators, from the leader's record, and from the look-ups and the findings
//! that it does not cover.

use std::{
    collections::{HashMap, HashSet},
    ops::ControlFlow,
    sync::Arc,
};

use client::{
    Cluster,
    coverage::{Coverage, Gap, GapKind},
    findings::{Filter, ObjectReader, Pass},
    look_up::{FilePlace, HashReport, LookUpOptions, MAX_BOUNDED_PLACES, MAX_BOUNDED_TIME, PriorWork},
    text::{error_chain, plural},
};
use findings::{Finding, HostPatterns, Presence};
use protocol::{ConvertError, v1};
use tokio::time::Instant;
use types::{FileHash, Name, report::StoredIndicator};

use crate::{Error, Grade, ReportPlace, places::Places, record::Record, suppressions::Suppressions, times};

pub(crate) const RETRY_ACTION: &str = "check `dragnet status`, and open the report again";
pub(crate) const EXPORT_ACTION: &str = "run `dragnet report export REPORT`, which has no limit";
/// Number of strong hits in findings after which a bounded answer keeps only each indicator's first on a host.
const MAX_BOUNDED_STRONG: u64 = 100_000;
/// The same limit for each other grade. It is separate, so that weak hits never displace strong ones.
const MAX_BOUNDED_WEAK: u64 = 20_000;

/// The report whose evidence to collect.
pub(crate) struct Query<'a> {
    pub(crate) report: &'a Name,
    pub(crate) entries: &'a [StoredIndicator],
    /// The ID of each entry, ascending.
    pub(crate) ids: &'a [usize],
    /// The corpora that the report selects and that exist.
    pub(crate) corpora: Vec<Name>,
    /// Time to wait for the leader to complete its record.
    pub(crate) wait_ms: u32,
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
    /// As in [`Record::gap`].
    pub(crate) record_gap: Option<Gap>,
    /// As in [`Record::may_have_expired`].
    pub(crate) may_have_expired: bool,
}

impl Evidence {
    pub(crate) async fn collect(cluster: &Cluster, query: &Query<'_>) -> Result<Self, Error> {
        let mut evidence =
            Self { places: query.entries.iter().map(|_| Places::default()).collect(), ..Self::default() };
        let mut added = Ok(());
        let add = |record: &Record, hits: Vec<v1::ReportHit>| {
            if added.is_ok() {
                added = evidence.add_recorded(query, record, hits);
            }
        };
        let record = Record::read(cluster, query.report, query.wait_ms, query.options.is_bounded, add).await;
        added.map_err(client::Error::from)?;
        evidence.look_up_hashes(cluster, query, &record).await?;
        evidence.look_up_names(cluster, query, &record).await?;
        if query.entries.iter().any(|entry| entry.rule.is_some()) {
            evidence.read_findings(cluster, query, &record).await?;
            evidence.lacks_times = !times::look_up(cluster, &mut evidence.places, &query.options).await;
        }
        evidence.places.iter_mut().for_each(Places::finish);
        Ok(Self { record_gap: record.gap, may_have_expired: record.may_have_expired, ..evidence })
    }

    /// Adds some hits of a record.
    fn add_recorded(
        &mut self,
        query: &Query<'_>,
        record: &Record,
        hits: Vec<v1::ReportHit>,
    ) -> Result<(), ConvertError> {
        for hit in hits {
            let Ok(at) = query.ids.binary_search(&(hit.indicator as usize)) else { continue };
            let entry = &query.entries[at];
            let mut place = ReportPlace::of_record(entry, hit)?;
            // The leader has already asked for the times that a current record lacks.
            place.needs_times &= !record.is_current;
            self.places[at].is_capped = record.gap.is_some();
            self.places[at].add(query.suppressions.apply(entry, place));
        }
        Ok(())
    }

    fn add_found(&mut self, query: &Query<'_>, at: usize, found: Vec<FilePlace>, is_capped: bool) {
        let (entry, places) = (&query.entries[at], &mut self.places[at]);
        for place in found {
            places.add(query.suppressions.apply(entry, ReportPlace::of_look_up(entry, place)));
        }
        places.is_capped |= is_capped;
    }

    async fn look_up_hashes(&mut self, cluster: &Cluster, query: &Query<'_>, record: &Record) -> Result<(), Error> {
        let Query { entries, options, .. } = query;
        let wanted = entries.iter().enumerate().filter_map(|(at, entry)| Some((at, entry.hash()?)));
        let (positions, hashes): (Vec<_>, Vec<_>) = wanted.unzip();
        if hashes.is_empty() {
            return Ok(());
        }
        // A current record has the places that a hash index omits.
        let required = if record.is_current { 0 } else { hashes.len() };
        match look_up_all(cluster, &hashes, required, options).await {
            Ok(report) => {
                self.hash_gaps = gaps_of(&report.gaps);
                for (at, result) in positions.into_iter().zip(report.results) {
                    let is_capped = !record.is_current && (result.copies_capped || report.cursor.is_some());
                    self.add_found(query, at, result.places, is_capped);
                }
            }
            Err(error) => self.hash_gaps = vec![failed_look_up(error)?],
        }
        Ok(())
    }

    async fn look_up_names(&mut self, cluster: &Cluster, query: &Query<'_>, record: &Record) -> Result<(), Error> {
        let Query { entries, options, .. } = query;
        let wanted = entries.iter().enumerate().filter_map(|(at, entry)| Some((at, entry.file_name()?.to_owned())));
        let (positions, names): (Vec<_>, Vec<_>) = wanted.unzip();
        if names.is_empty() {
            return Ok(());
        }
        let (started, mut found) = (Instant::now(), 0);
        for (corpora, prior) in name_look_ups(query, record) {
            let elapsed = started.elapsed();
            if options.is_bounded && (elapsed >= MAX_BOUNDED_TIME || found >= MAX_BOUNDED_PLACES) {
                let unfinished =
                    |corpus: &Name| Gap::from(v1::CoverageGap::new(GapKind::Unfinished, corpus.as_str(), 0));
                self.name_gaps.extend(corpora.iter().map(unfinished));
                positions.iter().for_each(|at| self.places[*at].is_capped = true);
                continue;
            }
            let options = LookUpOptions { corpora, ..options.clone() };
            match cluster.look_up_names(&names, PriorWork { elapsed, ..prior }, &options).await {
                Ok(report) => {
                    self.name_gaps.extend(gaps_of(&report.gaps));
                    for (at, result) in positions.iter().zip(report.results) {
                        found += result.places.len();
                        self.add_found(query, *at, result.places, report.cursor.is_some());
                    }
                }
                Err(error) => self.name_gaps.push(failed_look_up(error)?),
            }
        }
        Ok(())
    }

    /// Adds the findings of the pass, including suppressed ones, because nothing may turn "seen" into "not seen".
    async fn read_findings(&mut self, cluster: &Cluster, query: &Query<'_>, record: &Record) -> Result<(), Error> {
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
        let mut pass = Pass::start(cluster, &filter).await?;
        pass.retain(|object| !record.covers(object));
        let lost = Box::pin(client::findings::read_pass(reader, pass, None, add)).await?.skipped.findings();
        if lost > 0 {
            let action = "remove the report, and add it again with `dragnet report add`";
            self.finding_gaps.push(open_gap(format!("{} lost or corrupt", plural(lost, "finding")), action));
        }
        Ok(())
    }

    /// Adds the hits in some stored files, each with the position of its indicator.
    fn add_hits(&mut self, mut hits: Vec<(usize, ReportPlace)>, quota: &mut Option<Quota>) {
        // Members of an archive may have the same name and content. They count once, with the best grade.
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

/// Returns the corpora of each look-up of names, and its recorded part. Only a look-up in one corpus can skip segments.
fn name_look_ups(query: &Query<'_>, record: &Record) -> Vec<(Vec<Name>, PriorWork)> {
    if !record.has_look_ups() {
        return vec![(query.options.corpora.clone(), PriorWork::default())];
    }
    query.corpora.iter().map(|corpus| (vec![corpus.clone()], record.look_ups_in(corpus.as_str()))).collect()
}

/// Looks up hashes, and repeats without a cap those of the first `required` whose earliest places a hash index omitted.
///
/// If the repetition is incomplete, a hash stays capped and has the places of both look-ups, some of them twice.
pub(crate) async fn look_up_all(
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
    Ok(open_gap(error_chain(&error), RETRY_ACTION))
}

/// Returns a gap that is not limited to a corpus, and that makes an answer unknown.
pub(crate) fn open_gap(message: String, action: &str) -> Gap {
    Gap { message, action: Some(action.to_owned()), ..v1::CoverageGap::new(GapKind::NotSearched, "", 0).into() }
}
