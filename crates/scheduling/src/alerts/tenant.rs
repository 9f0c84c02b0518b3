//! The destinations and the outbox of one tenant.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use types::{DestinationSpec, Digest, Name, RulesetVersion, SegmentOrdinal, Timestamp, lifecycle::QuietRules};

use super::{
    Cursor, Destination, HuntKey, Lane, MAX_DESTINATIONS, MAX_OUTBOX_WEIGHT, Outbox, OutboxEntry, Progress,
    SegmentHistory, TriageEntry, is_default,
};
use crate::{Approval, FindingsObject, Pin, Rejection, VerdictCounts, cell::MAX_LEASE_FLOOR};

/// Maximum value of the counters in an imported outbox. It leaves room to increment them without overflow.
const MAX_IMPORTED_NUMBER: u64 = 1 << 62;

/// The findings and exceptions that were already reported for one hunt, by segment. Never empty.
pub(crate) type HuntHistory = BTreeMap<SegmentOrdinal, SegmentHistory>;

/// A tenant's alert destinations and outbox. There is always at least one destination.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Alerts {
    destinations: BTreeMap<Name, Arc<Destination>>,
    /// The entries queued in [`Lane::Retroactive`]. The queue starts at the slowest destination's cursor.
    outbox: Outbox,
    /// Like `outbox`, for [`Lane::Live`]. Added in log format 13.
    #[serde(default, skip_serializing_if = "is_default")]
    live_outbox: Outbox,
    history: BTreeMap<HuntKey, Arc<HuntHistory>>,
    /// The handled verdicts, by destination. Added in log format 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) verdicts: BTreeMap<Name, VerdictCounts>,
}

impl Alerts {
    pub(crate) fn new() -> Self {
        Self {
            destinations: BTreeMap::new(),
            outbox: Outbox::default(),
            live_outbox: Outbox::default(),
            history: BTreeMap::new(),
            verdicts: BTreeMap::new(),
        }
    }

    /// Returns the destinations, sorted by name.
    pub fn destinations(&self) -> impl Iterator<Item = (&Name, &Destination)> {
        self.destinations.iter().map(|(name, destination)| (name, destination.as_ref()))
    }

    pub fn destination(&self, name: &Name) -> Option<&Destination> {
        self.destinations.get(name).map(AsRef::as_ref)
    }

    pub fn outbox_of(&self, lane: Lane) -> &Outbox {
        match lane {
            Lane::Retroactive => &self.outbox,
            Lane::Live => &self.live_outbox,
        }
    }

    /// Returns the scan results of both lanes.
    pub fn entries(&self) -> impl Iterator<Item = &OutboxEntry> {
        self.outbox.entries().chain(self.live_outbox.entries())
    }

    /// Returns the total weight of the entries of both lanes.
    pub(crate) fn weight(&self) -> u64 {
        self.outbox.weight() + self.live_outbox.weight()
    }

    /// Returns whether [`Lane::Live`] has been used, which requires log format 13.
    pub(crate) fn uses_live_lane(&self) -> bool {
        !is_default(&self.live_outbox) || self.destinations.values().any(|it| !is_default(&it.live))
    }

    pub fn verdict_counts(&self, destination: &Name) -> VerdictCounts {
        self.verdicts.get(destination).copied().unwrap_or_default()
    }

    /// Returns whether the state has any record of verdicts for its destinations.
    pub(crate) fn has_verdicts(&self) -> bool {
        !self.verdicts.is_empty()
    }

    /// Returns whether any destination receives triage changes.
    pub fn wants_triage(&self) -> bool {
        self.destinations.values().any(|destination| destination.spec.triage)
    }

    /// Returns whether the outbox has triage events.
    pub(crate) fn has_triage_events(&self) -> bool {
        self.outbox.triage_entries().next().is_some()
    }

    /// Returns the findings objects that must be kept for alerts, possibly with duplicates. Each comes with its
    /// ruleset, corpus and segment.
    pub fn objects(&self) -> impl Iterator<Item = (&Name, &Name, SegmentOrdinal, FindingsObject)> {
        let entries = self.entries();
        let queued =
            entries.flat_map(|it| it.objects().map(move |object| (&it.ruleset, &it.corpus, it.segment, *object)));
        let replaced = self.histories().flat_map(|(hunt, segment, history)| {
            history.objects().map(move |object| (&hunt.ruleset, &hunt.corpus, segment, object))
        });
        queued.chain(replaced)
    }

