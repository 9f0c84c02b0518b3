//! The attributes that all findings of a rule share, and a dictionary that assigns a number to each rule.

use std::sync::Arc;

use findings::{Finding, Matcher, RulePolicy};
use serde::{Deserialize, Serialize};
use types::Severity;

use crate::HashMap;

const MAX_SEVERITY_CHARS: usize = 40;

/// A rule's attributes, taken from its findings. Two versions of a rule count as distinct rules if their attributes
/// differ.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rule {
    pub ruleset: String,
    pub namespace: String,
    pub name: String,
    /// The severity as the rule's metadata states it.
    pub stated_severity: Option<String>,
    /// The level that the rule states. [`Triage::severity_level`](crate::Triage::severity_level) applies overrides.
    pub severity_level: Option<Severity>,
    pub tags: Vec<String>,
    /// The value that the rule searches for, if a report generated the rule.
    pub indicator: Option<String>,
    /// The report's description of that value.
    pub indicator_label: Option<String>,
    pub author: Option<String>,
}

impl Rule {
    pub fn of(finding: &Finding) -> Self {
        let (indicator, indicator_label) = findings::indicator(finding).unzip();
        Self {
            ruleset: finding.ruleset.clone(),
            namespace: finding.namespace.clone(),
            name: finding.rule.clone(),
            stated_severity: findings::severity(finding),
            severity_level: findings::stated_severity_level(finding),
            tags: finding.tags.clone(),
            indicator,
            indicator_label,
            author: finding.author(),
        }
    }

    /// Returns the stated severity in lowercase and at most 40 characters long.
    pub fn severity(&self) -> Option<String> {
        Some(self.stated_severity.as_ref()?.trim().to_lowercase().chars().take(MAX_SEVERITY_CHARS).collect())
    }

    pub(crate) fn policy<'a>(&self, matcher: &'a Matcher) -> RulePolicy<'a> {
        matcher.for_rule(&self.ruleset, &self.namespace, &self.name)
    }
}

/// Assigns consecutive numbers to distinct rules.
#[derive(Debug, Default)]
pub(crate) struct Dictionary {
    rules: Vec<Arc<Rule>>,
    numbers: HashMap<Arc<Rule>, usize>,
}

impl Dictionary {
    pub(crate) fn intern(&mut self, rule: Arc<Rule>) -> usize {
        *self.numbers.entry(rule).or_insert_with_key(|rule| {
            self.rules.push(rule.clone());
            self.rules.len() - 1
        })
    }

    pub(crate) fn rules(&self) -> &[Arc<Rule>] {
        &self.rules
    }
}
