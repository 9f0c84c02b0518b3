//! The events of ended findings in the reference model.
//!
//! These events enter the outbox, so the model follows them, with the core's implementation. No other rule depends on
//! the queue of replacements or the records of versions, so the model has neither.

use std::collections::BTreeMap;

use types::Tenant;

use super::{Model, commands::malformed};
use crate::{
    Cursor, EffectsChange, EffectsCommand, Event, Rejection, State,
    effects::{Inbox, Tickets},
};

#[derive(Debug, Default, PartialEq)]
pub(super) struct EffectsRow {
    position: Cursor,
    pub(super) tickets: Tickets,
}

/// Returns the row of each tenant that has had a comparison.
pub(super) fn effects_rows(state: &State) -> BTreeMap<Tenant, EffectsRow> {
    let rows = state.all_effects().map(|(tenant, effects)| {
        (tenant.clone(), EffectsRow { position: effects.position(), tickets: effects.tickets.clone() })
    });
    rows.filter(|(_, row)| *row != EffectsRow::default()).collect()
}

impl Model {
    pub(super) fn apply_effects(&mut self, command: EffectsCommand) -> Result<Vec<Event>, Rejection> {
        command.check().map_err(|what| malformed(&what))?;
        let EffectsCommand { tenant, change } = command;
        let EffectsChange::Compared { from, to, differences } = change else { return Ok(Vec::new()) };
        if from != self.triage.effects.get(&tenant).map_or(Cursor::default(), |row| row.position) {
            return Err(Rejection::StaleProgress);
        }
        let triage = self.triage.tenants.get(&tenant);
        let decision = |finding: u128| triage.and_then(|rows| rows.findings.get(&finding)).map(|(_, it)| &**it);
        let (revision, chains) = (triage.map_or(0, |rows| rows.revision), self.triage.chains.get(&tenant));
        let inbox = Inbox { decision: &decision, revision, chains };
        let alerts = self.alerts.tenants.get_mut(&tenant);
        let alerts = alerts.filter(|rows| rows.destinations.values().any(|row| row.spec.triage));

        let mut row = self.triage.effects.remove(&tenant).unwrap_or_default();
        row.position = to;
        let entries = row.tickets.update(&differences, &inbox, alerts.is_some(), self.now);
        if let Some(alerts) = alerts {
            entries.into_iter().for_each(|entry| alerts.queue_triage(entry));
        }
        if row != EffectsRow::default() {
            self.triage.effects.insert(tenant, row);
        }
        Ok(Vec::new())
    }
}
