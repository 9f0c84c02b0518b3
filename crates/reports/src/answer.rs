//! Decides the verdict and the grade of each indicator, and of the report.

use std::collections::{BTreeMap, HashMap, HashSet};

use client::{
    Cluster,
    coverage::{Gap, GapKind, Verdict},
    look_up::LookUpOptions,
    text::plural,
};
use indicators::IndicatorKind;
use protocol::v1;
use types::Name;

use crate::{
    Error, Grade, IndicatorResult, ReportAnswer, ReportCounts, ReportIndicator, actions,
    definition::{Definition, Entry},
    evidence::{EXPORT_ACTION, Evidence, Query, open_gap},
    generate, hosts,
    places::Places,
    suppressions::Suppressions,
};

const NO_FRAGMENTS_NOTE: &str =
    "Text was searched for only as whole tokens, which misses some in event logs; add the report under another title.";
const EXPIRED_NOTE: &str = "Hits in deleted files may have expired under retention before this answer was stored.";
/// Time for which an unbounded answer waits for the record of a finished search, instead of repeating its reads.
const RECORD_WAIT_MS: u32 = 5_000;
/// Maximum number of gaps that the reason for an unknown verdict names.
const MAX_REASONS: usize = 3;
/// Maximum number of hosts that are listed for an indicator, unless all places are.
const MAX_LISTED_HOSTS: usize = 100;

/// The size of an answer.
#[derive(Clone, Copy, Debug)]
pub struct Extent {
    /// Maximum number of places to list for each indicator. 0 lists all, which is slow for a common file.
    pub max_places: usize,
    /// Whether to limit time and memory, as [`LookUpOptions::is_bounded`] does. Servers must set this.
    pub is_bounded: bool,
}

/// Returns the current answer to a report. It may read findings and run look-ups, but reads no stored file.
pub async fn answer(cluster: &Cluster, name: &Name, extent: Extent) -> Result<ReportAnswer, Error> {
    // The status comes first, so that the findings include those of every file that it counts as searched.
    Box::pin(answer_from(cluster, name, cluster.report(name).await?, extent)).await
}

