//! Finds the segments whose manifest several corpora have or had. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use scheduling::{Corpus, State};
use types::{CorpusId, Digest, SegmentOrdinal};

use super::Segment;

/// An incremental search of the state, which examines each segment once.
#[derive(Default)]
pub(super) struct Search {
    /// The first segment of each corpus that has not been examined.
    next: BTreeMap<CorpusId, SegmentOrdinal>,
    /// The manifests that are known to have been shared, even if only one corpus still has them.
    tainted: BTreeSet<Digest>,
}

pub(super) struct Found {
    /// The segments that were examined for the first time.
    pub(super) new: Vec<Segment>,
    /// The segments, new or not, that have turned out to be shared.
    pub(super) shared: Vec<Segment>,
}

impl Search {
    /// Returns whether every segment of `state` has been examined.
    pub(super) fn is_current(&self, state: &State) -> bool {
        state.corpora().all(|(id, corpus)| self.next.get(&id) == Some(&corpus.next_ordinal()))
    }

    /// Examines the segments that were added since the last call.
    pub(super) fn advance(&mut self, state: &State) -> Found {
        let new = self.take_new(state);
        let mut holders: BTreeMap<Digest, Vec<&Corpus>> = new.iter().map(|it| (it.manifest, Vec::new())).collect();
        for (_, corpus) in state.corpora() {
            // Iterate over the smaller side, so that one call takes at most one pass over all segments.
            let held: Vec<_> = if corpus.segment_count() as usize <= holders.len() {
                corpus.segments().map(|(_, segment)| segment.manifest).collect()
            } else {
                holders.keys().copied().filter(|manifest| corpus.has_manifest(manifest)).collect()
            };
            for manifest in held {
                holders.entry(manifest).and_modify(|corpora| corpora.push(corpus));
            }
        }
        holders.retain(|manifest, corpora| {
            self.tainted.contains(manifest) || !corpora.windows(2).all(|pair| is_same_location(pair[0], pair[1]))
        });
        self.tainted.extend(holders.keys());
        let all = state.corpora().filter(|_| !holders.is_empty());
        let all = all.flat_map(|(id, corpus)| segments(id, corpus, SegmentOrdinal(0)));
        Found { shared: all.filter(|segment| holders.contains_key(&segment.manifest)).collect(), new }
    }

    fn take_new(&mut self, state: &State) -> Vec<Segment> {
        self.next.retain(|id, _| state.corpus(*id).is_some());
        let mut new = Vec::new();
        for (id, corpus) in state.corpora() {
            let first = self.next.insert(id, corpus.next_ordinal());
            if first.is_none() {
                self.tainted.extend(corpus.predecessors.shared_manifests());
            }
            if first != Some(corpus.next_ordinal()) {
                new.extend(segments(id, corpus, first.unwrap_or_default()));
            }
        }
        new
    }
}

/// Returns the segments of a corpus from `first` onward.
pub(super) fn segments(id: CorpusId, corpus: &Corpus, first: SegmentOrdinal) -> impl Iterator<Item = Segment> {
    corpus.segments_from(first).map(move |(ordinal, it)| Segment { corpus: id, ordinal, manifest: it.manifest })
}

pub(super) fn is_directory(corpus: &Corpus) -> bool {
    corpus.spec.url.starts_with("file:")
}

/// Returns whether two corpora with equal listings have the same files.
///
/// The workers of two tenants can read one bucket URL from different endpoints. The listings of a directory include
/// inode numbers.
fn is_same_location(a: &Corpus, b: &Corpus) -> bool {
    a.spec.url == b.spec.url && (a.key.tenant == b.key.tenant || is_directory(a))
}