    /// Returns the findings objects that the events of ended and returned findings need, possibly with duplicates.
    pub(crate) fn event_objects(&self) -> impl Iterator<Item = &Pin> {
        self.outbox.triage_entries().filter_map(|(_, entry)| Some(&entry.origin.as_ref()?.object))
    }

    /// Returns the manifests that must be kept for alerts, possibly with duplicates.
    pub fn manifests(&self) -> impl Iterator<Item = Digest> {
        self.entries().filter_map(OutboxEntry::needed_manifest)
    }

    /// Returns a copy that keeps the destinations but resets their delivery state. The copy's outbox and history are
    /// empty.
    pub(crate) fn without_deliveries(&self) -> Self {
        let reset = |it: &Destination| {
            let new = Destination::new(it.spec.clone(), it.updated_by.clone(), it.updated_at, it.generation);
            Arc::new(Destination { approval: it.approval.clone(), revision: it.revision, gone_at: it.gone_at, ..new })
        };
        Self { destinations: self.destinations().map(|(name, it)| (name.clone(), reset(it))).collect(), ..Self::new() }
    }

    /// Adds or changes a destination. `generation` is used only for a new one.
    pub(crate) fn put(
        &mut self,
        name: &Name,
        spec: DestinationSpec,
        updated_by: String,
        updated_at: Timestamp,
        generation: u64,
    ) -> Result<(), Rejection> {
        if let Some(destination) = self.destinations.get_mut(name) {
            if destination.spec == spec && destination.gone_at.is_none() {
                return Ok(());
            }
            let old = Arc::make_mut(destination);
            if old.spec != spec {
                old.approval.take_if(|_| !spec.keeps_approval_of(&old.spec));
                (old.spec, old.updated_by, old.updated_at, old.replay_from) = (spec, updated_by, updated_at, None);
            }
            old.gone_at = None;
            old.revision += 1;
            return Ok(());
        }
        if self.destinations.len() >= MAX_DESTINATIONS {
            return Err(Rejection::TooManyDestinations);
        }
        let mut destination = Destination::new(spec, updated_by, updated_at, generation);
        for lane in Lane::ALL {
            destination.move_cursor(lane, self.outbox_of(lane).end(), 0);
        }
        self.destinations.insert(name.clone(), Arc::new(destination));
        Ok(())
    }

    /// Approves a destination. An existing approval is kept.
    pub(crate) fn approve(&mut self, name: &Name, approval: Approval) {
        if let Some(destination) = self.destinations.get_mut(name).filter(|it| !it.is_approved()).map(Arc::make_mut) {
            destination.approval = Some(approval);
            destination.revision += 1;
        }
    }

    pub(crate) fn delete(&mut self, name: &Name) {
        self.destinations.remove(name);
        self.verdicts.remove(name);
        self.drop_handled();
    }

    pub(crate) fn advance(&mut self, progress: Progress, now: Timestamp) -> Result<(), Rejection> {
        let Progress { key, generation, lane, from, to, delivered, held_back, failed, tallies } = progress;
        let end = self.outbox_of(lane).end();
        let destination = self.destinations.get_mut(&key.name).ok_or(Rejection::UnknownDestination)?;
        if (generation, from) != (destination.generation, destination.cursor_in(lane)) || to > end {
            return Err(Rejection::StaleProgress);
        }
        let destination = Arc::make_mut(destination);
        destination.move_cursor(lane, to, delivered.saturating_add(held_back).saturating_add(failed));
        destination.delivered = destination.delivered.saturating_add(delivered);
        destination.held_back = destination.held_back.saturating_add(held_back);
        destination.failed = destination.failed.saturating_add(failed);
        if delivered > 0 {
            destination.last_delivered_at = Some(now);
        }
        if let Some(tallies) = tallies {
            *destination.tallies_mut(lane) = tallies;
        }
        self.drop_handled();
        Ok(())
    }

    pub(crate) fn mark_gone(
        &mut self,
        name: &Name,
        generation: u64,
        revision: u64,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        let destination = self.destinations.get_mut(name).ok_or(Rejection::UnknownDestination)?;
        if (generation, revision) != (destination.generation, destination.revision) {
            return Err(Rejection::StaleProgress);
        }
        let destination = Arc::make_mut(destination);
        destination.gone_at = Some(now);
        destination.revision += 1;
        Ok(())
    }

    /// Appends a scan result.
    pub(crate) fn append(&mut self, lane: Lane, entry: OutboxEntry) {
        self.outbox_mut(lane).push(entry);
        self.drop_overflow(lane);
    }

