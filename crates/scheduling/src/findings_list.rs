//! Finds the findings objects that differ between two states.

use std::{collections::BTreeMap, sync::Arc};

use roaring::RoaringBitmap;
use types::{CorpusId, Digest, RulesetId, SegmentOrdinal, Tenant};

use crate::{FindingsObject, Ruleset, State, lifecycle::EntryRecords, paged::PagedMap};

/// Identifies the result of one ruleset for one segment.
pub(crate) type ResultId = (CorpusId, SegmentOrdinal, RulesetId);
type Objects = PagedMap<SegmentOrdinal, FindingsObject>;

/// A copy of the parts of the state that describe one tenant's findings objects.
///
/// It shares pages of 1,024 segments with the state. Copying and comparing take one step per shared page.
#[derive(Debug)]
pub(crate) struct FindingsList {
    corpora: BTreeMap<CorpusId, CorpusList>,
}

#[derive(Debug, Default)]
struct CorpusList {
    hunts: BTreeMap<RulesetId, Objects>,
    gone: PagedMap<SegmentOrdinal, RoaringBitmap>,
    entries: EntryRecords,
    carried: BTreeMap<RulesetId, PagedMap<SegmentOrdinal, RoaringBitmap>>,
    /// The earlier manifest of each segment whose manifest was replaced.
    replaced: Arc<BTreeMap<SegmentOrdinal, Digest>>,
}

impl FindingsList {
    pub(crate) fn new(state: &State, tenant: &Tenant) -> Self {
        let corpora = state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant).map(|(id, corpus)| {
            // A report's objects are added when it is first activated, and a query's when it is deployed.
            let listed = state.coverage_of(id).filter(|(id, _)| !state.ruleset(*id).is_some_and(Ruleset::is_hidden));
            let hunts = listed.map(|(ruleset, it)| (ruleset, it.findings_map().clone())).collect();
            let carried = state.coverage_of(id).map(|(ruleset, it)| (ruleset, it.ended.carried().clone())).collect();
            let (gone, entries) = (corpus.gone_map().clone(), corpus.entries.clone());
            (id, CorpusList { hunts, gone, entries, carried, replaced: corpus.predecessors.shared.clone() })
        });
        Self { corpora: corpora.collect() }
    }

    /// Returns the number of findings objects.
    pub(crate) fn objects(&self) -> usize {
        self.corpora.values().flat_map(|corpus| corpus.hunts.values()).map(PagedMap::len).sum()
    }

    /// Returns the results whose findings object was added, replaced or removed since `earlier`, or whose segment has
    /// other gone or carried files, other reasons or another manifest. The list is sorted.
    pub(crate) fn changes_since(&self, earlier: &Self) -> Vec<ResultId> {
        let (empty, mut changes) = (CorpusList::default(), Vec::new());
        for id in keys_of_both(&self.corpora, &earlier.corpora) {
            let [new, old] = [self, earlier].map(|list| list.corpora.get(&id).unwrap_or(&empty));
            new.visit_changes(old, &mut |segment, ruleset| changes.push((id, segment, ruleset)));
        }
        changes.sort_unstable();
        changes.dedup();
        changes
    }
}

impl CorpusList {
    fn visit_changes(&self, earlier: &Self, visit: &mut dyn FnMut(SegmentOrdinal, RulesetId)) {
        let mut segments: Vec<_> =
            self.gone.differing(&earlier.gone).chain(self.entries.differing(&earlier.entries)).collect();
        if !Arc::ptr_eq(&self.replaced, &earlier.replaced) {
            let changed = self.replaced.iter().filter(|(segment, old)| earlier.replaced.get(*segment) != Some(*old));
            segments.extend(changed.map(|(segment, _)| *segment));
        }
        let empty = Objects::new();
        for ruleset in keys_of_both(&self.hunts, &earlier.hunts) {
            let [new, old] = [self, earlier].map(|list| list.hunts.get(&ruleset).unwrap_or(&empty));
            // The number of matched files is not listed, and can change while the object stays.
            let listed =
                |objects: &Objects, segment| objects.get(segment).map(|it| (it.version, it.lease, it.findings));
            let replaced = new.differing(old).filter(|segment| listed(new, *segment) != listed(old, *segment));
            let carried = self.carried.get(&ruleset).zip(earlier.carried.get(&ruleset));
            let carried = carried.into_iter().flat_map(|(new, old)| new.differing(old));
            let changed = segments.iter().copied().chain(carried);
            for segment in replaced.chain(changed.filter(|segment| new.get(*segment).is_some())) {
                visit(segment, ruleset);
            }
        }
    }
}

fn keys_of_both<K: Copy + Ord, V>(first: &BTreeMap<K, V>, second: &BTreeMap<K, V>) -> Vec<K> {
    first.keys().chain(second.keys().filter(|key| !first.contains_key(*key))).copied().collect()
}
