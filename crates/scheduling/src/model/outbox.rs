//! Implements the alert outbox in the reference model.

use std::collections::BTreeSet;

use types::{CorpusId, DestinationKey, Exception, FileOrdinal, LeaseId, RulesetId, RulesetVersion};

use super::{
    Model, SegmentKey,
    alerts::{AlertRows, LaneRows},
    all_segments, hunts,
};
use crate::{
    Cursor, Event, FindingsObject, Lane, OutboxEntry, Rejection, ScanDone,
    alerts::{MAX_OUTBOX_WEIGHT, MAX_REPLACED},
};

impl Model {
    /// Queues the alerts of a result that is about to be committed.
    pub(super) fn queue_alerts(&mut self, key: SegmentKey, version: RulesetVersion, lease: LeaseId, done: &ScanDone) {
        let (corpus, _, segment) = key;
        let tenant = self.corpora[&corpus].key.tenant.clone();
        if !self.alerts.tenants.contains_key(&tenant) {
            return;
        }
        let mut history = self.alerts.history.remove(&key).unwrap_or_default();
        let mut before = std::mem::take(&mut history.discarded);
        before.extend(self.result_row(key).into_iter().flat_map(|row| hunts::unscanned(&row.done)));
        let live = self.is_fresh(key);
        let reported: BTreeSet<_> = before.iter().filter(|it| it.1 != Exception::Gone).map(|it| it.0).collect();
        let mut unscanned = hunts::unscanned(done);
        unscanned.retain(|(file, exception)| !reported.contains(file) && (live || *exception != Exception::Gone));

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
        let specs: Vec<_> = specs.filter(|spec| spec.filter.selects_hunt(&entry.ruleset, &entry.corpus)).collect();
        if specs.iter().any(|spec| spec.unscanned) {
            entry = self.with_unscanned(corpus, entry, unscanned);
        }
        if !specs.is_empty() && (findings.is_some() || !entry.unscanned.is_empty()) {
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

    pub(super) fn remember_segment_exceptions(&mut self, key: SegmentKey) {
        let excepted = self.result_row(key).map(|row| hunts::unscanned(&row.done)).unwrap_or_default();
        if !excepted.is_empty() && self.alerts.tenants.contains_key(&self.corpora[&key.0].key.tenant) {
            self.alerts.history.entry(key).or_default().discarded = excepted;
        }
    }

    pub(super) fn replay(&mut self, key: &DestinationKey) -> Result<Event, Rejection> {
        let row = self.destination(key)?.clone();
        let mut entries = Vec::new();
        for segment @ (corpus, ruleset, _) in self.results.keys().copied() {
            let Some(last) = self.last_result(segment) else { continue };
            let excepted = self.result_row(segment).into_iter().flat_map(|row| hunts::unscanned(&row.done));
            let unscanned = excepted.filter(|it| row.spec.unscanned && it.1 != Exception::Gone).collect();
            let (findings, replay_for) = (self.findings_object(segment), Some(key.name.clone()));
            let version = self.findings_version(segment).unwrap_or(last.version);
            let entry = OutboxEntry { findings, replay_for, ..self.empty_entry(segment, version) };
            let entry = self.with_unscanned(corpus, entry, unscanned);
            if self.corpora[&corpus].key.tenant == key.tenant
                && !self.has_ended(corpus, ruleset)
                && row.spec.filter.selects_hunt(&entry.ruleset, &entry.corpus)
                && (findings.is_some() || !entry.unscanned.is_empty())
            {
                entries.push(entry);
            }
        }
        let findings = entries.iter().map(|entry| entry.findings.map_or(0, |it| u64::from(it.findings))).sum();
        let has_started = row.replay_from.is_none_or(|first| (row.cursor.sequence, row.cursor.offset) > (first, 0));
        if has_started && !entries.is_empty() {
            let rows =
                &mut self.alerts.tenants.entry(key.tenant.clone()).or_default().lanes[Lane::Retroactive as usize];
            if entries.iter().map(OutboxEntry::weight).sum::<u64>() + rows.weight > MAX_OUTBOX_WEIGHT {
                return Err(Rejection::OutboxFull);
            }
            let first = rows.next;
            entries.into_iter().for_each(|entry| rows.push(entry));
            self.destination(key)?.replay_from = Some(first);
        }
        Ok(Event::ReplayQueued { findings })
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
        }
    }

    fn with_unscanned(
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
    fn push(&mut self, entry: OutboxEntry) {
        self.weight += entry.weight();
        self.entries.push_back(OutboxEntry { sequence: self.next, ..entry });
        self.next += 1;
    }
}

impl AlertRows {
    fn drop_overflow(&mut self, lane: Lane) {
        let queue = &mut self.lanes[lane as usize];
        while let Some(dropped) = queue.entries.pop_front_if(|_| queue.weight > MAX_OUTBOX_WEIGHT) {
            queue.weight -= dropped.weight();
            let rows = self.destinations.iter_mut();
            for (name, row) in rows.filter(|(_, row)| row.cursor_in(lane).sequence <= dropped.sequence) {
                let alerts = if dropped.is_for(name, &row.spec) { dropped.max_alerts(&row.spec) } else { 0 };
                let lost = alerts.saturating_sub(row.cursor_in(lane).offset.into());
                (row.failed, row.overflowed) = (row.failed.saturating_add(lost), row.overflowed.saturating_add(lost));
                let next = Cursor::at(dropped.sequence + 1);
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