    /// Appends triage changes. They use the lane of retrohunts, so that bulk triage does not delay live alerts.
    pub(crate) fn append_triage(&mut self, entry: TriageEntry) {
        self.outbox.push_triage(entry);
        self.drop_overflow(Lane::Retroactive);
    }

    /// Drops the oldest entries of a full outbox, so only the destinations that are furthest behind in that lane lose
    /// alerts.
    fn drop_overflow(&mut self, lane: Lane) {
        let outbox = match lane {
            Lane::Retroactive => &mut self.outbox,
            Lane::Live => &mut self.live_outbox,
        };
        while outbox.weight() > MAX_OUTBOX_WEIGHT
            && let Some((sequence, dropped)) = outbox.oldest()
        {
            let destinations = self.destinations.iter_mut();
            for (name, behind) in destinations.filter(|(_, it)| it.cursor_in(lane).sequence == sequence) {
                let behind = Arc::make_mut(behind);
                let lost = dropped.max_alerts(name, &behind.spec).saturating_sub(behind.cursor_in(lane).offset.into());
                behind.failed = behind.failed.saturating_add(lost);
                behind.overflowed = behind.overflowed.saturating_add(lost);
                behind.move_cursor(lane, Cursor::at(sequence + 1), lost);
            }
            outbox.drop_before(sequence + 1);
        }
    }

    /// Appends all entries of a replay, or none if they do not fit. Does nothing if the destination's previous replay
    /// is still waiting to start.
    pub(crate) fn replay(
        &mut self,
        name: &Name,
        results: Vec<OutboxEntry>,
        triage: Vec<TriageEntry>,
    ) -> Result<(), Rejection> {
        let destination = self.destinations.get_mut(name).ok_or(Rejection::UnknownDestination)?;
        let weight: u64 = results.iter().map(OutboxEntry::weight).chain(triage.iter().map(TriageEntry::weight)).sum();
        if weight == 0 || destination.replay_from.is_some_and(|first| destination.cursor <= Cursor::at(first)) {
            return Ok(());
        }
        if self.outbox.weight() + weight > MAX_OUTBOX_WEIGHT {
            return Err(Rejection::OutboxFull);
        }
        Arc::make_mut(destination).replay_from = Some(self.outbox.end().sequence);
        results.into_iter().for_each(|entry| self.outbox.push(entry));
        triage.into_iter().for_each(|entry| self.outbox.push_triage(entry));
        Ok(())
    }

    fn drop_handled(&mut self) {
        for lane in Lane::ALL {
            if let Some(earliest) = self.earliest_sequence(lane) {
                self.outbox_mut(lane).drop_before(earliest);
            }
        }
    }

    /// Returns the sequence number at which the slowest destination is.
    fn earliest_sequence(&self, lane: Lane) -> Option<u64> {
        self.destinations.values().map(|destination| destination.cursor_in(lane).sequence).min()
    }

    fn outbox_mut(&mut self, lane: Lane) -> &mut Outbox {
        match lane {
            Lane::Retroactive => &mut self.outbox,
            Lane::Live => &mut self.live_outbox,
        }
    }

    /// Returns the rules that stay quiet in queued entries and in running full rescans, each with its ruleset.
    fn quiet_rules(&self) -> impl Iterator<Item = (&Name, QuietRules)> {
        let queued = self.entries().flat_map(|entry| {
            let scopes = entry.plan.iter().flat_map(|plan| &plan.quiet);
            scopes.map(move |scope| (&entry.ruleset, scope.rules))
        });
        let remembered = self
            .histories()
            .flat_map(|(hunt, _, history)| history.quiet_rules.iter().map(move |rules| (&hunt.ruleset, *rules)));
        queued.chain(remembered)
    }

    pub(crate) fn has_quiet_rules(&self) -> bool {
        self.quiet_rules().next().is_some()
    }

    /// Returns the quiet versions of a ruleset whose rules are needed to select alerts.
    pub(crate) fn quiet_versions_of(&self, ruleset: &Name) -> BTreeSet<RulesetVersion> {
        self.quiet_rules().filter(|(name, _)| *name == ruleset).filter_map(|(_, rules)| rules.version()).collect()
    }

    pub(crate) fn history(&self, hunt: &HuntKey, segment: SegmentOrdinal) -> Option<&SegmentHistory> {
        self.history.get(hunt)?.get(&segment)
    }

    pub(crate) fn histories(&self) -> impl Iterator<Item = (&HuntKey, SegmentOrdinal, &SegmentHistory)> {
        self.history.iter().flat_map(|(hunt, segments)| segments.iter().map(move |(segment, it)| (hunt, *segment, it)))
    }

