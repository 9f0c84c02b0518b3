//! Reads findings. The leader lists the committed objects, and this module fetches and decodes them.

use std::ops::ControlFlow;

use findings::Finding;
use protocol::{ConvertError, v1};
use types::{CorpusKey, LeaseId, Name, RulesetKey, RulesetVersion, SegmentOrdinal, Timestamp};

use super::{Glob, ObjectReader, SkippedObjects};
use crate::{Error, Result};

/// A filter for findings. A field that is `None` matches everything.
#[derive(Debug, Default)]
pub struct Filter {
    pub ruleset: Option<Name>,
    pub corpus: Option<Name>,
    pub rule: Option<Glob>,
    /// Selects findings first seen at or after this time.
    pub since: Option<Timestamp>,
    /// Includes findings in files that have since been deleted or changed.
    pub gone: bool,
}

/// A summary of a completed read.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct ReadSummary {
    /// True if the callback stopped the read early.
    pub stopped_early: bool,
    /// Number of findings omitted because their files have been deleted or changed.
    pub gone: u64,
    /// Objects that could not be read. The caller must check this.
    pub skipped: SkippedObjects,
    /// Number of findings omitted by [`Filter::since`] because they have no timestamp.
    pub undated: u64,
}

/// Passes findings to the callback `on_segment` until all findings are read or the callback returns `Break`.
///
/// Each call gets the findings of one segment, sorted by file and member, provided that the leader lists a segment's
/// objects consecutively. Only one segment's findings are held in memory.
pub async fn read<E: From<Error>>(
    mut reader: ObjectReader<'_>,
    filter: &Filter,
    mut on_segment: impl FnMut(&[Finding]) -> Result<ControlFlow<()>, E>,
) -> Result<ReadSummary, E> {
    let name = |name: &Option<Name>| name.as_ref().map(ToString::to_string).unwrap_or_default();
    let mut stream = reader.cluster().findings(name(&filter.ruleset), name(&filter.corpus)).await?;
    let mut segment: Option<(u32, u32)> = None;
    let mut rows: Vec<Finding> = Vec::new();
    let mut summary = ReadSummary::default();
    while let Some(object) = stream.message().await.map_err(Error::interrupted)? {
        let position = (object.corpus_id, object.segment.as_ref().map_or(0, |segment| segment.ordinal));
        if segment.replace(position) != Some(position) && flush_segment(&mut rows, &mut on_segment)?.is_break() {
            return Ok(ReadSummary { stopped_early: true, ..summary });
        }
        let matches_rule = |row: &Finding| filter.rule.as_ref().is_none_or(|rule| rule.matches(&row.rule));
        let is_new = |row: &Finding| {
            summary.undated += u64::from(filter.since.is_some() && row.first_found.is_none());
            filter.since.is_none_or(|since| row.first_found.is_some_and(|time| time >= since))
        };
        let found = summary.skipped.fetch(&object, &mut reader).await?.into_iter().filter(matches_rule).filter(is_new);
        let is_gone = |row: &Finding| !filter.gone && object.gone.binary_search(&row.file).is_ok();
        let (gone, present): (Vec<_>, Vec<_>) = found.partition(is_gone);
        summary.gone += gone.len() as u64;
        rows.extend(present);
    }
    Ok(ReadSummary { stopped_early: flush_segment(&mut rows, &mut on_segment)?.is_break(), ..summary })
}

fn flush_segment<E>(
    rows: &mut Vec<Finding>,
    on_segment: &mut impl FnMut(&[Finding]) -> Result<ControlFlow<()>, E>,
) -> Result<ControlFlow<()>, E> {
    if rows.is_empty() {
        return Ok(ControlFlow::Continue(()));
    }
    rows.sort_by(|a, b| {
        (a.file, &a.member, &a.ruleset, &a.namespace, &a.rule).cmp(&(
            b.file,
            &b.member,
            &b.ruleset,
            &b.namespace,
            &b.rule,
        ))
    });
    let flow = on_segment(rows)?;
    rows.clear();
    Ok(flow)
}

/// Fetches and decodes one object. Drops rows of any version or segment other than the one that the leader listed.
pub(super) async fn fetch(object: &v1::FindingsObject, reader: &mut ObjectReader<'_>) -> Result<Vec<Finding>> {
    let (key, version, segment) = object_key(object)?;
    let bytes = reader.get(object, &key).await?;
    let mut rows =
        findings::decode(bytes.into()).map_err(|source| Error::DecodeFindings { key: key.clone(), source })?;
    rows.retain(|row| row.version == version.0 && row.segment == segment.0);
    if rows.len() != object.findings as usize {
        return Err(Error::CountMismatch { key, found: rows.len(), expected: object.findings });
    }
    Ok(rows)
}

fn object_key(object: &v1::FindingsObject) -> Result<(String, RulesetVersion, SegmentOrdinal), ConvertError> {
    let missing = ConvertError::missing;
    let ruleset: RulesetKey = object.ruleset.clone().ok_or_else(missing("ruleset"))?.try_into()?;
    let corpus: CorpusKey = object.corpus.clone().ok_or_else(missing("corpus"))?.try_into()?;
    let version = RulesetVersion(object.version.as_ref().ok_or_else(missing("version"))?.number);
    let segment = SegmentOrdinal(object.segment.as_ref().ok_or_else(missing("segment"))?.ordinal);
    let lease: LeaseId = object.lease.ok_or_else(missing("lease"))?.into();
    Ok((store::keys::findings(&ruleset, version, &corpus, segment, lease), version, segment))
}
