//! Runs one page of a look-up in a corpus's hash index.
//!
//! A worker finds the rows of the wanted hashes, the leader discards those that are no longer valid, and a worker reads
//! the places of the others. Nothing here takes time per covered segment.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use corpus::hash_index::{MAX_ROWS_PER_KEY, Row, key_of};
use protocol::{
    look_up::Query,
    v1::{self, OrderKind, hash_index_order::Task, scan_done_report::Result as Report},
};
use scheduling::{Corpus, HashIndex};
use tonic::Status;
use types::{ContentHashes, FileHash, FileOrdinal, SegmentOrdinal};

use super::{
    page::{Page, Stage},
    workers::WORKER_TIMEOUT,
};
use crate::{
    leader::orders,
    low_priority::decoding,
    maintenance::hash_index::{self, counts},
    node::Node,
};

/// A look-up in the index of one corpus.
pub(super) struct IndexedLookUp<'a> {
    pub(super) node: &'a Node,
    pub(super) page: &'a Page,
    /// The corpus, as it was when the look-up began.
    pub(super) corpus: &'a Corpus,
    pub(super) query: &'a Query,
    /// Whether the caller accepts only some of the places of a common hash.
    pub(super) allows_capping: bool,
}

/// The reason why a page has no result.
enum Stop {
    /// The look-up continues at this cursor.
    Retry(String),
    Failed(Status),
}

/// The valid rows of some keys.
#[derive(Default)]
struct Candidates {
    /// The segment and the number of each block to read.
    blocks: BTreeSet<(u32, u32)>,
    /// The keys of which some rows were left out.
    capped: BTreeSet<u64>,
}

