//! Reads findings. The leader lists the committed objects, and this module fetches and decodes them.

use std::{collections::BTreeSet, fmt, ops::ControlFlow, str::FromStr, sync::Arc};

use findings::{Finding, FindingId, HostPatterns, Matcher, Presence};
use protocol::v1;
use types::{Digest, Name, Timestamp, lifecycle::EndReason};

use super::{Interest, ObjectReader, Outlines, Pass, SkippedObjects};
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
    /// Together with `gone`, includes the findings that are kept only because work on them has started.
    pub kept: bool,
    pub id: Option<FindingId>,
    /// Further conditions. They must not depend on matches or enrichment, which `outlines` lack.
    pub condition: Option<Arc<dyn Condition>>,
    /// The tenant's policy, from [`Cluster::policy`](crate::Cluster::policy). Its severity overrides are applied to
    /// each finding before the filter.
    pub matcher: Arc<Matcher>,
    /// The tenant's host patterns, which give each finding its host before the filter.
    pub host_patterns: Arc<HostPatterns>,
    /// A cache that spares fetching the objects in which nothing is selected. The fetched objects are added to it.
    pub outlines: Option<Arc<dyn Outlines>>,
    pub interest: Option<Arc<dyn Interest>>,
}

/// A pattern of rule names; see [`types::matches_pattern`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Glob(String);

impl FromStr for Glob {
    type Err = !;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Self(text.to_owned()))
    }
}

impl Glob {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn matches(&self, name: &str) -> bool {
        types::matches_pattern(self.0.as_bytes(), name.as_bytes())
    }
}

/// The result of applying a [`Filter`] to one finding.
#[derive(Clone, Copy)]
pub(super) struct Row {
    pub(super) id: FindingId,
    pub(super) file: u32,
    /// The first phase of a pass that may yield the finding.
    pub(super) phase: Presence,
    pub(super) is_touched: bool,
    pub(super) is_member: bool,
    /// Whether [`Filter::since`] omits the finding because it has no timestamp.
    pub(super) is_undated: bool,
    pub(super) matches: bool,
}

/// Returns the presence of a file's findings, given the sorted `gone` and `carried` of an object among the results.
#[inline]
pub fn presence_of(file: u32, gone: &[u32], carried: &[u32]) -> Presence {
    if gone.binary_search(&file).is_err() {
        Presence::Current
    } else if carried.binary_search(&file).is_ok() {
        Presence::Carried
    } else {
        Presence::Gone
    }
}

/// A condition on findings that may depend on the tenant's policy.
pub trait Condition: fmt::Debug + Send + Sync {
    /// Returns whether a finding meets the condition under the policy `matcher`.
    fn matches(&self, finding: &Finding, matcher: &Matcher) -> bool;

    /// Returns a digest that changes whenever other findings may match. Cursor files depend on it, so it should be the
    /// same in every release.
    fn fingerprint(&self, matcher: &Matcher) -> Digest;
}

/// Quotes and escapes text for a [fingerprint](Condition::fingerprint).
pub fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        match character {
            '\'' => quoted.push(character),
            _ => quoted.extend(character.escape_debug()),
        }
    }
    quoted.push('"');
    quoted
}

impl Filter {
    /// Removes the findings of the rules that [`Self::rule`] does not select.
    pub(super) fn retain_rule(&self, findings: &mut Vec<Finding>) {
        findings.retain(|finding| self.rule.as_ref().is_none_or(|rule| rule.matches(&finding.rule)));
    }

    /// Sets the severity override, the host and the `gone_reason` of a finding in `object`, and checks the conditions.
    pub(super) fn apply(&self, finding: &mut Finding, object: &v1::FindingsObject) -> Row {
        self.matcher.override_severity(finding);
        self.host_patterns.set_host(finding);
        finding.gone_reason = object.gone_reason(finding.file);
        let phase = presence_of(finding.file, &object.gone, &object.carried);
        let (id, is_undated) = (finding.id(), self.since.is_some() && finding.first_found.is_none());
        let (is_touched, is_member) = (finding.gone_reason == Some(EndReason::Touched), finding.member.is_some());
        Row { id, file: finding.file, phase, is_touched, is_member, is_undated, matches: self.matches(finding, id) }
    }

    /// Returns whether a finding with the ID `id` meets the conditions that apply after decoding.
    fn matches(&self, finding: &Finding, id: FindingId) -> bool {
        self.id.is_none_or(|wanted| wanted == id)
            && self.since.is_none_or(|since| finding.first_found.is_some_and(|time| time >= since))
            && self.condition.as_ref().is_none_or(|condition| condition.matches(finding, &self.matcher))
    }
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
/// Each call gets findings of one segment, sorted by file and archive member. The findings of gone files come last.
/// Only one segment's findings are held in memory, with a batch of undecoded objects and the IDs of the others.
pub async fn read<E: From<Error>>(
    reader: ObjectReader<'_>,
    filter: &Filter,
    mut on_segment: impl FnMut(&[Finding]) -> Result<ControlFlow<()>, E>,
) -> Result<ReadSummary, E> {
    read_indexed(reader, filter, None, |rows, _| on_segment(rows)).await
}

/// Like [`read()`], but faster when [`Filter::rule`] is set. `index` remembers which rules occur in each findings
/// object, so that later reads can skip objects with no matching rule.
///
/// The callback's second argument applies to all findings of the call.
pub async fn read_indexed<E: From<Error>>(
    reader: ObjectReader<'_>,
    filter: &Filter,
    index: Option<&mut dyn RuleNames>,
    on_segment: impl FnMut(&[Finding], Presence) -> Result<ControlFlow<()>, E>,
) -> Result<ReadSummary, E> {
    let pass = Pass::start(reader.cluster(), filter).await?;
    Box::pin(read_pass(reader, pass, index, on_segment)).await
}

/// Like [`read_indexed`], for a pass that the caller has started.
pub async fn read_pass<E: From<Error>>(
    mut reader: ObjectReader<'_>,
    mut pass: Pass<'_>,
    mut index: Option<&mut dyn RuleNames>,
    mut on_segment: impl FnMut(&[Finding], Presence) -> Result<ControlFlow<()>, E>,
) -> Result<ReadSummary, E> {
    let (mut rows, mut segment, mut presence) = (Vec::new(), (0, 0), Presence::Current);
    while let Some(batch) = pass.next_with(&mut reader, &mut index, |_| false).await? {
        if (batch.segment, batch.presence) != (segment, presence)
            && flush_segment(&mut rows, presence, &mut on_segment)?.is_break()
        {
            return Ok(pass.finish(true));
        }
        (segment, presence) = (batch.segment, batch.presence);
        rows.extend(batch.findings);
    }
    Ok(pass.finish(flush_segment(&mut rows, presence, &mut on_segment)?.is_break()))
}

fn flush_segment<E>(
    rows: &mut Vec<Finding>,
    presence: Presence,
    on_segment: &mut impl FnMut(&[Finding], Presence) -> Result<ControlFlow<()>, E>,
) -> Result<ControlFlow<()>, E> {
    if rows.is_empty() {
        return Ok(ControlFlow::Continue(()));
    }
    sort(rows);
    let flow = on_segment(rows, presence)?;
    rows.clear();
    Ok(flow)
}

/// Sorts the findings of one segment by file and member.
pub(super) fn sort(rows: &mut [Finding]) {
    rows.sort_by(|a, b| {
        (&a.corpus, a.file, &a.member, &a.ruleset, &a.namespace, &a.rule).cmp(&(
            &b.corpus,
            b.file,
            &b.member,
            &b.ruleset,
            &b.namespace,
            &b.rule,
        ))
    });
}
