//! Summarizes the inbox in one scan.

use std::collections::BTreeMap;

use client::triage::TriageState;
use types::Severity;

use super::{Filter, Hit, filter::Conditions, page::PageBuilder, scan::Scan};
use crate::{Result, Snapshot, Triage};

/// Counts of the findings that are not suppressed. Each equals the total of a page with the corresponding filter.
///
/// A summary depends neither on the user nor on the time, so it is valid until the snapshot or the triage changes.
#[derive(Debug, Default)]
pub struct Summary {
    /// The open findings by severity level.
    pub severities: BTreeMap<Option<Severity>, u64>,
    /// The open findings by assignee. Unassigned ones are omitted.
    pub assignees: BTreeMap<String, u64>,
    /// The findings by the day on which they were first seen, in days since the Unix epoch. Undated ones are omitted.
    pub days: BTreeMap<u64, DayCounts>,
    /// The newest open findings, newest first.
    pub newest: Vec<Hit>,
}

/// The findings that were first seen on one day, including those in deleted files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DayCounts {
    pub open: u64,
    pub closed: u64,
}

impl Summary {
    pub const DAY_MS: u64 = 86_400_000;
    const NEWEST: usize = 5;

    /// Returns the number of open findings.
    pub fn open(&self) -> u64 {
        self.severities.values().sum()
    }
}

impl Snapshot {
    /// Summarizes the inbox. Uses O(rules + days + assigned findings) memory.
    pub fn summary(&self, triage: &Triage) -> Result<Summary> {
        // Resolving a finding often deletes its file, which must not remove it from the trend.
        let filter = Filter { states: TriageState::ALL.to_vec(), gone: true, ..Filter::open() };
        let (conditions, assignees) = (Conditions::new(self, &filter, triage), triage.open_assignments());
        let (mut summary, mut newest) = (Summary::default(), PageBuilder::new(None, Summary::NEWEST));
        let mut by_assignee = BTreeMap::<&str, u64>::new();
        Scan::new(self, &filter, triage)?.all(|hit| {
            if !conditions.matches(hit) {
                return;
            }
            let is_open = hit.state.is_open();
            if hit.cursor.time > 0 {
                let day = summary.days.entry(hit.cursor.time / Summary::DAY_MS).or_default();
                day.open += u64::from(is_open);
                day.closed += u64::from(!is_open);
            }
            if is_open {
                *summary.severities.entry(conditions.levels[hit.rule]).or_default() += 1;
                let shared = self.runs[hit.run].run.shared_id(hit.id());
                if let Some(assignee) = assignees.get(&triage.triage_id(hit.id(), shared)) {
                    *by_assignee.entry(assignee).or_default() += 1;
                }
                newest.offer(hit.cursor, hit);
            }
        })?;
        summary.assignees = by_assignee.into_iter().map(|(name, count)| (name.to_owned(), count)).collect();
        summary.newest = newest.finish().items;
        Ok(summary)
    }
}
