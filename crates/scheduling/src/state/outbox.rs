//! Turns committed results and replays into outbox entries.

use std::{collections::BTreeMap, sync::Arc};

use roaring::RoaringBitmap;
use types::{
    CorpusId, DestinationKey, Exception, FileOrdinal, LeaseId, RulesetId, RulesetVersion, SegmentOrdinal, Tenant,
    Timestamp,
    lifecycle::{AlertPlan, QuietRules},
};

use super::State;
use crate::{
    Alerts, Corpus, Coverage, FindingsObject, HuntKey, LIVE_LANE_FORMAT, Lane, OutboxEntry, ScanDone, Target,
    alerts::SegmentHistory, quiet::Horizon,
};

/// A hunt whose tenant has at least one alert destination, and whose ruleset is not silent.
struct AlertedHunt<'a> {
    key: HuntKey,
    corpus: &'a Corpus,
    coverage: &'a Coverage,
    alerts: &'a Alerts,
    now: Timestamp,
}

impl State {
    /// Queues the alerts for a valid scan result. Call this before storing the result, because the previous one
    /// determines which findings are new.
    pub(super) fn queue_alerts(
        &mut self,
        lease: LeaseId,
        corpus: CorpusId,
        segment: SegmentOrdinal,
        target: Target,
        done: &ScanDone,
        mut plan: AlertPlan,
    ) {
        let Some(hunt) = self.alerted_hunt(corpus, target.ruleset) else { return };
        let history = hunt.alerts.history(&hunt.key, segment).cloned().unwrap_or_default();
        let before: BTreeMap<_, _> = hunt.coverage.unscanned_of(segment).chain(history.discarded.clone()).collect();
        let replaced = hunt.coverage.findings_of(segment).copied();
        let object = FindingsObject { version: target.to, lease, files: done.matched, findings: done.findings };
        let findings = (done.findings > 0 && !done.unchanged).then_some(object);
        let live = hunt.coverage.is_fresh(segment);
        let unscanned = if hunt.wants_unscanned() { newly_unscanned(done, &before, live) } else { Vec::new() };
        let previous = history.objects().chain(replaced).filter(|_| findings.is_some()).collect();
        let ruleset = self.ruleset(target.ruleset);
        let is_quiet = history.is_quiet
            || ruleset.is_some_and(|ruleset| ruleset.completes_quiet_search(hunt.corpus, hunt.coverage, segment));
        let mut unscanned = if is_quiet { Vec::new() } else { unscanned };
        let failed = before.iter().filter(|(_, exception)| **exception != Exception::Gone);
        let failed: Vec<_> = failed.map(|(file, _)| file.0).collect();
        let scopes = self.quiet_scopes(corpus, segment, target, &history.quiet_rules, &failed);
        // A file that a later version fails on has lost its result, which is news. In a first scan it is not.
        if hunt.coverage.done_version(segment).is_none() {
            let is_existing = |file: u32| scopes.iter().any(|scope| scope.covers_file(file));
            unscanned.retain(|(file, _)| !is_existing(file.0));
        }
        plan.quiet.extend(scopes);
        let plan = AlertPlan { skips_query_rules: is_quiet, ..plan };
        let plan = (findings.is_some() && plan != AlertPlan::default()).then(|| Arc::new(plan));
        let entry =
            hunt.entry(segment, target.to, findings, unscanned).map(|it| OutboxEntry { previous, live, plan, ..it });
        let entry = entry.filter(|entry| hunt.alerts.destinations().any(|(name, it)| entry.is_for(name, &it.spec)));
        // Members of older releases drop the whole entry.
        let entry = entry.filter(|_| self.has_lifecycle || !self.has_shown(corpus, target.ruleset, segment));

        let existing = done.excepted.iter().filter(|(file, _)| !hunt.corpus.is_gone(segment, *file));
        let excepted: RoaringBitmap = existing.map(|(file, _)| file.0).collect();
        let lost = excepted.iter().filter(|file| !before.contains_key(&FileOrdinal(*file))).collect();
        let history = history.after(replaced, &excepted, lost);

        let (tenant, key) = (hunt.corpus.key.tenant.clone(), hunt.key);
        let is_arrival = live && !hunt.corpus.discovery.is_first_listed(segment);
        let lane = if is_arrival && self.format >= LIVE_LANE_FORMAT { Lane::Live } else { Lane::Retroactive };
        let Some(alerts) = self.alerts_mut(&tenant) else { return };
        alerts.set_history(&key, segment, history);
        if let Some(entry) = entry {
            alerts.append(lane, entry);
        }
    }

