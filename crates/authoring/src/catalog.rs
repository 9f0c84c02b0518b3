//! Finds rules by name, and describes one rule with its source, cost and findings.
//!
//! Only the lexer reads the sources, so servers may call these functions. They take time in proportion to the size of
//! the ruleset, so call them on a blocking thread.

use std::{collections::HashMap, sync::Arc};

use client::triage::TriageState;
use protocol::v1;
use rules::RuleOutline;
use serde::Serialize;
use types::{Digest, Name, RulesetArtifact, RulesetSource};
use utoipa::ToSchema;

/// A rule and the place of its definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct RuleName {
    #[schema(value_type = String)]
    pub ruleset: Arc<str>,
    pub name: String,
    /// The path of the source file.
    #[schema(value_type = String)]
    pub file: Arc<str>,
    /// The line of the keyword `rule`, from 1.
    pub line: u32,
    /// Whether the rule is private, and therefore has no findings.
    pub private: bool,
}

/// All rules of one name in a ruleset.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub struct RuleDetails {
    pub ruleset: String,
    pub name: String,
    /// The ruleset's current version.
    pub version: u32,
    /// One for each file that has a rule of this name, sorted by file. Empty if the rule was removed.
    pub definitions: Vec<RuleDefinition>,
    pub findings: RuleFindings,
}

/// The source and the cost of a rule.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub struct RuleDefinition {
    /// The path of the source file.
    pub file: String,
    /// The namespace that the rule's findings and overrides have.
    pub namespace: String,
    /// The line of the keyword `rule`, from 1.
    pub line: u32,
    /// Whether the rule is private, and therefore has no findings.
    pub private: bool,
    /// The rule's text. It may contain any characters.
    pub source: String,
    /// Null until a worker has reported a cost.
    #[schema(required)]
    pub cost: Option<RuleCost>,
}

/// The scan cost of a rule, including the rules that it depends on.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, ToSchema)]
pub struct RuleCost {
    /// Files that were scanned for the rule.
    pub files: u64,
    /// Number of those files on which the engine ran the rule. The prefilter skipped the rest.
    pub ran: u64,
    /// Engine time in nanoseconds.
    pub time_ns: u64,
    /// The rule's share of the ruleset's engine time, from 0 to 1.
    pub share: f64,
}

/// A rule's findings by triage state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, ToSchema)]
pub struct RuleFindings {
    pub total: u64,
    pub new: u64,
    pub in_progress: u64,
    pub resolved: u64,
    pub false_positive: u64,
    /// The findings in the inbox. Unlike the other counts, this excludes suppressed findings, and includes those that
    /// are kept or whose files are gone.
    pub open: u64,
    /// The share of false positives among the closed findings, from 0 to 1. Null if none is closed.
    #[schema(required)]
    pub false_positive_share: Option<f64>,
}

impl RuleFindings {
    /// Creates the counts. `count` returns the number of findings in a state. `open` is left at 0.
    pub fn new(count: impl Fn(TriageState) -> u64) -> Self {
        let [new, in_progress, resolved, false_positive] = TriageState::ALL.map(count);
        let closed = resolved + false_positive;
        let false_positive_share = (closed > 0).then(|| false_positive as f64 / closed as f64);
        let total = new + in_progress + closed;
        Self { total, new, in_progress, resolved, false_positive, open: 0, false_positive_share }
    }
}

impl RuleDetails {
    /// Describes a rule from the result of `Cluster::read_artifact`. Returns `None` if the rule has neither a
    /// definition nor findings.
    pub fn new(
        ruleset: &Name,
        rule: &str,
        header: &v1::ReadRulesetResponse,
        artifact: &RulesetArtifact,
        findings: RuleFindings,
    ) -> Option<Self> {
        let definitions = definitions(artifact, &header.costs, rule);
        let version = header.version.as_ref().map_or(0, |version| version.number);
        let exists = !definitions.is_empty() || findings.total > 0 || findings.open > 0;
        exists.then(|| Self { ruleset: ruleset.to_string(), name: rule.to_owned(), version, definitions, findings })
    }
}