    pub(crate) fn hunts_with_history(&self) -> impl Iterator<Item = &HuntKey> {
        self.history.keys()
    }

    /// Returns the segments of `corpus` that have an alert history. The result may contain duplicates.
    pub(crate) fn segments_with_history(&self, corpus: &Name) -> impl Iterator<Item = SegmentOrdinal> {
        let hunts = self.history.iter().filter(move |(hunt, _)| hunt.corpus == *corpus);
        hunts.flat_map(|(_, segments)| segments.keys().copied())
    }

    pub(crate) fn set_history(&mut self, hunt: &HuntKey, segment: SegmentOrdinal, history: SegmentHistory) {
        if !history.is_empty() {
            Arc::make_mut(self.history.entry(hunt.clone()).or_default()).insert(segment, history);
        } else if let Some(segments) = self.history.get_mut(hunt).filter(|segments| segments.contains_key(&segment)) {
            Arc::make_mut(segments).remove(&segment);
            if segments.is_empty() {
                self.history.remove(hunt);
            }
        }
    }

    /// Returns the histories of a corpus's hunts, by ruleset name.
    pub(crate) fn history_of_corpus(&self, corpus: &Name) -> BTreeMap<Name, Arc<HuntHistory>> {
        let own = self.history.iter().filter(|(hunt, _)| hunt.corpus == *corpus);
        own.map(|(hunt, history)| (hunt.ruleset.clone(), Arc::clone(history))).collect()
    }

    /// Inserts the result of [`Self::history_of_corpus`].
    pub(crate) fn insert_history_of_corpus(&mut self, corpus: &Name, hunts: BTreeMap<Name, Arc<HuntHistory>>) {
        for (ruleset, history) in hunts {
            self.history.insert(HuntKey { ruleset, corpus: corpus.clone() }, history);
        }
    }

    pub(crate) fn forget_hunts(&mut self, is_deleted: impl Fn(&HuntKey) -> bool) {
        self.history.retain(|hunt, _| !is_deleted(hunt));
    }

    /// Validates a copy from another cell.
    pub(crate) fn check(&self) -> Result<(), String> {
        let is_valid = |outbox: &Outbox| outbox.is_valid() && outbox.end().sequence <= MAX_IMPORTED_NUMBER;
        if !is_valid(&self.outbox) || !is_valid(&self.live_outbox) {
            return Err("the outbox is inconsistent".to_owned());
        }
        if !(1..=MAX_DESTINATIONS).contains(&self.destinations.len()) {
            return Err("the number of destinations is out of range".to_owned());
        }
        for lane in Lane::ALL {
            let (end, len) = (self.outbox_of(lane).end(), self.outbox_of(lane).len());
            if self.earliest_sequence(lane) != Some(end.sequence - len)
                || self.destinations.values().any(|it| it.cursor_in(lane) > end || it.revision > MAX_IMPORTED_NUMBER)
            {
                return Err("a destination does not match the outbox".to_owned());
            }
        }
        let mut leases = self.objects().map(|(.., it)| it.lease).chain(self.event_objects().map(|it| it.lease));
        if leases.any(|lease| lease.index >= MAX_LEASE_FLOOR) {
            return Err("a lease in the outbox is out of range".to_owned());
        }
        self.destinations.values().try_for_each(|it| {
            it.spec.validate()?;
            Lane::ALL.into_iter().try_for_each(|lane| it.tallies_in(lane).check())
        })
    }

    /// Calls `visit` with every stored time.
    pub(crate) fn visit_times(&mut self, visit: &impl Fn(&mut Timestamp)) {
        self.outbox.visit_times(visit);
        self.live_outbox.visit_times(visit);
        self.verdicts.values_mut().flat_map(|counts| &mut counts.last_delivered_at).for_each(visit);
        for destination in self.destinations.values_mut().map(Arc::make_mut) {
            visit(&mut destination.created_at);
            visit(&mut destination.updated_at);
            destination.last_delivered_at.iter_mut().for_each(visit);
            destination.gone_at.iter_mut().for_each(visit);
            destination.approval.iter_mut().for_each(|approval| visit(&mut approval.at));
            for tallies in [&mut destination.tallies, &mut destination.live.tallies] {
                tallies.windows.values_mut().for_each(|window| visit(&mut window.started_at));
                tallies.hunts.values_mut().for_each(|tally| visit(&mut tally.started_at));
            }
        }
    }
}
