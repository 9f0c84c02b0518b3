//! Remembers which stored files replaced earlier versions, so that a changed file does not repeat its alerts and a
//! touched file keeps its findings' IDs and times.
//!
//! This is kept only in the leader's memory. If it is lost, a file repeats its alerts once. The replacements of
//! lost manifests are in the replicated state instead.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex, PoisonError},
};

use scheduling::{FindingsObject, OutboxEntry, State};
use types::{CorpusId, Digest, FileOrdinal, RulesetId, SegmentOrdinal};

/// Maximum number of files and findings objects to remember, which take about 30 MB. The oldest are forgotten first.
const MAX_ITEMS: usize = 1_000_000;

/// The earlier versions of the files in recently listed segments.
#[derive(Debug, Default)]
pub struct Replacements(Mutex<Segments>);

#[derive(Debug, Default)]
struct Segments {
    by_manifest: BTreeMap<(CorpusId, Digest), Arc<Replaced>>,
    oldest_first: VecDeque<(CorpusId, Digest)>,
    items: usize,
}

#[derive(Debug)]
struct Replaced {
    files: BTreeMap<FileOrdinal, (SegmentOrdinal, FileOrdinal)>,
    /// The findings of the old segments at the time of the listing. The segments may have been merged since.
    objects: BTreeMap<(RulesetId, SegmentOrdinal), FindingsObject>,
}

/// The earlier versions of one segment's files, with one ruleset's findings for them.
pub(crate) struct Predecessors {
    replaced: Option<Arc<Replaced>>,
    /// The segments with a lost manifest, each with its number of files. Any of those may be an earlier version.
    lost: Vec<(SegmentOrdinal, u32)>,
    objects: BTreeMap<SegmentOrdinal, FindingsObject>,
}

impl Replacements {
    /// Records the position of the earlier version of some `files` in the new segment with this `manifest`.
    pub fn record(
        &self,
        state: &State,
        corpus: CorpusId,
        manifest: Digest,
        files: BTreeMap<FileOrdinal, (SegmentOrdinal, FileOrdinal)>,
    ) {
        let old = old_segments(&files);
        let objects = state.coverage_of(corpus).flat_map(|(ruleset, coverage)| {
            old.iter().filter_map(move |segment| Some(((ruleset, *segment), *coverage.findings_of(*segment)?)))
        });
        let replaced = Replaced { objects: objects.collect(), files };
        let segments = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        segments.items += replaced.items();
        match segments.by_manifest.insert((corpus, manifest), Arc::new(replaced)) {
            Some(resent) => segments.items -= resent.items(),
            None => segments.oldest_first.push_back((corpus, manifest)),
        }
        while segments.items > MAX_ITEMS
            && let Some(oldest) = segments.oldest_first.pop_front()
        {
            segments.items -= segments.by_manifest.remove(&oldest).map_or(0, |replaced| replaced.items());
        }
    }

    /// Returns a ruleset's findings for the segments that hold earlier versions of the files in `manifest`.
    pub fn earlier_findings(
        &self,
        state: &State,
        (corpus, ruleset): (CorpusId, RulesetId),
        manifest: Digest,
    ) -> BTreeMap<SegmentOrdinal, FindingsObject> {
        let (Some(replaced), Some(coverage)) = (self.get(corpus, manifest), state.coverage(corpus, ruleset)) else {
            return BTreeMap::new();
        };
        let objects = old_segments(&replaced.files).into_iter().filter_map(|segment| {
            let listed = replaced.objects.get(&(ruleset, segment));
            Some((segment, *coverage.findings_of(segment).or(listed)?))
        });
        objects.collect()
    }

    pub(crate) fn find(
        &self,
        state: &State,
        (id, ruleset): (CorpusId, RulesetId),
        entry: &OutboxEntry,
    ) -> Option<Predecessors> {
        let (corpus, coverage) = (state.corpus(id)?, state.coverage(id, ruleset)?);
        let replaced = self.get(id, entry.manifest);
        // Later results of the segment are compared with its own earlier ones.
        let lost = if entry.live { corpus.predecessors.lost_before(entry.segment) } else { Vec::new() };
        let mut objects = self.earlier_findings(state, (id, ruleset), entry.manifest);
        objects.extend(lost.iter().filter_map(|segment| Some((*segment, *coverage.findings_of(*segment)?))));
        let lost: Vec<_> =
            lost.into_iter().filter_map(|segment| Some((segment, corpus.segment(segment)?.files))).collect();
        (!objects.is_empty() || !lost.is_empty()).then_some(Predecessors { replaced, lost, objects })
    }

    fn get(&self, corpus: CorpusId, manifest: Digest) -> Option<Arc<Replaced>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).by_manifest.get(&(corpus, manifest)).cloned()
    }
}

impl Replaced {
    /// Returns the segment's weight against `MAX_ITEMS`, including a fixed overhead.
    fn items(&self) -> usize {
        16 + self.files.len() + 2 * self.objects.len()
    }
}

impl Predecessors {
    /// Returns the position of a file's earlier version, if its segment has findings.
    pub(crate) fn of(&self, file: FileOrdinal) -> Option<(SegmentOrdinal, FileOrdinal)> {
        self.replaced.as_ref()?.files.get(&file).copied().filter(|(segment, _)| self.objects.contains_key(segment))
    }

    /// Returns whether the segment may hold the files of a lost manifest.
    pub(crate) fn has_lost_manifest(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Returns every file of the segments that have findings and whose manifest is lost.
    pub(crate) fn lost_files(&self) -> BTreeMap<SegmentOrdinal, BTreeSet<u32>> {
        let with_findings = self.lost.iter().filter(|(segment, _)| self.objects.contains_key(segment));
        with_findings.map(|(segment, files)| (*segment, (0..*files).collect())).collect()
    }

    pub(crate) fn object(&self, segment: SegmentOrdinal) -> Option<&FindingsObject> {
        self.objects.get(&segment)
    }
}

fn old_segments(files: &BTreeMap<FileOrdinal, (SegmentOrdinal, FileOrdinal)>) -> BTreeSet<SegmentOrdinal> {
    files.values().map(|(segment, _)| *segment).collect()
}
