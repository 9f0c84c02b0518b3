//! Concatenates one ruleset's records of dataset values for the merged segment.

use corpus::DatasetValues;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use protocol::{ConvertError, v1};
use store::{Store, keys};
use tracing::warn;
use types::{CorpusKey, LeaseId, RulesetKey, RulesetVersion, SegmentOrdinal};

use super::{CONCURRENT_READS, Error, layout::Layout};

/// The sources' records, with the files' positions in the merged segment.
pub(super) struct MergedValues {
    /// `None` if the record of a source is lost.
    record: Option<DatasetValues>,
    /// The keys of the sources' records, each with its segment.
    pub(super) replaced: Vec<(SegmentOrdinal, String)>,
}

impl MergedValues {
    /// Reads the records. A lost one is tolerated, because the next check then scans all files.
    pub(super) async fn read(
        store: &Store,
        ruleset: &RulesetKey,
        corpus: &CorpusKey,
        layout: &Layout,
        inputs: &[v1::CompactValues],
    ) -> Result<Self, Error> {
        let mut replaced = Vec::new();
        for input in inputs {
            let object = input.object.as_ref().ok_or_else(ConvertError::missing("values.object"))?;
            let lease: LeaseId = object.lease.ok_or_else(ConvertError::missing("values.object.lease"))?.into();
            let segment = SegmentOrdinal(input.segment);
            let key = keys::dataset_values(ruleset, RulesetVersion(object.version), corpus, segment, lease);
            replaced.push((segment, key));
        }
        let reads: Vec<_> = replaced.iter().map(|(_, key)| objects::dataset_values(key.clone()).read(store)).collect();
        let records: Vec<_> = stream::iter(reads).buffered(CONCURRENT_READS).try_collect().await?;

        let mut merged = DatasetValues::default();
        for (position, record) in records.into_iter().enumerate() {
            let record = match record {
                Ok(record) => record,
                Err(loss) => {
                    warn!(%loss, "recorded dataset values are lost; every merged file counts as changed");
                    return Ok(Self { record: None, replaced });
                }
            };
            for (old, new) in layout.source(replaced[position].0)?.moves() {
                merged.set(new, record.get(old));
            }
        }
        Ok(Self { record: Some(merged), replaced })
    }

    /// Writes the merged record to `key`, unless it is empty or unknown.
    pub(super) async fn write(&self, store: &Store, key: &str) -> Result<v1::ValuesObject, store::Error> {
        match &self.record {
            None => Ok(v1::ValuesObject::Unspecified),
            Some(record) if record.is_empty() => Ok(v1::ValuesObject::None),
            Some(record) => store.put(key, record.encode()).await.map(|()| v1::ValuesObject::Written),
        }
    }
}