/// Like [`answer()`], for a caller that has read the report's `status` to learn the size of the answer.
pub async fn answer_from(
    cluster: &Cluster,
    name: &Name,
    mut status: v1::GetReportResponse,
    extent: Extent,
) -> Result<ReportAnswer, Error> {
    let report = actions::summary(status.report.clone())?;
    let progress = actions::progress_of(cluster, name, &status).await?;
    let (artifact, definition) = Definition::read(cluster, name).await?;
    let lacks_fragments = generate::lacks_fragments(&definition, &artifact.sources);
    drop(artifact);
    let numbered = definition.entries.iter().enumerate().filter(|(_, entry)| entry.indicator.is_hunted());
    let (ids, entries): (Vec<usize>, Vec<&Entry>) = numbered.unzip();
    let stored: Vec<_> = definition.hunted().map(Entry::to_stored).collect();
    let policy = cluster.policy().await?;
    let suppressions = Suppressions::new(name, &policy.matcher);
    let mut evidence = if status.corpora.is_empty() {
        without_corpus(entries.len())
    } else {
        let corpora: Vec<Name> = status.corpora.iter().filter_map(|it| it.parse().ok()).collect();
        let named = if report.corpora.is_empty() { Vec::new() } else { corpora.clone() };
        let max_places = if extent.max_places == 0 { 0 } else { usize::MAX };
        let options = LookUpOptions { corpora: named, max_places, is_bounded: extent.is_bounded, cursor: None };
        let query = Query {
            report: name,
            entries: &stored,
            ids: &ids,
            corpora,
            wait_ms: if extent.is_bounded || progress.searching { 0 } else { RECORD_WAIT_MS },
            options,
            host_patterns: policy.hosts,
            suppressions: &suppressions,
        };
        Box::pin(Evidence::collect(cluster, &query)).await?
    };
    let places = std::mem::take(&mut evidence.places);
    let mut notes = notes(&entries, &report.corpora, &status.corpora, evidence.lacks_times);
    notes.extend(lacks_fragments.then(|| NO_FRAGMENTS_NOTE.to_owned()));
    notes.extend(evidence.may_have_expired.then(|| EXPIRED_NOTE.to_owned()));
    notes.extend(definition.notes.iter().cloned());
    let skipped = status.gaps.as_mut().and_then(|gaps| gaps.skipped.take()).unwrap_or_default();
    let deleted = cluster.deleted_corpus_gaps(&report.corpora).await?;
    status.gaps.get_or_insert_default().include(deleted);
    let gaps = Gaps::new(name, &entries, evidence, &mut status);
    let (hosts, places_without_host) = hosts::summarize(&entries, &places);
    let results = places.into_iter().enumerate().map(|(at, places)| IndicatorResult {
        dismissed: suppressions.dismisses(&stored[at]),
        ..result(ids[at], entries[at], places, &gaps, extent.max_places)
    });
    let mut indicators: Vec<_> = results.collect();
    indicators.sort_by_key(|it| (it.verdict != Verdict::Seen, it.verdict == Verdict::NotSeen, it.grade));
    let grade = indicators.first().and_then(|first| first.grade);
    let excluded = definition.entries.iter().map(|entry| &entry.indicator).filter(|it| !it.is_hunted());
    let excluded: Vec<_> = excluded.cloned().collect();
    let gaps: Vec<_> = cap_gap(name, &indicators).into_iter().chain(gaps.into_list()).collect();
    Ok(ReportAnswer {
        alerts_on_possible: report.active && definition.has_possible_hits() && !suppressions.covers_possible_hits(),
        report,
        can_refresh: !progress.searching && gaps.iter().any(needs_refresh),
        progress,
        verdict: indicators.first().map_or(Verdict::Unknown, |first| first.verdict),
        grade,
        counts: counts(&indicators, excluded.len() as u64),
        first_seen: indicators.iter().filter(|it| it.grade == grade).filter_map(|it| it.first_seen).min(),
        hosts,
        places_without_host,
        unsearched_hosts: status.unsearched_hosts.into_iter().map(Into::into).collect(),
        unnamed_files: status.unnamed_files,
        skipped: skipped.into(),
        indicators,
        excluded,
        gaps,
        notes,
    })
}

fn needs_refresh(gap: &Gap) -> bool {
    use GapKind::{LaterFiles, RuleDisabled, RuleFailed, UnopenedHosts, Unscanned};
    matches!(gap.kind, LaterFiles | Unscanned | UnopenedHosts | RuleFailed | RuleDisabled)
}

fn counts(indicators: &[IndicatorResult], excluded: u64) -> ReportCounts {
    let count = |verdict| indicators.iter().filter(|it| it.verdict == verdict).count() as u64;
    let [seen, not_seen, unknown] = [Verdict::Seen, Verdict::NotSeen, Verdict::Unknown].map(count);
    let graded = |grade| indicators.iter().filter(|it| it.grade == Some(grade)).count() as u64;
    let [possible, dismissed] = [Grade::Possible, Grade::Dismissed].map(graded);
    ReportCounts { seen, possible, dismissed, not_seen, unknown, excluded }
}

/// Returns the gap for the indicators whose places were capped. They are seen, so it changes no verdict.
fn cap_gap(report: &Name, indicators: &[IndicatorResult]) -> Option<Gap> {
    let mut capped = indicators.iter().filter(|it| it.place_count_capped);
    let first = capped.next()?.name();
    let others = match capped.count() as u64 {
        0 => String::new(),
        others => format!(" and {}", plural(others, "other indicator")),
    };
    let message = format!("not all places of {first}{others} were read, so hosts may be missing and first times late");
    Some(open_gap(message, &EXPORT_ACTION.replace("REPORT", report.as_str())))
}

