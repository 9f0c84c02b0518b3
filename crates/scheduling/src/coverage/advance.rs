//! Moves results to a later ruleset version, with the effect of a job that reads no file and changes no finding.

use roaring::RoaringBitmap;
use types::{Exception, FileOrdinal, RulesetVersion, SegmentOrdinal};

use super::Coverage;
use crate::{Attempts, Corpus, UnitDelta};

impl Coverage {
    /// Returns the segments that have a result, grouped by its version.
    pub(crate) fn done_by_version(&self) -> impl Iterator<Item = (RulesetVersion, &RoaringBitmap)> {
        self.done.iter().map(|(version, segments)| (*version, segments))
    }

    /// Returns whether a job for version `to` would only repeat a segment's result, provided that no added unit
    /// matches.
    pub(crate) fn can_advance(
        &self,
        segment: SegmentOrdinal,
        to: RulesetVersion,
        delta: UnitDelta,
        corpus: &Corpus,
    ) -> bool {
        // A higher size limit starts its own rescan.
        let is_final = |(file, exception): (FileOrdinal, Exception)| {
            exception == Exception::TooLarge || (exception == Exception::Gone && corpus.is_gone(segment, file))
        };
        let is_complete = self.excepted_of(segment).all(is_final)
            && self.partly_scanned_of(segment).next().is_none()
            && self.incomplete_of(segment).next().is_none()
            && self.rule_failures_of(segment) == 0;
        // An added unit cannot run on a deleted file, which therefore stops being clean.
        let is_excepted = |file: FileOrdinal| self.excepted.get(segment).is_some_and(|it| it.contains_key(&file));
        // Only a job can tell whether a finding belongs to a removed unit.
        let keeps_findings = !delta.has_removals || self.findings_of(segment).is_none();
        is_complete
            && keeps_findings
            && (delta.added == 0 || corpus.gone_of(segment).all(is_excepted))
            && !self.lacks_rules(segment)
            && !self.withholds(segment, to)
            && !self.is_marked_for_rescan(segment)
            && self.attempts_of(segment) == Attempts::default()
    }

    /// Makes the result of a segment that [can advance](Self::can_advance) count for version `to`.
    pub(crate) fn advance(&mut self, segment: SegmentOrdinal, to: RulesetVersion, corpus: &Corpus) {
        self.move_to(segment, to);
        self.advance_values(segment, to);
        self.set_index_excluded(segment, 0);
        if let Some(object) = self.findings_of(segment).copied() {
            self.set_findings(segment, Some((object, to)));
        }
        self.adjust_totals(segment, to, corpus, true);
    }
}
