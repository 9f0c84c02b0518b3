//! Fetches a findings object and checks it against the leader's listing.

use findings::{Finding, Selection};
use futures::future::BoxFuture;
use protocol::{ConvertError, v1};
use types::{CorpusKey, LeaseId, RulesetKey, RulesetVersion, SegmentOrdinal};

use super::ObjectReader;
use crate::{Error, Result};

/// A findings object that has been fetched but not decoded. Decoding takes a few microseconds per finding, so a server
/// should decode on a blocking thread.
pub struct Download {
    key: String,
    version: RulesetVersion,
    segment: SegmentOrdinal,
    /// Number of findings that the leader recorded.
    expected: u32,
    /// The sorted IDs for which the object is kept, or nothing if it is among the results.
    kept: Vec<u8>,
    bytes: Vec<u8>,
}

impl Download {
    /// Fetches an object that the leader listed.
    pub fn fetch<'a>(object: &'a v1::FindingsObject, reader: &'a mut ObjectReader<'_>) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            reader.open(&object.storage_url, &object_key(object)?.0).await;
            Self::fetch_opened(object, reader).await
        })
    }

    /// Like [`Self::fetch`], for a reader that has already opened the object's storage.
    pub(super) async fn fetch_opened(object: &v1::FindingsObject, reader: &ObjectReader<'_>) -> Result<Self> {
        let (key, version, segment) = object_key(object)?;
        let bytes = reader.get(object, &key).await?;
        Ok(Self { key, version, segment, expected: object.findings, kept: object.kept.clone(), bytes })
    }

    /// Decodes the object's findings, ignoring any that belong to a different ruleset version or segment than the
    /// leader listed. Of a kept object, returns only the findings for which it is kept.
    pub fn decode(self) -> Result<Vec<Finding>> {
        let Self { key, version, segment, expected, kept, bytes } = self;
        let mut rows =
            findings::decode(bytes.into()).map_err(|source| Error::DecodeFindings { key: key.clone(), source })?;
        rows.retain(|row| row.version == version.0 && row.segment == segment.0);
        if kept.is_empty() {
            check_count(key, rows.len(), expected)?;
        } else {
            retain_kept(&mut rows, &kept);
        }
        Ok(rows)
    }

    /// Decodes only the findings of selected rules. `wanted` receives a rule name and returns whether to select the
    /// rule.
    pub fn decode_rules(self, wanted: impl Fn(&str) -> bool) -> Result<Selection> {
        let Self { key, version, segment, expected, kept, bytes } = self;
        let mut selection = findings::decode_rules(bytes.into(), version.0, segment.0, wanted)
            .map_err(|source| Error::DecodeFindings { key: key.clone(), source })?;
        if kept.is_empty() {
            check_count(key, selection.rows, expected)?;
        } else {
            retain_kept(&mut selection.findings, &kept);
        }
        Ok(selection)
    }
}

fn retain_kept(rows: &mut Vec<Finding>, kept: &[u8]) {
    let ids: &[[u8; 16]] = kept.as_chunks().0;
    rows.retain(|row| ids.binary_search(row.id().as_bytes()).is_ok());
}

fn check_count(key: String, found: usize, expected: u32) -> Result<()> {
    if found == expected as usize { Ok(()) } else { Err(Error::CountMismatch { key, found, expected }) }
}

/// Returns the storage key of a listed object.
pub fn storage_key(object: &v1::FindingsObject) -> Result<String> {
    Ok(object_key(object)?.0)
}

pub(super) fn object_key(
    object: &v1::FindingsObject,
) -> Result<(String, RulesetVersion, SegmentOrdinal), ConvertError> {
    let missing = ConvertError::missing;
    let ruleset: RulesetKey = object.ruleset.clone().ok_or_else(missing("ruleset"))?.try_into()?;
    let corpus: CorpusKey = object.corpus.clone().ok_or_else(missing("corpus"))?.try_into()?;
    let version = RulesetVersion(object.version.as_ref().ok_or_else(missing("version"))?.number);
    let segment = SegmentOrdinal(object.segment.as_ref().ok_or_else(missing("segment"))?.ordinal);
    let lease: LeaseId = object.lease.ok_or_else(missing("lease"))?.into();
    Ok((store::keys::findings(&ruleset, version, &corpus, segment, lease), version, segment))
}
