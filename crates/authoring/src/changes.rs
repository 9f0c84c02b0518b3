//! Describes how a new version changes a ruleset's rules, and counts the findings that those rules have.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use client::{
    Cluster,
    findings::{Filter, ObjectReader, Pass},
};
use rules::ChangeKind;
use serde::Serialize;
use types::{Name, RulesetArtifact};

/// The rules that differ between two versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// Sorted by name.
    pub rules: Vec<ChangedRule>,
    /// The number of rules in the old version.
    pub rules_before: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ChangedRule {
    pub name: String,
    pub change: ChangeKind,
    /// The rule's file in the old version, or `None` if it was added.
    pub file_before: Option<String>,
    /// The rule's file in the new version, or `None` if it was removed.
    pub file: Option<String>,
    #[serde(skip)]
    namespace_before: Option<String>,
}

/// The number of findings in existing files, in any triage state, by what happens to their rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AffectedFindings {
    counts: BTreeMap<ChangeKind, u64>,
    /// Whether all findings were read. If not, the counts are lower bounds.
    pub is_complete: bool,
}

impl AffectedFindings {
    pub fn of(&self, change: ChangeKind) -> u64 {
        self.counts.get(&change).copied().unwrap_or(0)
    }
}

impl Changes {
    /// Compares two valid artifacts; see [`rules::compare`].
    pub fn new(before: Option<&RulesetArtifact>, after: &RulesetArtifact) -> Self {
        let describe = |change: rules::RuleChange<'_>| ChangedRule {
            name: change.name.to_owned(),
            change: change.kind,
            file_before: before.zip(change.before).map(|(artifact, namespace)| artifact.path_of(namespace)),
            file: change.after.map(|namespace| after.path_of(namespace)),
            namespace_before: change.before.map(str::to_owned),
        };
        let rules = rules::compare(before, after).into_iter().map(describe).collect();
        let rules_before = before.iter().flat_map(|artifact| &artifact.units).map(|unit| unit.rules.len()).sum();
        Self { rules, rules_before }
    }

    /// Returns the sorted names of the rules with one kind of change. A name repeats if several files have it.
    pub fn names(&self, change: ChangeKind) -> Vec<&str> {
        self.rules.iter().filter(|rule| rule.change == change).map(|rule| rule.name.as_str()).collect()
    }

    /// Returns whether more than half of the old version's rules are removed.
    pub fn removes_most(&self) -> bool {
        2 * self.names(ChangeKind::Removed).len() > self.rules_before
    }

    /// Counts the findings of the changed, moved and removed rules, for at most `time_limit`. Call this before the new
    /// version is pushed. Reads nothing if rules are only added.
    pub async fn count_findings(
        &self,
        cluster: &Cluster,
        ruleset: &Name,
        time_limit: Duration,
    ) -> client::Result<AffectedFindings> {
        let mut affected = HashMap::new();
        for rule in &self.rules {
            if let Some(namespace) = &rule.namespace_before {
                affected.insert((namespace.as_str(), rule.name.as_str()), rule.change);
            }
        }
        let mut counts = BTreeMap::new();
        if affected.is_empty() {
            return Ok(AffectedFindings { counts, is_complete: true });
        }
        let filter = Filter { ruleset: Some(ruleset.clone()), ..Filter::default() };
        let read = async {
            let (mut pass, mut reader) = (Pass::start(cluster, &filter).await?, ObjectReader::new(cluster));
            while let Some(batch) = pass.next(&mut reader).await? {
                for finding in &batch.findings {
                    if let Some(&change) = affected.get(&(finding.namespace.as_str(), finding.rule.as_str())) {
                        *counts.entry(change).or_default() += 1;
                    }
                }
            }
            Ok::<_, client::Error>(pass.finish(false).skipped.is_empty())
        };
        let is_complete = tokio::time::timeout(time_limit, read).await.unwrap_or(Ok(false))?;
        Ok(AffectedFindings { counts, is_complete })
    }
}

#[cfg(test)]
mod tests {
    use types::RulesetSource;

    use super::*;

    fn version(namespace: &str, names: &[&str]) -> RulesetArtifact {
        let text = names.iter().map(|name| format!("rule {name} {{ condition: true }}\n")).collect::<Vec<_>>().concat();
        rules::split(vec![RulesetSource { namespace: namespace.to_owned(), text }])
    }

    #[test]
    fn most_means_more_than_half_and_excludes_moved_rules() {
        let before = version("x", &["a", "b", "c", "d"]);
        let removes_most = |after| Changes::new(Some(&before), &after).removes_most();
        assert!(!removes_most(version("x", &["a", "b"])));
        assert!(removes_most(version("x", &["a", "e", "f", "g", "h"])));
        assert!(!removes_most(version("y", &["a", "b", "c", "d"])));
    }
}