/// Returns all rules of a ruleset version, in source order. A rule that several files include is listed once.
pub fn names(ruleset: &Name, artifact: &RulesetArtifact) -> Vec<RuleName> {
    let (ruleset, mut names) = (Arc::<str>::from(ruleset.as_str()), Vec::new());
    for (source, units) in artifact.sources.iter().zip(units_by_source(artifact)) {
        let file = Arc::<str>::from(artifact.path_of(&source.namespace));
        for (rule, line) in rules_with_lines(source).filter(|(rule, _)| units.contains_key(rule.name.as_str())) {
            let (ruleset, file) = (Arc::clone(&ruleset), Arc::clone(&file));
            names.push(RuleName { ruleset, name: rule.name, file, line, private: rule.is_private });
        }
    }
    names
}

/// Returns the rules whose names contain `text`, ignoring ASCII case and surrounding white space. Equal names come
/// first, then those that start with `text`.
pub fn search<'a>(names: impl IntoIterator<Item = &'a RuleName>, text: &str) -> Vec<&'a RuleName> {
    let text = text.trim().to_ascii_lowercase();
    let ranked = |rule: &'a RuleName| {
        let name = rule.name.to_ascii_lowercase();
        let position = name.find(&text)?;
        Some(((name != text, position > 0, name), rule))
    };
    let mut found: Vec<_> = names.into_iter().filter_map(ranked).collect();
    found.sort_by(|(left, _), (right, _)| left.cmp(right));
    found.into_iter().map(|(_, rule)| rule).collect()
}

fn definitions(artifact: &RulesetArtifact, costs: &[v1::UnitCost], name: &str) -> Vec<RuleDefinition> {
    let total_ns: f64 = costs.iter().map(|cost| cost.time_ns as f64).sum();
    let costs: HashMap<&[u8], &v1::UnitCost> = costs.iter().map(|cost| (cost.unit.as_slice(), cost)).collect();
    let mut definitions = Vec::new();
    for (source, units) in artifact.sources.iter().zip(units_by_source(artifact)) {
        let Some(unit) = units.get(name) else { continue };
        let Some((rule, line)) = rules_with_lines(source).find(|(rule, _)| rule.name == name) else { continue };
        let cost = costs.get(unit.as_bytes().as_slice()).map(|cost| RuleCost {
            files: cost.files,
            ran: cost.ran,
            time_ns: cost.time_ns,
            share: cost.time_ns as f64 / total_ns.max(1.0),
        });
        definitions.push(RuleDefinition {
            file: artifact.path_of(&source.namespace),
            namespace: source.namespace.clone(),
            line,
            private: rule.is_private,
            source: source.text[start_of_modifiers(&source.text, rule.range.start)..rule.range.end].to_owned(),
            cost,
        });
    }
    definitions.sort_by(|left, right| left.file.cmp(&right.file));
    definitions
}

/// Returns, for each source, the unit of each of its rules. The inactive copies of an included rule have none.
pub(crate) fn units_by_source(artifact: &RulesetArtifact) -> Vec<HashMap<&str, Digest>> {
    let mut by_source = vec![HashMap::new(); artifact.sources.len()];
    for unit in &artifact.units {
        if let Some(units) = by_source.get_mut(unit.source as usize) {
            units.extend(unit.rules.iter().map(|rule| (rule.as_str(), unit.digest)));
        }
    }
    by_source
}

fn rules_with_lines(source: &RulesetSource) -> impl Iterator<Item = (RuleOutline, u32)> {
    let (mut counted_to, mut line) = (0, 1);
    rules::outline(&source.text).into_iter().map(move |rule| {
        line += source.text[counted_to..rule.range.start].matches('\n').count();
        counted_to = rule.range.start;
        (rule, u32::try_from(line).unwrap_or(u32::MAX))
    })
}

