//! Queues a [`Replacement`] wherever findings can leave the results or return to them.
//!
//! Each function must be called before the change that it describes, except where it says otherwise.

use std::{collections::BTreeMap, sync::Arc};

use roaring::RoaringBitmap;
use types::{
    CorpusId, DestinationKey, FileOrdinal, LeaseId, Name, RulesetId, RulesetVersion, SegmentOrdinal, Tenant,
    lifecycle::{Ending, Fate},
};

use super::State;
use crate::{
    Alerts, Corpus, Coverage, DeletedCorpus, EFFECTS_FORMAT, FindingsObject, Pin, Replacement, ReplacementCause,
    Ruleset, ScanDone, Target,
};

/// The results of a ruleset that is not hidden, in one corpus.
struct Results<'a> {
    corpus: &'a Corpus,
    ruleset: &'a Ruleset,
    coverage: &'a Coverage,
}

impl State {
    /// Queues the comparisons for a valid scan result.
    pub(super) fn queue_scan(
        &mut self,
        lease: LeaseId,
        corpus: CorpusId,
        segment: SegmentOrdinal,
        target: Target,
        done: &ScanDone,
    ) {
        let Some(results) = self.results(corpus, target.ruleset) else { return };
        let Results { corpus, ruleset, coverage } = results;
        let (key, version) = (ruleset.key.clone(), target.to);
        let written = FindingsObject { version, lease, files: done.matched, findings: done.findings };
        let object = if done.unchanged { coverage.findings_of(segment).copied() } else { Some(written) };
        let after = object.filter(|object| object.findings > 0).map(|object| results.pin(segment, object));

        let is_check = coverage.is_check(segment, &target);
        let counts_gains = !is_check && self.predates(ruleset, version, corpus, coverage, segment);
        let is_new_version = coverage.findings_version(segment).is_some_and(|earlier| earlier < version);
        let cause = if is_check {
            ReplacementCause::Check
        } else {
            ReplacementCause::Scan { version, is_new_version, counts_gains }
        };
        let scan = results.replacement(segment, cause, after.clone());
        let awaits_returns = self.effects(&key.tenant).is_some_and(|effects| effects.awaits_returns(&key.name));
        let must_compare = scan.before != scan.after && (scan.before.is_some() || awaits_returns);
        let touches = results.touches(done, version, after.as_ref(), self.sends_events(&key.tenant));

        if must_compare {
            self.queue_replacements(&key.tenant, vec![scan]);
        } else if counts_gains
            && scan.before.is_none()
            && done.findings > 0
            && let Some(record) = self.effects_mut(&key.tenant).record_mut(&key.name, version)
        {
            // Every finding is new, so nothing needs to be read.
            record.gained = record.gained.saturating_add(done.findings.into());
        }
        self.queue_replacements(&key.tenant, touches);
    }

    /// Queues the findings in gone files that retention drops from a segment.
    pub(super) fn queue_expiry(&mut self, id: CorpusId, segment: SegmentOrdinal, is_whole: bool) {
        let Some(corpus) = self.corpus(id).filter(|corpus| self.sends_events(&corpus.key.tenant)) else { return };
        let files = if is_whole { corpus.gone_bitmap(segment) } else { corpus.files_to_omit(segment) };
        let Some(files) = files.map(rebuilt) else { return };
        let may_be_relisted = files.iter().any(|file| corpus.end_reason(segment, FileOrdinal(file)).is_none());
        let mut replacements = Vec::new();
        for results in self.coverage_of(id).filter_map(|(ruleset, _)| self.results(id, ruleset)) {
            let cause = ReplacementCause::Expiry { files: files.clone(), may_be_relisted };
            let replacement = results.replacement(segment, cause, None);
            if replacement.before.is_some() && !files.is_subset(&replacement.carried) {
                replacements.push(replacement);
            }
        }
        self.queue_replacements(&corpus.key.tenant.clone(), replacements);
    }

    /// Queues all findings of a corpus that is being removed.
    pub(super) fn queue_corpus_removal(&mut self, corpus: CorpusId) {
        for ruleset in self.coverage_of(corpus).map(|(ruleset, _)| ruleset).collect::<Vec<_>>() {
            self.queue_hunt(corpus, ruleset, &ReplacementCause::CorpusRemoved);
        }
    }

    /// Queues all findings of a hunt that is being deleted.
    pub(super) fn queue_hunt(&mut self, corpus: CorpusId, ruleset: RulesetId, cause: &ReplacementCause) {
        let Some(results) = self.results(corpus, ruleset) else { return };
        let tenant = results.ruleset.key.tenant.clone();
        if self.sends_events(&tenant) {
            let replacements = results.removals(cause);
            self.queue_replacements(&tenant, replacements);
        }
    }

    /// Like [`Self::queue_hunt`], for a hunt in a deleted corpus.
    pub(super) fn queue_deleted_hunt(&mut self, deleted: &DeletedCorpus, name: &Name, cause: &ReplacementCause) {
        let corpus = deleted.corpus();
        let tenant = &corpus.key.tenant;
        let ruleset = self.ruleset_named(tenant, name).and_then(|id| self.ruleset(id));
        let (Some(ruleset), Some(coverage)) = (ruleset, deleted.coverage(name)) else { return };
        if self.sends_events(tenant) && !ruleset.is_hidden() {
            let replacements = Results { corpus, ruleset, coverage }.removals(cause);
            self.queue_replacements(tenant, replacements);
        }
    }

    /// Returns those of `findings` that have ended but are kept for their started work, each with its object.
    pub(super) fn kept_among(&self, tenant: &Tenant, findings: &[u128]) -> BTreeMap<u128, Pin> {
        let (Some(effects), Some(triage)) = (self.effects(tenant), self.triage(tenant)) else { return BTreeMap::new() };
        let ended = findings.iter().filter(|finding| effects.tickets.contains(**finding));
        ended.filter_map(|finding| Some((*finding, triage.pin_of(*finding)?.clone()))).collect()
    }