    /// Returns whether a report [has shown](crate::Ruleset::has_shown) a segment's files.
    pub(super) fn has_shown(&self, corpus: CorpusId, ruleset: RulesetId, segment: SegmentOrdinal) -> bool {
        let hunt = self.ruleset(ruleset).zip(self.coverage(corpus, ruleset));
        hunt.is_some_and(|(ruleset, coverage)| ruleset.has_shown(coverage, segment))
    }

    /// Saves a hunt's exceptions in its alert history, so that they are not reported twice. Call this before a full
    /// rescan discards them.
    pub(super) fn remember_exceptions(&mut self, corpus: CorpusId, ruleset: RulesetId) {
        self.remember_exceptions_of(corpus, ruleset, &|_| true);
        self.remember_quiet_search(corpus, ruleset);
        self.remember_quiet_rules(corpus, ruleset);
    }

    /// Saves the rules that stay quiet in each segment's next result, because a full rescan forgets its progress.
    fn remember_quiet_rules(&mut self, corpus: CorpusId, id: RulesetId) {
        let Some(ruleset) = self.ruleset(id).filter(|ruleset| !ruleset.quiet_versions.is_empty()) else { return };
        let Some(hunt) = self.alerted_hunt(corpus, id) else { return };
        let mut histories = Vec::new();
        for segment in hunt.corpus.live().into_iter().map(SegmentOrdinal) {
            let mut history = hunt.alerts.history(&hunt.key, segment).cloned().unwrap_or_default();
            for rules in ruleset.quiet_versions.rules_in(hunt.coverage, segment) {
                if !history.quiet_rules.contains(&rules) {
                    history.quiet_rules.push(rules);
                }
            }
            histories.push((segment, history));
        }
        let tenant = hunt.corpus.key.tenant.clone();
        let key = hunt.key;
        let Some(alerts) = self.alerts_mut(&tenant) else { return };
        for (segment, history) in histories {
            alerts.set_history(&key, segment, history);
        }
    }

    /// Marks the segments that a quietly deployed query has yet to search, because a full rescan forgets them.
    fn remember_quiet_search(&mut self, corpus: CorpusId, id: RulesetId) {
        let Some(ruleset) = self.ruleset(id).filter(|ruleset| ruleset.quiet_deployment.is_some()) else { return };
        let Some(hunt) = self.alerted_hunt(corpus, id) else { return };
        let live = hunt.corpus.live().into_iter().map(SegmentOrdinal);
        let segments: Vec<_> =
            live.filter(|segment| ruleset.completes_quiet_search(hunt.corpus, hunt.coverage, *segment)).collect();
        let tenant = hunt.corpus.key.tenant.clone();
        let key = hunt.key;
        let Some(alerts) = self.alerts_mut(&tenant) else { return };
        for segment in segments {
            let history = alerts.history(&key, segment).cloned().unwrap_or_default();
            alerts.set_history(&key, segment, SegmentHistory { is_quiet: true, ..history });
        }
    }

    /// Like [`Self::remember_exceptions`], for the segments that `is_selected` accepts.
    pub(super) fn remember_exceptions_of(
        &mut self,
        corpus: CorpusId,
        ruleset: RulesetId,
        is_selected: &dyn Fn(SegmentOrdinal) -> bool,
    ) {
        let Some(hunt) = self.alerted_hunt(corpus, ruleset) else { return };
        let histories = hunt.coverage.segments_with_unscanned().map(|segment| {
            let history = hunt.alerts.history(&hunt.key, segment).cloned().unwrap_or_default();
            (segment, SegmentHistory { discarded: hunt.coverage.unscanned_of(segment).collect(), ..history })
        });
        let histories: Vec<_> = histories.filter(|(segment, _)| is_selected(*segment)).collect();
        let (tenant, key) = (hunt.corpus.key.tenant.clone(), hunt.key);
        let Some(alerts) = self.alerts_mut(&tenant) else { return };
        for (segment, history) in histories {
            alerts.set_history(&key, segment, history);
        }
    }

    /// Deletes a hunt's alert history, which records what has already been reported. Call this before deleting the hunt
    /// itself. If `ruleset` is `None`, deletes the history of every hunt in the corpus.
    pub(super) fn forget_alert_history(&mut self, corpus: CorpusId, ruleset: Option<RulesetId>) {
        let Some(corpus) = self.corpus(corpus).map(|corpus| corpus.key.clone()) else { return };
        let ruleset = ruleset.and_then(|id| self.ruleset(id)).map(|ruleset| ruleset.key.name.clone());
        if let Some(alerts) = self.alerts_mut(&corpus.tenant) {
            alerts
                .forget_hunts(|it| it.corpus == corpus.name && ruleset.as_ref().is_none_or(|name| it.ruleset == *name));
        }
    }

