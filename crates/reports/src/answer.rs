//! Decides the verdict of each indicator, and sums up the affected hosts.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use client::{
    Cluster,
    coverage::{Gap, GapKind, Verdict},
    look_up::LookUpOptions,
};
use indicators::IndicatorKind;
use protocol::v1;
use types::{Name, Timestamp};

use crate::{
    Error, IndicatorResult, ReportAnswer, ReportCounts, ReportHost, ReportIndicator, actions,
    definition::{Definition, Entry},
    evidence::{Evidence, Places, open_gap},
};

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

/// Returns the current answer to a report. It reads the report's findings and runs look-ups, but reads no stored file.
pub async fn answer(cluster: &Cluster, name: &Name, extent: Extent) -> Result<ReportAnswer, Error> {
    // The status comes first, so that the findings include those of every file that it counts as searched.
    let mut status = cluster.report(name).await?;
    let report = actions::summary(status.report.clone())?;
    let progress = actions::progress_of(cluster, name, &status).await?;
    let (_, definition) = Definition::read(cluster, name).await?;
    let entries: Vec<_> = definition.hunted().collect();
    let mut evidence = if status.corpora.is_empty() {
        without_corpus(entries.len())
    } else {
        let corpora = status.corpora.iter().filter(|_| !report.corpora.is_empty()).filter_map(|it| it.parse().ok());
        let max_places = if extent.max_places == 0 { 0 } else { usize::MAX };
        let options =
            LookUpOptions { corpora: corpora.collect(), max_places, is_bounded: extent.is_bounded, cursor: None };
        Box::pin(Evidence::collect(cluster, name, &entries, &options)).await?
    };
    let places = std::mem::take(&mut evidence.places);
    let mut notes = notes(&entries, &report.corpora, &status.corpora, evidence.lacks_times);
    notes.extend(definition.notes.iter().cloned());
    let gaps = Gaps::new(name, &entries, evidence, &mut status);
    let (hosts, places_without_host) = hosts(&places);
    let results = entries.iter().zip(places).map(|(entry, places)| result(entry, places, &gaps, extent.max_places));
    let mut indicators: Vec<_> = results.collect();
    indicators.sort_by_key(|it| (it.verdict != Verdict::Seen, it.verdict == Verdict::NotSeen));
    let excluded = definition.entries.iter().map(|entry| &entry.indicator).filter(|it| !it.is_hunted());
    let excluded: Vec<_> = excluded.cloned().collect();
    let count = |verdict| indicators.iter().filter(|it| it.verdict == verdict).count() as u64;
    let [seen, not_seen, unknown] = [Verdict::Seen, Verdict::NotSeen, Verdict::Unknown].map(count);
    let gaps = gaps.into_list();
    let needs_refresh = |gap: &Gap| {
        matches!(gap.kind, GapKind::LaterFiles | GapKind::Unscanned | GapKind::RuleFailed | GapKind::RuleDisabled)
    };
    Ok(ReportAnswer {
        report,
        can_refresh: !progress.searching && gaps.iter().any(needs_refresh),
        progress,
        verdict: indicators.first().map_or(Verdict::Unknown, |first| first.verdict),
        counts: ReportCounts { seen, not_seen, unknown, excluded: excluded.len() as u64 },
        first_seen: indicators.iter().filter_map(|it| it.first_seen).min(),
        hosts,
        places_without_host,
        indicators,
        excluded,
        gaps,
        notes,
    })
}

fn without_corpus(indicators: usize) -> Evidence {
    let gaps = || vec![open_gap("there is no corpus to search".to_owned(), "run `dragnet corpus add`")];
    let places = (0..indicators).map(|_| Places::default()).collect();
    Evidence { places, hash_gaps: gaps(), name_gaps: gaps(), finding_gaps: gaps(), lacks_times: false }
}

fn notes(entries: &[&Entry], named: &[String], existing: &[String], lacks_times: bool) -> Vec<String> {
    let mut notes = Vec::new();
    if entries.iter().any(|entry| entry.rule.is_some()) {
        notes.push(
            "Excluded, deleted or replaced files were not searched for text, only for hashes and file names."
                .to_owned(),
        );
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
        let Evidence { hash_gaps: hashes, name_gaps: names, finding_gaps: mut pass, .. } = evidence;
        pass.extend(status.gaps.take().unwrap_or_default().gaps.into_iter().map(convert));
        let known: HashMap<&str, &str> =
            entries.iter().filter_map(|entry| Some((entry.rule.as_deref()?, entry.indicator.name()))).collect();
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
        Self { hashes, names, pass, by_rule }
    }

    /// Returns the gaps that may hide a file with the entry's indicator.
    fn affecting<'a>(&'a self, entry: &'a Entry) -> impl Iterator<Item = &'a Gap> {
        let hash_kind = entry.indicator.hash().map(|hash| hash.kind());
        let hashes = self
            .hashes
            .iter()
            .filter(move |gap| hash_kind.is_some() && (gap.hash_kind.is_none() || gap.hash_kind == hash_kind));
        let names = self.names.iter().filter(move |_| entry.indicator.kind == IndicatorKind::FileName);
        let pass =
            entry.rule.iter().flat_map(move |rule| self.by_rule.get(rule).into_iter().flatten().chain(&self.pass));
        pass.chain(hashes).chain(names)
    }

    /// Returns each gap once, with the permanent ones last.
    fn into_list(self) -> Vec<Gap> {
        let all = [self.pass, self.hashes, self.names].into_iter().chain(self.by_rule.into_values()).flatten();
        let distinct: BTreeMap<_, _> = all.map(|gap| ((gap.permanent, gap.kind, gap.message.clone()), gap)).collect();
        distinct.into_values().collect()
    }
}

