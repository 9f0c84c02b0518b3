//! Implements the alert outbox in the reference model.

use std::{collections::BTreeSet, sync::Arc};

use types::{
    CorpusId, DestinationKey, Exception, FileOrdinal, LeaseId, RulesetId, RulesetVersion,
    lifecycle::{AlertPlan, QuietRules},
};

use super::{
    Model, SegmentKey,
    alerts::{AlertRows, LaneRows},
    all_segments, hunts,
    triage::TriageRows,
};
use crate::{
    Cursor, Event, FindingsObject, Lane, OutboxEntry, Rejection, ScanDone, Target, TriageEntry,
    alerts::{MAX_OUTBOX_WEIGHT, MAX_REPLACED},
    quiet::Horizon,
};

impl Model {
    /// Queues the alerts of a result that is about to be committed.
    pub(super) fn queue_alerts(
        &mut self,
        key: SegmentKey,
        target: Target,
        lease: LeaseId,
        done: &ScanDone,
        mut plan: AlertPlan,
    ) {
        let version = target.to;
        let (corpus, _, segment) = key;
        let tenant = self.corpora[&corpus].key.tenant.clone();
        if !self.alerts.tenants.contains_key(&tenant) || self.is_silent(key.1) {
            return;
        }
        let mut history = self.alerts.history.remove(&key).unwrap_or_default();
        let was_quiet = std::mem::take(&mut history.is_quiet);
        let mut quiet_rules = std::mem::take(&mut history.quiet_rules);
        quiet_rules.extend(self.quiet_rules(key));
        quiet_rules.retain(|rules| rules.version() <= Some(version) && !self.is_check(key, target));
        let mut before = std::mem::take(&mut history.discarded);
        before.extend(self.result_row(key).into_iter().flat_map(|row| hunts::unscanned(&row.done)));
        let live = self.is_fresh(key);
        let reported: BTreeSet<_> = before.iter().filter(|it| it.1 != Exception::Gone).map(|it| it.0).collect();
        let scopes = self.quiet_scopes(key, &quiet_rules, &reported);
        let mut unscanned = hunts::unscanned(done);
        unscanned.retain(|(file, exception)| !reported.contains(file) && (live || *exception != Exception::Gone));
        if self.result_row(key).is_none() {
            unscanned.retain(|(file, _)| scopes.iter().all(|scope| !scope.covers_file(file.0)));
        }

        let files = |all: &[(FileOrdinal, Exception)]| all.iter().map(|it| it.0.0).collect::<BTreeSet<_>>();
        let (mut excepted, excepted_before) = (files(&done.excepted), files(&before));
        excepted.retain(|file| !self.gone.contains(&(corpus, segment, FileOrdinal(*file))));
        history.replaced.extend(self.findings_object(key).map(|object| (object, &excepted - &excepted_before)));
        let findings = object_of(version, lease, done).filter(|_| !done.unchanged);
        let previous = if findings.is_some() { history.replaced.iter().map(|it| it.0).collect() } else { Vec::new() };
        history.replaced.iter_mut().for_each(|(_, files)| *files = &*files & &excepted);
        history.replaced.retain(|(_, files)| !files.is_empty());
        if history.replaced.len() > MAX_REPLACED {
            history.replaced.remove(0);
        }
        if !history.replaced.is_empty() {
            self.alerts.history.insert(key, history);
        }

        let mut entry = OutboxEntry { findings, previous, live, ..self.empty_entry(key, version) };
        let specs = self.alerts.tenants[&tenant].destinations.values().map(|row| &row.spec);
        let specs: Vec<_> = specs.filter(|spec| spec.selects_hunt(&entry.ruleset, &entry.corpus)).collect();
        plan.skips_query_rules = was_quiet || self.completes_quiet_search(key);
        if specs.iter().any(|spec| spec.unscanned) && !plan.skips_query_rules {
            entry = self.with_unscanned(corpus, entry, unscanned);
        }
        let activated = self.rulesets[&key.1].report.as_ref().and_then(|report| report.active_since);
        let reset_at = self.reset_at.get(&(corpus, key.1)).copied().unwrap_or_default();
        let was_shown = activated.is_some_and(|since| {
            !live
                && self.versions.get(&(key.1, since)).is_some_and(|row| row.version.put_at >= reset_at)
                && self.result_row(key).is_none_or(|row| {
                    let plan = self.hunts.get(&(corpus, key.1, row.version)).and_then(|hunt| hunt.read_plan.as_deref());
                    row.version < since || (row.lacks_rules && plan.is_some_and(|plan| plan.withheld_since <= since))
                })
        });
        plan.skips_identities &= was_shown;
        if plan.skips_identities && self.has_answer(key.1) {
            plan.skips_identities = false;
            plan.quiet.extend(self.answered_identities(key));
        }
        plan.quiet.extend(scopes);
        if findings.is_some() && plan != AlertPlan::default() {
            entry.plan = Some(Arc::new(plan));
        }
        let is_dropped = was_shown && !self.triage.has_lifecycle;
        if !specs.is_empty() && !is_dropped && (findings.is_some() || !entry.unscanned.is_empty()) {
            let is_arrival = live && !self.corpora[&corpus].discovery.first_listed.contains(&segment);
            // Disabled rules and the live lane have the same log format.
            let lane = if is_arrival && self.skips_disabled_rules { Lane::Live } else { Lane::Retroactive };
            let rows = self.alerts.tenants.entry(tenant).or_default();
            rows.lanes[lane as usize].push(entry);
            rows.drop_overflow(lane);
        }
    }

