//! Limits the memory used by one segment's findings.

use std::collections::{BTreeMap, BTreeSet};

use findings::Finding;

use scanner::{
    SharedBudget,
    wire::{Hit, MetadataValue},
};
use types::Member;

/// Memory budget for a segment's matches: about 1 million short ones, or 100,000 long ones.
const MATCH_BYTES: usize = 64 << 20;
/// Memory budget for the tags and metadata of a segment's findings. It fits the full metadata of about 24 matching
/// rules per file.
const RULE_BYTES: usize = 128 << 20;
/// Memory that each finding may use for its severity and tags once `RULE_BYTES` is spent, because filters and alerts
/// depend on them. It fits about 7 entries, and adds at most 256 MiB for [`MAX_HITS`] findings.
const ESSENTIAL_BYTES: usize = 512;
/// Fixed overhead of a match, tag or metadata entry.
const ENTRY_BYTES: usize = 64;
/// Maximum number of findings that one job may produce for a segment: 128 per file in a full segment. That many
/// findings take about 400 MB, excluding their matches, tags and metadata.
const MAX_HITS: usize = 1 << 19;
/// Memory for one finding without its matches, tags, metadata and member path.
const HIT_BYTES: usize = 768;
/// Memory budget for a segment's findings in archive members. With short member names it fits about 230,000 findings,
/// which leaves over half of [`MAX_HITS`] for other findings.
const MEMBER_BYTES: usize = 192 << 20;
/// Memory that a job's findings may take after its scan without a reservation.
const UNRESERVED_BYTES: usize = 1 << 20;

/// The memory budget for one segment's findings.
///
/// A budget is needed because file content can cause any number of matches, and a worker that runs out of memory loses
/// all its results.
///
/// Once the budget is spent, new findings are truncated to their first match, and eventually lose all metadata except
/// their severity. Findings are never silently dropped. If there are still too many, the ruleset with the most findings fails, and the
/// other rulesets keep their results.
///
/// Findings in archive members have a separate, smaller budget, so that a few archives cannot make a ruleset fail. Once
/// that budget is spent, each archive keeps only one matching member per rule and is reported as incomplete.
///
/// A rule that has taken most of a budget gets no more of it, so that the findings of other rules stay complete.
///
/// The limits above are for 256 MiB of files. They grow with a larger segment's
/// [scale](types::SegmentDescriptor::scale).
#[derive(Debug)]
pub struct FindingsBudget {
    matches: SharedBudget,
    rules: SharedBudget,
    members: SharedBudget,
    /// Number of hits for each ruleset of the job. A hit with a long archive member path counts as several hits.
    hits: BTreeMap<usize, usize>,
    /// The size of all new hits before truncation.
    bytes: usize,
    pub(super) scale: usize,
}

impl Default for FindingsBudget {
    fn default() -> Self {
        Self::new(1)
    }
}

impl FindingsBudget {
    /// Creates the budget for a segment of this `scale`.
    pub fn new(scale: usize) -> Self {
        let [matches, rules, members] = [MATCH_BYTES, RULE_BYTES, MEMBER_BYTES].map(|it| SharedBudget::new(it * scale));
        Self { matches, rules, members, hits: BTreeMap::new(), bytes: 0, scale }
    }