impl IndexedLookUp<'_> {
    /// Looks up the next hashes. After the last one, adds the gaps of the covered segments to `gaps`.
    ///
    /// If the index cannot answer, returns an empty page whose cursor starts the corpus again.
    pub(super) async fn run(&self, gaps: &mut v1::AnswerCoverage) -> Result<v1::LookUpFilesResponse, Status> {
        match self.next_page(gaps).await {
            Ok(response) => Ok(response),
            Err(Stop::Retry(cursor)) => {
                Ok(v1::LookUpFilesResponse { cursor, remaining_files: self.page.total_files, ..Default::default() })
            }
            Err(Stop::Failed(status)) => Err(status),
        }
    }

    async fn next_page(&self, gaps: &mut v1::AnswerCoverage) -> Result<v1::LookUpFilesResponse, Stop> {
        let (index, revision) = (&self.corpus.hash_index, self.corpus.hash_index.revision());
        let first_key = match self.page.stage {
            Stage::Index { revision: began_with, first_key } if began_with == revision => first_key,
            // Other segments are covered now, and the earlier hashes were not looked up in all of them.
            Stage::Index { .. } | Stage::Start | Stage::Uncovered { .. } | Stage::Direct => 0,
        };
        let hashes = if let Query::Hashes(hashes) = self.query { hashes.as_slice() } else { &[] };
        let keys: BTreeSet<_> = hashes.iter().map(key_of).filter(|key| *key >= first_key).collect();
        let keys = Vec::from_iter(keys);
        let runs =
            index.runs().iter().map(|(id, run)| v1::HashRun { id: *id, buckets: run.buckets, segments: Vec::new() });
        let find = Task::Find(v1::FindHashRows { runs: runs.collect(), keys: keys.clone() });
        let found = self.order(find).await?;
        if found.rows.len() != index.runs().len() || (found.keys_done == 0 && !keys.is_empty()) {
            return Err(self.search_directly());
        }
        let next_key = keys.get(found.keys_done as usize).copied();
        let is_done = |hash: &&FileHash| (first_key..next_key.unwrap_or(u64::MAX)).contains(&key_of(hash));
        let done: Vec<_> = hashes.iter().filter(is_done).copied().collect();
        let (bytes, copy) = (found.rows.iter().map(Vec::len).sum::<usize>(), index.clone());
        let candidates = decoding(bytes, move || Candidates::of(&copy, &found.rows)).await.map_err(Stop::Failed)?;
        let mut response = self.read_places(done, candidates).await?;

        (response.cursor, response.remaining_files) = match next_key {
            Some(first_key) => self.page.continue_in(Stage::Index { revision, first_key }, 0),
            None => {
                let (coverage, own_gaps) = counts::decode(index.totals(), self.page.name.as_str(), &self.query.kinds());
                gaps.include(own_gaps);
                response.coverage = Some(coverage);
                self.page.continue_in(Stage::Uncovered { revision }, coverage.files)
            }
        };
        Ok(response)
    }

    /// Returns the places of `hashes` in the candidates' blocks.
    async fn read_places(
        &self,
        hashes: Vec<FileHash>,
        candidates: Candidates,
    ) -> Result<v1::LookUpFilesResponse, Stop> {
        let capped: Vec<_> = hashes.iter().filter(|hash| candidates.capped.contains(&key_of(hash))).copied().collect();
        if !capped.is_empty() && !self.allows_capping {
            return Err(self.search_directly());
        }
        let blocks = candidates.blocks.iter().filter_map(|&(segment, block)| {
            let record = self.corpus.hash_index.segment(SegmentOrdinal(segment))?;
            Some(v1::PlaceBlock { pack: record.pack, start: record.start, segment, block })
        });
        let task = v1::ReadHashPlaces { query: Some((&Query::Hashes(hashes)).into()), blocks: blocks.collect() };
        let v1::HashIndexReport { mut places, files, .. } =
            if task.blocks.is_empty() { v1::HashIndexReport::default() } else { self.order(Task::Read(task)).await? };
        for (place, file) in places.iter_mut().zip(files) {
            place.gone = self.corpus.is_gone(SegmentOrdinal(place.segment), FileOrdinal(file));
        }
        // The places that were left out may include the only copy that still exists.
        if !capped.is_empty() && !all_exist(&capped, &places) {
            return Err(self.search_directly());
        }
        let capped_hashes = capped.iter().map(|hash| hash.as_bytes().to_vec()).collect();
        Ok(v1::LookUpFilesResponse { places, capped_hashes, ..Default::default() })
    }

    async fn order(&self, task: Task) -> Result<v1::HashIndexReport, Stop> {
        let Self { node, page, corpus, .. } = *self;
        let order = hash_index::order(&node.storage.store, page.corpus.clone().unwrap_or_default(), task);
        let result =
            Box::pin(orders::run(&node.on_demand, &corpus.key.tenant, OrderKind::HashIndex, order, WORKER_TIMEOUT));
        let (worker, report) = result.await.map_err(Stop::Failed)?;
        let Report::HashIndex(report) = report else { return Err(Stop::Failed(orders::unexpected_result(&worker))) };
        if report.error.is_empty() {
            return Ok(report);
        }
        tracing::warn!(corpus = %page.id, worker, error = report.error, "failed to read the hash index");
        if let Some(damaged) = report.damaged
            && corpus.hash_index.objects().contains(&damaged)
            && hash_index::discard(&node.proposer, page.id, damaged).await.is_ok()
            && let Some(applied) = node.replica.view.last_applied()
        {
            return Err(Stop::Retry(page.restart_at(applied.index)));
        }
        Err(self.search_directly())
    }

    fn search_directly(&self) -> Stop {
        Stop::Retry(self.page.continue_in(Stage::Direct, 0).0)
    }
}

/// Returns whether each of `hashes` has a place that is not gone.
fn all_exist(hashes: &[FileHash], places: &[v1::FilePlace]) -> bool {
    let existing = places.iter().filter(|place| !place.gone).filter_map(|place| place.hashes().ok().flatten());
    let existing: HashSet<_> = existing.flat_map(ContentHashes::known).collect();
    hashes.iter().all(|hash| existing.contains(hash))
}

impl Candidates {
    /// Selects the newest valid rows of each key. `rows` has the encoded rows of each of the index's runs.
    fn of(index: &HashIndex, rows: &[Vec<u8>]) -> Self {
        let (mut candidates, mut by_key) = (Self::default(), BTreeMap::<u64, Vec<(u32, u32)>>::new());
        for (run, rows) in index.runs().values().zip(rows) {
            for row in Row::decode_all(rows) {
                if row.is_overflow() {
                    candidates.capped.insert(row.key);
                } else if run.segments.contains(row.segment) {
                    by_key.entry(row.key).or_default().push((row.segment, row.block));
                }
            }
        }
        for (key, mut blocks) in by_key {
            blocks.sort_unstable();
            candidates.capped.extend((blocks.len() > MAX_ROWS_PER_KEY).then_some(key));
            candidates.blocks.extend(blocks.into_iter().rev().take(MAX_ROWS_PER_KEY));
        }
        candidates
    }
}
