//! Simulates a corpus that uses key ranges, events, compaction, retention and a content index, and tracks its files.
//!
//! Files are created, changed and deleted throughout. Their events arrive late, twice, out of order or never. Like real
//! workers, simulated workers find stored files only through catalogs and the tail (the segments not yet in a catalog).
//! The simulation checks these invariants:
//!
//! 1. No version of a file is ever stored twice, and none is marked as gone while it exists.
//! 2. An event is acknowledged only after its file is stored.
//! 3. No finding causes two alerts, even after a merge and a rescan.
//! 4. Once faults stop, exactly the existing files are stored, each match has one finding and one alert, all segments
//!    have an index and identities, and nothing is left to merge.
//! 5. A committed finding stays readable until retention drops its file or its hunt, even if the file is deleted.

mod checks;
mod client;
mod jobs;
mod listing;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

use scheduling::{Corpus, FindingsObject, State};
use types::{CorpusId, CorpusKey, Digest, LeaseId, Lock as _, SegmentOrdinal};

use super::verdicts::{self, is_match};
pub(super) use client::run;

const TENANT: &str = "busy";

/// The corpus's files and the objects that describe them.
#[derive(Default)]
pub(super) struct Bucket(Mutex<Contents>);

#[derive(Default)]
struct Contents {
    /// The current version of each file, by key.
    files: BTreeMap<Vec<u8>, u64>,
    versions_created: u64,
    manifests: BTreeMap<Digest, Vec<File>>,
    catalogs: BTreeMap<Digest, Vec<Stored>>,
    /// The file versions that each findings object reports as matches.
    findings: BTreeMap<(SegmentOrdinal, LeaseId), Vec<u64>>,
    /// The file versions that have caused an alert.
    alerted: BTreeSet<u64>,
}

/// One version of a file. The `version` number is unique across the whole corpus, and also serves as the finding ID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct File {
    key: Vec<u8>,
    version: u64,
}

/// A file and its place in a segment.
#[derive(Clone, Debug)]
struct Stored {
    file: File,
    manifest: Digest,
    index: u32,
}

/// Returns whether the simulation includes the incremental corpus for this seed. Simulations without that corpus start
/// with an older log format.
pub(super) fn is_enabled(seed: u64) -> bool {
    seed % 4 == 3
}

/// Returns whether the corpus has verdicts for this seed. If it has, the worker of an earlier release cannot scan it.
pub(super) fn is_gated(seed: u64) -> bool {
    seed % 8 == 3
}

pub(super) fn corpus_key() -> CorpusKey {
    CorpusKey { tenant: TENANT.parse().unwrap(), name: "files".parse().unwrap() }
}

fn find_corpus(state: &State) -> Option<(CorpusId, &Corpus)> {
    let id = state.corpus_id(&corpus_key())?;
    Some((id, state.corpus(id)?))
}

impl verdicts::Files for Bucket {
    fn versions(&self, manifest: Digest) -> Vec<u64> {
        self.0.locked().manifests[&manifest].iter().map(|file| file.version).collect()
    }

    fn is_found(&self, segment: SegmentOrdinal, object: &FindingsObject, version: u64) -> bool {
        self.0.locked().findings[&(segment, object.lease)].contains(&version)
    }
}

impl Contents {
    fn exists(&self, file: &File) -> bool {
        self.files.get(&file.key) == Some(&file.version)
    }

    /// Returns the files of a manifest, including gone ones.
    fn files_of(&self, manifest: Digest) -> impl Iterator<Item = Stored> {
        (0..).zip(&self.manifests[&manifest]).map(move |(index, file)| Stored { file: file.clone(), manifest, index })
    }
}

#[test]
fn verdicts_are_released_withdrawn_and_merged() {
    super::tally::assert_all_occur_in((1..=super::MAX_SEEDS).filter(|seed| is_gated(*seed)), verdicts::EVENTS);
}

#[test]
fn ranges_events_merges_and_indexes_all_occur() {
    // Few seeds lose a worker during a range listing or a merge. Trying some that do first only saves time.
    let seeds = [79, 23, 7, 31, 91].into_iter().chain(1..=super::MAX_SEEDS).filter(|seed| is_enabled(*seed));
    super::tally::assert_all_occur_in(seeds, &[checks::EVENTS, client::EVENTS, listing::EVENTS].concat());
}
