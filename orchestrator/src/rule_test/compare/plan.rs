//! Finds the rules that a draft adds, changes and removes. Uses only unit digests and the lexer.

use std::collections::{BTreeMap, BTreeSet};

use findings::Matcher;
use protocol::v1::DraftChange;
use rules::RuleHeader;
use serde_json::Value;
use types::{Digest, FileHash, Name, RulesetArtifact, Severity, UnitSource};

use super::samples;

/// The variables and modules, apart from those of datasets, that can differ between two copies of a file.
const PLACE_WORDS: &[&str] = &["filename", "filepath", "extension", "owner", "time"];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RuleId {
    pub(super) namespace: String,
    pub(super) name: String,
}

impl RuleId {
    pub(super) fn is(&self, namespace: &str, name: &str) -> bool {
        self.name == name && self.namespace == namespace
    }
}

/// A public rule that differs between the two versions.
#[derive(Debug)]
pub(super) struct PlannedRule {
    /// The rule's identity in the draft or, if it was removed, in the deployed version.
    pub(super) id: RuleId,
    pub(super) change: DraftChange,
    /// The severity of the rule's findings: the deployed ones unless the rule was added.
    pub(super) severity: Option<Severity>,
    /// The hashes that the draft's metadata names.
    pub(super) samples: Vec<FileHash>,
    /// Whether two copies of a file may get different results.
    pub(super) uses_place: bool,
    pub(super) is_disabled: bool,
}

/// The rules that take part in a comparison. Elsewhere, a rule is its position in `rules`.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) rules: Vec<PlannedRule>,
    /// The changed and removed rules that are enabled, by their deployed name and namespace.
    deployed: RuleIndex,
    /// The added rules that are enabled.
    added: RuleIndex,
    /// Whether any of those [uses its place](PlannedRule::uses_place).
    added_use_place: bool,
    /// The draft's new units, if it has any.
    pub(super) excerpt: Option<RulesetArtifact>,
    /// A corpus of harmless files, whose new findings count as false positives.
    pub(super) known_good: Option<Name>,
}

/// The positions of rules by name and namespace.
#[derive(Debug, Default)]
struct RuleIndex(BTreeMap<String, BTreeMap<String, usize>>);

impl RuleIndex {
    fn insert(&mut self, id: RuleId, position: usize) {
        self.0.entry(id.name).or_default().insert(id.namespace, position);
    }

    fn get(&self, namespace: &str, name: &str) -> Option<usize> {
        self.0.get(name)?.get(namespace).copied()
    }
}

impl Plan {
    /// Compares two valid artifacts. `matcher` has the overrides of `ruleset`.
    pub(super) fn new(
        deployed: Option<&RulesetArtifact>,
        draft: &RulesetArtifact,
        ruleset: &str,
        matcher: &Matcher,
    ) -> Self {
        let excerpt = excerpt_without(draft, deployed);
        let ended = deployed.and_then(|deployed| excerpt_without(deployed, Some(draft)));
        let (mut after, before) = (public_rules(excerpt.as_ref()), public_rules(ended.as_ref()));
        for id in deployed.map(|deployed| silent_copies(deployed, draft)).unwrap_or_default() {
            if !before.contains_key(&id) {
                after.remove(&id);
            }
        }
        let sources = excerpt.iter().flat_map(|excerpt| &excerpt.sources);
        let place_users: BTreeSet<_> =
            sources.filter(|source| uses_place(&source.text)).map(|source| source.namespace.clone()).collect();
        let is_disabled = |id: &RuleId| matcher.is_disabled(ruleset, &id.namespace, &id.name);
        let planned = |id: RuleId, change, header: &RuleHeader| PlannedRule {
            severity: matcher.severity(ruleset, &id.namespace, &id.name, stated_severity(header)),
            is_disabled: is_disabled(&id),
            samples: Vec::new(),
            uses_place: false,
            change,
            id,
        };

        let mut plan = Self::default();
        let mut moves = moves(&before, &after);
        for (id, header) in before {
            let mut rule = planned(id.clone(), DraftChange::Removed, &header);
            let new_id = moves.remove(&id).unwrap_or_else(|| id.clone());
            if let Some(new_header) = after.remove(&new_id) {
                rule.change = DraftChange::Changed;
                rule.samples = samples::named_in(&new_header);
                rule.uses_place = place_users.contains(&new_id.namespace);
                rule.id = new_id;
            }
            if !rule.is_disabled {
                plan.deployed.insert(id, plan.rules.len());
            }
            plan.rules.push(rule);
        }
        for (id, header) in after {
            let mut rule = planned(id.clone(), DraftChange::Added, &header);
            rule.samples = samples::named_in(&header);
            rule.uses_place = place_users.contains(&id.namespace);
            if !rule.is_disabled {
                plan.added_use_place |= rule.uses_place;
                plan.added.insert(id, plan.rules.len());
            }
            plan.rules.push(rule);
        }
        Self { excerpt, ..plan }
    }