/// Returns the offset of the keywords `private` and `global` that precede the offset `start` on its line, or `start`.
fn start_of_modifiers(text: &str, mut start: usize) -> usize {
    loop {
        let before = text[..start].trim_end_matches([' ', '\t']);
        match before.strip_suffix("private").or_else(|| before.strip_suffix("global")) {
            Some(rest) => start = rest.len(),
            None => return start,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &str =
        "// rule comment\nglobal private rule Helper { condition: true }\n\nrule web_shell {\n  condition: Helper\n}\n";
    const SECOND: &str =
        "rule shell_a { condition: true } rule Shell { condition: false }\nrule web_shell { condition: false }";

    fn artifact() -> RulesetArtifact {
        let source = |namespace: &str, text: &str| RulesetSource { namespace: namespace.into(), text: text.into() };
        rules::split(vec![source("a", FIRST), source("b", SECOND)])
    }

    fn ruleset() -> Name {
        "public".parse().unwrap()
    }

    fn places<'a>(rules: impl IntoIterator<Item = &'a RuleName>) -> Vec<String> {
        rules.into_iter().map(|rule| format!("{} {}:{}", rule.name, rule.file, rule.line)).collect()
    }

    #[test]
    fn exact_names_come_before_prefixes_and_substrings() {
        let names = names(&ruleset(), &artifact());
        let expected = ["Shell b.yar:1", "shell_a b.yar:1", "web_shell a.yar:4", "web_shell b.yar:2"];
        assert_eq!(places(search(&names, " SHELL\n")), expected);
        assert_eq!(places(names.iter().filter(|rule| rule.private)), ["Helper a.yar:2"]);
        assert_eq!((search(&names, "").len(), search(&names, "comment").len()), (5, 0));
    }

    #[test]
    fn rule_without_a_unit_is_not_listed() {
        let mut artifact = artifact();
        artifact.units.retain(|unit| unit.source == 0);
        assert_eq!(places(&names(&ruleset(), &artifact)), ["Helper a.yar:2", "web_shell a.yar:4"]);
    }

    #[test]
    fn each_definition_has_its_source_and_its_share_of_the_time() {
        let artifact = artifact();
        let cost = |rule: &str, time_ns: u64| {
            let unit = artifact.units.iter().find(|unit| unit.source == 1 && unit.rules == [rule]).unwrap();
            v1::UnitCost { unit: unit.digest.as_bytes().to_vec(), files: 9, ran: 2, time_ns }
        };
        let header =
            v1::ReadRulesetResponse { costs: vec![cost("web_shell", 10), cost("Shell", 30)], ..Default::default() };
        let details = |rule: &str, count: u64| {
            RuleDetails::new(&ruleset(), rule, &header, &artifact, RuleFindings::new(|_| count))
        };

        let found = details("web_shell", 0).unwrap().definitions;
        let found: Vec<_> = found.iter().map(|it| (it.namespace.as_str(), it.source.as_str(), it.cost)).collect();
        let measured = Some(RuleCost { files: 9, ran: 2, time_ns: 10, share: 0.25 });
        let expected = [
            ("a", "rule web_shell {\n  condition: Helper\n}", None),
            ("b", "rule web_shell { condition: false }", measured),
        ];
        assert_eq!(found, expected);
        assert_eq!(
            details("Helper", 0).unwrap().definitions[0].source,
            "global private rule Helper { condition: true }"
        );
        assert_eq!(details("removed", 0), None);
        assert!(details("removed", 1).unwrap().definitions.is_empty());
    }

    #[test]
    fn false_positive_share_counts_only_closed_findings() {
        let findings = RuleFindings::new(|state| match state {
            TriageState::New => 90,
            TriageState::InProgress => 6,
            TriageState::Resolved => 1,
            TriageState::FalsePositive => 3,
        });
        assert_eq!((findings.total, findings.false_positive_share), (100, Some(0.75)));
        assert_eq!(RuleFindings::new(|_| 0), RuleFindings::default());
    }
}
