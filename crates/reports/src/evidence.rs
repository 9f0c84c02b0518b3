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
    look_up::{FilePlace, LookUpOptions},
    text::{error_chain, plural},
};
use corpus::display_key;
use findings::{Finding, Presence};
use indicators::IndicatorKind;
use protocol::v1;
use types::{Digest, FileHash, Name};

use crate::{Error, MAX_INDICATORS, ReportMatch, ReportPlace, definition::Entry};

/// Number of findings after which a bounded answer keeps only each indicator's first place on a host. They take about
/// 50 MB.
const MAX_BOUNDED_FINDINGS: u64 = 100_000;

/// The places of one indicator.
#[derive(Debug, Default)]
pub(crate) struct Places {
    pub(crate) kept: Vec<ReportPlace>,
    /// Number of places that were counted, but not kept.
    pub(crate) omitted: u64,
    /// Whether counting stopped early.
    pub(crate) is_capped: bool,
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
    pub(crate) async fn collect(
        cluster: &Cluster,
        report: &Name,
        entries: &[&Entry],
        options: &LookUpOptions,
    ) -> Result<Self, Error> {
        let mut evidence = Self { places: entries.iter().map(|_| Places::default()).collect(), ..Self::default() };
        evidence.look_up_hashes(cluster, entries, options).await?;
        evidence.look_up_names(cluster, entries, options).await?;
        if entries.iter().any(|entry| entry.rule.is_some()) {
            evidence.read_findings(cluster, report, entries, options.is_bounded).await?;
            evidence.look_up_times(cluster, options).await;
        }
        Ok(evidence)
    }

    async fn look_up_hashes(
        &mut self,
        cluster: &Cluster,
        entries: &[&Entry],
        options: &LookUpOptions,
    ) -> Result<(), Error> {
        let wanted = entries.iter().enumerate().filter_map(|(at, entry)| Some((at, entry.indicator.hash()?)));
        let (positions, hashes): (Vec<_>, Vec<_>) = wanted.unzip();
        if hashes.is_empty() {
            return Ok(());
        }
        match cluster.look_up_hashes(&hashes, options).await {
            Ok(report) => {
                self.hash_gaps = gaps_of(&report.gaps);
                for (at, result) in positions.into_iter().zip(report.results) {
                    self.places[at] = Places::of(result.places, ReportMatch::Hash);
                    self.places[at].is_capped = result.copies_capped || report.cursor.is_some();
                }
            }
            Err(error) => self.hash_gaps = vec![failed_look_up(error)?],
        }
        Ok(())
    }

    async fn look_up_names(
        &mut self,
        cluster: &Cluster,
        entries: &[&Entry],
        options: &LookUpOptions,
    ) -> Result<(), Error> {
        let wanted = entries.iter().enumerate().filter(|(_, entry)| entry.indicator.kind == IndicatorKind::FileName);
        let (positions, names): (Vec<_>, Vec<_>) =
            wanted.map(|(at, entry)| (at, entry.indicator.value.clone())).unzip();
        if names.is_empty() {
            return Ok(());
        }
        match cluster.look_up_names(&names, options).await {
            Ok(report) => {
                self.name_gaps = gaps_of(&report.gaps);
                for (at, result) in positions.into_iter().zip(report.results) {
                    self.places[at] = Places::of(result.places, ReportMatch::Name);
                    self.places[at].is_capped = report.cursor.is_some();
                }
            }
            Err(error) => self.name_gaps = vec![failed_look_up(error)?],
        }
        Ok(())
    }

