//! Builds a run and its pack from the manifests and identities of some segments.

use std::{convert, sync::Arc};

use corpus::{
    FileEntry, Identities, Manifest,
    hash_index::{Run, SegmentPlaces},
};
use futures::{StreamExt as _, stream};
use protocol::v1;
use store::keys;
use tokio::task::spawn_blocking;
use tracing::{debug, warn};
use types::HashKind;

use super::{Failure, Index};
use crate::{
    job::Corpus,
    on_demand::look_up::{
        hashes::{self, HashFilter, LOST_KEY},
        missing::{self, Requirements},
        objects::{Reader, SegmentObjects},
    },
};

/// Number of segments that are read concurrently. Only one is decoded at a time.
const CONCURRENT_SEGMENTS: usize = 16;
/// Size of the pack after which a build takes no further segment. The rows take about half as much again.
const FULL_PACK_BYTES: usize = 48 << 20;

/// The parts of a build that its segments share.
struct Build {
    id: u64,
    reader: Reader,
    /// A filter that selects nothing.
    filter: Arc<HashFilter>,
    requirements: Arc<Requirements>,
}

pub(super) async fn run(
    index: &Index,
    corpus: &Corpus,
    task: v1::BuildHashRun,
) -> Result<v1::HashIndexReport, Failure> {
    let build = Build {
        id: task.id,
        reader: Reader::new(index.store.clone(), corpus.key.tenant.clone(), index.budget.clone()),
        filter: Arc::new(HashFilter::new(Vec::new())),
        requirements: Arc::new(Requirements::new(corpus, HashKind::ALL.to_vec())),
    };
    let reads: Vec<_> = task.segments.iter().map(|segment| Box::pin(build.read(segment))).collect();
    let mut results = stream::iter(reads).buffered(CONCURRENT_SEGMENTS);
    let (mut report, mut pack, mut rows) = (v1::HashIndexReport::default(), Vec::new(), Vec::new());
    while pack.len() < FULL_PACK_BYTES
        && let Some(result) = results.next().await
    {
        match result {
            Ok((segment, mut places)) => {
                let [start, count] = [pack.len(), places.rows.len()].map(|it| u32::try_from(it).unwrap_or(u32::MAX));
                report.segments.push(v1::IndexedSegment { start, rows: count, ..segment });
                pack.append(&mut places.bytes);
                rows.append(&mut places.rows);
            }
            Err((segment, reason)) => {
                warn!(corpus = %corpus.key, segment, reason, "failed to add a segment to the hash index");
                report.unreadable.push(segment);
            }
        }
    }
    drop(results);
    if report.segments.is_empty() {
        return Ok(report);
    }
    let run = Run::new(task.id, rows.len() as u64);
    let parts = spawn_blocking(move || {
        rows.sort_unstable();
        Vec::from_iter((0..run.parts()).map(|part| run.encode_part(part, &rows)))
    });
    if !pack.is_empty() {
        index.store.put(&keys::hash_pack(&index.corpus, run.id), pack.into()).await?;
    }
    for (part, bytes) in (0..).zip(parts.await?) {
        index.store.put(&keys::hash_run(&index.corpus, run.id, part), bytes).await?;
    }
    debug!(corpus = %corpus.key, segments = report.segments.len(), "run of the hash index written");
    Ok(v1::HashIndexReport { buckets: run.buckets, ..report })
}

/// Returns a stand-in for a lost manifest whose files are all gone.
fn lost_manifest(files: u32) -> Manifest {
    let entry = FileEntry { key: LOST_KEY.to_vec(), size: 0, etag: String::new() };
    Manifest { files: vec![entry; files as usize], discriminator: 0 }
}

impl Build {
    /// Returns a segment's record and places, or else its ordinal and the reason why it cannot be indexed.
    async fn read(&self, segment: &v1::SearchSegment) -> Result<(v1::IndexedSegment, SegmentPlaces), (u32, String)> {
        let wire = segment.segment.clone().unwrap_or_default();
        let (id, ordinal) = (self.id, wire.ordinal);
        let descriptor = wire.descriptor().map_err(|error| (ordinal, error.to_string()))?;
        let mut objects = SegmentObjects::new(&self.reader, &descriptor);
        // The counts come from a real search, so that they cannot differ from those of an uncovered segment.
        let mut found = Box::pin(hashes::search(&mut objects, &self.filter, &self.requirements, segment)).await;
        if objects.is_lost_for_good(segment) {
            found.gaps.gaps = vec![v1::CoverageGap::new(v1::CoverageGapKind::LostRecords, "", descriptor.files.into())];
        }
        let manifest = objects.select_manifest(convert::identity).await;
        let mut encoded = None;
        if let Some(manifest) =
            manifest.or_else(|| objects.is_lost_for_good(segment).then(|| lost_manifest(descriptor.files)))
        {
            let (manifest, requirements) = (Arc::new(manifest), Arc::clone(&self.requirements));
            let encode = move |identities: Identities| {
                let places = SegmentPlaces::encode(id, ordinal, &manifest, &identities)?;
                Some((places, requirements.find_missing(&identities)))
            };
            let overview = objects.overview().await;
            encoded = objects.select_identities(overview, encode).await.flatten();
        }
        let is_lost = objects.is_lost_for_good(segment);
        if let Some(reason) = objects.into_error().filter(|_| !is_lost) {
            return Err((ordinal, reason));
        }
        let (places, missing) = encoded.ok_or_else(|| (ordinal, "the segment has too many members".to_owned()))?;
        let lacking = missing::lacking_files(&missing, segment);
        let record = v1::IndexedSegment {
            ordinal,
            coverage: Some(v1::HashCoverage { files: descriptor.files.into(), ..found.coverage }),
            gaps: Some(found.gaps),
            many_lacking: lacking.is_none(),
            lacking: lacking.unwrap_or_default(),
            ..Default::default()
        };
        Ok((record, places))
    }
}