    /// Creates a budget that is already charged for the `findings` reused from the previous ruleset version. If each
    /// version got a full budget, a segment's findings could grow without limit.
    pub fn after_reused<'f>(scale: usize, findings: impl Iterator<Item = &'f Finding>) -> Self {
        let mut budget = Self::new(scale);
        for Finding { namespace, rule, matches, member, .. } in findings {
            let matches = matches.iter().map(|found| ENTRY_BYTES + found.pattern.len() + found.data.len()).sum();
            let member = member.as_ref().map_or(0, |member| ENTRY_BYTES + HIT_BYTES + path_bytes(member));
            budget.matches.charge(namespace, rule, matches);
            budget.members.charge(namespace, rule, member);
        }
        budget
    }

    /// Charges the budget for hits found inside an archive. Drops the hits that do not fit, but always keeps each
    /// rule's first hit.
    ///
    /// Returns the rulesets whose hits were dropped. Each is identified by its position in the compiled program.
    pub(super) fn fit_members(&mut self, hits: &mut Vec<Hit>) -> BTreeSet<usize> {
        let (mut seen, mut truncated) = (BTreeSet::new(), BTreeSet::new());
        let mut keep = Vec::with_capacity(hits.len());
        for Hit { part, namespace, rule, member, .. } in hits.iter() {
            let is_kept = member.as_ref().is_none_or(|member| {
                let is_first = seen.insert((part, namespace, rule));
                self.members.take(namespace, rule, ENTRY_BYTES + HIT_BYTES + path_bytes(member)) || is_first
            });
            truncated.extend((!is_kept).then_some(*part));
            keep.push(is_kept);
        }
        let mut keep = keep.into_iter();
        hits.retain(|_| keep.next() == Some(true));
        hits.shrink_to_fit();
        truncated
    }

    /// Counts a hit for the ruleset at index `target`.
    ///
    /// If the job is now over its hit limit, returns the ruleset to fail, which is the one with the most hits. The flag
    /// is `true` if that ruleset is to blame, meaning that it has over half of all hits.
    pub(super) fn count(&mut self, target: usize, member: Option<&Member>) -> Option<(usize, bool)> {
        *self.hits.entry(target).or_default() += 1 + member.map_or(0, path_bytes) / HIT_BYTES;
        let total: usize = self.hits.values().sum();
        let largest =
            || self.hits.iter().max_by_key(|(_, hits)| **hits).map(|(target, hits)| (*target, *hits > total / 2));
        if total > MAX_HITS * self.scale { largest() } else { None }
    }

    /// Resets the hit count of a ruleset whose hits were dropped.
    pub(super) fn reset(&mut self, target: usize) {
        self.hits.remove(&target);
    }

    /// Returns whether the new findings take little memory, even with `other_bytes` more.
    pub(super) fn is_barely_used(&self, other_bytes: usize) -> bool {
        self.bytes + other_bytes <= UNRESERVED_BYTES
    }

    /// Returns the memory for `hits` before truncation, and for this many listed archive members.
    pub(super) fn bytes_for(hits: &[Hit], members: usize) -> usize {
        hits.iter().map(hit_bytes).sum::<usize>() + members * HIT_BYTES
    }

    /// Charges `hit` to the budget, truncating it if it does not fit.
    pub(crate) fn fit(&mut self, hit: &mut Hit) {
        self.bytes += hit_bytes(hit);
        if !self.matches.take(&hit.namespace, &hit.rule, match_bytes(hit)) && hit.matches.len() > 1 {
            hit.matches = hit.matches.drain(..1).collect();
            hit.truncated = true;
        }
        if !self.rules.take(&hit.namespace, &hit.rule, rule_bytes(hit)) {
            let mut allowance = ESSENTIAL_BYTES;
            let mut fits =
                |bytes: usize| allowance.checked_sub(ENTRY_BYTES + bytes).map(|rest| allowance = rest).is_some();
            hit.metadata.retain(|entry| findings::states_severity(&entry.0) && fits(entry_bytes(entry)));
            hit.tags.retain(|tag| fits(tag.len()));
            hit.metadata.shrink_to_fit();
            hit.tags.shrink_to_fit();
            hit.truncated = true;
        }
    }
}

fn hit_bytes(hit: &Hit) -> usize {
    HIT_BYTES + match_bytes(hit) + rule_bytes(hit) + hit.member.as_deref().map_or(0, path_bytes)
}

fn match_bytes(hit: &Hit) -> usize {
    memory_for(hit.matches.iter().map(|found| found.pattern.len() + found.data.len()))
}

/// Returns the memory for a hit's tags and metadata.
fn rule_bytes(hit: &Hit) -> usize {
    memory_for(hit.tags.iter().map(String::len).chain(hit.metadata.iter().map(entry_bytes)))
}

fn entry_bytes((name, value): &(String, MetadataValue)) -> usize {
    match value {
        MetadataValue::Text(text) => name.len() + text.len(),
        MetadataValue::Integer(_) | MetadataValue::Boolean(_) => name.len(),
    }
}

fn path_bytes(member: &Member) -> usize {
    let names: usize = member.path.iter().map(|name| size_of::<String>() + name.len()).sum();
    names + size_of_val(&member.inner_archives[..])
}