    /// Adds the findings of the pass. Suppressions are ignored, because they must not turn "seen" into "not seen".
    async fn read_findings(
        &mut self,
        cluster: &Cluster,
        report: &Name,
        entries: &[&Entry],
        is_bounded: bool,
    ) -> Result<(), Error> {
        let positions: HashMap<&str, usize> =
            entries.iter().enumerate().filter_map(|(at, entry)| Some((entry.rule.as_deref()?, at))).collect();
        // A file may both have a name and contain it.
        let named = self.places.iter().enumerate().filter(|(at, _)| entries[*at].rule.is_some());
        let named: HashSet<_> = named.flat_map(|(at, it)| it.kept.iter().map(move |place| (at, place.key()))).collect();
        let host_patterns = Arc::clone(&cluster.policy().await?.hosts);
        let filter = Filter { ruleset: Some(report.clone()), gone: true, host_patterns, ..Filter::default() };
        let (mut total, mut hosts) = (0, HashSet::new());
        let add = |findings: &[Finding], presence: Presence| {
            // A later version of the file has the same findings.
            if presence == Presence::Carried {
                return Ok(ControlFlow::Continue(()));
            }
            for finding in findings {
                let Some(&at) = positions.get(finding.rule.as_str()) else { continue };
                let (place, places) = (ReportPlace::of_finding(finding, presence), &mut self.places[at]);
                if !named.is_empty() && named.contains(&(at, place.key())) {
                    continue;
                }
                total += 1;
                if hosts.insert((at, place.host.clone())) || !is_bounded || total <= MAX_BOUNDED_FINDINGS {
                    places.kept.push(place);
                } else {
                    (places.omitted, places.is_capped) = (places.omitted + 1, true);
                }
            }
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

    /// Adds the times of the files that have findings, which only look-ups know.
    async fn look_up_times(&mut self, cluster: &Cluster, options: &LookUpOptions) {
        let is_undated = |place: &ReportPlace| place.matched == ReportMatch::Content;
        let places = self.places.iter().flat_map(|places| &places.kept).filter(|place| is_undated(place));
        let files: BTreeSet<Digest> = places.filter_map(|place| place.file_sha256).collect();
        let limit = if options.is_bounded { MAX_INDICATORS } else { usize::MAX };
        let hashes: Vec<_> = files.iter().take(limit).filter_map(|it| FileHash::from_slice(it.as_bytes())).collect();
        let mut stored = HashMap::new();
        for hashes in hashes.chunks(MAX_INDICATORS) {
            let Ok(report) = cluster.look_up_hashes(hashes, options).await else { break };
            let places = report.results.into_iter().flat_map(|result| result.places).filter(|it| it.member.is_empty());
            stored.extend(places.map(|place| ((place.corpus.clone(), place.path.clone(), place.sha256), place)));
        }
        for place in self.places.iter_mut().flat_map(|places| &mut places.kept).filter(|place| is_undated(place)) {
            let Some(file) = stored.get(&(place.corpus.clone(), place.path.clone(), place.file_sha256)) else {
                self.lacks_times = true;
                continue;
            };
            (place.first_seen, place.deleted_at) = (file.first_seen, file.deleted_at);
            place.modified_at = file.modified_at.filter(|_| place.member.is_empty());
        }
    }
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

impl Places {
    fn of(found: Vec<FilePlace>, matched: ReportMatch) -> Self {
        let convert = |place: FilePlace| ReportPlace {
            corpus: place.corpus,
            path: place.path,
            member: place.member,
            host: place.host,
            sha256: place.sha256,
            size: place.size,
            matched,
            gone: place.gone,
            gone_reason: place.gone_reason,
            first_seen: place.first_seen,
            modified_at: place.modified_at,
            deleted_at: place.deleted_at,
            file_sha256: place.file_sha256,
        };
        Self { kept: found.into_iter().map(convert).collect(), ..Self::default() }
    }
}

impl ReportPlace {
    fn of_finding(finding: &Finding, presence: Presence) -> Self {
        let member = finding.member.as_ref();
        Self {
            corpus: finding.corpus.clone(),
            path: display_key(&finding.path),
            member: member.iter().flat_map(|it| &it.path).map(|name| display_key(name.as_bytes())).collect(),
            host: finding.host.clone(),
            sha256: Some(member.map_or(finding.sha256, |it| it.sha256)),
            size: member.map_or(finding.size, |it| it.size),
            matched: ReportMatch::Content,
            gone: presence != Presence::Current,
            gone_reason: finding.gone_reason,
            first_seen: None,
            modified_at: None,
            deleted_at: None,
            file_sha256: Some(finding.sha256),
        }
    }

    /// Returns a value that is equal for the same version of a file or member.
    pub(crate) fn key(&self) -> Digest {
        let file = self.file_sha256.as_ref().map_or(&[][..], |it| it.as_bytes().as_slice());
        let parts = [self.corpus.as_bytes(), self.path.as_bytes(), file];
        Digest::of_parts(parts.into_iter().chain(self.member.iter().map(String::as_bytes)))
    }
}
