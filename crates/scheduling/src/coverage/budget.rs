//! Applies the read plans of a ruleset's hunts to the segments of one corpus.
//!
//! A result that lacks withheld rules is stored like any other, so retries, repairs and compaction work as usual. Only
//! the receipt differs: the segment's matched and clean files stay pending.

use std::sync::Arc;

use roaring::RoaringBitmap;
use types::{DisabledRules, Outcome, RulesetVersion, SegmentOrdinal};

use super::{Coverage, Hunt};
use crate::{Corpus, ReadPlan, ReadStage, Ruleset, Target};

impl Coverage {
    /// Returns the read plan of the hunt of `version`, if it has one.
    pub fn read_plan(&self, version: RulesetVersion) -> Option<&ReadPlan> {
        self.hunts.get(&version)?.read_plan.as_deref()
    }

    pub(crate) fn set_read_plan(&mut self, version: RulesetVersion, plan: Option<Arc<ReadPlan>>) {
        if let Some(hunt) = self.hunts.get_mut(&version) {
            hunt.read_plan = plan;
        }
    }

    /// Makes the new hunt of `version` wait for an estimate if it `has_budget`, or if the previous hunt held rules.
    pub(crate) fn await_estimate(&mut self, version: RulesetVersion, has_budget: bool) {
        let previous = self.hunts.range(..version).next_back().and_then(|(_, hunt)| hunt.read_plan.as_deref());
        if has_budget || previous.is_some_and(|plan| !plan.held.is_empty()) {
            let plan = Arc::new(ReadPlan::estimating(version, previous));
            self.set_read_plan(version, Some(plan));
        }
    }

    /// Returns the newest version before `version` that was allowed to scan the existing files. Its rules need no
    /// estimate, unless they were withheld.
    pub fn last_admitted(&self, version: RulesetVersion) -> Option<RulesetVersion> {
        self.hunts.range(..version).rev().map(|(earlier, _)| *earlier).find(|earlier| !self.is_waiting(*earlier))
    }

    /// Returns whether the hunt of `version` scans only new files, because it waits for an estimate or an approval.
    pub(crate) fn is_waiting(&self, version: RulesetVersion) -> bool {
        self.read_plan(version).is_some_and(|plan| plan.stage != ReadStage::Running)
    }

    /// Returns the live segments that are not [fresh](Self::is_fresh). A read budget applies only to them.
    pub fn existing(&self, corpus: &Corpus) -> RoaringBitmap {
        let live = corpus.live();
        &live - self.fresh(&live)
    }

    /// Returns the [pending](Self::pending) segments that may be scanned now, and those whose checks are released.
    pub fn runnable(&self, version: RulesetVersion, corpus: &Corpus) -> RoaringBitmap {
        let pending = self.pending(version, corpus) | self.released();
        if !self.is_waiting(version) {
            return pending;
        }
        let repeated = self.done.get(&version).map(|done| done & &pending).unwrap_or_default();
        self.fresh(&pending) | repeated
    }

    /// Returns whether a live segment is [runnable](Self::runnable).
    pub(crate) fn is_runnable(&self, segment: SegmentOrdinal, version: RulesetVersion) -> bool {
        (self.is_pending(segment, version) || self.released().contains(segment.0))
            && (!self.is_waiting(version) || self.is_fresh(segment) || self.done_version(segment) == Some(version))
    }

    /// Returns whether the segment's latest result lacks the withheld rules of its version.
    pub fn lacks_rules(&self, segment: SegmentOrdinal) -> bool {
        self.lacking_rules.contains(segment.0)
    }

    /// Returns the segments for which [`Self::lacks_rules`] is true.
    pub(crate) fn segments_lacking_rules(&self) -> &RoaringBitmap {
        &self.lacking_rules
    }

    /// Returns whether a scan of the segment at `version` skips the withheld rules. The answer cannot change while that
    /// scan is running.
    pub(super) fn withholds(&self, segment: SegmentOrdinal, version: RulesetVersion) -> bool {
        self.read_plan(version).filter(|plan| plan.withheld().next().is_some()).is_some_and(|plan| {
            let has_rules = self.done_version(segment) >= Some(plan.withheld_since) && !self.lacks_rules(segment);
            !has_rules && !self.is_fresh(segment)
        })
    }

    /// Returns the disabled and withheld rules of `version`.
    pub fn rules_not_run(&self, ruleset: &Ruleset, version: RulesetVersion) -> DisabledRules {
        let mut rules = ruleset.disabled_rules(version);
        for withheld in self.read_plan(version).into_iter().flat_map(ReadPlan::withheld) {
            // If the rule has moved, its findings still name the old file. They must stay until it runs.
            match &withheld.namesakes {
                Some(namesakes) => rules.insert_except(namesakes, &withheld.rule),
                None => rules.insert(&withheld.namespace, &withheld.rule),
            }
        }
        rules
    }

    /// Returns the rules that a segment's result lacks, and those that its scan for `target` must skip.
    pub fn skipped_rules(
        &self,
        ruleset: &Ruleset,
        segment: SegmentOrdinal,
        target: &Target,
    ) -> (DisabledRules, DisabledRules) {
        let skipped = |version, withholds| match withholds {
            true => self.rules_not_run(ruleset, version),
            false => ruleset.disabled_rules(version),
        };
        let before = target.from.map(|from| skipped(from, self.lacks_rules(segment)));
        (before.unwrap_or_default(), skipped(target.to, self.withholds(segment, target.to)))
    }

    /// Returns whether any hunt has a read plan, which requires log format 13.
    pub(crate) fn has_read_plans(&self) -> bool {
        self.hunts.values().any(|hunt| hunt.read_plan.is_some())
    }

    /// Returns the part of a result that stays pending, or `None` if the result is complete. The segment has `files`
    /// files.
    pub(super) fn held_part(&self, segment: SegmentOrdinal, files: u32) -> Option<HeldPart> {
        self.lacks_rules(segment).then(|| {
            let matched = self.findings_of(segment).map_or(0, |found| u64::from(found.files));
            HeldPart {
                matched,
                clean: u64::from(files) - matched - self.excepted_of(segment).count() as u64,
                index_excluded: self.index_excluded_of(segment).into(),
                partly_scanned: self.partly_scanned_of(segment).count() as u64,
            }
        })
    }
}

/// The counts of one result that a receipt shows only once the withheld rules have run.
#[derive(Clone, Copy)]
pub(super) struct HeldPart {
    matched: u64,
    clean: u64,
    index_excluded: u64,
    partly_scanned: u64,
}

impl Hunt {
    /// Turns outcomes that were just added into held files.
    pub(super) fn hold(&mut self, part: Option<HeldPart>) {
        let Some(part) = part else { return };
        self.outcomes.subtract(Outcome::Matched, part.matched);
        self.outcomes.subtract(Outcome::Clean, part.clean);
        self.index_excluded -= part.index_excluded;
        self.partly_scanned -= part.partly_scanned;
        self.held_files += part.matched + part.clean;
    }

    /// Reverses [`Self::hold`], so that the result can be subtracted.
    pub(super) fn unhold(&mut self, part: Option<HeldPart>) {
        let Some(part) = part else { return };
        self.outcomes.add(Outcome::Matched, part.matched);
        self.outcomes.add(Outcome::Clean, part.clean);
        self.index_excluded += part.index_excluded;
        self.partly_scanned += part.partly_scanned;
        self.held_files -= part.matched + part.clean;
    }
}
