//! Digests the parts of the state that change when the result of a look-up may change.
//!
//! Workers rewrite a segment's identities in place, so their changes are inferred from the results of jobs. Another
//! hunt with the same results changes no stamp.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, Weak},
};

use scheduling::{Corpus, Coverage, State};
use serde::{Deserialize, Serialize};
use types::{CorpusId, Digest, Lock as _, SegmentOrdinal};

/// Number of consecutive ordinals that are looked up together, and share a stamp.
pub(super) const BLOCK_SEGMENTS: u32 = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stamp {
    /// Covers the files, their hashes and their members.
    pub(super) contents: Digest,
    /// Covers the gone files and the exceptions. It matters only if a look-up had gaps.
    pub(super) causes: Digest,
}

/// The stamp of each block that has a live segment.
pub(super) type Stamps = Arc<BTreeMap<u32, Stamp>>;

/// The latest stamps of each corpus, which all reports share. Every job replaces its corpus's `Arc` when it ends.
#[derive(Default)]
pub(super) struct StampCache(Mutex<BTreeMap<CorpusId, (Weak<Corpus>, Stamps)>>);

pub(super) fn block_of(segment: SegmentOrdinal) -> u32 {
    segment.0 / BLOCK_SEGMENTS
}

impl StampCache {
    pub(super) fn get(&self, state: &State, id: CorpusId) -> Stamps {
        let Some(corpus) = state.shared_corpus(id) else { return Stamps::default() };
        let current = Arc::downgrade(&corpus);
        if let Some((_, stamps)) = self.0.locked().get(&id).filter(|(known, _)| known.ptr_eq(&current)) {
            return Arc::clone(stamps);
        }
        let hunts: Vec<_> = state.coverage_of(id).map(|(_, hunt)| hunt).collect();
        let stamps = compute(&corpus, &hunts);
        let mut cache = self.0.locked();
        cache.retain(|_, (known, _)| known.strong_count() > 0);
        cache.insert(id, (current, Arc::clone(&stamps)));
        stamps
    }
}

fn compute(corpus: &Corpus, hunts: &[&Coverage]) -> Stamps {
    let (mut members, mut with_problems) = (BTreeMap::<SegmentOrdinal, u64>::new(), BTreeSet::<SegmentOrdinal>::new());
    for hunt in hunts {
        with_problems.extend(hunt.excepted().map(|(segment, _)| segment));
        for (segment, archives) in hunt.archives() {
            let count = archives.listed.values().map(|it| it.members).fold(archives.members, u64::saturating_add);
            let most = members.entry(segment).or_default();
            *most = count.max(*most);
            with_problems.extend(archives.incomplete().next().map(|_| segment));
        }
    }
    let gone: BTreeMap<_, _> = corpus.gone().map(|(segment, files)| (segment, files.len())).collect();
    let mut blocks = BTreeMap::<u32, (Vec<u8>, Vec<u8>)>::new();
    for (ordinal, segment) in corpus.segments() {
        let (contents, causes) = blocks.entry(block_of(ordinal)).or_default();
        contents.extend(ordinal.0.to_le_bytes());
        contents.extend(segment.manifest.as_bytes());
        contents.extend(corpus.identities.level_of(ordinal).0.to_le_bytes());
        contents.extend(members.get(&ordinal).copied().unwrap_or(0).to_le_bytes());

        let mut done = hunts.iter().filter(|hunt| hunt.done_version(ordinal).is_some()).peekable();
        causes.push(u8::from(done.peek().is_some()));
        causes.extend(gone.get(&ordinal).copied().unwrap_or(0).to_le_bytes());
        if with_problems.contains(&ordinal) {
            let distinct: BTreeSet<_> = done.map(|hunt| problems(hunt, ordinal)).collect();
            causes.extend(Digest::of_parts(distinct.iter().map(String::as_bytes)).as_bytes());
        }
    }
    let spec = &corpus.spec;
    let settings =
        format!("{:?}", (spec.max_file_bytes, spec.archives, spec.identity_level().0, corpus.archive_formats));
    let stamps = blocks.into_iter().map(|(block, (contents, causes))| {
        let contents = Digest::of_parts([settings.as_bytes(), contents.as_slice()]);
        (block, Stamp { contents, causes: Digest::of(&causes) })
    });
    Arc::new(stamps.collect())
}

/// Describes the files of a segment that a hunt could not read in full.
fn problems(hunt: &Coverage, segment: SegmentOrdinal) -> String {
    let archives = hunt.archives_of(segment).into_iter().flat_map(|archives| archives.incomplete());
    let archives: Vec<_> = archives.map(|(file, archive)| (file, archive.members, &archive.problems)).collect();
    format!("{:?} {archives:?}", hunt.excepted_of(segment).collect::<Vec<_>>())
}
