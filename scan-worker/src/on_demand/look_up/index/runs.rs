//! Reads the rows of runs, for a look-up or a merge.

use std::ops::Range;

use corpus::hash_index::{Row, Run};
use futures::{StreamExt as _, TryStreamExt as _, future::try_join_all, stream};
use protocol::v1;
use store::keys;
use tokio::task::spawn_blocking;

use super::{Failure, Index, is_near};

/// Number of keys that a look-up searches together, and of such chunks that it searches at once.
const KEYS_PER_CHUNK: usize = 1_024;
const CONCURRENT_CHUNKS: usize = 4;
/// Number of rows after which a report takes no further key.
const FULL_REPORT_ROWS: usize = 10_000;

type Selection<'s> = dyn Fn(&Row) -> bool + Sync + 's;

impl Index {
    /// Returns the selected rows of `buckets`, which must be ascending. Takes two round trips.
    async fn rows(&self, run: Run, buckets: &[u32], select: &Selection<'_>) -> Result<Vec<Row>, Failure> {
        let mut reads = Vec::new();
        for buckets in buckets.chunk_by(|a, b| Run::part_of(*a) == Run::part_of(*b)) {
            reads.push(self.rows_of_part(run, buckets, select));
        }
        Ok(try_join_all(reads).await?.concat())
    }

    async fn rows_of_part(&self, run: Run, buckets: &[u32], select: &Selection<'_>) -> Result<Vec<Row>, Failure> {
        let (Some(&first), Some(&last)) = (buckets.first(), buckets.last()) else { return Ok(Vec::new()) };
        let key = keys::hash_run(&self.corpus, run.id, Run::part_of(first));
        let offsets = self.read(run.id, &key, Run::offsets_range(first, last)).await?;
        let mut located = Vec::new();
        for &bucket in buckets {
            let range = Run::locate(&offsets, first, bucket).map_err(|error| Failure::corrupt(run.id, &key, &error))?;
            located.push((bucket, range));
        }
        let mut reads = Vec::new();
        for span in located.chunk_by(|(_, range), (_, next)| is_near(range, next)) {
            reads.push(self.rows_of_span(run, &key, span, select));
        }
        Ok(try_join_all(reads).await?.concat())
    }

    /// Reads some buckets with one request.
    async fn rows_of_span(
        &self,
        run: Run,
        key: &str,
        span: &[(u32, Range<u64>)],
        select: &Selection<'_>,
    ) -> Result<Vec<Row>, Failure> {
        let (Some((_, first)), Some((_, last))) = (span.first(), span.last()) else { return Ok(Vec::new()) };
        let bytes = self.read(run.id, key, first.start..last.end).await?;
        let position = |offset: u64| usize::try_from(offset - first.start).unwrap_or(usize::MAX);
        let mut rows = Vec::new();
        for (bucket, range) in span {
            let encoded = bytes.get(position(range.start)..position(range.end)).unwrap_or_default();
            let decoded = run.decode_bucket(*bucket, encoded).map_err(|error| Failure::corrupt(run.id, key, &error))?;
            rows.extend(decoded.filter(|row| select(row)));
        }
        Ok(rows)
    }

    /// Returns the rows that have one of the ascending `keys`, sorted, for each run.
    async fn find(&self, runs: &[Run], keys: &[u64]) -> Result<Vec<Vec<Row>>, Failure> {
        let select = |row: &Row| keys.binary_search(&row.key).is_ok();
        let buckets: Vec<_> = runs.iter().map(|run| buckets_of(*run, keys)).collect();
        let mut reads = Vec::new();
        for (run, buckets) in runs.iter().zip(&buckets) {
            reads.push(self.rows(*run, buckets, &select));
        }
        try_join_all(reads).await
    }
}

fn buckets_of(run: Run, keys: &[u64]) -> Vec<u32> {
    let mut buckets: Vec<_> = keys.iter().map(|key| run.bucket_of(*key)).collect();
    buckets.dedup();
    buckets
}

fn run_of(wire: &v1::HashRun) -> Run {
    Run { id: wire.id, buckets: wire.buckets.max(1) }
}

/// Finds the rows of the task's leading keys, until the report is full.
pub(super) async fn find(index: &Index, task: v1::FindHashRows) -> Result<v1::HashIndexReport, Failure> {
    let runs = Vec::from_iter(task.runs.iter().map(run_of));
    let searches: Vec<_> = task.keys.chunks(KEYS_PER_CHUNK).map(|keys| index.find(&runs, keys)).collect();
    let mut results = stream::iter(searches).buffered(CONCURRENT_CHUNKS);
    let (mut report, mut total) = (v1::HashIndexReport { rows: vec![Vec::new(); runs.len()], ..Default::default() }, 0);
    for keys in task.keys.chunks(KEYS_PER_CHUNK) {
        let found = results.try_next().await?.unwrap_or_default();
        for key in keys {
            for (rows, encoded) in found.iter().zip(&mut report.rows) {
                for row in rows[rows.partition_point(|row| row.key < *key)..].iter().take_while(|row| row.key == *key) {
                    row.encode(encoded);
                    total += 1;
                }
            }
            report.keys_done += 1;
            if total >= FULL_REPORT_ROWS {
                return Ok(report);
            }
        }
    }
    Ok(report)
}

/// Writes one part of a merged run. It holds about a million rows, however large the runs are.
pub(super) async fn merge(index: &Index, task: v1::MergeHashRuns) -> Result<v1::HashIndexReport, Failure> {
    let (output, part) = (run_of(&task.output.unwrap_or_default()), task.part);
    let wanted = output.keys_of(part);
    let mut reads = Vec::new();
    for source in &task.sources {
        reads.push(valid_rows(index, source, &wanted));
    }
    let sources = try_join_all(reads).await?;
    let encoded = spawn_blocking(move || {
        let mut rows = sources.concat();
        drop(sources);
        rows.sort(); // unlike an unstable sort, this only merges the sorted sources
        output.encode_part(part, &rows)
    });
    index.store.put(&keys::hash_run(&index.corpus, output.id, part), encoded.await?).await?;
    Ok(v1::HashIndexReport::default())
}

/// Returns the rows of `source` that have one of the `wanted` keys and are still valid.
async fn valid_rows(index: &Index, source: &v1::HashRun, wanted: &Range<u64>) -> Result<Vec<Row>, Failure> {
    let run = run_of(source);
    let buckets = Vec::from_iter(run.bucket_of(wanted.start)..=run.bucket_of(wanted.end.saturating_sub(1)));
    let select = |row: &Row| {
        wanted.contains(&row.key) && (row.is_overflow() || source.segments.binary_search(&row.segment).is_ok())
    };
    index.rows(run, &buckets, &select).await
}