    /// Returns the segments of `corpus` that have an alert history in any hunt. The history records what has already
    /// been reported.
    pub(crate) fn segments_with_alert_history(&self, corpus: &Corpus) -> RoaringBitmap {
        let alerts = self.alerts(&corpus.key.tenant).into_iter();
        alerts.flat_map(|alerts| alerts.segments_with_history(&corpus.key.name)).map(|segment| segment.0).collect()
    }

    /// Deletes the alert history of segments that are about to be dropped.
    pub(super) fn forget_segment_history(&mut self, corpus: CorpusId, segments: &[SegmentOrdinal]) {
        let Some(corpus) = self.corpus(corpus).map(|corpus| corpus.key.clone()) else { return };
        let Some(alerts) = self.alerts_mut(&corpus.tenant) else { return };
        let hunts: Vec<_> = alerts.hunts_with_history().filter(|hunt| hunt.corpus == corpus.name).cloned().collect();
        for hunt in &hunts {
            segments.iter().for_each(|segment| alerts.set_history(hunt, *segment, SegmentHistory::default()));
        }
    }

    /// Returns the outbox entries that resend all current findings to a destination. There is one entry per segment
    /// result that matches the destination's filter. Skips ended hunts.
    pub(super) fn replay_entries(&self, key: &DestinationKey) -> Vec<OutboxEntry> {
        let Some(spec) = self.destination(key).map(|destination| &destination.spec) else { return Vec::new() };
        let hunts = self.coverage.keys().filter(|it| self.owner_of(it.0) == Some(&key.tenant) && !self.has_ended(**it));
        let hunts = hunts.filter_map(|(corpus, ruleset)| self.alerted_hunt(*corpus, *ruleset));
        let selected = hunts.filter(|hunt| spec.selects_hunt(&hunt.key.ruleset, &hunt.key.corpus));
        let entries = selected.flat_map(|hunt| hunt.current_entries(spec.unscanned));
        entries.map(|entry| OutboxEntry { replay_for: Some(key.name.clone()), ..entry }).collect()
    }

    /// Queues the alerts for the current results of a ruleset that has been silent until now. With a `horizon`, only
    /// later files alert. The results in a deleted corpus alert when it returns.
    pub(super) fn queue_current_findings(&mut self, ruleset: RulesetId, horizon: Option<Horizon>) {
        let Some(key) = self.ruleset(ruleset).map(|ruleset| ruleset.key.clone()) else { return };
        for deleted in self.deleted_with_hunt(&key) {
            deleted.due_alerts.entry(key.name.clone()).or_insert(horizon);
        }
        let corpora: Vec<_> = self.corpora.keys().copied().collect();
        self.queue_findings_in(&corpora, ruleset, horizon);
    }

    /// Like [`Self::queue_current_findings`], for the results in `corpora`.
    pub(super) fn queue_findings_in(&mut self, corpora: &[CorpusId], ruleset: RulesetId, horizon: Option<Horizon>) {
        let Some(tenant) = self.ruleset(ruleset).map(|ruleset| ruleset.key.tenant.clone()) else { return };
        let mut entries = Vec::new();
        for hunt in corpora.iter().filter_map(|corpus| self.alerted_hunt(*corpus, ruleset)) {
            let is_wanted =
                |entry: &OutboxEntry| hunt.alerts.destinations().any(|(name, it)| entry.is_for(name, &it.spec));
            let mut current = hunt.current_entries(hunt.wants_unscanned());
            if let Some(horizon) = horizon {
                current =
                    current.into_iter().filter_map(|entry| restrict_to_later(hunt.corpus, entry, horizon)).collect();
            }
            entries.extend(current.into_iter().filter(is_wanted));
        }
        let Some(alerts) = self.alerts_mut(&tenant) else { return };
        for entry in entries {
            alerts.append(Lane::Retroactive, entry);
        }
    }

