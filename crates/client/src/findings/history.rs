//! Looks up findings that a change of their rule or of datasets has ended, and tells what became of a finding's rule.

use std::collections::{HashMap, HashSet};

use findings::{Finding, FindingId, Rows};
use futures::future::{BoxFuture, join_all};
use protocol::v1;
use serde::Serialize;
use service::task::blocking;
use types::{Digest, Name, RuleRef, RulesetArtifact};
use utoipa::ToSchema;

use super::is_lost_object;
use crate::{Cluster, Result, next_message};

/// Number of objects that are fetched at once.
const CONCURRENT_READS: usize = 8;

/// The state of a finding's rule in the current version of its ruleset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RuleStatus {
    Current,
    /// The rule, or something that its result depends on, was edited.
    Changed,
    /// The rule was removed or renamed, or its file was.
    Removed,
}

impl RuleStatus {
    /// Describes what became of a finding's rule, or returns `None` if it is unchanged. `is_superseded` is whether the
    /// finding is no longer listed.
    pub fn explain(self, finding: &Finding, is_superseded: bool) -> Option<String> {
        let Finding { rule, ruleset, found_in, .. } = finding;
        let change = match self {
            Self::Current => return None,
            Self::Changed if is_superseded => {
                format!("was changed in ruleset {ruleset}, and no longer reports this file")
            }
            Self::Changed => format!("was changed in ruleset {ruleset}"),
            Self::Removed => format!("was removed from ruleset {ruleset}"),
        };
        Some(format!("Rule {rule} {change}. This finding is from version {found_in}."))
    }

    /// Describes why a finding from [`find_in_history`] is no longer listed.
    pub fn explain_ending(self, finding: &Finding) -> String {
        self.explain(finding, true).unwrap_or_else(|| {
            format!("Rule {} is unchanged, but does not report this file with the current datasets.", finding.rule)
        })
    }
}

/// A finding in a result that has been replaced.
#[derive(Clone, Debug)]
pub struct ReplacedFinding {
    pub finding: Finding,
    /// Whether its corpus follows datasets, and has a later result for the same segment.
    is_rescanned: bool,
}

impl ReplacedFinding {
    /// Returns the finding if a change of its rule or of datasets has ended it. Otherwise, retention or the removal of a
    /// corpus has deleted it.
    pub fn if_ended(self, status: RuleStatus) -> Option<Finding> {
        (self.is_rescanned || status != RuleStatus::Current).then_some(self.finding)
    }
}

/// The rules of one ruleset version.
#[derive(Debug)]
pub struct RuleCatalog {
    units: HashSet<Digest>,
    /// The names of the rules, by namespace.
    names: HashMap<String, HashSet<String>>,
    tags: HashSet<String>,
    /// The names of the rules that never report a finding, by namespace.
    private: HashMap<String, HashSet<String>>,
}

impl RuleCatalog {
    /// Reads a version of a ruleset, or its current version.
    pub fn read<'a>(cluster: &'a Cluster, ruleset: &'a Name, version: Option<u32>) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let (_, artifact) = cluster.read_artifact(ruleset, version).await?;
            Ok(blocking(move || Self::of(artifact)).await)
        })
    }

    pub(crate) fn of(artifact: RulesetArtifact) -> Self {
        let mut catalog =
            Self { units: HashSet::new(), names: HashMap::new(), tags: HashSet::new(), private: HashMap::new() };
        for source in &artifact.sources {
            catalog.tags.extend(declared_tags(&source.text).map(str::to_owned));
            let private = private_rules(&source.text);
            if !private.is_empty() {
                catalog.private.insert(source.namespace.clone(), private);
            }
        }
        for unit in artifact.units {
            catalog.units.insert(unit.digest);
            if let Some(source) = artifact.sources.get(unit.source as usize) {
                catalog.names.entry(source.namespace.clone()).or_default().extend(unit.rules);
            }
        }
        catalog
    }

    /// Returns whether the version has a rule with this name, and in this namespace if `rule` has one.
    pub fn contains(&self, rule: &RuleRef) -> bool {
        self.namespaces_of(&rule.rule).any(|found| rule.namespace.as_deref().is_none_or(|wanted| wanted == found))
    }

    /// Returns the namespaces that have a rule with this name.
    pub(crate) fn namespaces_of(&self, rule: &str) -> impl Iterator<Item = &str> {
        self.names.iter().filter(move |(_, names)| names.contains(rule)).map(|(namespace, _)| namespace.as_str())
    }

    /// Returns the names of the private rules, or of the others.
    pub(crate) fn rule_names(&self, private: bool) -> Vec<&str> {
        let mut found = Vec::new();
        for (namespace, names) in &self.names {
            let is_private = |name: &str| self.private.get(namespace).is_some_and(|names| names.contains(name));
            found.extend(names.iter().map(String::as_str).filter(|name| is_private(name) == private));
        }
        found
    }

    pub(crate) fn tags(&self) -> impl Iterator<Item = &str> {
        self.tags.iter().map(String::as_str)
    }

    pub fn status(&self, finding: &Finding) -> RuleStatus {
        if self.units.contains(&finding.unit) {
            RuleStatus::Current
        } else if self.names.get(&finding.namespace).is_some_and(|names| names.contains(&finding.rule)) {
            RuleStatus::Changed
        } else {
            RuleStatus::Removed
        }
    }
}

