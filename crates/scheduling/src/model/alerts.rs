//! Alert destinations in the reference model. Limits and command size checks are shared with the core implementation.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use types::{CorpusKey, DestinationKey, DestinationSpec, Exception, FileOrdinal, Name, RulesetKey, Tenant};

use super::{Model, SegmentKey, commands::malformed};
use crate::{
    ALERTS_FORMAT, AlertCommand, Approval, Cursor, Destination, Event, Feed, FindingsObject, Lane, MAX_DESTINATIONS,
    OutboxEntry, Progress, Rejection, Stamp, State, Tallies, TriageEntry, alerts::LiveDelivery,
};

type Result<T> = std::result::Result<T, Rejection>;

/// The model's tables for alert destinations and feeds, which were added in log format 10.
#[derive(Default)]
pub(super) struct AlertTables {
    /// Whether log format 10, which added alerts and feeds, is in use. Set when the first command in that format is
    /// applied.
    pub(super) is_enabled: bool,
    /// The alert state of each tenant that has a destination.
    pub(super) tenants: BTreeMap<Tenant, AlertRows>,
    /// The history of already reported alerts, by segment. No row is empty.
    pub(super) history: BTreeMap<SegmentKey, HistoryRow>,
    pub(super) feeds: BTreeMap<RulesetKey, Feed>,
}

#[derive(Default)]
pub(super) struct AlertRows {
    pub(super) destinations: BTreeMap<Name, Destination>,
    /// Indexed by [`Lane`].
    pub(super) lanes: [LaneRows; 2],
}

#[derive(Default)]
pub(super) struct LaneRows {
    pub(super) entries: VecDeque<OutboxEntry>,
    /// The triage entries by sequence number.
    pub(super) triage: BTreeMap<u64, TriageEntry>,
    pub(super) next: u64,
    pub(super) weight: u64,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct HistoryRow {
    pub(super) discarded: Vec<(FileOrdinal, Exception)>,
    pub(super) replaced: Vec<(FindingsObject, BTreeSet<u32>)>,
    pub(super) is_quiet: bool,
    pub(super) quiet_rules: Vec<types::lifecycle::QuietRules>,
}

impl AlertTables {
    pub(super) fn from_state(state: &State) -> Self {
        let feeds = state.feeds().map(|(key, feed)| (key, feed.clone())).collect();
        let mut tables = Self { is_enabled: state.format() >= ALERTS_FORMAT, feeds, ..Self::default() };
        for (tenant, alerts) in state.all_alerts() {
            let destinations = alerts.destinations().map(|(name, it)| (name.clone(), it.clone())).collect();
            let lanes = Lane::ALL.map(|lane| alerts.outbox_of(lane)).map(|outbox| LaneRows {
                entries: outbox.entries().cloned().collect(),
                triage: outbox.triage_entries().map(|(sequence, entry)| (sequence, entry.clone())).collect(),
                next: outbox.end().sequence,
                weight: outbox.entries().map(OutboxEntry::weight).sum::<u64>()
                    + outbox.triage_entries().map(|(_, entry)| entry.weight()).sum::<u64>(),
            });
            let rows = AlertRows { destinations, lanes };
            tables.tenants.insert(tenant.clone(), rows);
        }
        tables.history = history_rows(state).collect();
        tables
    }
}

/// Converts the alert histories in `state` to rows of the reference model.
///
/// A history for an unknown corpus or ruleset gets the unused ID 0, so that it shows up as a difference from the model.
pub(super) fn history_rows(state: &State) -> impl Iterator<Item = (SegmentKey, HistoryRow)> {
    let all = state.all_alerts().flat_map(|(tenant, alerts)| alerts.histories().map(move |it| (tenant, it)));
    all.map(|(tenant, (hunt, segment, history))| {
        let corpus = state.corpus_id(&CorpusKey { tenant: tenant.clone(), name: hunt.corpus.clone() });
        let ruleset = state.ruleset_id(&RulesetKey { tenant: tenant.clone(), name: hunt.ruleset.clone() });
        let row = HistoryRow {
            discarded: history.discarded.clone().into_iter().collect(),
            replaced: history.replaced.iter().map(|it| (it.object, it.files.iter().collect())).collect(),
            is_quiet: history.is_quiet,
            quiet_rules: history.quiet_rules.clone(),
        };
        ((corpus.unwrap_or_default(), ruleset.unwrap_or_default(), segment), row)
    })
}

impl Model {
    pub(super) fn enable_alerts(&mut self) -> Result<Vec<Event>> {
        self.alerts.is_enabled = true;
        self.enable_triage()
    }

    pub(super) fn apply_alert(&mut self, stamp: Stamp, command: AlertCommand) -> Result<Vec<Event>> {
        command.check().map_err(|what| malformed(&what))?;
        let (tenant, at, mut events) = (command.key().tenant.clone(), self.now, Vec::new());
        match command {
            AlertCommand::Put { key, spec, by, approve, since } => {
                let is_new = self.destination(&key).is_err();
                self.put_destination(stamp, &key, (*spec).clone(), &by)?;
                if is_new && let Some(since) = since {
                    self.catch_up(&key, &spec, since);
                }
                if approve {
                    set_approval(self.destination(&key)?, Approval { by, at });
                }
            }
            AlertCommand::Delete { key } => {
                self.destination(&key)?;
                self.alerts.tenants.entry(key.tenant).or_default().destinations.remove(&key.name);
            }
            AlertCommand::Approve { key, origin, by } => match self.destination(&key)? {
                row if row.spec.origin == origin => set_approval(row, Approval { by, at }),
                row => return Err(Rejection::ApprovalMismatch { current: row.spec.origin.clone() }),
            },
            AlertCommand::Replay { key } => events.push(self.replay(&key)?),
            AlertCommand::Progress(progress) => self.record_progress(progress)?,
            AlertCommand::Gone { key, generation, revision } => match self.destination(&key)? {
                row if row.generation == generation && row.revision == revision => {
                    (row.gone_at, row.revision) = (Some(at), revision + 1);
                }
                _ => return Err(Rejection::StaleProgress),
            },
        }
        self.drop_handled(&tenant);
        self.enable_alerts().map(|_| events)
    }