    /// Returns whether the draft changes or removes an enabled rule.
    pub(super) fn replaces_rules(&self) -> bool {
        !self.deployed.0.is_empty()
    }

    /// Returns whether it changes or removes an enabled rule of this name.
    pub(super) fn replaces_name(&self, name: &str) -> bool {
        self.deployed.0.contains_key(name)
    }

    /// Returns the enabled rule that has this identity in the deployed version, if the draft changes or removes it.
    pub(super) fn replaced(&self, namespace: &str, name: &str) -> Option<usize> {
        self.deployed.get(namespace, name)
    }

    /// Returns an enabled rule that only the draft has.
    pub(super) fn added(&self, namespace: &str, name: &str) -> Option<&PlannedRule> {
        Some(&self.rules[self.added.get(namespace, name)?])
    }

    /// Returns whether the draft may match a finding of `rule`, with that rule or with a new one.
    pub(super) fn needs_scan(&self, rule: usize) -> bool {
        self.rules[rule].change != DraftChange::Removed || !self.added.0.is_empty()
    }

    /// Returns whether each finding of `rule` needs its own scan, even if another has the same content.
    pub(super) fn needs_each_place(&self, rule: usize) -> bool {
        self.rules[rule].uses_place || self.added_use_place
    }
}

/// Returns the units of `artifact` that `other` lacks, or `None` if there are none.
fn excerpt_without(artifact: &RulesetArtifact, other: Option<&RulesetArtifact>) -> Option<RulesetArtifact> {
    let shared = other.map_or(&[][..], |other| &other.units);
    let is_own = |unit: &&UnitSource| shared.binary_search_by_key(&unit.digest, |shared| shared.digest).is_err();
    let own: Vec<_> = artifact.units.iter().filter(is_own).collect();
    (!own.is_empty()).then(|| rules::excerpt(artifact, &own).into_owned())
}

/// Returns the draft's copies of unchanged rules that the deployed version has too, but does not report.
///
/// A rule that several files include is reported once. The editor's draft has every copy, but deploying it adds none.
fn silent_copies(deployed: &RulesetArtifact, draft: &RulesetArtifact) -> Vec<RuleId> {
    let is_deployed = |digest: &Digest| deployed.units.binary_search_by_key(digest, |unit| unit.digest).is_ok();
    let (shared, new): (Vec<_>, Vec<_>) = draft.unit_digests().into_iter().partition(is_deployed);
    let copies = rules::duplicates_among(draft, &BTreeSet::from_iter(new), &shared);
    let mut names = BTreeMap::<&str, BTreeSet<String>>::new();
    let mut silent = Vec::new();
    for unit in draft.units.iter().filter(|unit| copies.contains_key(&unit.digest)) {
        let namespace = &draft.sources[unit.source as usize].namespace;
        let deployed_names = names.entry(namespace).or_insert_with(|| {
            let source = deployed.sources.iter().find(|source| source.namespace == *namespace);
            source.iter().flat_map(|source| rules::rule_names(&source.text)).collect()
        });
        let known = unit.rules.iter().filter(|name| deployed_names.contains(*name));
        silent.extend(known.map(|name| RuleId { namespace: namespace.clone(), name: name.clone() }));
    }
    silent
}

/// Returns the rules that the units of `excerpt` report. Its text also has their dependencies.
fn public_rules(excerpt: Option<&RulesetArtifact>) -> BTreeMap<RuleId, RuleHeader> {
    let Some(excerpt) = excerpt else { return BTreeMap::new() };
    let mut reported = BTreeSet::new();
    for unit in &excerpt.units {
        reported.extend(unit.rules.iter().map(|rule| (unit.source, rule.as_str())));
    }
    let mut public = BTreeMap::new();
    for (source, number) in excerpt.sources.iter().zip(0_u32..) {
        for header in rules::headers(&source.text) {
            if reported.contains(&(number, header.name.as_str())) {
                public.insert(RuleId { namespace: source.namespace.clone(), name: header.name.clone() }, header);
            }
        }
    }
    public
}