fn result(entry: &Entry, places: Places, gaps: &Gaps, max_places: usize) -> IndicatorResult {
    let Places { mut kept, omitted, is_capped } = places;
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
    let hosts: BTreeSet<&String> = kept.iter().filter_map(|place| place.host.as_ref()).collect();
    let (max_places, max_hosts) =
        if max_places == 0 { (usize::MAX, usize::MAX) } else { (max_places, MAX_LISTED_HOSTS) };
    let ReportIndicator { kind, value, label, .. } = entry.indicator.clone();
    let result = IndicatorResult {
        kind,
        value,
        label,
        verdict,
        reason: (verdict == Verdict::Unknown).then(|| reasons.join("; ")),
        first_seen: kept.iter().filter_map(|place| place.first_seen).min(),
        first_modified: kept.iter().filter_map(|place| place.modified_at).min(),
        place_count: kept.len() as u64 + omitted,
        place_count_capped: is_capped && verdict == Verdict::Seen,
        places: Vec::new(),
        host_count: hosts.len() as u64,
        hosts: hosts.into_iter().take(max_hosts).cloned().collect(),
    };
    kept.sort_by(|a, b| (a.gone, &a.corpus, &a.path, &a.member).cmp(&(b.gone, &b.corpus, &b.path, &b.member)));
    kept.truncate(max_places);
    IndicatorResult { places: kept, ..result }
}

/// Returns the hosts that have any of the places, earliest first, and the number of places without a host.
fn hosts(by_indicator: &[Places]) -> (Vec<ReportHost>, u64) {
    let earliest = |a: Option<Timestamp>, b: Option<Timestamp>| a.into_iter().chain(b).min();
    let (mut hosts, mut counted) = (BTreeMap::<Option<&str>, ReportHost>::new(), HashSet::new());
    for places in by_indicator {
        let mut names = HashSet::new();
        for place in &places.kept {
            let host = hosts.entry(place.host.as_deref()).or_default();
            host.indicators += u64::from(names.insert(place.host.as_deref()));
            host.places += u64::from(counted.insert(place.key()));
            host.first_seen = earliest(host.first_seen, place.first_seen);
            host.first_modified = earliest(host.first_modified, place.modified_at);
        }
    }
    let without_host = hosts.get(&None).map_or(0, |host| host.places);
    let named = hosts.into_iter().filter_map(|(name, host)| Some(ReportHost { name: name?.to_owned(), ..host }));
    let mut named: Vec<_> = named.collect();
    named.sort_by_key(|host| (host.first_seen.is_none(), host.first_seen));
    (named, without_host)
}

#[cfg(test)]
mod tests {
    use types::HashKind;

    use super::*;
    use crate::indicator::tests::indicator;

    fn entry(kind: IndicatorKind, value: &str, rule: Option<&str>) -> Entry {
        Entry { indicator: indicator(kind, value), rule: rule.map(str::to_owned), problem: None }
    }

    /// Returns whether an MD5, a SHA-1, a domain and a file name are unknown if nothing was found.
    fn unknown(evidence: Evidence, mut status: v1::GetReportResponse) -> [bool; 4] {
        let entries = [
            entry(IndicatorKind::Md5, &"a".repeat(32), None),
            entry(IndicatorKind::Sha1, &"a".repeat(40), None),
            entry(IndicatorKind::Domain, "a.example", Some("domain")),
            entry(IndicatorKind::FileName, "moth.exe", Some("name")),
        ];
        let gaps = Gaps::new(&"report-a".parse().unwrap(), &entries.each_ref(), evidence, &mut status);
        entries.each_ref().map(|entry| result(entry, Places::default(), &gaps, 0).verdict == Verdict::Unknown)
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
            gaps: Some(v1::AnswerCoverage { gaps: vec![gap(kind)] }),
            ..Default::default()
        };
        let of_rule = |kind, rule: &str| v1::GetReportResponse {
            rule_gaps: vec![v1::RulesGap { rules: vec![rule.to_owned()], gap: Some(gap(kind)) }],
            ..Default::default()
        };
        for (status, expected) in [
            (of_pass(GapKind::LaterFiles), [false, false, true, true]),
            (of_pass(GapKind::IncompleteArchives), [false; 4]),
            (of_rule(GapKind::Held, "domain"), [false, false, true, false]),
            (of_rule(GapKind::RuleDisabled, "md5_a"), [false; 4]),
            (of_rule(GapKind::RuleFailed, "several rules"), [false, false, true, true]),
        ] {
            assert_eq!(unknown(Evidence::default(), status.clone()), expected, "{status:?}");
        }
        let hash_gaps = vec![gap(GapKind::HashNotStored).for_hash(Some(HashKind::Md5)).into()];
        let evidence = Evidence { hash_gaps, name_gaps: vec![gap(GapKind::NotUnpacked).into()], ..Evidence::default() };
        assert_eq!(unknown(evidence, Default::default()), [true, false, false, true]);
        assert_eq!(unknown(without_corpus(4), Default::default()), [true; 4]);
    }
}
