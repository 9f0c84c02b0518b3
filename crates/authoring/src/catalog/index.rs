//! The searchable form of a ruleset's current version.

use std::{collections::BTreeSet, sync::Arc};

use protocol::v1;
use rules::{Fingerprints, RuleField, RuleFieldKind, SearchIndex, SearchQuery};
use serde_json::Value;
use types::{Name, RuleRef, RulesetArtifact, Severity};

use super::{Costs, History, RuleCost, RulesetActivity, UnknownRule};

/// The rules of one ruleset version. It depends only on the sources, so versions with equal digests can share it.
pub struct RuleIndex {
    ruleset: Name,
    pub(super) text: SearchIndex,
    pub(super) fingerprints: Arc<Fingerprints>,
    /// The level that each rule states, by position.
    pub(super) severities: Vec<Option<Severity>>,
    /// Indexed like the artifact's sources.
    files: Vec<SourceFile>,
}

struct SourceFile {
    namespace: String,
    path: String,
}

/// A ruleset's rules, with their costs and last changes. Cheap to clone.
#[derive(Clone)]
pub struct IndexedRuleset {
    pub index: Arc<RuleIndex>,
    pub costs: Arc<Costs>,
    pub history: Arc<History>,
    pub activity: RulesetActivity,
}

impl RuleIndex {
    pub fn new(ruleset: &Name, artifact: &RulesetArtifact) -> Self {
        let text = SearchIndex::new(artifact);
        let file = |source: &types::RulesetSource| SourceFile {
            namespace: source.namespace.clone(),
            path: artifact.path_of(&source.namespace),
        };
        Self {
            ruleset: ruleset.clone(),
            fingerprints: Arc::new(text.fingerprints()),
            severities: stated_severities(&text),
            files: artifact.sources.iter().map(file).collect(),
            text,
        }
    }

    pub fn ruleset(&self) -> &Name {
        &self.ruleset
    }

    pub fn rule_count(&self) -> usize {
        self.text.rules().len()
    }

    /// Returns whether any rule contains the words of `query`.
    pub fn has_match(&self, query: &SearchQuery) -> bool {
        !self.text.search(query).is_empty()
    }

    pub(super) fn namespace(&self, position: usize) -> &str {
        &self.files[self.text.rules()[position].source as usize].namespace
    }

    pub(super) fn path(&self, position: usize) -> &str {
        &self.files[self.text.rules()[position].source as usize].path
    }

    /// Returns the key under which to override `rule`, which is one of the `selected` rules.
    ///
    /// The key has no namespace if all rules of that name are selected, so that the override survives a move to another
    /// file.
    pub fn override_key(&self, rule: &RuleRef, selected: &BTreeSet<RuleRef>) -> Result<RuleRef, UnknownRule> {
        let in_file =
            |position: usize| RuleRef { rule: rule.rule.clone(), namespace: Some(self.namespace(position).to_owned()) };
        let definitions: Vec<RuleRef> = self.text.named(&rule.rule).into_iter().map(in_file).collect();
        if definitions.is_empty() || (rule.namespace.is_some() && !definitions.contains(rule)) {
            return Err(UnknownRule(rule.clone()));
        }
        let general = RuleRef { rule: rule.rule.clone(), namespace: None };
        let covers_all = selected.contains(&general) || definitions.iter().all(|other| selected.contains(other));
        Ok(if covers_all { general } else { rule.clone() })
    }
}

impl IndexedRuleset {
    /// Indexes the current version of `ruleset`, from the result of `Cluster::read_artifact`. `known` is the history of
    /// an earlier call, if any.
    pub fn new(
        name: &Name,
        ruleset: &v1::Ruleset,
        (header, artifact): &(v1::ReadRulesetResponse, RulesetArtifact),
        known: Option<&History>,
    ) -> Self {
        let index = RuleIndex::new(name, artifact);
        Self {
            costs: Arc::new(Costs::new(&index, &header.costs)),
            history: Arc::new(History::new(&index, ruleset, known)),
            index: Arc::new(index),
            activity: ruleset.state().into(),
        }
    }

    /// Returns the memory that the ruleset uses, roughly.
    pub fn heap_bytes(&self) -> usize {
        let RuleIndex { text, fingerprints, severities, files, .. } = &*self.index;
        let paths: usize = files.iter().map(|file| size_of::<SourceFile>() + 2 * file.path.len()).sum();
        let costs = self.costs.0.len() * size_of::<(usize, RuleCost)>();
        text.heap_bytes() + fingerprints.heap_bytes() + severities.len() + paths + costs + self.history.heap_bytes()
    }
}

fn stated_severities(text: &SearchIndex) -> Vec<Option<Severity>> {
    let mut severities = Vec::with_capacity(text.rules().len());
    // Neighbours often state the same, as all rules of a hash list do.
    let (mut previous, mut level) = (Vec::new(), None);
    for position in 0..text.rules().len() {
        let mut fields = text.fields(position);
        fields.retain(|field| match field.kind {
            RuleFieldKind::Tag => true,
            RuleFieldKind::Metadata => findings::states_severity(field.label),
            RuleFieldKind::Name | RuleFieldKind::String | RuleFieldKind::Condition => false,
        });
        if fields != previous {
            level = severity_of(&fields);
            previous = fields;
        }
        severities.push(level);
    }
    severities
}

fn severity_of(fields: &[RuleField<'_>]) -> Option<Severity> {
    let (mut metadata, mut tags) = (Vec::new(), Vec::new());
    for field in fields {
        if field.kind == RuleFieldKind::Tag {
            tags.push(field.value.to_owned());
        } else {
            metadata.push((field.label.to_owned(), Value::from(field.value)));
        }
    }
    findings::severity_of_rule(&metadata, &tags)
}