    pub(super) fn destination(&mut self, key: &DestinationKey) -> Result<&mut Destination> {
        let rows = self.alerts.tenants.get_mut(&key.tenant);
        rows.and_then(|rows| rows.destinations.get_mut(&key.name)).ok_or(Rejection::UnknownDestination)
    }

    fn put_destination(&mut self, stamp: Stamp, key: &DestinationKey, spec: DestinationSpec, by: &str) -> Result<()> {
        let rows = self.alerts.tenants.entry(key.tenant.clone()).or_default();
        let (updated_by, updated_at) = (by.to_owned(), self.now);
        let row = match rows.destinations.get(&key.name).cloned() {
            Some(old) if old.spec == spec => {
                Destination { revision: old.revision + u64::from(old.gone_at.is_some()), gone_at: None, ..old }
            }
            Some(old) if old.spec.origin != spec.origin && old.spec.sealed == spec.sealed => {
                return Err(malformed("a destination with a new origin cannot keep its secrets"));
            }
            Some(old) => {
                let is_sensitive = old.spec.origin != spec.origin
                    || old.spec.tagged_corpus() != spec.tagged_corpus()
                    || old.spec.role_arn != spec.role_arn
                    || old.spec.ca_pem != spec.ca_pem
                    || old.spec.header_names != spec.header_names
                    || old.spec.include_matches != spec.include_matches;
                let (approval, revision) = (old.approval.clone().filter(|_| !is_sensitive), old.revision + 1);
                Destination {
                    spec,
                    approval,
                    revision,
                    updated_by,
                    updated_at,
                    replay_from: None,
                    gone_at: None,
                    ..old
                }
            }
            None if rows.destinations.len() == MAX_DESTINATIONS => return Err(Rejection::TooManyDestinations),
            None => Destination {
                spec,
                approval: None,
                generation: stamp.index + self.cell.lease_offset,
                revision: 1,
                created_at: self.now,
                updated_by,
                updated_at,
                cursor: Cursor::at(rows.lanes[Lane::Retroactive as usize].next),
                live: LiveDelivery {
                    cursor: Cursor::at(rows.lanes[Lane::Live as usize].next),
                    ..LiveDelivery::default()
                },
                delivered: 0,
                held_back: 0,
                failed: 0,
                overflowed: 0,
                last_delivered_at: None,
                tallies: Tallies::default(),
                replay_from: None,
                gone_at: None,
            },
        };
        rows.destinations.insert(key.name.clone(), row);
        Ok(())
    }

    fn record_progress(&mut self, progress: Progress) -> Result<()> {
        let (now, lane) = (self.now, progress.lane);
        let next = self.alerts.tenants.get(&progress.key.tenant).map_or(0, |rows| rows.lanes[lane as usize].next);
        let row = self.destination(&progress.key)?;
        let exists = progress.to.sequence < next || (progress.to.sequence, progress.to.offset) == (next, 0);
        if row.generation != progress.generation || row.cursor_in(lane) != progress.from || !exists {
            return Err(Rejection::StaleProgress);
        }
        row.delivered = row.delivered.saturating_add(progress.delivered);
        row.held_back = row.held_back.saturating_add(progress.held_back);
        row.failed = row.failed.saturating_add(progress.failed);
        row.last_delivered_at = if progress.delivered == 0 { row.last_delivered_at } else { Some(now) };
        let tallies = progress.tallies.unwrap_or_else(|| row.tallies_in(lane).clone());
        match lane {
            Lane::Retroactive => (row.cursor, row.tallies) = (progress.to, tallies),
            Lane::Live => {
                let counts = [progress.delivered, progress.held_back, progress.failed];
                let handled = counts.into_iter().fold(row.live.handled, u64::saturating_add);
                row.live = LiveDelivery { cursor: progress.to, handled, tallies };
            }
        }
        Ok(())
    }

    fn drop_handled(&mut self, tenant: &Tenant) {
        let Some(rows) = self.alerts.tenants.get_mut(tenant) else { return };
        for (lane, queue) in Lane::ALL.into_iter().zip(&mut rows.lanes) {
            while let Some(first) = queue.first()
                && rows.destinations.values().all(|row| row.cursor_in(lane).sequence > first)
            {
                queue.remove(first);
            }
        }
        if rows.destinations.is_empty() {
            self.alerts.tenants.remove(tenant);
            self.alerts.history.retain(|key, _| self.corpora[&key.0].key.tenant != *tenant);
        }
    }
}

fn set_approval(row: &mut Destination, approval: Approval) {
    row.revision += u64::from(row.approval.is_none());
    row.approval.get_or_insert(approval);
}
