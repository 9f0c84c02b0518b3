//! Compaction jobs: merge small segments and their results into one segment, without reading any scanned file.
//!
//! Every object is written to a key derived from the new manifest's digest or the job's lease. Readers therefore see no
//! change if a job fails or loses its lease.

mod files;
mod identities;
mod index;
mod layout;
mod replaced;
mod results;
mod values;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use objects::Loss;
use protocol::{ConvertError, v1};
use store::{Store, keys};
use tracing::warn;
use types::{CorpusKey, LeaseId, SegmentDescriptor, SegmentOrdinal};

use crate::pool::SegmentMemory;
use files::MergedFiles;
use layout::Layout;
use replaced::Replaced;

/// Maximum number of source segments that are read concurrently.
const CONCURRENT_READS: usize = 32;
/// Maximum number of rulesets that are merged concurrently. Each holds its findings for one segment in memory.
const CONCURRENT_TARGETS: usize = 4;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("the compaction job is invalid")]
    Convert(#[from] ConvertError),
    #[error("the compaction job is invalid: {0}")]
    Invalid(&'static str),
    #[error("failed to read or write the objects of a compaction")]
    Store(#[from] store::Error),
    #[error(transparent)]
    Identities(#[from] crate::identities::Error),
    #[error("the object {key} is damaged: {reason}")]
    Damaged { key: String, reason: String },
    #[error("the rule failures of segment {segment} are missing from {prefix}")]
    RuleFailuresMissing { prefix: String, segment: SegmentOrdinal },
    /// The leader recognizes this message, and stops retrying.
    #[error("the segments together list more archive members than one segment can")]
    TooManyMembers,
    #[error("failed to encode the merged findings")]
    Encode(#[source] findings::Error),
    #[error("a blocking task panicked or was cancelled")]
    Task(#[from] tokio::task::JoinError),
}

impl<E: std::fmt::Display> From<Loss<E>> for Error {
    fn from(loss: Loss<E>) -> Self {
        match loss {
            Loss::Missing { key } => store::Error::NotFound { key }.into(),
            Loss::Corrupt { key, error } => Self::damaged(&key, &error),
        }
    }
}

impl Error {
    fn damaged(key: &str, reason: &dyn std::fmt::Display) -> Self {
        Self::Damaged { key: key.to_owned(), reason: reason.to_string() }
    }
}

/// Writes the merged segment's manifest, hashes, change times, identities, findings, rule failures, dataset values and
/// content index.
///
/// Fails if an object of a source segment is missing or damaged, so that a merge never hides data loss. A lost content
/// index and lost identities are tolerated, because an index job rebuilds them. So are lost dataset values.
pub(crate) async fn run(store: &Store, lease: LeaseId, job: &v1::CompactJob) -> Result<v1::CompactionDone, Error> {
    let corpus: CorpusKey = job.corpus.clone().ok_or_else(ConvertError::missing("corpus"))?.try_into()?;
    let layout = Layout::new(SegmentOrdinal(job.ordinal), &job.sources)?;
    let merges: Vec<_> =
        job.targets.iter().map(|target| results::merge(store, &corpus, lease, &layout, target)).collect();
    let merges = stream::iter(merges).buffered(CONCURRENT_TARGETS).try_collect::<Vec<_>>();
    let files = Box::pin(files::merge(store, &layout, job.identities.then_some(&corpus.tenant)));
    let ((), files, merged) = tokio::join!(store.refresh_marker(), files, merges);
    let MergedFiles { descriptor, manifests, identity_level } = files?;
    let (mut results, mut replaced) = (Vec::new(), Replaced::new(&layout));
    for (result, keys) in merged? {
        results.push(result);
        keys.iter().for_each(|(source, key)| replaced.add(*source, key));
    }
    for source in layout.sources.iter().filter(|_| job.identities) {
        replaced.add(source.ordinal, &keys::identities(&corpus.tenant, &source.manifest));
    }
    let merge_index = async {
        if !(1..=content_index::FORMAT).contains(&job.index_format) {
            return 0;
        }
        if descriptor.is_large() && matches!(has_index(store, job.index_format, &descriptor).await, Ok(true)) {
            return job.index_format;
        }
        match index::merge(store, &layout, &manifests, descriptor.manifest, job.index_format).await {
            Ok(()) => job.index_format,
            Err(error) => {
                warn!(%corpus, reason = telemetry::chain(&error), "failed to merge content indexes");
                0
            }
        }
    };
    let (index_format, ()) = tokio::join!(merge_index, replaced.write(store, &descriptor.manifest));
    Ok(v1::CompactionDone {
        segment: Some(v1::Segment::new(layout.ordinal, &descriptor)),
        results,
        index_format,
        identity_level: identity_level.map(|level| level.0),
    })
}

/// Writes the content index for a later merge of `sources` into a large segment, so that [`run`] does not take long.
///
/// Succeeds without an index if that of a source is lost, as [`run`] does. Any other error fails the job, because a
/// retry costs less than reading the files again.
pub(crate) async fn prepare(store: &Store, memory: &SegmentMemory, sources: &[v1::CompactSource]) -> Result<(), Error> {
    let layout = Layout::new(SegmentOrdinal(0), sources)?; // the index does not depend on the ordinal
    let (descriptor, manifests) = files::describe(store, &layout).await?;
    if has_index(store, content_index::FORMAT, &descriptor).await? {
        return Ok(());
    }
    let _memory = memory.reserve(descriptor.scale()).await;
    match index::merge(store, &layout, &manifests, descriptor.manifest, content_index::FORMAT).await {
        Err(error @ (Error::Store(store::Error::NotFound { .. }) | Error::Damaged { .. })) => {
            warn!(reason = telemetry::chain(&error), "failed to merge content indexes");
            Ok(())
        }
        merged => merged,
    }
}

async fn has_index(store: &Store, format: u32, segment: &SegmentDescriptor) -> Result<bool, store::Error> {
    Ok(store.size(&keys::index(format, &segment.manifest)).await?.is_some())
}

async fn put_if_some(store: &Store, key: String, bytes: Option<Bytes>) -> Result<(), store::Error> {
    let Some(bytes) = bytes else { return Ok(()) };
    store.put(&key, bytes).await
}

#[cfg(test)]
mod tests;
