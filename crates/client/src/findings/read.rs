//! Reads findings. The leader lists the committed objects, and this module fetches and decodes them.

use std::{collections::BTreeSet, ops::ControlFlow};

use findings::Finding;
use protocol::v1;
use tonic::Streaming;
use types::{Name, Timestamp};

use super::{Download, Glob, ObjectReader, SkippedObjects};
use crate::{Cluster, Error, Result};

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

/// An index of the rule names that occur in each findings object.
pub trait RuleNames: Send {
    /// Returns `true` if the object is known to contain no finding whose rule name matches the glob `rule`.
    fn excludes(&mut self, object: &v1::FindingsObject, rule: &Glob) -> bool;

    /// Records the names of all rules that have findings in the object.
    fn insert(&mut self, object: &v1::FindingsObject, rules: BTreeSet<String>);
}

/// Passes findings to the callback `on_segment` until all findings are read or the callback returns `Break`.
///
/// Each call gets the findings of one segment, sorted by file and archive member. This grouping relies on the leader
/// listing a segment's findings objects consecutively. Only one segment's findings are held in memory.
pub async fn read<E: From<Error>>(
    reader: ObjectReader<'_>,
    filter: &Filter,
    on_segment: impl FnMut(&[Finding]) -> Result<ControlFlow<()>, E>,
) -> Result<ReadSummary, E> {
    read_indexed(reader, filter, None, on_segment).await
}

/// Like [`read()`], but faster when [`Filter::rule`] is set. `index` remembers which rules occur in each findings
/// object, so that later reads can skip objects with no matching rule.
pub async fn read_indexed<E: From<Error>>(
    mut reader: ObjectReader<'_>,
    filter: &Filter,
    mut index: Option<&mut dyn RuleNames>,
    mut on_segment: impl FnMut(&[Finding]) -> Result<ControlFlow<()>, E>,
) -> Result<ReadSummary, E> {
    let mut stream = list(reader.cluster(), filter).await?;
    let mut segment: Option<(u32, u32)> = None;
    let mut rows: Vec<Finding> = Vec::new();
    let mut summary = ReadSummary::default();
    while let Some(object) = stream.message().await.map_err(Error::interrupted)? {
        let position = (object.corpus_id, object.segment.as_ref().map_or(0, |segment| segment.ordinal));
        if segment.replace(position) != Some(position) && flush_segment(&mut rows, &mut on_segment)?.is_break() {
            return Ok(ReadSummary { stopped_early: true, ..summary });
        }
        rows.extend(read_object(&object, &mut reader, filter, &mut index, &mut summary).await?);
    }
    Ok(ReadSummary { stopped_early: flush_segment(&mut rows, &mut on_segment)?.is_break(), ..summary })
}

pub(super) async fn list(cluster: &Cluster, filter: &Filter) -> Result<Streaming<v1::FindingsObject>> {
    let name = |name: &Option<Name>| name.as_ref().map(ToString::to_string).unwrap_or_default();
    cluster.findings(name(&filter.ruleset), name(&filter.corpus)).await
}

/// Returns the findings of one object that pass the filter, and counts the omitted ones in `summary`.
pub(super) async fn read_object(
    object: &v1::FindingsObject,
    reader: &mut ObjectReader<'_>,
    filter: &Filter,
    index: &mut Option<&mut dyn RuleNames>,
    summary: &mut ReadSummary,
) -> Result<Vec<Finding>> {
    let fetched = match &filter.rule {
        Some(rule) => fetch_rules(object, reader, rule, index).await,
        None => Download::fetch(object, reader).await.and_then(Download::decode),
    };
    let found = summary.skipped.skip_if_lost(object, reader.cluster(), fetched).await?;
    let is_new = |row: &Finding| {
        summary.undated += u64::from(filter.since.is_some() && row.first_found.is_none());
        filter.since.is_none_or(|since| row.first_found.is_some_and(|time| time >= since))
    };
    let is_gone = |row: &Finding| !filter.gone && object.gone.binary_search(&row.file).is_ok();
    let (gone, present): (Vec<_>, Vec<_>) = found.into_iter().filter(is_new).partition(is_gone);
    summary.gone += gone.len() as u64;
    Ok(present)
}

async fn fetch_rules(
    object: &v1::FindingsObject,
    reader: &mut ObjectReader<'_>,
    rule: &Glob,
    index: &mut Option<&mut dyn RuleNames>,
) -> Result<Vec<Finding>> {
    if index.as_mut().is_some_and(|index| index.excludes(object, rule)) {
        return Ok(Vec::new());
    }
    let selection = Download::fetch(object, reader).await?.decode_rules(|name| rule.matches(name))?;
    if let Some(index) = index {
        index.insert(object, selection.rules);
    }
    Ok(selection.findings)
}

fn flush_segment<E>(
    rows: &mut Vec<Finding>,
    on_segment: &mut impl FnMut(&[Finding]) -> Result<ControlFlow<()>, E>,
) -> Result<ControlFlow<()>, E> {
    if rows.is_empty() {
        return Ok(ControlFlow::Continue(()));
    }
    sort(rows);
    let flow = on_segment(rows)?;
    rows.clear();
    Ok(flow)
}

/// Sorts the findings of one segment by file and member.
pub(super) fn sort(rows: &mut [Finding]) {
    rows.sort_by(|a, b| {
        (a.file, &a.member, &a.ruleset, &a.namespace, &a.rule).cmp(&(
            b.file,
            &b.member,
            &b.ruleset,
            &b.namespace,
            &b.rule,
        ))
    });
}
