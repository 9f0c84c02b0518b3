//! Quiet versions, whose added and changed rules send no alerts for the files that were stored before them.
//!
//! The state records only a version's rules and its time. A segment's progress shows whether the version has reached
//! it, and the [arrivals](crate::Corpus::arrivals) of its files show which of them came later. Both survive merges,
//! restores and moves.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use types::{
    Exception, RulesetVersion, SegmentOrdinal, Timestamp,
    lifecycle::{QuietRules, QuietScope, key_hash},
};

use crate::{Corpus, Coverage, Ruleset};

/// The log format that introduced quiet versions, accepted losses and the answers of reports.
pub const QUIET_FORMAT: u32 = 16;
/// Maximum number of a ruleset's quiet versions that are in effect. This crate's tests use a small value.
const MAX_QUIET_VERSIONS: usize = if cfg!(test) { 3 } else { 256 };
/// Maximum number of rules in those versions, unless the latest has more. They encode to 9 MB.
const MAX_QUIET_RULES: usize = 1_000_000;

/// The hash of a rule's name. A hash list has 200,000 rules, whose names would not fit in a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RuleHash(u64);

/// The moment that separates existing files from later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Horizon {
    /// A file that was listed at or after this time is a later one.
    pub(crate) at: Timestamp,
    /// Replaces `at` for the first listing of a corpus that existed at that time, because a search waits for it. The
    /// search has shown every file that such a listing added before this time.
    pub(crate) first_listing_at: Timestamp,
}

/// The rules of one quiet version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QuietVersion {
    /// The time at which the version went live.
    pub(crate) deployed_at: Timestamp,
    pub(crate) horizon: Horizon,
    pub(crate) added: BTreeSet<RuleHash>,
    pub(crate) changed: BTreeSet<RuleHash>,
    /// Whether the version is a deployed query.
    pub(crate) is_query: bool,
    /// The first later version that gave each of those rules new logic without being quiet, or replaced it.
    pub(crate) edited: BTreeMap<RuleHash, RulesetVersion>,
    /// The first later version that gave each of those names to another rule.
    pub(crate) replaced: BTreeMap<RuleHash, RulesetVersion>,
}

/// A ruleset's quiet versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuietVersions {
    /// The versions that some file or some queued alert may still need.
    in_effect: BTreeMap<RulesetVersion, Arc<QuietVersion>>,
    /// The latest quiet version, even if it is no longer in effect.
    latest: Option<RulesetVersion>,
    /// The latest quiet version that is no longer in effect.
    #[serde(default)]
    forgotten: Option<RulesetVersion>,
}

/// The changes that a version makes to the rules of earlier quiet versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuietRuleEdits {
    /// Old and new names.
    pub renamed: Vec<(RuleHash, RuleHash)>,
    /// The existing rules with new logic, under their new names.
    pub edited: BTreeSet<RuleHash>,
    /// The new rules that reuse a name.
    pub added: BTreeSet<RuleHash>,
}

impl RuleHash {
    pub fn of(name: &str) -> Self {
        Self(key_hash(name.as_bytes()))
    }
}

impl Ruleset {
    /// Returns whether some findings may have been added without alerts.
    pub fn may_have_quiet_findings(&self) -> bool {
        !self.quiet_versions.is_unused() || self.quiet_deployment.is_some() || self.report.is_some()
    }
}

impl Horizon {
    /// Returns a horizon that treats a first listing like any other.
    pub(crate) const fn new(at: Timestamp) -> Self {
        Self { at, first_listing_at: at }
    }

    /// Returns the files of a segment that arrived later, as sorted ranges.
    pub fn later_files(self, corpus: &Corpus, segment: SegmentOrdinal) -> Vec<Range<u32>> {
        let was_awaited = corpus.created_at <= self.at && corpus.discovery.is_first_listed(segment);
        corpus.files_arrived_since(segment, if was_awaited { self.first_listing_at } else { self.at })
    }

    /// Returns the scope of `rules` in a segment, or `None` if all of its files arrived later.
    pub(crate) fn scope(self, rules: QuietRules, corpus: &Corpus, segment: SegmentOrdinal) -> Option<QuietScope> {
        let later = self.later_files(corpus, segment);
        if later.first() == Some(&(0..corpus.segment(segment)?.files)) {
            return None;
        }
        Some(QuietScope { rules, later })
    }
}

impl QuietVersion {
    fn has_rule(&self, rule: RuleHash) -> bool {
        self.added.contains(&rule) || self.changed.contains(&rule)
    }

