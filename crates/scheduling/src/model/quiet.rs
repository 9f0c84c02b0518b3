//! Quiet versions, the answers of reports and the arrivals of files in the reference model.
//!
//! The model keeps a version's rules with the core's implementation, and decides for itself which files they cover. It
//! has no endings, so it does not backdate the arrival of a file that was only listed again.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use types::{
    CorpusId, Exception, FileOrdinal, RulesetId, SegmentOrdinal, Timestamp,
    lifecycle::{QuietRules, QuietScope},
};

use super::{Model, SegmentKey, commands::malformed, hunts, merges::Merge};
use crate::{Corpus, Event, Rejection, Stamp, VersionPush, quiet::Horizon};

/// The arrival of each file of a segment that differs from that of the file before it.
pub(super) type ArrivalRow = BTreeMap<u32, Option<Timestamp>>;

pub(super) fn arrival_rows(corpus: &Corpus) -> impl Iterator<Item = (SegmentOrdinal, ArrivalRow)> {
    let stamped = corpus.segments().filter(|(segment, _)| corpus.has_arrivals(*segment));
    stamped.map(|(segment, _)| (segment, arrival_row(corpus.arrivals(segment).collect())))
}

fn arrival_row(mut files: Vec<(u32, Option<Timestamp>)>) -> ArrivalRow {
    files.sort_unstable();
    files.dedup_by_key(|(_, at)| *at);
    files.into_iter().collect()
}

impl Model {
    pub(super) fn push_version(&mut self, stamp: Stamp, command: VersionPush) -> Result<Vec<Event>, Rejection> {
        command.check().map_err(|what| malformed(&what))?;
        let VersionPush { push, quiet, edits, finished, accepted: _ } = command;
        let events = self.apply_push(stamp, push)?;
        if let Some((id, version)) = events.iter().find_map(Event::added_version) {
            let row = self.rulesets.get_mut(&id).expect("the ruleset was pushed");
            row.quiet_versions.record_push(version, quiet, &edits, &finished, self.now);
        }
        Ok(events)
    }

    /// Returns whether log format 16 is enabled, which datasets and quiet versions share.
    pub(super) fn has_quiet_format(&self) -> bool {
        self.tracks_datasets
    }

    pub(super) fn record_arrivals(&mut self, corpus: CorpusId, added: &[SegmentOrdinal]) {
        let tenant = &self.corpora[&corpus].key.tenant;
        let is_triaged = self.triage.has_lifecycle && self.triage.tenants.contains_key(tenant);
        if is_triaged || self.has_quiet_format() {
            for segment in added {
                self.arrivals.insert((corpus, *segment), [(0, Some(self.now))].into());
            }
        }
    }

    fn arrival(&self, corpus: CorpusId, segment: SegmentOrdinal, file: u32) -> Option<Timestamp> {
        *self.arrivals.get(&(corpus, segment))?.range(..=file).next_back()?.1
    }

    pub(super) fn copy_arrivals(&mut self, merge: &Merge, merged: SegmentOrdinal) {
        let mut files = Vec::new();
        for source in merge.sources.iter().copied() {
            for file in 0..self.segments[&(merge.corpus, source)].files {
                let moved = merge.renumber(source, FileOrdinal(file));
                files.extend(moved.map(|moved| (moved.0, self.arrival(merge.corpus, source, file))));
            }
        }
        self.arrivals.insert((merge.corpus, merged), arrival_row(files));
    }

    /// Returns the horizon of a query whose search started at `at`.
    pub(super) fn query_horizon(&self, id: RulesetId, at: Timestamp) -> Horizon {
        let query = &self.rulesets[&id];
        let mut first_listing_at = self.now;
        for (&corpus, row) in &self.corpora {
            if row.key.tenant != query.key.tenant || !query.corpora.contains(&row.key.name) || row.created_at > at {
                continue;
            }
            for (segment, descriptor) in self.segments_of(corpus) {
                if row.discovery.first_listed.contains(&segment) && self.result_row((corpus, id, segment)).is_none() {
                    let arrivals = (0..descriptor.files).filter_map(|file| self.arrival(corpus, segment, file));
                    first_listing_at = arrivals.filter(|arrival| *arrival >= at).fold(first_listing_at, Ord::min);
                }
            }
        }
        Horizon { at, first_listing_at }
    }

