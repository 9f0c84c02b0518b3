//! Finds the files that each query would read in a sample of segments, and scales their cost to the whole corpus.

use std::{collections::BTreeSet, time::Duration};

use content_index::Query;
use download::RANGE_BYTES;
use futures::{StreamExt as _, stream};
use protocol::v1;
use telemetry::chain;
use tokio::time::Instant;
use types::{FileOrdinal, ReadEstimate};

use crate::{
    job::{Corpus, Runner, index::candidates, rule_test::Failure},
    origin::Origin,
    pool::SegmentFiles,
};

/// Time after which the remaining segments are left out of the sample. One segment takes seconds with thousands of
/// rules, and other on-demand requests wait meanwhile.
const TIME_LIMIT: Duration = Duration::from_secs(5);
/// Number of segments that are read concurrently for up to `FEW_QUERIES` queries. More queries need most of an index.
const CONCURRENT_SEGMENTS: usize = 8;
const FEW_QUERIES: usize = 8;

/// The cost of reading one sampled file, multiplied by the number of files that it stands for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    pub(super) bytes: f64,
    pub(super) requests: f64,
}

impl std::ops::AddAssign for Cost {
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.requests += other.requests;
    }
}

/// The files that some queries would read.
#[derive(Debug, Default)]
pub(super) struct Sample {
    /// The cost of the files that are read for any rule, such as those without an index.
    pub(super) unavoidable: Cost,
    /// The files that an index may exclude.
    pub(super) files: Vec<Cost>,
    /// For each query, the positions in `files` that it reads, or `None` if it reads all.
    pub(super) reads: Vec<Option<Vec<usize>>>,
}

/// One segment's files, and its candidates for each query. There are none if its index is lost.
type Queried = (SegmentFiles, Vec<BTreeSet<FileOrdinal>>);

impl Runner {
    pub(super) async fn sample_index(
        &self,
        corpus: &Corpus,
        segments: Vec<v1::WeightedSegment>,
        unindexed: v1::ReadEstimate,
        mut queries: Vec<Query>,
    ) -> Result<Sample, String> {
        let source = self.open_corpus(corpus).await.map_err(Failure::into_reason)?;
        let range_bytes = if matches!(source, Origin::Bucket(_)) { RANGE_BYTES } else { u64::MAX };
        let reads = queries.iter().map(|query| (!query.selects_everything()).then(Vec::new)).collect();
        let mut sample = Sample { reads, ..Sample::default() };
        queries.retain(|query| !query.selects_everything());
        // This query matches nothing, so its candidates are the files that are read for any rule.
        queries.insert(0, Query::any_literal(Vec::new()));

        let concurrency = if queries.len() <= FEW_QUERIES { CONCURRENT_SEGMENTS } else { 1 };
        let pending: Vec<_> = segments.iter().map(|it| self.query_segment(corpus, &source, it, &queries)).collect();
        let mut results = stream::iter(pending).buffered(concurrency);
        let (stop_at, mut represented) = (Instant::now() + TIME_LIMIT, 0.0);
        for segment in &segments {
            let Some(queried) = results.next().await else { break };
            let bytes = segment.segment.as_ref().map_or(0, |segment| segment.bytes);
            let weight = if bytes == 0 { 1.0 } else { segment.represented_bytes as f64 / bytes as f64 };
            sample.add(&queried?, weight, range_bytes);
            represented += segment.represented_bytes as f64;
            if Instant::now() >= stop_at {
                break;
            }
        }
        let total: f64 = segments.iter().map(|segment| segment.represented_bytes as f64).sum();
        let scale = if represented > 0.0 { total / represented } else { 1.0 };
        for cost in sample.files.iter_mut().chain([&mut sample.unavoidable]) {
            *cost = Cost { bytes: cost.bytes * scale, requests: cost.requests * scale };
        }
        let requests = unindexed.requests.max(unindexed.bytes.div_ceil(range_bytes));
        sample.unavoidable += Cost { bytes: unindexed.bytes as f64, requests: requests as f64 };
        Ok(sample)
    }

    async fn query_segment(
        &self,
        corpus: &Corpus,
        source: &Origin,
        segment: &v1::WeightedSegment,
        queries: &[Query],
    ) -> Result<Queried, String> {
        let digest = segment.segment.clone().unwrap_or_default().manifest().map_err(|error| chain(&error))?;
        let mut files = self.load_files(corpus, source, digest).await.map_err(Failure::into_reason)?;
        files.gone = segment.gone.iter().copied().map(FileOrdinal).collect();
        match Box::pin(candidates(self.inputs.store(), &digest, &files, queries.to_vec())).await {
            Ok(found) => Ok((files, found)),
            Err(error) if error.is_lost() => Ok((files, Vec::new())),
            Err(error) => Err(format!("failed to read a content index: {}", chain(&error))),
        }
    }
}

impl Sample {
    fn add(&mut self, (files, found): &Queried, weight: f64, range_bytes: u64) {
        let mut positions = Vec::new();
        for (file, entry) in files.ordinals().zip(&files.manifest.files) {
            let requests = entry.size.div_ceil(range_bytes).max(1);
            let cost = Cost { bytes: entry.size as f64 * weight, requests: requests as f64 * weight };
            // A scan skips a file only if its hash is stored.
            let is_hashed = files.hashes.as_ref().is_some_and(|hashes| hashes.get(file).is_some());
            let may_skip = is_hashed && found.first().is_some_and(|always| !always.contains(&file));
            positions.push(may_skip.then_some(self.files.len()));
            if may_skip {
                self.files.push(cost);
            } else if files.is_opened(file) {
                self.unavoidable += cost;
            }
        }
        for (reads, found) in self.reads.iter_mut().flatten().zip(found.iter().skip(1)) {
            reads.extend(found.iter().filter_map(|file| positions.get(file.0 as usize).copied().flatten()));
        }
    }

    /// Returns the positions of the files that a query reads besides the unavoidable ones.
    pub(super) fn files_of(&self, query: usize) -> impl Iterator<Item = usize> {
        let all = if self.reads[query].is_none() { 0..self.files.len() } else { 0..0 };
        self.reads[query].iter().flatten().copied().chain(all)
    }

    /// Returns the bytes that a query reads besides the unavoidable ones.
    pub(super) fn own_bytes(&self, query: usize) -> f64 {
        self.files_of(query).map(|file| self.files[file].bytes).sum()
    }

    pub(super) fn bytes_alone(&self, query: usize) -> u64 {
        round(self.unavoidable.bytes + self.own_bytes(query))
    }

    /// Returns the cost of running `queries` in one scan.
    pub(super) fn cost(&self, queries: impl IntoIterator<Item = usize>) -> ReadEstimate {
        let mut queries = queries.into_iter().peekable();
        let mut total = if queries.peek().is_some() { self.unavoidable } else { Cost::default() };
        let mut is_read = vec![false; self.files.len()];
        for file in queries.flat_map(|query| self.files_of(query)) {
            if !std::mem::replace(&mut is_read[file], true) {
                total += self.files[file];
            }
        }
        ReadEstimate { bytes: round(total.bytes), requests: round(total.requests) }
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
pub(super) fn round(value: f64) -> u64 {
    value.round() as u64
}