fn without_corpus(indicators: usize) -> Evidence {
    let gaps = || vec![open_gap("there is no corpus to search".to_owned(), "run `dragnet corpus add`")];
    let places = (0..indicators).map(|_| Places::default()).collect();
    Evidence { places, hash_gaps: gaps(), name_gaps: gaps(), finding_gaps: gaps(), ..Evidence::default() }
}

fn notes(entries: &[&Entry], named: &[String], existing: &[String], lacks_times: bool) -> Vec<String> {
    let mut notes = Vec::new();
    if entries.iter().any(|entry| entry.rule.is_some()) {
        notes.push(
            "Excluded, deleted or replaced files were not searched for text, only for hashes and file names."
                .to_owned(),
        );
    }
    if entries.iter().any(|entry| entry.indicator.kind.is_hash() && entry.rule.is_none()) {
        notes.push("The files' contents were not searched for hashes; add the report under another title.".to_owned());
    }
    if lacks_times {
        notes.push("The times of some matching files could not be looked up, so a first time may be late.".to_owned());
    }
    let removed = named.iter().filter(|name| !existing.contains(name));
    notes.extend(removed.map(|name| format!("Corpus {name} has been removed, and is not part of the answer.")));
    notes
}

/// The gaps of each method by which indicators are found.
#[derive(Default)]
struct Gaps {
    /// The gaps that affect every indicator.
    common: Vec<Gap>,
    hashes: Vec<Gap>,
    names: Vec<Gap>,
    /// The gaps of the pass that affect all of its rules.
    pass: Vec<Gap>,
    by_rule: HashMap<String, Vec<Gap>>,
}

impl Gaps {
    fn new(report: &Name, entries: &[&Entry], evidence: Evidence, status: &mut v1::GetReportResponse) -> Self {
        let convert = |gap: v1::CoverageGap| {
            let gap = Gap::from(gap);
            Gap { action: gap.action.as_deref().map(|action| action.replace("REPORT", report.as_str())), ..gap }
        };
        let Evidence { hash_gaps: hashes, name_gaps: names, finding_gaps: mut pass, record_gap, .. } = evidence;
        pass.extend(status.gaps.take().unwrap_or_default().gaps.into_iter().map(convert));
        let is_about_hosts =
            |gap: &mut Gap| gap.kind == GapKind::UnopenedHosts || (gap.kind == GapKind::ArchivesOff && !gap.permanent);
        let common = pass.extract_if(.., is_about_hosts).chain(record_gap).collect();
        let known: HashMap<&str, &str> =
            entries.iter().flat_map(|&entry| entry.rules().map(move |rule| (rule, entry.indicator.name()))).collect();
        let mut by_rule = HashMap::<String, Vec<Gap>>::new();
        for v1::RulesGap { rules, gap } in std::mem::take(&mut status.rule_gaps) {
            let gap = convert(gap.unwrap_or_default());
            for rule in rules {
                if let Some(indicator) = known.get(rule.as_str()) {
                    let mut own = gap.clone();
                    if own.kind == GapKind::RuleDisabled {
                        own.message = format!("the rule for {indicator} is disabled");
                        own.action = Some(format!("enable rule {rule}, and run `dragnet report refresh {report}`"));
                    }
                    by_rule.entry(rule).or_default().push(own);
                } else if gap.kind == GapKind::RuleFailed {
                    // A failure may name a group of rules.
                    pass.push(gap.clone());
                }
            }
        }
        Self { common, hashes, names, pass, by_rule }
    }

    /// Returns the gaps that may hide a file with the entry's indicator.
    fn affecting<'a>(&'a self, entry: &'a Entry) -> impl Iterator<Item = &'a Gap> {
        let hash_kind = entry.indicator.hash().map(|hash| hash.kind());
        let hashes = self
            .hashes
            .iter()
            .filter(move |gap| hash_kind.is_some() && (gap.hash_kind.is_none() || gap.hash_kind == hash_kind));
        let names = self.names.iter().filter(move |_| entry.indicator.kind == IndicatorKind::FileName);
        let pass = entry.rules().flat_map(move |rule| self.by_rule.get(rule).into_iter().flatten().chain(&self.pass));
        self.common.iter().chain(pass).chain(hashes).chain(names)
    }