    /// Saves the list of files that a hunt could not scan (its exceptions). Call this before a full rescan, which
    /// discards the list.
    pub(super) fn remember_exceptions(&mut self, corpus: CorpusId, ruleset: RulesetId) {
        for key in self.results.range(all_segments(corpus, ruleset)).map(|(key, _)| *key).collect::<Vec<_>>() {
            self.remember_segment_exceptions(key);
        }
    }

    /// Marks the segments that a quietly deployed query or a quiet version has yet to reach. Call this before a full rescan.
    pub(super) fn remember_quiet_search(&mut self, corpus: CorpusId, ruleset: RulesetId) {
        if !self.alerts.tenants.contains_key(&self.corpora[&corpus].key.tenant) || self.is_silent(ruleset) {
            return;
        }
        let keys: Vec<_> = self.segments_of(corpus).map(|(segment, _)| (corpus, ruleset, segment)).collect();
        for key in keys {
            if self.completes_quiet_search(key) {
                self.alerts.history.entry(key).or_default().is_quiet = true;
            }
            for rules in self.quiet_rules(key) {
                let remembered = &mut self.alerts.history.entry(key).or_default().quiet_rules;
                if !remembered.contains(&rules) {
                    remembered.push(rules);
                }
            }
        }
    }

    pub(super) fn remember_segment_exceptions(&mut self, key: SegmentKey) {
        let excepted = self.result_row(key).map(|row| hunts::unscanned(&row.done)).unwrap_or_default();
        let is_alerted = self.alerts.tenants.contains_key(&self.corpora[&key.0].key.tenant);
        if !excepted.is_empty() && is_alerted && !self.is_silent(key.1) {
            self.alerts.history.entry(key).or_default().discarded = excepted;
        }
    }