/// Returns the words that follow `rule NAME :` in a source. It does not parse, so it includes those in comments.
fn declared_tags(source: &str) -> impl Iterator<Item = &str> {
    let is_word = |character: char| character.is_ascii_alphanumeric() || character == '_';
    let declarations = source.match_indices("rule").filter_map(move |(start, keyword)| {
        let name = source[start + keyword.len()..].strip_prefix(char::is_whitespace)?.trim_start();
        let tags = name.trim_start_matches(is_word).trim_start().strip_prefix(':')?;
        tags.split(|character: char| !is_word(character) && !character.is_whitespace()).next()
    });
    declarations.flat_map(str::split_whitespace)
}

/// Returns the names that start a line as private rules, and never as public ones, which may replace one in a comment.
fn private_rules(source: &str) -> HashSet<String> {
    let mut private = HashSet::new();
    let mut public = HashSet::new();
    for line in source.lines() {
        let words = line.split([' ', '\t', '{', ':']).filter(|word| !word.is_empty() && *word != "global");
        match words.take(3).collect::<Vec<_>>().as_slice() {
            ["private", "rule", name] => _ = private.insert(*name),
            ["rule", name, ..] => _ = public.insert(*name),
            _ => {}
        }
    }
    private.difference(&public).map(|name| (*name).to_owned()).collect()
}

/// Searches the replaced results for a finding, newest ruleset version first.
///
/// An ID reveals nothing about its finding, so this reads every replaced object that garbage collection has left, until
/// it finds the ID. A leader of an earlier release lists the current objects instead.
pub fn find_in_history(cluster: &Cluster, id: FindingId) -> BoxFuture<'_, Result<Option<ReplacedFinding>>> {
    Box::pin(async move {
        let tenant = cluster.tenant().to_string();
        let request = v1::ListFindingsRequest { tenant, replaced: true, ..Default::default() };
        let mut stream = cluster.list_findings(request).await?;
        let mut is_at_end = false;
        while !is_at_end {
            let mut searches = Vec::new();
            while !is_at_end && searches.len() < CONCURRENT_READS {
                match next_message(&mut stream).await? {
                    Some(object) => searches.push(Box::pin(find_in_object(cluster, object, id))),
                    None => is_at_end = true,
                }
            }
            if let Some(found) = join_all(searches).await.into_iter().find_map(Result::transpose) {
                return found.map(Some);
            }
        }
        Ok(None)
    })
}

async fn find_in_object(
    cluster: &Cluster,
    object: v1::FindingsObject,
    id: FindingId,
) -> Result<Option<ReplacedFinding>> {
    let bytes = match cluster.read_findings(&object).await {
        Err(error) if is_lost_object(&error) => return Ok(None),
        bytes => bytes?,
    };
    let search = move || {
        let mut found = None;
        let result = Rows::new(bytes.into()).for_each(&mut |finding| {
            if found.is_none() && finding.id() == id {
                found = Some(finding);
            }
        });
        // Nothing repairs a replaced object, so a damaged one counts as deleted.
        result.ok().and(found)
    };
    let is_rescanned = object.segment.is_some_and(|segment| segment.files > 0);
    Ok(blocking(search).await.map(|finding| ReplacedFinding { finding, is_rescanned }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_read_from_declarations() {
        let source = "rule a : web php { condition: true } rule b { strings: $a = \"x\" } rule my_rule:apt\n{}";
        assert_eq!(declared_tags(source).collect::<Vec<_>>(), ["web", "php", "apt"]);
    }

    #[test]
    fn rule_is_private_only_if_each_of_its_declarations_is() {
        let source = "global private rule a{}\n/*\nprivate rule b {}\n*/\nrule b {}\n// private rule c";
        assert_eq!(private_rules(source), HashSet::from(["a".to_owned()]));
    }
}