    /// Returns each gap once, with the permanent ones last.
    fn into_list(self) -> Vec<Gap> {
        let all =
            [self.common, self.pass, self.hashes, self.names].into_iter().chain(self.by_rule.into_values()).flatten();
        let distinct: BTreeMap<_, _> = all.map(|gap| ((gap.permanent, gap.kind, gap.message.clone()), gap)).collect();
        let mut gaps: Vec<Gap> = Vec::new();
        for gap in distinct.into_values() {
            // The pass and the look-ups count the same files, but may differ in the deleted ones.
            let is_equal = |it: &&mut Gap| {
                gap.permanent && (it.kind, &it.corpus, it.hash_kind) == (gap.kind, &gap.corpus, gap.hash_kind)
            };
            match gaps.iter_mut().find(is_equal) {
                Some(known) if known.permanent && known.count < gap.count => *known = gap,
                Some(_) => {}
                None => gaps.push(gap),
            }
        }
        gaps
    }
}

fn result(id: usize, entry: &Entry, places: Places, gaps: &Gaps, max_places: usize) -> IndicatorResult {
    let Places { mut kept, omitted, is_capped, .. } = places;
    let mut reasons: Vec<&str> = entry.problem.as_deref().into_iter().collect();
    for gap in gaps.affecting(entry).filter(|gap| !gap.permanent) {
        if reasons.len() < MAX_REASONS && !reasons.contains(&gap.message.as_str()) {
            reasons.push(&gap.message);
        }
    }
    let verdict = match (kept.is_empty(), reasons.is_empty()) {
        (false, _) => Verdict::Seen,
        (true, true) => Verdict::NotSeen,
        (true, false) => Verdict::Unknown,
    };
    kept.sort_by(|a, b| {
        (a.grade, a.gone, &a.corpus, &a.path, &a.member).cmp(&(b.grade, b.gone, &b.corpus, &b.path, &b.member))
    });
    let grade = kept.first().map(|place| place.grade);
    let best = &kept[..kept.partition_point(|place| Some(place.grade) == grade)];
    let (max_places, max_hosts) =
        if max_places == 0 { (usize::MAX, usize::MAX) } else { (max_places, MAX_LISTED_HOSTS) };
    let mut all_hosts = HashSet::new();
    let mut hosts: Vec<_> = kept.iter().filter_map(|it| it.host.as_ref()).filter(|it| all_hosts.insert(*it)).collect();
    hosts.truncate(max_hosts);
    hosts.sort();
    let ReportIndicator { kind, value, label, directories, .. } = entry.indicator.clone();
    let result = IndicatorResult {
        id,
        kind,
        value,
        label,
        directories,
        verdict,
        grade,
        dismissed: false,
        reason: (verdict == Verdict::Unknown).then(|| reasons.join("; ")),
        first_seen: best.iter().filter_map(|place| place.first_seen).min(),
        first_modified: best.iter().filter_map(|place| place.modified_at).min(),
        place_count: kept.len() as u64 + omitted,
        place_count_capped: is_capped && verdict == Verdict::Seen,
        places: Vec::new(),
        host_count: all_hosts.len() as u64,
        hosts: hosts.into_iter().cloned().collect(),
    };
    kept.truncate(max_places);
    IndicatorResult { places: kept, ..result }
}

#[cfg(test)]
mod tests {
    use types::{HashKind, Timestamp};

    use super::*;
    use crate::{HitKind, ReportMatch, ReportPlace, indicator::tests::indicator};

