//! Applies the commands for reports.

use std::{collections::BTreeMap, sync::Arc};

use types::{CorpusId, Digest, RulesetId, RulesetKey, Tenant, Timestamp};

use super::{State, malformed};
use crate::{
    Command, Event, MAX_REPORTS, RECORDS_FORMAT, Rejection, Report, ReportAnswer, ReportChange, ReportCommand,
    RescanScope, Ruleset, RulesetState,
};

impl State {
    /// Returns a tenant's reports, oldest first.
    pub fn reports<'s>(&'s self, tenant: &'s Tenant) -> impl Iterator<Item = (&'s Ruleset, &'s Report)> {
        let own = self.rulesets().filter(move |(_, ruleset)| ruleset.key.tenant == *tenant);
        own.filter_map(|(_, ruleset)| Some((ruleset, ruleset.report.as_ref()?)))
    }

    pub fn report(&self, key: &RulesetKey) -> Option<(RulesetId, &Ruleset, &Report)> {
        let id = self.ruleset_id(key)?;
        let ruleset = self.ruleset(id)?;
        Some((id, ruleset, ruleset.report.as_ref()?))
    }

    /// Returns a digest of a report's findings objects and deleted unsearched files, which its record must cover before
    /// they expire. A move to another cell does not change it.
    pub fn report_findings(&self, id: RulesetId) -> Digest {
        let mut leases = BTreeMap::<&str, Vec<u8>>::new();
        for (corpus_id, corpus, coverage) in self.hunted_corpora(id) {
            for (segment, files) in self.deleted_unsearched_files(corpus_id, id) {
                let ordinals = files.keys().flat_map(|file| [segment.0, file.0]);
                leases.entry(corpus.key.name.as_str()).or_default().extend(ordinals.flat_map(u32::to_le_bytes));
            }
            for (segment, object) in coverage.findings() {
                let bytes = leases.entry(corpus.key.name.as_str()).or_default();
                bytes.extend(segment.0.to_le_bytes());
                bytes.extend(object.lease.index.to_le_bytes());
            }
        }
        Digest::of_parts(leases.iter().flat_map(|(name, bytes)| [name.as_bytes(), bytes.as_slice()]))
    }

    /// Returns the corpora that may have findings which a report's record lacks, each with the time of the oldest such
    /// record. Files that went later must not expire yet.
    pub(super) fn unrecorded_since(&self) -> BTreeMap<CorpusId, Timestamp> {
        let mut times = BTreeMap::new();
        for (id, ruleset) in self.rulesets().filter(|_| self.format() >= RECORDS_FORMAT) {
            let Some(report) = &ruleset.report else { continue };
            if report.record.is_some_and(|record| record.findings == self.report_findings(id)) {
                continue;
            }
            let since = report.record.map_or(report.created_at, |record| record.as_of);
            for (corpus, ..) in self.hunted_corpora(id).filter(|(corpus, _, hunt)| {
                hunt.findings().next().is_some() || !self.deleted_unsearched_files(*corpus, id).is_empty()
            }) {
                let oldest = times.entry(corpus).or_insert(since);
                *oldest = since.min(*oldest);
            }
        }
        times
    }

    /// Rejects a command that treats a report or a query as an ordinary ruleset.
    pub(super) fn check_not_report(&self, command: &Command) -> Result<(), Rejection> {
        match command.plain_ruleset() {
            Some(key) if self.report(key).is_some() => Err(Rejection::IsReport { name: key.name.clone() }),
            Some(key) if self.query(key).is_some() => Err(Rejection::IsQuery { name: key.name.clone() }),
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn apply_report(&mut self, command: ReportCommand, events: &mut Vec<Event>) -> Result<(), Rejection> {
        command.check().map_err(malformed)?;
        let ReportCommand { key, change } = command;
        let Some((id, ruleset, report)) = self.report(&key) else { return self.create_report(&key, change, events) };
        let (is_active, needs_scan, corpora) =
            (report.active_since.is_some(), report.needs_scan, ruleset.corpora.clone());
        match change {
            ReportChange::Activate { rules } if !is_active => {
                self.put_ruleset(&key, rules.into_push(corpora, RulesetState::Active), events)?;
                let version = self.ruleset(id).map(|ruleset| ruleset.current().number);
                self.update_report(id, |report| (report.active_since, report.is_published) = (version, true));
                self.alert_for_unanswered_files(id);
            }
            ReportChange::Put { .. } | ReportChange::Refresh if needs_scan || is_active => {
                self.set_ruleset_state(&key, RulesetState::Active, events)?;
                let hunts: Vec<_> = self.hunted_corpora(id).map(|(corpus, ..)| (corpus, id)).collect();
                self.rescan(&hunts, &RescanScope::Incomplete, events);
            }
            ReportChange::Deactivate if is_active => {
                self.update_report(id, |report| report.active_since = None);
                self.set_ruleset_state(&key, RulesetState::Paused, events)?;
            }
            ReportChange::Finish if !is_active => self.set_ruleset_state(&key, RulesetState::Paused, events)?,
            ReportChange::Delete => self.delete_ruleset(id, &key, events),
            ReportChange::Record { created_at, previous, record } => self.update_report(id, |report| {
                if report.created_at == created_at && report.record.map(|it| it.digest) == previous {
                    report.record = Some(record);
                }
            }),
            ReportChange::Answer(answer) if !is_active => {
                let answer = ReportAnswer { at: answer.at.min(self.now), ..answer };
                self.update_report(id, |report| report.answer = Some(answer));
            }
            ReportChange::Put { .. }
            | ReportChange::Answer(_)
            | ReportChange::Activate { .. }
            | ReportChange::Deactivate
            | ReportChange::Refresh
            | ReportChange::Finish => {}
        }
        Ok(())
    }

    /// Queues the alerts for what a report's search found in files that arrived after it had started.
    fn alert_for_unanswered_files(&mut self, id: RulesetId) {
        let Some(report) = self.ruleset(id).and_then(|ruleset| ruleset.report.as_ref()) else { return };
        let Some(answer) = report.answer.as_ref().filter(|answer| !answer.has_alerted) else { return };
        let horizon = answer.horizon(report.needs_scan);
        self.queue_current_findings(id, Some(horizon));
        self.update_report(id, |report| report.answer.iter_mut().for_each(|answer| answer.has_alerted = true));
    }

    fn create_report(
        &mut self,
        key: &RulesetKey,
        change: ReportChange,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let ReportChange::Put { title, indicators, needs_scan, corpora, rules } = change else {
            return Err(Rejection::UnknownReport);
        };
        if self.ruleset_id(key).is_some() || self.feed(key).is_some() {
            return Err(malformed(format!("a ruleset is already named {}; choose another title", key.name)));
        }
        if self.reports(&key.tenant).count() >= MAX_REPORTS {
            return Err(Rejection::TooManyReports);
        }
        let (created_at, created_by) = (self.now, rules.by.clone());
        let state = if needs_scan { RulesetState::Active } else { RulesetState::Paused };
        let id = self.put_ruleset(key, rules.into_push(corpora, state), events)?;
        if let Some(ruleset) = self.rulesets.get_mut(&id).map(Arc::make_mut) {
            let (active_since, is_published) = (None, false);
            ruleset.report = Some(Report {
                title,
                indicators,
                needs_scan,
                created_at,
                created_by,
                active_since,
                is_published,
                record: None,
                answer: None,
            });
        }
        Ok(())
    }

    fn update_report(&mut self, id: RulesetId, update: impl FnOnce(&mut Report)) {
        if let Some(report) = self.rulesets.get_mut(&id).and_then(|ruleset| Arc::make_mut(ruleset).report.as_mut()) {
            update(report);
        }
    }

    /// Removes a report or a query. Its ID is never reused, because workers use IDs as cache keys.
    pub(super) fn delete_ruleset(&mut self, id: RulesetId, key: &RulesetKey, events: &mut Vec<Event>) {
        let corpora: Vec<CorpusId> = self.coverage.keys().filter(|hunt| hunt.1 == id).map(|hunt| hunt.0).collect();
        for corpus in corpora {
            self.end_scans(corpus, id, events);
            self.ended.remove(&(corpus, id));
            self.delete_hunt(corpus, id, events);
        }
        self.delete_kept_hunts(key);
        self.rulesets.remove(&id);
        self.ruleset_ids.remove(key);
        self.last_deleted_ruleset = self.last_deleted_ruleset.max(id.0);
    }
}
