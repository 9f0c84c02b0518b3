//! Applies alert commands, and answers queries about destinations.

use std::sync::Arc;

use types::{DestinationKey, DestinationSpec, Tenant};

use super::{State, malformed};
use crate::{AlertCommand, Alerts, Approval, Destination, Event, Lane, Outbox, Rejection, Stamp};

impl State {
    /// Returns a tenant's destinations and outbox, or `None` if it has no destination.
    pub fn alerts(&self, tenant: &Tenant) -> Option<&Alerts> {
        self.alerts.get(tenant).map(AsRef::as_ref)
    }

    /// Returns the tenants that have a destination, in order.
    pub fn all_alerts(&self) -> impl Iterator<Item = (&Tenant, &Alerts)> {
        self.alerts.iter().map(|(tenant, alerts)| (tenant, alerts.as_ref()))
    }

    /// Returns the destinations of all tenants, sorted by key.
    pub fn destinations(&self) -> impl Iterator<Item = (DestinationKey, &Destination)> {
        self.all_alerts().flat_map(|(tenant, alerts)| {
            alerts
                .destinations()
                .map(move |(name, it)| (DestinationKey { tenant: tenant.clone(), name: name.clone() }, it))
        })
    }

    pub fn destination(&self, key: &DestinationKey) -> Option<&Destination> {
        self.alerts(&key.tenant)?.destination(&key.name)
    }

    /// Returns a tenant's outbox for `lane`, or `None` if it has no destination.
    pub fn outbox(&self, tenant: &Tenant, lane: Lane) -> Option<&Outbox> {
        self.alerts(tenant).map(|alerts| alerts.outbox_of(lane))
    }

    pub(super) fn apply_alert(
        &mut self,
        stamp: Stamp,
        command: AlertCommand,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        command.check().map_err(malformed)?;
        let at = self.now;
        match command {
            AlertCommand::Put { key, spec, by, approve, since } => {
                let is_new = self.destination(&key).is_none();
                let tagged = self.destination(&key).and_then(|it| it.spec.tagged_corpus());
                let starts_tagging = spec.writes_tags() && spec.tagged_corpus() != tagged;
                self.put_destination(stamp, &key, *spec, by.clone())?;
                if starts_tagging {
                    self.start_tagging(stamp, &key);
                }
                self.drop_verdict_queues(&key);
                if is_new && let Some(since) = since {
                    self.catch_up(stamp, &key, since);
                }
                if approve {
                    self.alerts_with(&key)?.approve(&key.name, Approval { by, at });
                }
            }
            AlertCommand::Delete { key } => {
                let alerts = self.alerts_with(&key)?;
                alerts.delete(&key.name);
                if alerts.destinations().next().is_none() {
                    self.alerts.remove(&key.tenant);
                }
                self.forget_dropped_replacements(&key);
                self.cancel_catch_up(&key);
                self.drop_verdict_queues(&key);
            }
            AlertCommand::Approve { key, origin, by } => {
                let current = &self.destination(&key).ok_or(Rejection::UnknownDestination)?.spec.origin;
                if *current != origin {
                    return Err(Rejection::ApprovalMismatch { current: current.clone() });
                }
                self.alerts_with(&key)?.approve(&key.name, Approval { by, at });
            }
            AlertCommand::Replay { key } => {
                let entries = self.replay_entries(&key);
                let findings = entries.iter().filter_map(|it| it.findings).map(|it| u64::from(it.findings)).sum();
                let triage = self.replay_triage(&key);
                self.alerts_with(&key)?.replay(&key.name, entries, triage)?;
                self.replay_verdicts(stamp, &key);
                events.push(Event::ReplayQueued { findings });
            }
            AlertCommand::Progress(progress) => self.alerts_with(&progress.key)?.advance(progress, at)?,
            AlertCommand::Gone { key, generation, revision } => {
                self.alerts_with(&key)?.mark_gone(&key.name, generation, revision, at)?;
            }
        }
        Ok(())
    }

    fn put_destination(
        &mut self,
        stamp: Stamp,
        key: &DestinationKey,
        spec: DestinationSpec,
        by: String,
    ) -> Result<(), Rejection> {
        if self.destination(key).is_some_and(|old| old.spec.origin != spec.origin && old.spec.sealed == spec.sealed) {
            return Err(malformed("a destination with a new origin cannot keep its secrets".to_owned()));
        }
        // Use the lease index as the generation. Unlike the log index, it keeps increasing when a tenant moves to
        // another cell.
        let generation = self.lease_index(stamp.index);
        let alerts = self.alerts.entry(key.tenant.clone()).or_insert_with(|| Arc::new(Alerts::new()));
        Arc::make_mut(alerts).put(&key.name, spec, by, self.now, generation)
    }

    /// Returns the alert state of the tenant that owns the destination `key`. Fails if the destination does not exist.
    fn alerts_with(&mut self, key: &DestinationKey) -> Result<&mut Alerts, Rejection> {
        let alerts = self.alerts.get_mut(&key.tenant).filter(|alerts| alerts.destination(&key.name).is_some());
        alerts.map(Arc::make_mut).ok_or(Rejection::UnknownDestination)
    }
}
