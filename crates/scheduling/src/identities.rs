//! Tracks how complete the identities object of each segment is. That object holds the hashes, first-seen times and
//! archive members of the segment's files.
//!
//! A level only decides whether a segment needs a backfill. Look-ups count missing hashes from the objects themselves,
//! so a wrong level cannot hide a file.

use std::{collections::BTreeMap, sync::Arc};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{CorpusId, Exception, IdentityLevel, SegmentOrdinal};

use crate::{Command, Corpus, State};

/// The log format that introduced identities objects.
pub const IDENTITIES_FORMAT: u32 = 12;
/// Maximum number of segments in one command that repeats their backfill. At 5 bytes each, it takes 250 kB.
const MAX_REPEATED: usize = 50_000;

/// The segments that may have an identities object, by level. The bitmaps are disjoint and non-empty.
///
/// A segment at [`IdentityLevel::NONE`] has an object that is incomplete or lost. It is still listed, because the
/// object may hold first-seen times that no backfill can restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct IdentityLevels(Arc<BTreeMap<u32, RoaringBitmap>>);

impl IdentityLevels {
    /// Returns whether no job has reported an identities object for any live segment.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the level of a segment's object, or `None` if no job has reported one.
    pub fn get(&self, segment: SegmentOrdinal) -> Option<IdentityLevel> {
        self.0.iter().find(|(_, segments)| segments.contains(segment.0)).map(|(level, _)| IdentityLevel(*level))
    }

    /// Returns the level of a segment's object, or [`IdentityLevel::NONE`] if it has none.
    pub fn level_of(&self, segment: SegmentOrdinal) -> IdentityLevel {
        self.get(segment).unwrap_or_default()
    }

    /// Returns the segments whose level has every flag of `wanted`.
    pub fn containing(&self, wanted: IdentityLevel) -> RoaringBitmap {
        self.bitmaps_containing(wanted).fold(RoaringBitmap::new(), |all, segments| all | segments)
    }

    fn bitmaps_containing(&self, wanted: IdentityLevel) -> impl Iterator<Item = &RoaringBitmap> {
        self.0.iter().filter(move |(level, _)| IdentityLevel(**level).contains(wanted)).map(|(_, segments)| segments)
    }

    pub(crate) fn set(&mut self, segment: SegmentOrdinal, level: IdentityLevel) {
        if self.get(segment) != Some(level) {
            self.forget(segment);
            Arc::make_mut(&mut self.0).entry(level.0).or_default().insert(segment.0);
        }
    }

    /// Lowers the level of a segment's object, if it has one, to [`IdentityLevel::NONE`].
    pub(crate) fn invalidate(&mut self, segment: SegmentOrdinal) {
        if self.get(segment).is_some() {
            self.set(segment, IdentityLevel::NONE);
        }
    }

    /// Removes the record of a segment.
    pub(crate) fn forget(&mut self, segment: SegmentOrdinal) {
        if self.get(segment).is_some() {
            Arc::make_mut(&mut self.0).retain(|_, segments| {
                segments.remove(segment.0);
                !segments.is_empty()
            });
        }
    }

    /// Returns whether the bitmaps are non-empty, disjoint and subsets of `live`.
    pub(crate) fn is_within(&self, live: &RoaringBitmap) -> bool {
        let all = self.containing(IdentityLevel::NONE);
        self.0.values().all(|segments| !segments.is_empty())
            && self.0.values().map(RoaringBitmap::len).sum::<u64>() == all.len()
            && all.is_subset(live)
    }
}

impl Corpus {
    /// Returns the live segments whose identities object lacks something that the corpus's settings require.
    pub fn unidentified(&self) -> RoaringBitmap {
        self.live() - self.identities.containing(self.spec.identity_level())
    }

    /// Returns whether no segment is [unidentified](Self::unidentified), without building a bitmap.
    pub(crate) fn is_identified(&self) -> bool {
        let identified = self.identities.bitmaps_containing(self.spec.identity_level());
        identified.map(RoaringBitmap::len).sum::<u64>() == u64::from(self.segment_count())
    }
}

impl State {
    /// Returns the commands that repeat a corpus's backfill after its size or archive limits have changed. The jobs read
    /// only the files that the change affects.
    ///
    /// An active hunt's rescans read those files. Then only the segments that may have unopened containers are repeated,
    /// so that look-ups have an open gap until the members are known.
    pub fn backfills_for_new_limits(&self, id: CorpusId) -> Vec<Command> {
        let Some(corpus) = self.corpus(id) else { return Vec::new() };
        let mut segments = corpus.identities.containing(IdentityLevel::WRITTEN);
        if self.active_hunts(id).next().is_some() {
            segments &= self.segments_with_possible_containers(id, corpus);
        }
        let segments: Vec<_> = segments.iter().map(SegmentOrdinal).collect();
        let repeat = |segments: &[SegmentOrdinal]| Command::Repair {
            corpus: id,
            rescan: Vec::new(),
            list_now: false,
            lost_identities: segments.to_vec(),
        };
        segments.chunks(MAX_REPEATED).map(repeat).collect()
    }

    /// Returns the segments that may have a file which was skipped for its size, if the corpus opens containers.
    fn segments_with_possible_containers(&self, id: CorpusId, corpus: &Corpus) -> RoaringBitmap {
        let may_have_skipped = |segment: SegmentOrdinal| {
            let mut hunts = self.coverage_of(id).filter(|(_, hunt)| hunt.done_version(segment).is_some());
            hunts.all(|(_, hunt)| hunt.plain_exceptions_of(segment).any(|(_, it)| it == Exception::TooLarge))
        };
        let limit = corpus.spec.max_file_bytes;
        let large = corpus.segments().filter(|(_, it)| it.bytes.min(corpus.spec.max_container_bytes()) > limit);
        large.filter(|(segment, _)| may_have_skipped(*segment)).map(|(segment, _)| segment.0).collect()
    }
}