    /// Returns the rules that stay quiet in a segment's next result, if that is a result of this version or a later one.
    fn rules_in(&self, number: RulesetVersion, coverage: &Coverage, segment: SegmentOrdinal) -> Option<QuietRules> {
        // A later hunt has nothing to do with the version. A full rescan forgets which segments the version has
        // reached, so the alert history keeps the answer.
        if coverage.results_since() > self.deployed_at {
            return None;
        }
        let Some(done) = coverage.done_version(segment) else {
            // A segment whose result was discarded keeps its findings.
            if !coverage.is_fresh(segment) && coverage.findings_version(segment) >= Some(number) {
                return None;
            }
            return Some(if self.is_query { QuietRules::Unsearched(number) } else { QuietRules::Added(number) });
        };
        if done < number || coverage.lacks_rules(segment) {
            return Some(QuietRules::AddedOrChanged(number));
        }
        let has_failures = coverage.rule_failures_of(segment) > 0
            || coverage.unscanned_of(segment).any(|(_, exception)| exception != Exception::Gone);
        if has_failures { Some(QuietRules::Added(number)) } else { None }
    }

    fn follow(&mut self, edits: &QuietRuleEdits, version: RulesetVersion, is_quiet: bool) {
        // Two rules can swap their names, so each rename reads the state from before the version.
        let before = self.clone();
        let kind_of = |rule: RuleHash| (before.added.contains(&rule), before.changed.contains(&rule));
        for &(old, new) in &edits.renamed {
            if before.has_rule(new) && kind_of(old) != kind_of(new) {
                self.replace(new, version);
            } else if before.has_rule(old) {
                // The old name stays, because running scans and queued alerts still use it.
                let rules = if before.added.contains(&old) { &mut self.added } else { &mut self.changed };
                rules.insert(new);
                if let Some(edited_in) = before.edited.get(&old) {
                    self.edited.entry(new).or_insert(*edited_in);
                }
                if let Some(replaced_in) = before.replaced.get(&old) {
                    self.replaced.entry(new).or_insert(*replaced_in);
                }
            }
        }
        for rule in edits.added.iter().filter(|rule| before.has_rule(**rule)) {
            self.replace(*rule, version);
        }
        // After a quiet edit, neither form of the rule was meant to alert for these files.
        if is_quiet {
            return;
        }
        for rule in &edits.edited {
            if self.has_rule(*rule) {
                self.edited.entry(*rule).or_insert(version);
            }
        }
    }

    /// Records that a name belongs to another rule from `version` on.
    fn replace(&mut self, rule: RuleHash, version: RulesetVersion) {
        self.edited.entry(rule).or_insert(version);
        self.replaced.entry(rule).or_insert(version);
    }
}

impl QuietVersions {
    /// Returns whether no quiet version is in effect.
    pub fn is_empty(&self) -> bool {
        self.in_effect.is_empty()
    }

    /// Returns whether the ruleset has never had a quiet version.
    pub(crate) const fn is_unused(&self) -> bool {
        self.latest.is_none()
    }

    /// Returns the latest quiet version, even if it is no longer in effect.
    pub(crate) const fn latest(&self) -> Option<RulesetVersion> {
        self.latest
    }

    /// Returns the latest quiet version that is no longer in effect, and whose rules are therefore unknown.
    pub(crate) const fn forgotten(&self) -> Option<RulesetVersion> {
        self.forgotten
    }

    pub(crate) fn is_in_effect(&self, number: RulesetVersion) -> bool {
        self.in_effect.contains_key(&number)
    }

    /// Returns whether a rule is one of a quietly deployed query's.
    pub fn has_query_rule(&self, rule: &str) -> bool {
        let rule = RuleHash::of(rule);
        let mut queries = self.in_effect.values().filter(|quiet| quiet.is_query);
        queries.any(|quiet| quiet.has_rule(rule) && !quiet.replaced.contains_key(&rule))
    }

    /// Returns whether any quiet version covers a rule.
    pub fn has_rule(&self, rule: RuleHash) -> bool {
        self.in_effect.values().any(|quiet| quiet.has_rule(rule))
    }