    fn alerted_hunt(&self, corpus: CorpusId, ruleset: RulesetId) -> Option<AlertedHunt<'_>> {
        if self.alerts.is_empty() {
            return None;
        }
        let (coverage, corpus) = (self.coverage(corpus, ruleset)?, self.corpus(corpus)?);
        let alerts = self.alerts(&corpus.key.tenant)?;
        let ruleset = self.ruleset(ruleset).filter(|ruleset| !ruleset.is_silent())?;
        let key = HuntKey { ruleset: ruleset.key.name.clone(), corpus: corpus.key.name.clone() };
        Some(AlertedHunt { key, corpus, coverage, alerts, now: self.now })
    }

    pub(super) fn alerts_mut(&mut self, tenant: &Tenant) -> Option<&mut Alerts> {
        self.alerts.get_mut(tenant).map(Arc::make_mut)
    }
}

impl AlertedHunt<'_> {
    /// Builds an outbox entry for a segment's result, or returns `None` if there is nothing to report. The entry is
    /// marked as retroactive and addressed to all destinations.
    fn entry(
        &self,
        segment: SegmentOrdinal,
        version: RulesetVersion,
        findings: Option<FindingsObject>,
        unscanned: Vec<(FileOrdinal, Exception)>,
    ) -> Option<OutboxEntry> {
        let descriptor = self.corpus.segment(segment).filter(|_| findings.is_some() || !unscanned.is_empty())?;
        Some(OutboxEntry {
            sequence: 0,
            at: self.now,
            corpus: self.key.corpus.clone(),
            ruleset: self.key.ruleset.clone(),
            version,
            segment,
            manifest: descriptor.manifest,
            findings,
            previous: Vec::new(),
            corpus_url: if unscanned.is_empty() { String::new() } else { self.corpus.spec.url.clone() },
            unscanned,
            live: false,
            replay_for: None,
            plan: None,
        })
    }

    /// Returns an entry for each segment's current result.
    fn current_entries(&self, with_unscanned: bool) -> Vec<OutboxEntry> {
        let coverage = self.coverage;
        let mut segments: RoaringBitmap = coverage.findings().map(|(segment, _)| segment.0).collect();
        segments.extend(coverage.excepted().map(|(segment, _)| segment.0));
        let entries = segments.iter().map(SegmentOrdinal).filter_map(|segment| {
            let findings = coverage.findings_of(segment).copied();
            let version = coverage.findings_version(segment).or_else(|| coverage.done_version(segment))?;
            let unscanned = coverage.unscanned_of(segment).filter(|(_, it)| with_unscanned && *it != Exception::Gone);
            let carried = coverage.carried_of(segment);
            let plan = (!carried.is_empty()).then(|| Arc::new(AlertPlan { carried, ..AlertPlan::default() }));
            Some(OutboxEntry { plan, ..self.entry(segment, version, findings, sorted(unscanned))? })
        });
        entries.collect()
    }

    fn wants_unscanned(&self) -> bool {
        let mut specs = self.alerts.destinations().map(|(_, destination)| &destination.spec);
        specs.any(|spec| spec.unscanned && spec.filter.selects_hunt(&self.key.ruleset, &self.key.corpus))
    }
}

/// Restricts an entry to the files that arrived after `horizon`. Returns `None` if it has nothing left to report.
pub(super) fn restrict_to_later(corpus: &Corpus, mut entry: OutboxEntry, horizon: Horizon) -> Option<OutboxEntry> {
    let Some(scope) = horizon.scope(QuietRules::All, corpus, entry.segment) else { return Some(entry) };
    entry.unscanned.retain(|(file, _)| !scope.covers_file(file.0));
    if scope.later.is_empty() || (entry.findings.is_none() && entry.unscanned.is_empty()) {
        return None;
    }
    if entry.unscanned.is_empty() {
        entry.corpus_url.clear();
    }
    Arc::make_mut(entry.plan.get_or_insert_default()).quiet.push(scope);
    Some(entry)
}

/// Returns the files in `done` that were not fully scanned and still need an alert. `before` holds those of the
/// segment's previous result.
///
/// Deleted files are reported only on the first scan of a newly arrived segment (`live`). Otherwise each retrohunt
/// would report every file ever deleted.
fn newly_unscanned(
    done: &ScanDone,
    before: &BTreeMap<FileOrdinal, Exception>,
    live: bool,
) -> Vec<(FileOrdinal, Exception)> {
    let is_new = |(file, exception): &(FileOrdinal, Exception)| {
        (live || *exception != Exception::Gone) && before.get(file).is_none_or(|earlier| *earlier == Exception::Gone)
    };
    sorted(done.excepted.iter().chain(&done.partly_scanned).copied().filter(is_new))
}

fn sorted(files: impl Iterator<Item = (FileOrdinal, Exception)>) -> Vec<(FileOrdinal, Exception)> {
    let mut files: Vec<_> = files.collect();
    files.sort_unstable();
    files
}
