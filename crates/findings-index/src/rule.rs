//! The attributes that all findings of a rule share, and a dictionary that assigns a number to each rule.

use std::sync::Arc;

use findings::Finding;
use serde::{Deserialize, Serialize};

use crate::HashMap;

const MAX_SEVERITY_CHARS: usize = 40;

/// A rule's attributes, taken from its findings. Two versions of a rule count as distinct rules if their severities or
/// tags differ.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rule {
    pub ruleset: String,
    pub namespace: String,
    pub name: String,
    /// The severity from the rule's metadata, in lowercase and at most 40 characters long.
    pub severity: Option<String>,
    pub tags: Vec<String>,
}

impl Rule {
    pub(crate) fn of(finding: &Finding) -> Self {
        let normalize = |text: String| text.trim().to_lowercase().chars().take(MAX_SEVERITY_CHARS).collect();
        Self {
            ruleset: finding.ruleset.clone(),
            namespace: finding.namespace.clone(),
            name: finding.rule.clone(),
            severity: findings::severity(finding).map(normalize),
            tags: finding.tags.clone(),
        }
    }

    /// Returns the severity label used in filters and counts. The label is `none` if the rule has no severity.
    pub(crate) fn severity_label(&self) -> &str {
        self.severity.as_deref().unwrap_or("none")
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