/// Returns the memory for several strings. `texts` yields their lengths.
fn memory_for(texts: impl Iterator<Item = usize>) -> usize {
    texts.map(|text| ENTRY_BYTES + text).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use scanner::wire::PatternMatch;

    /// Returns a hit with `matches` matches of 1 MiB each, and 1 MiB of metadata.
    fn hit(matches: u64) -> Hit {
        let found = |offset| PatternMatch {
            pattern: "$a".to_owned(),
            offset,
            length: 1 << 20,
            data: vec![0; 1 << 20],
            xor_key: None,
        };
        Hit {
            part: 0,
            namespace: "n".to_owned(),
            rule: "r".to_owned(),
            tags: vec!["t".to_owned()],
            metadata: vec![("m".to_owned(), MetadataValue::Text("x".repeat(1 << 20)))],
            matches: (0..matches).map(found).collect(),
            truncated: false,
            member: None,
        }
    }

    #[test]
    fn target_with_most_hits_fails_first() {
        let mut budget = FindingsBudget::default();
        assert!((0..1000).all(|_| budget.count(7, None).is_none()));
        assert!((1000..MAX_HITS).all(|_| budget.count(3, None).is_none()));
        assert_eq!(budget.count(7, None), Some((3, true)));
        budget.reset(3);
        assert_eq!(budget.count(7, None), None);

        let mut budget = FindingsBudget::default();
        assert!((0..MAX_HITS).all(|hit| budget.count(hit % 4, None).is_none()));
        assert_eq!(budget.count(2, None), Some((2, false)), "no target has a majority of the hits");
    }

    #[test]
    fn large_segment_keeps_what_its_parts_would() {
        let mut budget = FindingsBudget::new(2);
        assert_eq!((0..).position(|_| budget.count(0, None).is_some()), Some(2 * MAX_HITS));
        let mut found = hit(100);
        budget.fit(&mut found);
        assert_eq!((found.matches.len(), found.truncated), (100, false));
    }

    #[test]
    fn many_matches_or_members_need_a_reservation() {
        let mut budget = FindingsBudget::default();
        budget.fit(&mut Hit { metadata: Vec::new(), ..hit(0) });
        assert!(budget.is_barely_used(1_024 * HIT_BYTES) && !budget.is_barely_used(2_048 * HIT_BYTES));
        budget.fit(&mut Hit { metadata: Vec::new(), ..hit(1) });
        assert!(!budget.is_barely_used(0));
    }

    #[test]
    fn archive_over_budget_keeps_one_member_for_each_rule() {
        let in_member = |part, rule: &str, name: &str| {
            let member = Member::new(vec![name.to_owned()], 1, types::Digest::of(b"x"));
            Hit { part, rule: rule.to_owned(), member: Some(Box::new(member)), metadata: Vec::new(), ..hit(0) }
        };
        let mut budget =
            FindingsBudget { members: SharedBudget::new(2 * (HIT_BYTES + 100)), ..FindingsBudget::default() };
        let kept = [hit(0), in_member(0, "a", "1"), in_member(0, "a", "2"), in_member(1, "a", "3")];
        let mut hits = [&kept[..], &[in_member(0, "a", "3")]].concat();
        assert_eq!(budget.fit_members(&mut hits), [0].into());
        assert!(hits == kept);

        let mut hits = vec![in_member(0, "a", "1"), in_member(0, "b", "1")];
        assert_eq!((budget.fit_members(&mut hits), hits.len()), ([].into(), 2));
    }

    #[test]
    fn rule_that_matches_every_member_leaves_room_for_other_rules() {
        let in_members = |rule: &str, count: usize| {
            let member = Some(Box::new(Member::new(vec!["m".to_owned()], 1, types::Digest::of(b"x"))));
            vec![Hit { rule: rule.to_owned(), member, metadata: Vec::new(), ..hit(0) }; count]
        };
        let mut budget = FindingsBudget { members: SharedBudget::new(100 * HIT_BYTES), ..FindingsBudget::default() };
        assert_eq!(budget.fit_members(&mut in_members("noisy", 200)), [0].into());
        let mut hits = in_members("quiet", 10);
        assert_eq!((budget.fit_members(&mut hits), hits.len()), ([].into(), 10));
    }

    #[test]
    fn hit_over_budget_keeps_its_severity_and_tags() {
        let (mut found, score) = (hit(1), ("Score".to_owned(), MetadataValue::Integer(90)));
        found.metadata.push(score.clone());
        FindingsBudget { rules: SharedBudget::new(0), ..FindingsBudget::default() }.fit(&mut found);
        assert!(found.truncated && found.metadata == [score] && found.tags == ["t"]);
    }

    #[test]
    fn hit_over_budget_loses_matches_and_then_metadata() {
        let mut budget = FindingsBudget::default();
        let mut fit = |matches| {
            let mut hit = hit(matches);
            budget.fit(&mut hit);
            (hit.matches.len(), hit.tags.len() + hit.metadata.len(), hit.truncated)
        };
        assert_eq!([fit(40), fit(40), fit(20)], [(40, 2, false), (1, 2, true), (20, 2, false)]);
        let later: Vec<_> = (0..300).map(|_| fit(0)).collect();
        assert_eq!((later[0], later[299]), ((0, 2, false), (0, 1, true)));
    }
}