    /// Returns the scope of `rules` in a segment, or `None` if all of its files arrived later.
    pub(super) fn scope(&self, horizon: Horizon, rules: QuietRules, key: SegmentKey) -> Option<QuietScope> {
        let (corpus, _, segment) = key;
        let row = &self.corpora[&corpus];
        let is_first_listed = row.created_at <= horizon.at && row.discovery.first_listed.contains(&segment);
        let since = if is_first_listed { horizon.first_listing_at } else { horizon.at };
        let mut later: Vec<Range<u32>> = Vec::new();
        let mut has_earlier = false;
        for file in 0..self.segments[&(corpus, segment)].files {
            if self.arrival(corpus, segment, file) < Some(since) {
                has_earlier = true;
            } else if let Some(last) = later.last_mut().filter(|last| last.end == file) {
                last.end += 1;
            } else {
                later.push(file..file + 1);
            }
        }
        if has_earlier { Some(QuietScope { rules, later }) } else { None }
    }

    /// Returns the rules that stay quiet in a segment's next result.
    pub(super) fn quiet_rules(&self, key @ (corpus, ruleset, _): SegmentKey) -> Vec<QuietRules> {
        let result = self.result_row(key);
        let has_failures = result.is_some_and(|row| {
            let has_failed = hunts::unscanned(&row.done).iter().any(|(_, exception)| *exception != Exception::Gone);
            has_failed || row.done.rule_failures.files > 0
        });
        let mut rules = Vec::new();
        for (version, quiet) in self.rulesets[&ruleset].quiet_versions.iter() {
            if quiet.deployed_at < self.results_since(corpus, ruleset) {
                continue;
            }
            let is_unreached = result.is_none() && (self.is_fresh(key) || self.findings_version(key) < Some(version));
            if is_unreached && quiet.is_query {
                rules.push(QuietRules::Unsearched(version));
            } else if result.is_some_and(|row| row.version < version || row.lacks_rules) {
                rules.push(QuietRules::AddedOrChanged(version));
            } else if is_unreached || has_failures {
                rules.push(QuietRules::Added(version));
            }
        }
        rules
    }

    /// Returns the scopes of those `rules` whose quiet version is in effect. Changed rules alert in `failed` files.
    pub(super) fn quiet_scopes(
        &self,
        key: SegmentKey,
        rules: &[QuietRules],
        failed: &BTreeSet<FileOrdinal>,
    ) -> Vec<QuietScope> {
        let versions = &self.rulesets[&key.1].quiet_versions;
        let mut scopes = Vec::new();
        for &rules in rules {
            let Some((version, quiet)) = versions.iter().find(|(version, _)| Some(*version) == rules.version()) else {
                continue;
            };
            let Some(mut scope) = self.scope(quiet.horizon, rules, key) else { continue };
            if rules == QuietRules::AddedOrChanged(version) && !failed.is_empty() {
                failed.iter().for_each(|file| scope.exclude(file.0));
                scopes.push(scope);
                scopes.extend(self.scope(quiet.horizon, QuietRules::Added(version), key));
            } else {
                scopes.push(scope);
            }
        }
        scopes
    }

    /// Returns the scope of the hashes and file names that a report's recorded answer showed.
    pub(super) fn answered_identities(&self, key @ (corpus, ruleset, segment): SegmentKey) -> Option<QuietScope> {
        let report = self.rulesets[&ruleset].report.as_ref()?;
        let answer = report.answer.as_ref()?;
        let was_searched = report.needs_scan && self.result_row(key).is_some();
        if !was_searched && !answer.had_hashes(&self.corpora[&corpus].key.name, segment) {
            return None;
        }
        self.scope(answer.horizon(was_searched), QuietRules::Identities, key)
    }

    pub(super) fn has_answer(&self, ruleset: RulesetId) -> bool {
        self.rulesets[&ruleset].report.as_ref().is_some_and(|report| report.answer.is_some())
    }
}
