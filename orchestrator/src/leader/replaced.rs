//! Remembers which segments hold the earlier versions of recently listed files.
//!
//! A scan that cannot compare versions, because it or its listing ran on release 0.5, needs them to keep the IDs and
//! times of a touched file's findings.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use scheduling::{FindingsObject, State};
use types::{CorpusId, Digest, RulesetId, SegmentOrdinal};

/// Maximum number of objects to remember, at under 200 bytes each. The oldest are forgotten first.
const MAX_OBJECTS: usize = 150_000;

/// A hunt's findings for an old segment at the time of the listing. The segment may have been merged since.
type Listed = (RulesetId, SegmentOrdinal, Option<FindingsObject>);

#[derive(Default)]
pub(super) struct ReplacedSegments {
    by_manifest: BTreeMap<(CorpusId, Digest), Vec<Listed>>,
    oldest_first: VecDeque<(CorpusId, Digest)>,
    objects: usize,
}

impl ReplacedSegments {
    /// Records that the `old` segments hold earlier versions of files in `manifest`.
    pub(super) fn record(&mut self, state: &State, corpus: CorpusId, manifest: Digest, old: &BTreeSet<SegmentOrdinal>) {
        let mut listed: Vec<Listed> = Vec::new();
        for (ruleset, coverage) in state.coverage_of(corpus) {
            let all = old.iter().map(|segment| (ruleset, *segment, coverage.findings_of(*segment).copied()));
            listed.extend(
                all.filter(|(_, segment, object)| object.is_some() || coverage.done_version(*segment).is_none()),
            );
        }
        if listed.is_empty() {
            return;
        }
        self.objects += listed.len();
        match self.by_manifest.insert((corpus, manifest), listed) {
            Some(resent) => self.objects -= resent.len(),
            None => self.oldest_first.push_back((corpus, manifest)),
        }
        while self.objects > MAX_OBJECTS
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.objects -= self.by_manifest.remove(&oldest).map_or(0, |listed| listed.len());
        }
    }

    /// Returns a ruleset's findings for the segments that hold earlier versions of the files in `manifest`.
    pub(super) fn findings(
        &self,
        state: &State,
        (corpus, ruleset): (CorpusId, RulesetId),
        manifest: Digest,
    ) -> Vec<(SegmentOrdinal, FindingsObject)> {
        let listed = self.by_manifest.get(&(corpus, manifest)).into_iter().flatten();
        let objects = listed.filter(|(id, ..)| *id == ruleset).filter_map(|&(_, segment, object)| {
            Some((segment, state.coverage(corpus, ruleset)?.findings_of(segment).copied().or(object)?))
        });
        objects.collect()
    }
}