    fn entry(kind: IndicatorKind, value: &str, rule: Option<&str>) -> Entry {
        Entry { indicator: indicator(kind, value), rule: rule.map(str::to_owned), possible_rule: None, problem: None }
    }

    /// Returns whether an MD5, a SHA-1, a domain and a file name are unknown if nothing was found.
    fn unknown(evidence: Evidence, mut status: v1::GetReportResponse) -> [bool; 4] {
        let entries = [
            entry(IndicatorKind::Md5, &"a".repeat(32), None),
            entry(IndicatorKind::Sha1, &"a".repeat(40), None),
            entry(IndicatorKind::Domain, "a.example", Some("domain")),
            Entry {
                possible_rule: Some("part".to_owned()),
                ..entry(IndicatorKind::FileName, "moth.exe", Some("name"))
            },
        ];
        let gaps = Gaps::new(&"report-a".parse().unwrap(), &entries.each_ref(), evidence, &mut status);
        entries.each_ref().map(|entry| result(0, entry, Places::default(), &gaps, 0).verdict == Verdict::Unknown)
    }

    /// Returns places from their hosts, grades and times.
    fn places(hits: &[(&str, Grade, u64)]) -> Places {
        let mut places = Places::default();
        for &(host, grade, time) in hits {
            places.add(ReportPlace {
                corpus: "fleet".to_owned(),
                path: format!("/{host}/{time}"),
                member: Vec::new(),
                host: Some(host.to_owned()),
                sha256: None,
                size: 1,
                matched: ReportMatch::Content,
                evidence: HitKind::Fragment,
                grade,
                dismissed: false,
                context: None,
                gone: false,
                gone_reason: None,
                first_seen: Some(Timestamp(time)),
                modified_at: None,
                deleted_at: None,
                file_sha256: None,
                needs_times: false,
                is_only_recorded: false,
            });
        }
        places
    }

    #[test]
    fn weaker_hits_neither_date_nor_displace_strong_ones() {
        let entries = ["moth.exe", "ctfmon.exe"].map(|name| entry(IndicatorKind::FileName, name, Some(name)));
        let found = [
            places(&[("a", Grade::Dismissed, 1), ("b", Grade::Possible, 9), ("b", Grade::Strong, 9)]),
            places(&[("b", Grade::Possible, 2)]),
        ];
        let (hosts, _) = hosts::summarize(&entries.each_ref(), &found);
        let shown: Vec<_> = hosts.iter().map(|it| (it.name.as_str(), it.grade, it.first_seen)).collect();
        assert_eq!(shown, [("b", Grade::Strong, Some(Timestamp(9))), ("a", Grade::Dismissed, Some(Timestamp(1)))]);
        assert_eq!(hosts[0].values, ["moth.exe"]);

        let [moth, _] = found;
        let moth = result(0, &entries[0], moth, &Gaps::default(), 1);
        assert_eq!((moth.grade, moth.first_seen, moth.place_count), (Some(Grade::Strong), Some(Timestamp(9)), 2));
        assert_eq!(moth.places[0].path, "/b/9");
    }

    #[test]
    fn permanent_gap_of_several_methods_is_listed_once() {
        let gap = |corpus, count| Gap::from(v1::CoverageGap::new(GapKind::IncompleteArchives, corpus, count));
        let gaps = Gaps { pass: vec![gap("a", 1), gap("b", 3)], hashes: vec![gap("a", 2)], ..Gaps::default() };
        let counts: Vec<_> = gaps.into_list().iter().map(|gap| gap.count).collect();
        assert_eq!(counts, [2, 3]);
    }

    #[test]
    fn capped_places_are_a_gap() {
        let [whole, capped] = [false, true].map(|is_capped| {
            let mut found = places(&[("a", Grade::Strong, 1)]);
            found.is_capped = is_capped;
            let result = result(0, &entry(IndicatorKind::Domain, "a.example", None), found, &Gaps::default(), 1);
            cap_gap(&"report-a".parse().unwrap(), &[result])
        });
        assert_eq!(whole, None);
        assert!(capped.unwrap().message.starts_with("not all places of a.example were read"));
    }

