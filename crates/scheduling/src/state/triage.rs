//! Applies triage commands, and answers queries about triage.

use std::{collections::BTreeSet, sync::Arc};

use types::{AlertFormat, CorpusKey, DestinationKey, HostPattern, Name, Tenant};

use super::{State, malformed};
use crate::{ASSIGNEES_FORMAT, Pin, PinFindings, Rejection, ScanAttempt, SetTriage, Triage, TriageEntry, UpdateTriage};

impl State {
    /// Returns a tenant's triage decisions, or `None` if the tenant has never triaged a finding.
    pub fn triage(&self, tenant: &Tenant) -> Option<&Triage> {
        self.triage.get(tenant).map(AsRef::as_ref)
    }

    /// Returns the triage of each tenant that has any.
    pub fn all_triage(&self) -> impl Iterator<Item = (&Tenant, &Triage)> {
        self.triage.iter().map(|(tenant, triage)| (tenant, &**triage))
    }

    /// Returns a tenant's pinned objects that are no longer among the results, each with its started findings. The
    /// results may have those findings in newer objects.
    pub fn kept_objects(&self, tenant: &Tenant) -> impl Iterator<Item = (&Pin, &BTreeSet<u128>)> {
        let pins = self.triage(tenant).into_iter().flat_map(Triage::pins);
        pins.filter(move |(pin, _)| !self.is_result(&pin.attempt(tenant)))
    }

    /// Returns the host patterns that apply to a tenant's findings, by corpus name.
    pub fn host_patterns(&self, tenant: &Tenant) -> Vec<(&Name, &HostPattern)> {
        let own = self.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant);
        let existing = own.filter_map(|(_, it)| Some((&it.key.name, it.spec.host_pattern.as_ref()?)));
        existing.chain(self.kept_host_patterns(tenant)).collect()
    }

    /// Returns the last host patterns of the removed corpora that have kept findings. A new corpus of the same name
    /// overrules its predecessor.
    pub fn kept_host_patterns(&self, tenant: &Tenant) -> Vec<(&Name, &HostPattern)> {
        let Some(triage) = self.triage(tenant) else { return Vec::new() };
        let exists = |name: &Name| self.corpus_id(&CorpusKey { tenant: tenant.clone(), name: name.clone() }).is_some();
        triage.removed_patterns().iter().filter(|(name, _)| !exists(name) && triage.has_pins_in(name)).collect()
    }

    /// Returns whether the findings object of `attempt` is among the results.
    pub fn is_result(&self, attempt: &ScanAttempt) -> bool {
        let ids = self.corpus_id(&attempt.corpus).zip(self.ruleset_id(&attempt.ruleset));
        let found = ids.and_then(|(corpus, ruleset)| self.coverage(corpus, ruleset)?.findings_of(attempt.segment));
        found.is_some_and(|found| (found.version, found.lease) == (attempt.version, attempt.lease))
    }

    pub(super) fn pin_findings(&mut self, command: &PinFindings) -> Result<(), Rejection> {
        command.check().map_err(malformed)?;
        if let Some(triage) = self.triage.get_mut(&command.tenant) {
            Arc::make_mut(triage).pin(&command.findings);
        }
        Ok(())
    }

    pub(super) fn set_triage(&mut self, command: SetTriage) -> Result<(), Rejection> {
        command.check().map_err(malformed)?;
        // Members of older releases apply this command too, and they keep no history.
        self.change_triage(command.into(), self.format >= ASSIGNEES_FORMAT)
    }

    pub(super) fn update_triage(&mut self, command: UpdateTriage) -> Result<(), Rejection> {
        command.check().map_err(malformed)?;
        self.change_triage(command, true)
    }

    fn change_triage(&mut self, mut command: UpdateTriage, keeps_history: bool) -> Result<(), Rejection> {
        let (chains, triage) = (self.chains(&command.tenant), self.triage(&command.tenant));
        let silent = chains.map(|it| it.retarget(&mut command, &|id| Some(triage?.get(id)?.state))).unwrap_or_default();
        let kept = self.kept_among(&command.tenant, &command.findings);
        // Pruning forgets the triage of findings that no longer exist. As an event, that would reopen their tickets.
        let alerts = self.alerts.get_mut(&command.tenant).filter(|alerts| alerts.wants_triage() && !command.forget);
        let triage = self.triage.entry(command.tenant.clone()).or_insert_with(|| Arc::new(Triage::new(self.now)));
        let result = Arc::make_mut(triage).set(&command, self.now, keeps_history, alerts.is_some(), self.has_lifecycle);
        if triage.revision() == 0 {
            self.triage.remove(&command.tenant);
        }
        let mut changes = result?;
        if let Some(chains) = self.chains.get_mut(&command.tenant) {
            chains.address(&mut changes, &silent);
            let versions = if command.forget { Arc::make_mut(chains).forget(&command.findings) } else { Vec::new() };
            if let Some(triage) = self.triage.get_mut(&command.tenant).map(Arc::make_mut) {
                versions.into_iter().for_each(|(head, version)| triage.share_reset(head, version));
            }
        }
        if let Some(alerts) = alerts.filter(|_| !changes.is_empty()) {
            Arc::make_mut(alerts).append_triage(TriageEntry { at: self.now, changes, replay_for: None, origin: None });
        }
        self.queue_resets(&command.tenant, kept);
        Ok(())
    }

    /// Returns the outbox entries that resend the current triage to a destination. Slack gets none, because a replay
    /// sends it only a summary of the findings.
    pub(super) fn replay_triage(&self, key: &DestinationKey) -> Vec<TriageEntry> {
        let is_wanted = self.destination(key).is_some_and(|it| it.spec.triage && it.spec.format != AlertFormat::Slack);
        let changes = self.triage(&key.tenant).filter(|_| is_wanted).map(Triage::current_changes);
        let mut changes = changes.unwrap_or_default();
        if let Some(chains) = self.chains(&key.tenant) {
            chains.address(&mut changes, &BTreeSet::new());
        }
        TriageEntry::replay(changes, self.now, &key.name)
    }
}
