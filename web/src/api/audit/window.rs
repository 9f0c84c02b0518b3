//! Filters a range of the audit log and keeps only the newest matches, so that memory use is bounded.

use std::{collections::VecDeque, ops::ControlFlow};

use protocol::v1;

use super::filter::Filter;

/// A record's position: its Raft log index, and its ordinal among the tenant's records with the same index.
pub(super) type Position = (u64, u64);

pub(super) struct Window<'a> {
    filter: &'a Filter,
    /// The position in the audit log at which reading stops (exclusive).
    end: Position,
    capacity: usize,
    last: Option<Position>,
    records: VecDeque<(Position, v1::AuditRecord)>,
}

impl<'a> Window<'a> {
    pub(super) fn new(filter: &'a Filter, end: Position, capacity: usize) -> Self {
        Self { filter, end, capacity, last: None, records: VecDeque::new() }
    }

    /// Adds the next audit record if it matches the filter. Returns `Break` once the records reach the position `end`.
    pub(super) fn push(&mut self, record: v1::AuditRecord) -> ControlFlow<()> {
        // Position a gap at its last missing index, not at the next record. That record may be in a later range, and
        // the cluster does not report the gap to a read that starts after the gap.
        let index = record.gap.map_or(record.index, |gap| gap.through_index);
        let position = match self.last {
            Some((last_index, number)) if last_index >= index => (last_index, number + 1),
            _ => (index, 0),
        };
        self.last = Some(position);
        if position >= self.end {
            return ControlFlow::Break(());
        }
        if self.filter.matches(&record) {
            self.records.push_front((position, record));
            self.records.truncate(self.capacity);
        }
        ControlFlow::Continue(())
    }

    pub(super) fn into_newest_first(self) -> impl Iterator<Item = (Position, v1::AuditRecord)> {
        self.records.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(index: u64) -> v1::AuditRecord {
        v1::AuditRecord { index, ..v1::AuditRecord::default() }
    }

    fn newest(log: &[v1::AuditRecord], end: Position, capacity: usize) -> Vec<Position> {
        let filter = Filter::default();
        let mut window = Window::new(&filter, end, capacity);
        _ = log.iter().try_for_each(|record| window.push(record.clone()));
        window.into_newest_first().map(|(position, _)| position).collect()
    }

    #[test]
    fn page_can_end_between_records_of_one_log_entry() {
        let log = [1, 5, 5, 5, 9].map(record);
        assert_eq!(newest(&log, (10, 0), 3), [(9, 0), (5, 2), (5, 1)]);
        assert_eq!(newest(&log, (5, 1), 3), [(5, 0), (1, 0)]);
    }

    #[test]
    fn gap_belongs_to_the_range_in_which_it_ends() {
        let gap = Some(v1::AuditGap { after_index: 1, through_index: 4, records: 2, retryable: false });
        let log = [record(1), v1::AuditRecord { gap, ..record(9) }, record(9)];
        assert_eq!(newest(&log, (6, 0), 10), [(4, 0), (1, 0)]);
        assert_eq!(newest(&log, (3, 0), 10), [(1, 0)]);
    }
}