    /// Returns whether `rules` include the rule with this name, in a result of the version `scanned`.
    pub fn covers(&self, rules: QuietRules, rule: &str, scanned: RulesetVersion) -> bool {
        let Some(quiet) = rules.version().and_then(|version| self.in_effect.get(&version)) else { return false };
        let rule = RuleHash::of(rule);
        let is_unedited = quiet.edited.get(&rule).is_none_or(|edited_in| scanned < *edited_in);
        match rules {
            QuietRules::AddedOrChanged(_) => quiet.has_rule(rule) && is_unedited,
            QuietRules::Added(_) => quiet.added.contains(&rule) && is_unedited,
            QuietRules::Unsearched(_) => {
                quiet.has_rule(rule) && quiet.replaced.get(&rule).is_none_or(|replaced_in| scanned < *replaced_in)
            }
            QuietRules::Identities | QuietRules::All => false,
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (RulesetVersion, &QuietVersion)> {
        self.in_effect.iter().map(|(number, quiet)| (*number, &**quiet))
    }

    /// Returns the rules that stay quiet in a segment's next result, for each version that has some.
    pub(crate) fn rules_in(&self, coverage: &Coverage, segment: SegmentOrdinal) -> Vec<QuietRules> {
        self.iter().filter_map(|(number, quiet)| quiet.rules_in(number, coverage, segment)).collect()
    }

    /// Returns the files in which the findings of `rules` do not alert. `unscanned` has the files that the segment's
    /// last result does not cover in full.
    pub(crate) fn scopes(
        &self,
        rules: QuietRules,
        corpus: &Corpus,
        segment: SegmentOrdinal,
        unscanned: &[u32],
    ) -> Vec<QuietScope> {
        let quiet = rules.version().and_then(|version| self.in_effect.get(&version));
        let Some(mut scope) = quiet.and_then(|quiet| quiet.horizon.scope(rules, corpus, segment)) else {
            return Vec::new();
        };
        match rules {
            // The old form of a changed rule might have alerted for the files that it never scanned.
            QuietRules::AddedOrChanged(version) if !unscanned.is_empty() => {
                let added = QuietScope { rules: QuietRules::Added(version), later: scope.later.clone() };
                unscanned.iter().for_each(|file| scope.exclude(*file));
                vec![scope, added]
            }
            QuietRules::AddedOrChanged(_)
            | QuietRules::Added(_)
            | QuietRules::Unsearched(_)
            | QuietRules::Identities
            | QuietRules::All => vec![scope],
        }
    }

    /// Returns whether a quiet version can still affect a hunt. Failed files count only if `awaits_retries`.
    pub(crate) fn affects(
        &self,
        number: RulesetVersion,
        (corpus, coverage): (&Corpus, &Coverage),
        awaits_retries: bool,
    ) -> bool {
        let Some(quiet) = self.in_effect.get(&number) else { return false };
        // The few segments with failures come first, because they usually decide.
        let mut segments = coverage.segments_with_unscanned().chain(corpus.live().into_iter().map(SegmentOrdinal));
        segments.any(|segment| match quiet.rules_in(number, coverage, segment) {
            None => false,
            Some(QuietRules::Added(_)) if !awaits_retries && coverage.done_version(segment).is_some() => false,
            Some(rules) => quiet.horizon.scope(rules, corpus, segment).is_some(),
        })
    }

    /// Adds a quiet version, and drops the oldest ones that exceed the limits.
    pub(crate) fn insert(&mut self, number: RulesetVersion, quiet: QuietVersion) {
        self.latest = Some(number);
        self.in_effect.insert(number, Arc::new(quiet));
        while self.in_effect.len() > MAX_QUIET_VERSIONS
            || (self.in_effect.len() > 1 && self.count_rules() > MAX_QUIET_RULES)
        {
            let oldest = self.in_effect.pop_first().map(|(oldest, _)| oldest);
            self.forgotten = self.forgotten.max(oldest);
        }
    }

    fn count_rules(&self) -> usize {
        self.in_effect.values().map(|quiet| quiet.added.len() + quiet.changed.len()).sum()
    }

    pub fn remove(&mut self, number: RulesetVersion) {
        if self.in_effect.remove(&number).is_some() {
            self.forgotten = self.forgotten.max(Some(number));
        }
    }

    /// Records what the later version `version` did to the rules.
    pub(crate) fn follow(&mut self, edits: &QuietRuleEdits, version: RulesetVersion, is_quiet: bool) {
        if *edits != QuietRuleEdits::default() {
            self.in_effect.values_mut().for_each(|quiet| Arc::make_mut(quiet).follow(edits, version, is_quiet));
        }
    }

    pub(crate) fn times_mut(&mut self) -> impl Iterator<Item = &mut Timestamp> {
        let versions = self.in_effect.values_mut().map(Arc::make_mut);
        versions.flat_map(|quiet| [&mut quiet.deployed_at, &mut quiet.horizon.at, &mut quiet.horizon.first_listing_at])
    }
}
