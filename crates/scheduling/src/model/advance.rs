//! Advances segments in the reference model, by committing a copy of each one's result.

use types::{Exception, FileOrdinal, RulesetVersion, SegmentOrdinal};

use super::{Model, ResultRow, Validity, archives};
use crate::{Advance, Attempts, Event, ScanDone, UnitDelta};

impl Model {
    pub(super) fn advance_segments(&mut self, advance: &Advance) -> Event {
        let &Advance { corpus, ruleset, from, to, .. } = advance;
        let mut segments = 0;
        for segment in advance.segments.iter().map(SegmentOrdinal) {
            if let Some(row) = self.advanced_row(advance, segment) {
                self.commit_result(corpus, segment, ruleset, row);
                segments += 1;
            }
        }
        Event::SegmentsAdvanced { corpus, ruleset, from, to, segments }
    }

    /// Returns the segment's result at the new version, or `None` if it does not advance.
    fn advanced_row(&self, advance: &Advance, segment: SegmentOrdinal) -> Option<ResultRow> {
        let &Advance { corpus, ruleset, from, to, .. } = advance;
        let key = (corpus, ruleset, segment);
        self.segments.get(&(corpus, segment))?;
        let row = self.result_row(key).filter(|row| row.version == from && row.validity == Validity::Valid)?;
        if from == to || to != self.current(ruleset) || !self.is_pending(corpus, ruleset, segment) {
            return None;
        }
        let delta = self.unit_delta(advance)?;
        let has_job =
            self.is_leased(corpus, segment) || self.attempts.get(&key).is_some_and(|it| *it != Attempts::default());
        let gone = self.gone.range((corpus, segment, FileOrdinal(0))..=(corpus, segment, FileOrdinal(u32::MAX)));
        let gone: Vec<_> = gone.map(|(.., file)| *file).collect();
        let mut retried = row.done.excepted.clone();
        retried.retain(|(_, exception)| *exception != Exception::TooLarge);
        retried.retain(|(file, exception)| *exception != Exception::Gone || !gone.contains(file));
        let needs_job = !retried.is_empty()
            || !row.done.partly_scanned.is_empty()
            || row.done.rule_failures.files > 0
            || !archives::incomplete(&row.done).is_empty()
            || (delta.added > 0 && gone.iter().any(|file| row.done.excepted.iter().all(|it| it.0 != *file)))
            || (delta.has_removals && row.done.findings > 0)
            || row.lacks_rules
            || self.withholds(key, to);
        if has_job || needs_job {
            return None;
        }
        // The outcomes stay, and all costs are 0.
        let ScanDone { matched, findings, excepted, reasons, archives, packed, .. } = row.done.clone();
        let done = ScanDone { matched, findings, excepted, reasons, archives, packed, ..ScanDone::default() };
        Some(ResultRow {
            stored_version: row.stored_version,
            values: row.values,
            ..ResultRow::new(to, row.lease, done)
        })
    }

    /// Returns the changes to the units, or `None` if the versions may differ in any other way.
    fn unit_delta(&self, &Advance { ruleset, from, to, .. }: &Advance) -> Option<UnitDelta> {
        let rows = (from.0..=to.0).map(|number| self.versions.get(&(ruleset, RulesetVersion(number))));
        let rows = rows.collect::<Option<Vec<_>>>()?;
        let (old, new) = (rows.first()?, rows.last()?);
        let added: u32 = rows[1..].iter().map(|row| row.version.units_new).sum();
        let [before, after] = [old, new].map(|row| row.version.units_new + row.version.units_carried);
        (old.disabled == new.disabled).then_some(UnitDelta { added, has_removals: before + added != after })
    }
}
