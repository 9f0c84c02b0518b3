//! Reads findings. The leader lists the committed objects, and this module fetches and decodes them.

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

use findings::{Finding, FindingId, Matcher, Presence};
use protocol::v1;
use types::{Digest, Name, RuleOverride, Severity, Timestamp};

use super::{Glob, ObjectReader, Pass, SkippedObjects};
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
    /// Excludes findings with a lower severity level or with none.
    pub min_severity: Option<Severity>,
    pub id: Option<FindingId>,
    /// Selects only the findings that `matcher` suppresses, or only the others.
    pub suppressed: Option<bool>,
    /// The tenant's policy, from [`Cluster::policy`](crate::Cluster::policy). Its severity overrides are applied to
    /// each finding before the filter.
    pub matcher: Arc<Matcher>,
}

impl Filter {
    /// Returns whether a finding with the ID `id` meets the conditions on time, severity, suppression and ID.
    pub(super) fn matches(&self, finding: &Finding, id: FindingId) -> bool {
        self.id.is_none_or(|wanted| wanted == id)
            && self.since.is_none_or(|since| finding.first_found.is_some_and(|time| time >= since))
            && self.min_severity.is_none_or(|min| findings::severity_level(finding) >= Some(min))
            && self.suppressed.is_none_or(|wanted| wanted == self.matcher.verdict(finding).suppression.is_some())
    }

    /// Describes the parts of the policy that decide which findings match. Empty if there are none.
    pub(super) fn describe_policy(&self) -> String {
        let mut parts = Vec::new();
        if let Some(wanted) = self.suppressed {
            parts.push(format!(" suppressed={wanted} {}", self.matcher.key()));
        }
        if self.min_severity.is_some() {
            for (ruleset, rules) in &self.matcher.policy().overrides {
                let level = |stored: &RuleOverride| stored.spec.severity.map_or("", Severity::as_str);
                parts.extend(rules.iter().map(|(rule, stored)| format!(" {ruleset}/{rule}={}", level(stored))));
            }
        }
        if parts.is_empty() { String::new() } else { format!(" {}", Digest::of(parts.concat().as_bytes())) }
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
    mut reader: ObjectReader<'_>,
    filter: &Filter,
    mut index: Option<&mut dyn RuleNames>,
    mut on_segment: impl FnMut(&[Finding], Presence) -> Result<ControlFlow<()>, E>,
) -> Result<ReadSummary, E> {
    let mut pass = Pass::start(reader.cluster(), filter).await?;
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

#[cfg(test)]
mod tests {
    use types::{FindingPolicy, OverrideSpec, RuleRef};

    use super::*;

    fn finding() -> Finding {
        let bytes = include_bytes!("../../../findings/testdata/findings-67ba489.parquet");
        Finding { ruleset: "rules".to_owned(), ..findings::decode(bytes.as_slice().into()).unwrap().remove(0) }
    }

    fn matcher(rule: &str, disabled: bool, severity: Option<Severity>) -> Arc<Matcher> {
        let spec = OverrideSpec { disabled, severity, reason: "noisy".to_owned() };
        let stored = RuleOverride { spec, managed: false, by: "ada".to_owned(), at: Timestamp(1) };
        let mut policy = FindingPolicy::default();
        let rules = policy.overrides.entry("rules".parse().unwrap()).or_default();
        rules.insert(RuleRef { rule: rule.to_owned(), namespace: None }, stored);
        Arc::new(Matcher::new(Arc::new(policy), Timestamp(1)))
    }

    #[test]
    fn suppressed_findings_are_selected_only_on_request() {
        let finding = finding();
        let matches = |suppressed: Option<bool>| {
            let filter = Filter { suppressed, matcher: matcher(&finding.rule, true, None), ..Filter::default() };
            filter.matches(&finding, finding.id())
        };
        assert_eq!([None, Some(true), Some(false)].map(matches), [true, true, false]);
    }

    #[test]
    fn policy_is_described_only_if_it_affects_the_selection() {
        let describe = |min_severity, suppressed, matcher| {
            Filter { min_severity, suppressed, matcher, ..Filter::default() }.describe_policy()
        };
        let (low, high) = (Some(Severity::Low), Some(Severity::High));
        assert_eq!(describe(None, None, matcher("a", true, high)), "");
        assert_eq!(describe(high, None, Arc::default()), "");
        assert_ne!(describe(high, None, matcher("a", false, low)), describe(high, None, matcher("a", false, high)));
        assert_ne!(describe(None, Some(false), matcher("a", true, None)), describe(None, Some(false), Arc::default()));
    }
}
