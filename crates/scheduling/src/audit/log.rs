//! The recent audit records in the replicated state, and the rule that decides which ones to evict.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use types::Tenant;

use super::AuditRecord;

/// Number of recent audit records that stay in the state even after they are archived. Each record takes a few hundred
/// bytes in memory and in every snapshot.
const RECENT_RECORDS: usize = 10_000;
/// Maximum number of records to keep in the state while archiving lags behind, for example during a storage outage.
const MAX_RECORDS: usize = 20_000;

/// The recent records, in log order.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct AuditLog(Arc<VecDeque<AuditRecord>>);

/// The replicated state of the audit archive. It is created when the first record is written in log format 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditArchive {
    /// The archive's name, which distinguishes it from other clusters' archives in the same storage. A restored cluster
    /// inherits the name.
    pub name: String,
    /// Records up to this log index are archived. The leader may already have archived later records.
    pub archived_through: u64,
    /// Audit records up to this log index may be lost, because they were evicted before archiving began.
    pub dropped_through: u64,
    /// For each tenant, the newest record that was evicted from the state.
    pub evicted: BTreeMap<Option<Tenant>, AuditPosition>,
}

/// A record's position among the records of its tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditPosition {
    /// Sequence number within the tenant, starting at 1. 0 means no record.
    pub number: u64,
    /// The index of the log entry.
    pub index: u64,
}

/// An audit record with a link to the previous record. Readers use the links to detect missing records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    #[serde(flatten)]
    pub record: AuditRecord,
    /// The previous record of the same tenant.
    pub previous: AuditPosition,
}

impl AuditEntry {
    pub fn position(&self) -> AuditPosition {
        AuditPosition { number: self.previous.number.saturating_add(1), index: self.record.index }
    }
}

impl AuditArchive {
    /// Creates the state of a new audit archive. The records in `audit` will be archived first, followed by `next`.
    pub(crate) fn new(audit: &AuditLog, next: &AuditRecord) -> Self {
        Self {
            name: format!("{}-{}", next.at.0, next.index),
            archived_through: 0,
            dropped_through: audit.dropped_through(),
            evicted: BTreeMap::new(),
        }
    }

    fn count_evicted(&mut self, record: &AuditRecord) {
        let last = self.evicted.entry(record.action.tenant.clone()).or_default();
        *last = AuditPosition { number: last.number + 1, index: record.index };
    }
}

impl AuditLog {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Appends a record, evicting old records if needed.
    ///
    /// Without an archive, the oldest record is evicted, as in releases before log format 6. With an archive, records
    /// that are not archived yet are evicted only when [`MAX_RECORDS`] is reached.
    pub(crate) fn add(&mut self, record: AuditRecord, archive: Option<&mut AuditArchive>) {
        let records = Arc::make_mut(&mut self.0);
        match archive {
            Some(archive) => evict(records, archive),
            None => drop(records.drain(..records.len().saturating_sub(RECENT_RECORDS - 1))),
        }
        records.push_back(record);
    }

    /// Returns the highest log index whose audit records may have been evicted. Assumes that there is no audit archive.
    pub(crate) fn dropped_through(&self) -> u64 {
        let first = self.0.front().filter(|_| self.0.len() >= RECENT_RECORDS);
        first.map_or(0, |first| first.index.saturating_sub(1))
    }

    /// Returns the records of log entries after `index`. Finding the first takes O(log records).
    pub(crate) fn after(&self, index: u64) -> impl ExactSizeIterator<Item = &AuditRecord> {
        self.0.range(self.0.partition_point(|record| record.index <= index)..)
    }

    /// Returns the same records as [`Self::after`], each with a link to its predecessor. Takes O(all records), unless
    /// the result is empty.
    pub(crate) fn entries_after<'a>(
        &'a self,
        index: u64,
        archive: Option<&'a AuditArchive>,
    ) -> impl Iterator<Item = AuditEntry> {
        let evicted = archive.into_iter().flat_map(|archive| &archive.evicted);
        let mut last: BTreeMap<_, _> = evicted.map(|(tenant, position)| (tenant, *position)).collect();
        let walked = if self.after(index).len() == 0 { 0 } else { self.0.len() };
        self.0.range(..walked).filter_map(move |record| {
            let last = last.entry(&record.action.tenant).or_default();
            let previous = *last;
            *last = AuditPosition { number: previous.number + 1, index: record.index };
            (record.index > index).then(|| AuditEntry { record: record.clone(), previous })
        })
    }
}

