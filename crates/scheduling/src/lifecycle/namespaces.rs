//! Records the namespaces in the finding IDs of each rule, so that a scan can find the triage of a rule that moved.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::Ruleset;

const MAX_RULES: usize = 20_000;
const MAX_NAMESPACES_PER_RULE: usize = 8;
/// Maximum total length of a rule's name and one namespace.
const MAX_NAME_BYTES: usize = 2_048;

/// The latest ID namespaces of a ruleset by rule name, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct IdNamespaces(Arc<BTreeMap<String, Vec<String>>>);

impl IdNamespaces {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a namespace is new for the rule, and within the limits.
    pub(crate) fn accepts(&self, rule: &str, namespace: &str) -> bool {
        rule.len() + namespace.len() <= MAX_NAME_BYTES
            && self.0.get(rule).map_or(self.0.len() < MAX_RULES, |known| known.iter().all(|it| it != namespace))
    }

    /// Adds a namespace that is [accepted](Self::accepts).
    pub(crate) fn insert(&mut self, rule: &str, namespace: &str) {
        let known = Arc::make_mut(&mut self.0).entry(rule.to_owned()).or_default();
        known.push(namespace.to_owned());
        if known.len() > MAX_NAMESPACES_PER_RULE {
            known.remove(0);
        }
    }
}

impl Ruleset {
    /// Returns the latest namespaces that the IDs of a rule's findings have had, oldest first.
    pub fn id_namespaces(&self, rule: &str) -> &[String] {
        self.namespaces.0.get(rule).map(Vec::as_slice).unwrap_or_default()
    }
}
