//! Derives verdicts from the results of a corpus's gating rulesets.

use std::sync::Arc;

use roaring::RoaringBitmap;
use types::{Exception, FileOrdinal, FindingPolicy, RulesetKey, RulesetVersion, SegmentOrdinal};

use super::SegmentVerdicts;
use crate::{Corpus, Coverage, Ruleset, Triage};

/// The parts of one state that determine a corpus's verdicts. It shares their memory with the state.
#[derive(Clone, Debug)]
pub struct Gate {
    pub corpus: Arc<Corpus>,
    /// One for each gating ruleset. Never empty.
    pub hunts: Vec<GatingHunt>,
    pub triage: Option<Arc<Triage>>,
    pub policy: Option<Arc<FindingPolicy>>,
}

/// A gating ruleset and its results in the corpus.
#[derive(Clone, Debug)]
pub struct GatingHunt {
    pub ruleset: RulesetKey,
    /// The reason why the ruleset scans no new files, such as "is paused".
    pub obstacle: Option<&'static str>,
    /// The ruleset, if it exists.
    pub stored: Option<Arc<Ruleset>>,
    /// The version with which gating began. Results of earlier ones make no file clean.
    pub first_version: RulesetVersion,
    pub coverage: Option<Arc<Coverage>>,
}

/// The facts about a segment's files that only stored objects have.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The files with a finding that is neither suppressed nor a false positive.
    pub blocking: RoaringBitmap,
    /// The files on which a rule failed, or whose findings may be lost.
    pub doubtful: RoaringBitmap,
    /// The rulesets whose results come from a version in which every rule is disabled or private.
    pub without_rules: Vec<RulesetKey>,
}

impl GatingHunt {
    /// Returns whether the segment has a result from all rules of a version that has gated the corpus.
    pub fn has_scanned(&self, segment: SegmentOrdinal) -> bool {
        self.version_of(segment).is_some_and(|done| done >= self.first_version) && !self.holds_rules(segment)
    }

    /// Returns the version of the segment's latest result.
    pub fn version_of(&self, segment: SegmentOrdinal) -> Option<RulesetVersion> {
        self.coverage.as_ref()?.done_version(segment)
    }

    /// Returns whether a read budget keeps some rules from the segment.
    pub fn holds_rules(&self, segment: SegmentOrdinal) -> bool {
        self.coverage.as_ref().is_some_and(|it| it.lacks_rules(segment))
    }

    /// Returns the files that the segment's latest result does not cover in full. A file may appear twice.
    pub fn unscanned(&self, segment: SegmentOrdinal) -> impl Iterator<Item = (FileOrdinal, Exception)> {
        self.coverage.iter().flat_map(move |coverage| {
            // Before log format 13, a matched archive was not recorded as partly scanned.
            let archives = coverage.archives_of(segment).into_iter().flat_map(|it| it.incomplete());
            let archives = archives.filter_map(|(file, it)| Some((file, it.problems.first()?.exception())));
            coverage.unscanned_of(segment).chain(archives)
        })
    }
}

impl Gate {
    /// Returns the verdicts that a live segment's files have now.
    ///
    /// While a ruleset lacks a result, files keep their recorded verdicts unless another result is worse. Files that
    /// are gone, or that a scan did not find, always keep theirs.
    pub fn verdicts(&self, segment: SegmentOrdinal, evidence: &Evidence) -> SegmentVerdicts {
        let before = self.corpus.verdicts_of(segment);
        let mut absent = self.corpus.gone_bitmap(segment).cloned().unwrap_or_default();
        let mut incomplete = evidence.doubtful.clone();
        for (file, exception) in self.hunts.iter().flat_map(|hunt| hunt.unscanned(segment)) {
            let files = if exception == Exception::Gone { &mut absent } else { &mut incomplete };
            files.insert(file.0);
        }
        // A paused hunt keeps the results from before the corpus opened archives.
        let mut coverages = self.hunts.iter().flat_map(|hunt| &hunt.coverage);
        let lacks_members = self.corpus.spec.archives.is_some() && !coverages.all(|it| it.opens_archives());
        let lacks_rules = !evidence.without_rules.is_empty();
        let pending = if lacks_members || lacks_rules || !self.hunts.iter().all(|hunt| hunt.has_scanned(segment)) {
            incomplete |= &before.incomplete;
            &before.pending | &before.matched
        } else if self.hunts.iter().any(|hunt| hunt.obstacle.is_some()) {
            before.pending.clone()
        } else {
            RoaringBitmap::new()
        };
        let present = self.corpus.files_of(segment) - &absent;
        let combine = |now: RoaringBitmap, before: &RoaringBitmap| {
            let mut files = (now & &present) | (before & &absent);
            files.optimize();
            files
        };
        SegmentVerdicts {
            pending: combine(pending - &incomplete - &evidence.blocking, &before.pending),
            incomplete: combine(incomplete - &evidence.blocking, &before.incomplete),
            matched: combine(evidence.blocking.clone(), &before.matched),
        }
    }

    /// Returns whether nothing can have changed since `earlier`. Compares only addresses.
    pub fn is_same_as(&self, earlier: &Self) -> bool {
        let mut hunts = self.hunts.iter().zip(&earlier.hunts);
        Arc::ptr_eq(&self.corpus, &earlier.corpus)
            && is_shared(self.triage.as_ref(), earlier.triage.as_ref())
            && is_shared(self.policy.as_ref(), earlier.policy.as_ref())
            && hunts.all(|(a, b)| a.obstacle == b.obstacle && is_shared(a.coverage.as_ref(), b.coverage.as_ref()))
    }

    /// Returns the segments whose results may give other verdicts than in `earlier`. Ignores triage and the policy.
    pub fn changes_since(&self, earlier: &Self) -> RoaringBitmap {
        let outline = |it: &GatingHunt| (it.ruleset.clone(), it.obstacle, it.coverage.as_ref().map(|it| it.reset_at()));
        if !self.hunts.iter().map(outline).eq(earlier.hunts.iter().map(outline)) {
            return self.corpus.live();
        }
        let mut changed = RoaringBitmap::new();
        for (now, before) in self.hunts.iter().zip(&earlier.hunts) {
            if let (Some(now), Some(before)) = (&now.coverage, &before.coverage)
                && !Arc::ptr_eq(now, before)
            {
                changed |= now.changed_since(before);
            }
        }
        changed
    }
}

fn is_shared<T>(first: Option<&Arc<T>>, second: Option<&Arc<T>>) -> bool {
    first.map(Arc::as_ptr) == second.map(Arc::as_ptr)
}