    pub(super) fn replay(&mut self, key: &DestinationKey) -> Result<Event, Rejection> {
        let row = self.destination(key)?.clone();
        let mut entries = Vec::new();
        for segment @ (corpus, ruleset, _) in self.results.keys().copied() {
            let Some(entry) = self.current_entry(segment, row.spec.unscanned) else { continue };
            if self.corpora[&corpus].key.tenant == key.tenant
                && !self.has_ended(corpus, ruleset)
                && !self.is_silent(ruleset)
                && row.spec.selects_hunt(&entry.ruleset, &entry.corpus)
            {
                entries.push(OutboxEntry { replay_for: Some(key.name.clone()), ..entry });
            }
        }
        let findings = entries.iter().map(|entry| entry.findings.map_or(0, |it| u64::from(it.findings))).sum();
        let has_started = row.replay_from.is_none_or(|first| (row.cursor.sequence, row.cursor.offset) > (first, 0));
        let is_replayed = row.spec.triage && row.spec.format != types::AlertFormat::Slack;
        let changes = self.triage.tenants.get(&key.tenant).filter(|_| is_replayed).map(TriageRows::current_changes);
        let mut changes = changes.unwrap_or_default();
        if let Some(chains) = self.triage.chains.get(&key.tenant) {
            chains.address(&mut changes, &BTreeSet::new());
        }
        let triage = TriageEntry::replay(changes, self.now, &key.name);
        if has_started && entries.len() + triage.len() > 0 {
            let rows =
                &mut self.alerts.tenants.entry(key.tenant.clone()).or_default().lanes[Lane::Retroactive as usize];
            let weights = entries.iter().map(OutboxEntry::weight).chain(triage.iter().map(TriageEntry::weight));
            if weights.sum::<u64>() + rows.weight > MAX_OUTBOX_WEIGHT {
                return Err(Rejection::OutboxFull);
            }
            let first = rows.next;
            entries.into_iter().for_each(|entry| rows.push(entry));
            triage.into_iter().for_each(|entry| rows.push_triage(entry));
            self.destination(key)?.replay_from = Some(first);
        }
        Ok(Event::ReplayQueued { findings })
    }

    /// Queues the alerts for the current results of a search. With a `horizon`, only later files alert.
    pub(super) fn queue_current_findings(&mut self, ruleset: RulesetId, horizon: Option<Horizon>) {
        let owner = self.rulesets[&ruleset].key.clone();
        for key in self.results.keys().copied().filter(|key| key.1 == ruleset).collect::<Vec<_>>() {
            let Some(rows) = self.alerts.tenants.get(&owner.tenant) else { return };
            let specs = rows.destinations.values().map(|row| &row.spec);
            let corpus = &self.corpora[&key.0].key.name;
            let specs: Vec<_> = specs.filter(|spec| spec.selects_hunt(&owner.name, corpus)).collect();
            let entry = self.current_entry(key, specs.iter().any(|spec| spec.unscanned));
            if specs.is_empty() {
                continue;
            }
            let Some(mut entry) = entry else { continue };
            if let Some(scope) = horizon.and_then(|horizon| self.scope(horizon, QuietRules::All, key)) {
                let mut unscanned = std::mem::take(&mut entry.unscanned);
                unscanned.retain(|(file, _)| !scope.covers_file(file.0));
                if scope.later.is_empty() || (entry.findings.is_none() && unscanned.is_empty()) {
                    continue;
                }
                entry.plan = Some(Arc::new(AlertPlan { quiet: vec![scope], ..AlertPlan::default() }));
                entry = self.with_unscanned(key.0, entry, unscanned);
            }
            let rows = self.alerts.tenants.entry(owner.tenant.clone()).or_default();
            rows.lanes[Lane::Retroactive as usize].push(entry);
            rows.drop_overflow(Lane::Retroactive);
        }
    }

    /// Returns the entry for a segment's current result, unless it has nothing to report.
    pub(super) fn current_entry(&self, key: SegmentKey, with_unscanned: bool) -> Option<OutboxEntry> {
        let version = self.findings_version(key).unwrap_or(self.last_result(key)?.version);
        let excepted = self.result_row(key).into_iter().flat_map(|row| hunts::unscanned(&row.done));
        let unscanned = excepted.filter(|it| with_unscanned && it.1 != Exception::Gone).collect();
        let entry = OutboxEntry { findings: self.findings_object(key), ..self.empty_entry(key, version) };
        let entry = self.with_unscanned(key.0, entry, unscanned);
        (entry.findings.is_some() || !entry.unscanned.is_empty()).then_some(entry)
    }

    /// Returns a segment's visible findings.
    pub(super) fn findings_object(&self, key: SegmentKey) -> Option<FindingsObject> {
        self.last_result(key).and_then(|row| object_of(row.stored_version, row.lease, &row.done))
    }