    /// Queues the [kept](Self::kept_among) findings that a change of triage has reset. Call this after the change.
    pub(super) fn queue_resets(&mut self, tenant: &Tenant, kept: BTreeMap<u128, Pin>) {
        let mut by_object: BTreeMap<Pin, Vec<u128>> = BTreeMap::new();
        for (finding, object) in kept {
            if self.triage(tenant).and_then(|triage| triage.get(finding)).is_none_or(|decision| decision.is_reset()) {
                by_object.entry(object).or_default().push(finding);
            }
        }
        let replacements = by_object.into_iter().map(|(object, findings)| Replacement {
            cause: ReplacementCause::Reset(findings),
            before: Some(object),
            after: None,
            gone: RoaringBitmap::new(),
            carried: RoaringBitmap::new(),
        });
        self.queue_replacements(tenant, replacements.collect());
    }

    fn queue_replacements(&mut self, tenant: &Tenant, replacements: Vec<Replacement>) {
        for replacement in replacements {
            let queue = &mut self.effects_mut(tenant).queue;
            if queue.has_room_for(&replacement) {
                queue.push(replacement);
            } else {
                let receivers = self.receivers_of(tenant, &replacement);
                self.effects_mut(tenant).count_dropped(&replacement, receivers);
            }
        }
    }

    /// Returns the destinations that could get events from a replacement.
    fn receivers_of(&self, tenant: &Tenant, replacement: &Replacement) -> Vec<Name> {
        let Some(alerts) = self.alerts(tenant) else { return Vec::new() };
        let Some(object) = replacement.objects().next() else { return Vec::new() };
        let mut names = Vec::new();
        for (name, destination) in alerts.destinations() {
            if destination.spec.triage && destination.spec.filter.selects_hunt(&object.ruleset, &object.corpus) {
                names.push(name.clone());
            }
        }
        names
    }

    /// Forgets a deleted destination's count of dropped replacements, so that a later one of its name starts at 0.
    pub(super) fn forget_dropped_replacements(&mut self, key: &DestinationKey) {
        if let Some(effects) = self.effects.get_mut(&key.tenant) {
            Arc::make_mut(effects).dropped.remove(&key.name);
        }
    }

    fn sends_events(&self, tenant: &Tenant) -> bool {
        self.alerts(tenant).is_some_and(Alerts::wants_triage)
    }

    fn results(&self, corpus: CorpusId, ruleset: RulesetId) -> Option<Results<'_>> {
        if self.format < EFFECTS_FORMAT {
            return None;
        }
        let coverage = self.coverage(corpus, ruleset)?;
        let ruleset = self.ruleset(ruleset).filter(|ruleset| !ruleset.is_hidden())?;
        Some(Results { corpus: self.corpus(corpus)?, ruleset, coverage })
    }
}

impl Results<'_> {
    fn pin(&self, segment: SegmentOrdinal, FindingsObject { version, lease, .. }: FindingsObject) -> Pin {
        Pin { corpus: self.corpus.key.name.clone(), segment, ruleset: self.ruleset.key.name.clone(), version, lease }
    }

    /// Describes the replacement of a segment's current findings.
    fn replacement(&self, segment: SegmentOrdinal, cause: ReplacementCause, after: Option<Pin>) -> Replacement {
        let before = self.coverage.findings_of(segment).map(|object| self.pin(segment, *object));
        let copy = |files: Option<&RoaringBitmap>| files.filter(|_| before.is_some()).map(rebuilt).unwrap_or_default();
        let (gone, carried) =
            (copy(self.corpus.gone_bitmap(segment)), copy(self.coverage.ended.carried().get(segment)));
        Replacement { cause, before, after, gone, carried }
    }

    /// Describes the removal of all findings.
    fn removals(&self, cause: &ReplacementCause) -> Vec<Replacement> {
        self.coverage.findings().map(|(segment, _)| self.replacement(segment, cause.clone(), None)).collect()
    }

    /// Returns the replacements for the earlier entries whose content a result found again. The result supersedes their
    /// findings, even if its rules no longer match.
    ///
    /// Findings of the current rules can affect only tickets, so they are compared only if `sends_events`.
    fn touches(
        &self,
        done: &ScanDone,
        version: RulesetVersion,
        after: Option<&Pin>,
        sends_events: bool,
    ) -> Vec<Replacement> {
        let fates = done.comparison.iter().flat_map(|comparison| &comparison.fates);
        let touched = fates.filter(|(_, fate)| *fate == Fate::Touched);
        let mut by_segment: BTreeMap<SegmentOrdinal, RoaringBitmap> = BTreeMap::new();
        for &Ending { segment, file, .. } in touched.filter_map(|(sequence, _)| self.coverage.ended.get(*sequence)) {
            by_segment.entry(segment).or_default().insert(file.0);
        }
        by_segment.retain(|segment, files| {
            let Some(findings_version) = self.coverage.findings_version(*segment) else { return false };
            // A gone file that keeps the findings of earlier rules has an exception.
            let has_old_rules = findings_version != version
                || self.coverage.excepted_of(*segment).any(|(file, _)| files.contains(file.0));
            sends_events || has_old_rules
        });
        let replacements = by_segment.into_iter().map(|(segment, files)| {
            self.replacement(segment, ReplacementCause::Touch { version, files }, after.cloned())
        });
        replacements.collect()
    }
}

/// Copies a bitmap so that its encoding depends only on its contents.
fn rebuilt(files: &RoaringBitmap) -> RoaringBitmap {
    files.iter().collect()
}
