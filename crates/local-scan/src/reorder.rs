//! Reorders scan results into listing order.

use std::collections::BTreeMap;

use crate::FileReport;

/// Maximum number of results held back while an earlier file is still being scanned. Beyond this, results are released
/// out of order, so that one slow file cannot exhaust memory.
const MAX_HELD: usize = 10_000;

/// A buffer that releases results in listing order.
#[derive(Debug, Default)]
pub(crate) struct ReorderBuffer {
    next: u64,
    held: BTreeMap<u64, FileReport>,
}

impl ReorderBuffer {
    pub(crate) fn put(&mut self, report: FileReport) {
        self.held.insert(report.index, report);
    }

    /// Returns the next result that is ready.
    pub(crate) fn take(&mut self) -> Option<FileReport> {
        let (first, _) = self.held.first_key_value()?;
        if *first > self.next && self.held.len() <= MAX_HELD {
            return None;
        }
        let (index, report) = self.held.pop_first()?;
        self.next = self.next.max(index + 1);
        Some(report)
    }

    /// Returns the remaining results at the end of a scan.
    pub(crate) fn into_remaining(self) -> impl Iterator<Item = FileReport> {
        self.held.into_values()
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::{Outcome, ScanFailure};

    fn report(index: u64) -> FileReport {
        FileReport {
            has_changed: false,
            index,
            path: PathBuf::new(),
            outcome: Outcome::Failed(ScanFailure::TimedOut),
            false_negatives: Vec::new(),
        }
    }

    fn taken(order: &mut ReorderBuffer) -> Vec<u64> {
        std::iter::from_fn(|| order.take()).map(|report| report.index).collect()
    }

    #[test]
    fn releases_results_in_listing_order() {
        let mut order = ReorderBuffer::default();
        let mut put = |index| {
            order.put(report(index));
            taken(&mut order)
        };
        assert_eq!([put(1), put(2), put(0), put(4), put(3)], [vec![], vec![], vec![0, 1, 2], vec![], vec![3, 4]]);
    }

    #[test]
    fn one_slow_file_does_not_hold_back_all_others() {
        let mut order = ReorderBuffer::default();
        let max_files = MAX_HELD as u64;
        (1..=max_files).for_each(|index| order.put(report(index)));
        assert_eq!(taken(&mut order), [0_u64; 0]);
        order.put(report(max_files + 1));
        assert_eq!(taken(&mut order).len(), MAX_HELD + 1);
        order.put(report(0));
        assert_eq!(taken(&mut order), [0]);
    }
}