fn evict(records: &mut VecDeque<AuditRecord>, archive: &mut AuditArchive) {
    while records.len() >= RECENT_RECORDS
        && let Some(oldest) = records.front().filter(|oldest| oldest.index <= archive.archived_through)
    {
        archive.count_evicted(oldest);
        records.pop_front();
    }
    if records.len() >= MAX_RECORDS {
        evict_from_largest_tenant(records, archive);
    }
}

/// Finds the tenant with the most records, and evicts its oldest 10%. Evicting in batches keeps the cost per record
/// low.
fn evict_from_largest_tenant(records: &mut VecDeque<AuditRecord>, archive: &mut AuditArchive) {
    let mut counts: BTreeMap<&Option<Tenant>, usize> = BTreeMap::new();
    for record in records.iter() {
        *counts.entry(&record.action.tenant).or_default() += 1;
    }
    let Some((tenant, count)) = counts.into_iter().max_by_key(|(_, count)| *count) else { return };
    let (tenant, mut left) = (tenant.clone(), count.div_ceil(10));
    records.retain(|record| {
        let is_evicted = left > 0 && record.action.tenant == tenant;
        if is_evicted {
            left -= 1;
            archive.count_evicted(record);
        }
        !is_evicted
    });
}

#[cfg(test)]
mod tests {
    use types::Timestamp;

    use super::*;
    use crate::{AuditAction, Stamp, State};

    const RECENT: u64 = RECENT_RECORDS as u64;
    const MAX: u64 = MAX_RECORDS as u64;

    fn plain(tenant: &str) -> AuditAction {
        AuditAction { tenant: Some(tenant.parse().unwrap()), ..AuditAction::new("ada".to_owned(), "Scan/PutCorpus") }
    }

    fn detailed(tenant: &str, archived_through: u64) -> AuditAction {
        AuditAction { archived_through, ..plain(tenant).with_change("created") }
    }

    fn record(state: &mut State, index: u64, action: AuditAction) {
        state.record(Stamp { index, at: Timestamp(index), first_slot: 0 }, action, &[]);
    }

    fn indexes(state: &State) -> Vec<u64> {
        state.audit_after(0).map(|record| record.index).collect()
    }

    #[test]
    fn old_formats_keep_only_the_newest_records() {
        let mut state = State::default();
        (1..=RECENT + 5).for_each(|index| record(&mut state, index, plain("red")));
        assert_eq!(indexes(&state), (6..=RECENT + 5).collect::<Vec<_>>());
        assert_eq!((state.audit_archive(), state.format(), state.audit_dropped_through()), (None, 0, 5));

        record(&mut state, RECENT + 6, detailed("red", 0));
        assert_eq!(indexes(&state), (6..=RECENT + 6).collect::<Vec<_>>(), "nothing is archived yet");
        assert_eq!((state.format(), state.audit_dropped_through()), (6, 5));
    }

    #[test]
    fn evicts_archived_records() {
        let mut state = State::default();
        (1..=RECENT + 5).for_each(|index| record(&mut state, index, detailed("red", 3)));
        assert_eq!(indexes(&state), (4..=RECENT + 5).collect::<Vec<_>>());
        record(&mut state, RECENT + 6, detailed("red", RECENT));
        assert_eq!(indexes(&state), (7..=RECENT + 6).collect::<Vec<_>>());
        assert_eq!(state.audit_entries_after(0).next().unwrap().previous, AuditPosition { number: 6, index: 6 });
        assert_eq!(state.audit_dropped_through(), 0);
    }

    #[test]
    fn stalled_archive_evicts_only_from_the_largest_tenant() {
        let mut state = State::default();
        record(&mut state, 1, detailed("blue", 0));
        (2..=MAX + 1).for_each(|index| record(&mut state, index, detailed("red", 0)));
        record(&mut state, MAX + 2, detailed("blue", 0));
        assert_eq!(indexes(&state), [1].into_iter().chain(2_002..=MAX + 2).collect::<Vec<_>>());
        let previous = |after| state.audit_entries_after(after).next().unwrap().previous;
        assert_eq!(previous(1), AuditPosition { number: 2_000, index: 2_001 });
        assert_eq!(previous(MAX + 1), AuditPosition { number: 1, index: 1 });
    }
}