    /// Returns the version for which a segment's visible findings are valid.
    pub(super) fn findings_version(&self, key: SegmentKey) -> Option<RulesetVersion> {
        self.last_result(key).filter(|row| row.done.findings > 0).map(|row| row.findings_version)
    }

    fn empty_entry(&self, (corpus, ruleset, segment): SegmentKey, version: RulesetVersion) -> OutboxEntry {
        OutboxEntry {
            sequence: 0,
            at: self.now,
            corpus: self.corpora[&corpus].key.name.clone(),
            ruleset: self.rulesets[&ruleset].key.name.clone(),
            version,
            segment,
            manifest: self.segments[&(corpus, segment)].manifest,
            findings: None,
            previous: Vec::new(),
            unscanned: Vec::new(),
            corpus_url: String::new(),
            live: false,
            replay_for: None,
            plan: None,
        }
    }

    pub(super) fn with_unscanned(
        &self,
        corpus: CorpusId,
        entry: OutboxEntry,
        files: Vec<(FileOrdinal, Exception)>,
    ) -> OutboxEntry {
        let corpus_url = if files.is_empty() { String::new() } else { self.corpora[&corpus].spec.url.clone() };
        OutboxEntry { unscanned: files, corpus_url, ..entry }
    }
}

impl LaneRows {
    pub(super) fn push(&mut self, entry: OutboxEntry) {
        self.weight += entry.weight();
        self.entries.push_back(OutboxEntry { sequence: self.next, ..entry });
        self.next += 1;
    }

    fn push_triage(&mut self, entry: TriageEntry) {
        self.weight += entry.weight();
        self.triage.insert(self.next, entry);
        self.next += 1;
    }

    /// Returns the sequence number of the oldest entry.
    pub(super) fn first(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.sequence).into_iter().chain(self.triage.keys().next().copied()).min()
    }

    /// Removes the oldest entry, whose sequence number is `first`, and returns it as one of the two kinds.
    pub(super) fn remove(&mut self, first: u64) -> (Option<OutboxEntry>, Option<TriageEntry>) {
        let (result, triage) = (self.entries.pop_front_if(|it| it.sequence == first), self.triage.remove(&first));
        self.weight -= result.as_ref().map_or(0, OutboxEntry::weight) + triage.as_ref().map_or(0, TriageEntry::weight);
        (result, triage)
    }
}

impl AlertRows {
    pub(super) fn queue_triage(&mut self, entry: TriageEntry) {
        self.lanes[Lane::Retroactive as usize].push_triage(entry);
        self.drop_overflow(Lane::Retroactive);
    }

    pub(super) fn drop_overflow(&mut self, lane: Lane) {
        let queue = &mut self.lanes[lane as usize];
        while let Some(first) = queue.first().filter(|_| queue.weight > MAX_OUTBOX_WEIGHT) {
            let (result, triage) = queue.remove(first);
            let rows = self.destinations.iter_mut();
            for (name, row) in rows.filter(|(_, row)| row.cursor_in(lane).sequence <= first) {
                let found = result.iter().filter(|it| it.is_for(name, &row.spec)).map(|it| it.max_alerts(&row.spec));
                let changed = triage.iter().filter(|it| it.is_for(name, &row.spec)).map(TriageEntry::max_alerts);
                let alerts: u64 = found.chain(changed).sum();
                let lost = alerts.saturating_sub(row.cursor_in(lane).offset.into());
                (row.failed, row.overflowed) = (row.failed.saturating_add(lost), row.overflowed.saturating_add(lost));
                let next = Cursor::at(first + 1);
                match lane {
                    Lane::Retroactive => row.cursor = next,
                    Lane::Live => (row.live.cursor, row.live.handled) = (next, row.live.handled.saturating_add(lost)),
                }
            }
        }
    }
}

fn object_of(version: RulesetVersion, lease: LeaseId, done: &ScanDone) -> Option<FindingsObject> {
    (done.findings > 0).then_some(FindingsObject { version, lease, files: done.matched, findings: done.findings })
}
