//! Describes one rule with its source, cost and findings.

use protocol::v1;
use rules::RuleOutline;
use serde::Serialize;
use types::{Name, RulesetArtifact, RulesetSource};
use utoipa::ToSchema;

use super::{RuleCost, RuleFindings, costs, units_by_source};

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

fn definitions(artifact: &RulesetArtifact, costs: &[v1::UnitCost], name: &str) -> Vec<RuleDefinition> {
    let costs = costs::by_unit(costs);
    let mut definitions = Vec::new();
    for (source, units) in artifact.sources.iter().zip(units_by_source(artifact)) {
        let Some(unit) = units.get(name) else { continue };
        let Some((rule, line)) = rules_with_lines(source).find(|(rule, _)| rule.name == name) else { continue };
        let cost = costs.get(unit.as_bytes().as_slice()).copied();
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
}