    #[test]
    fn hash_of_release_0_5_is_strong_and_notes_that_contents_were_not_searched() {
        let json = format!(r#"{{"kind":"md5","value":"{}","label":"","excluded":null}}"#, "ab".repeat(16));
        let stored: Entry = serde_json::from_str(&json).unwrap();
        assert_eq!(serde_json::to_string(&stored).unwrap(), json);
        assert_eq!(stored.to_stored(), serde_json::from_str::<types::report::StoredIndicator>(&json).unwrap());
        assert_eq!(stored.to_stored().of_look_up("", &[]), (HitKind::FileHash, Grade::Strong));
        assert!(notes(&[&stored], &[], &[], false)[0].contains("contents were not searched for hashes"));
    }

    #[test]
    fn disabled_rule_is_named_with_its_indicator() {
        let entries = [
            entry(IndicatorKind::Domain, "a.example", Some("domain_a")),
            entry(IndicatorKind::Domain, "b.example", Some("domain_b")),
        ];
        let rules = vec!["domain_a".to_owned(), "domain_b".to_owned()];
        let rule_gaps = vec![v1::RulesGap { rules, gap: Some(v1::CoverageGap::new(GapKind::RuleDisabled, "", 0)) }];
        let mut status = v1::GetReportResponse { rule_gaps, ..Default::default() };
        let gaps = Gaps::new(&"report-a".parse().unwrap(), &entries.each_ref(), Evidence::default(), &mut status);
        let gaps = gaps.into_list();
        let messages: Vec<_> = gaps.iter().map(|gap| gap.message.as_str()).collect();
        assert_eq!(messages, ["the rule for a.example is disabled", "the rule for b.example is disabled"]);
        assert_eq!(gaps[1].action.as_deref(), Some("enable rule domain_b, and run `dragnet report refresh report-a`"));
    }

    #[test]
    fn gap_affects_only_the_indicators_that_it_may_hide() {
        let gap = |kind| v1::CoverageGap::new(kind, "mail", 2);
        let of_pass = |kind| v1::GetReportResponse {
            gaps: Some(v1::AnswerCoverage { gaps: vec![gap(kind)], skipped: None }),
            ..Default::default()
        };
        let of_rule = |kind, rule: &str| v1::GetReportResponse {
            rule_gaps: vec![v1::RulesGap { rules: vec![rule.to_owned()], gap: Some(gap(kind)) }],
            ..Default::default()
        };
        for (status, expected) in [
            (of_pass(GapKind::LaterFiles), [false, false, true, true]),
            (of_pass(GapKind::IncompleteArchives), [false; 4]),
            (of_pass(GapKind::ContainerBytes), [false; 4]),
            (of_pass(GapKind::UnopenedHosts), [true; 4]),
            (of_rule(GapKind::Held, "domain"), [false, false, true, false]),
            (of_rule(GapKind::Held, "part"), [false, false, false, true]),
            (of_rule(GapKind::RuleDisabled, "md5_a"), [false; 4]),
            (of_rule(GapKind::RuleFailed, "several rules"), [false, false, true, true]),
        ] {
            assert_eq!(unknown(Evidence::default(), status.clone()), expected, "{status:?}");
        }
        let hash_gaps = vec![gap(GapKind::HashNotStored).for_hash(Some(HashKind::Md5)).into()];
        let evidence = Evidence { hash_gaps, name_gaps: vec![gap(GapKind::NotUnpacked).into()], ..Evidence::default() };
        assert_eq!(unknown(evidence, Default::default()), [true, false, false, true]);
        let record_gap = Some(gap(GapKind::NotSearched).into());
        assert_eq!(unknown(Evidence { record_gap, ..Evidence::default() }, Default::default()), [true; 4]);
        assert_eq!(unknown(without_corpus(4), Default::default()), [true; 4]);
    }
}