/// Returns the new identity of each rule that moves to another file, and so keeps its findings. As in a hunt, exactly
/// one rule of that name must disappear, and exactly one appear.
fn moves(before: &BTreeMap<RuleId, RuleHeader>, after: &BTreeMap<RuleId, RuleHeader>) -> BTreeMap<RuleId, RuleId> {
    let mut by_name = BTreeMap::<&str, (Vec<&RuleId>, Vec<&RuleId>)>::new();
    for id in before.keys().filter(|id| !after.contains_key(id)) {
        by_name.entry(&id.name).or_default().0.push(id);
    }
    for id in after.keys().filter(|id| !before.contains_key(id)) {
        by_name.entry(&id.name).or_default().1.push(id);
    }
    let mut moves = BTreeMap::new();
    for (removed, added) in by_name.into_values() {
        if let (&[from], &[to]) = (&removed[..], &added[..]) {
            moves.insert(from.clone(), to.clone());
        }
    }
    moves
}

fn uses_place(text: &str) -> bool {
    // The engine also defines each variable under an alias with this prefix.
    rules::mentions(text, PLACE_WORDS)
        || rules::mentions(text, rules::DATASET_VARIABLES)
        || text.contains("dragnet_variable_")
}

fn stated_severity(header: &RuleHeader) -> Option<Severity> {
    let entries = header.metadata.iter().map(|(name, value)| (name.clone(), Value::String(value.clone())));
    findings::severity_of_rule(&Vec::from_iter(entries), &header.tags)
}

#[cfg(test)]
pub(super) mod tests {
    use types::RulesetSource;

    use super::*;

    /// Compares two versions, each given as the namespaces and texts of its files.
    pub(in crate::rule_test) fn plan(before: &[(&str, &str)], after: &[(&str, &str)]) -> Plan {
        let source = |(namespace, text): &(&str, &str)| RulesetSource {
            namespace: (*namespace).to_owned(),
            text: (*text).to_owned(),
        };
        let [before, after] = [before, after].map(|files| rules::split(files.iter().map(source).collect()));
        Plan::new(Some(&before), &after, "team", &Matcher::default())
    }

    fn changes(plan: &Plan) -> Vec<String> {
        plan.rules.iter().map(|rule| format!("{:?} {}:{}", rule.change, rule.id.namespace, rule.id.name)).collect()
    }

    #[test]
    fn only_public_rules_whose_result_may_differ_take_part() {
        let before = "private rule base { condition: true } rule same { condition: true }
            rule user { condition: base and same } rule hidden { condition: true }";
        let after = "private rule base { condition: false } rule same { /* comment */ condition: true }
            rule user { condition: base and same } private rule hidden { condition: true } rule new { condition: true }";
        let plan = plan(&[("a", before)], &[("a", after)]);
        assert_eq!(changes(&plan), ["Removed a:hidden", "Changed a:user", "Added a:new"]);
    }

    #[test]
    fn copy_of_an_included_rule_is_not_new() {
        let text = "rule shared { condition: true }".to_owned();
        let sources = ["a", "b"].map(|name| RulesetSource { namespace: name.to_owned(), text: text.clone() });
        let draft = rules::split(Vec::from(sources));
        let mut deployed = draft.clone();
        deployed.units.retain(|unit| unit.source == 0);
        assert_eq!(changes(&Plan::new(Some(&deployed), &draft, "team", &Matcher::default())), [""; 0]);
    }

    #[test]
    fn rule_in_another_file_is_the_same_rule_unless_that_is_ambiguous() {
        let rule = "rule r { condition: filename == \"x\" }";
        let moved = plan(&[("a", rule)], &[("b", rule)]);
        assert_eq!(changes(&moved), ["Changed b:r"]);
        assert_eq!((moved.replaced("a", "r"), moved.needs_each_place(0)), (Some(0), true));
        assert_eq!(
            changes(&plan(&[("a", rule)], &[("b", rule), ("c", rule)])),
            ["Removed a:r", "Added b:r", "Added c:r"]
        );
    }
}
