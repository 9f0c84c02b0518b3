//! Programs: the sets of rules that a scanner compiles together.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, OnceLock},
};

use rules::{DatasetVariable, Units};
use types::{Digest, Engine, Lock as _};

use super::{DraftCosts, TargetRules, plan::PassTarget, reuse::Dependencies};

/// One ruleset's part of a `Program`.
///
/// Holds only the units (groups of rules) that must run to bring results from ruleset version `from` up to version
/// `to`.
#[derive(Debug)]
pub struct AnalyzedRules {
    /// Display name: the ruleset and version.
    pub name: String,
    /// Identifies the rules that the old version ran: its sources and, if there are any, its disabled rules.
    pub from: Option<Digest>,
    /// Like `from`, for the new version.
    pub to: Digest,
    /// The engine of version `to`.
    pub engine: Engine,
    pub units: SharedUnits,
    pub owners: rules::Owners,
    /// Sorted digests of the rule units that the old and new ruleset versions share. The results of these units are
    /// reused.
    pub reused_units: Vec<Digest>,
    /// See [`rules::Program::disabled`].
    pub disabled_rules: BTreeMap<String, BTreeSet<String>>,
    /// The compile error, once a scanner has reported one. Compilation is not retried while these rules stay cached.
    pub failure: OnceLock<String>,
    /// The enrichment variables that the rules may use.
    pub dataset_variables: BTreeSet<DatasetVariable>,
    /// Those of `reused_units`. Computed when a job first needs them.
    pub reused_variables: OnceLock<BTreeSet<DatasetVariable>>,
    /// Collects the scan costs of a rule test, which are kept out of the stored statistics. `None` outside rule tests.
    pub draft_costs: Option<DraftCosts>,
    /// Computed when a job first reuses results.
    pub(crate) dependencies: OnceLock<Dependencies>,
}

impl AnalyzedRules {
    pub fn new(name: String, from: Option<Digest>, to: Digest, program: rules::Program) -> Self {
        let rules::Program { units, owners, carried: reused_units, disabled: disabled_rules } = program;
        let dataset_variables = rules::dataset_variables(units.sources());
        Self {
            name,
            from,
            to,
            engine: units.engine(),
            units: SharedUnits::new(units),
            owners,
            reused_units,
            disabled_rules,
            failure: OnceLock::new(),
            dataset_variables,
            reused_variables: OnceLock::new(),
            draft_costs: None,
            dependencies: OnceLock::new(),
        }
    }

    /// Returns whether the rules may use enrichment variables.
    pub fn uses_enrichment(&self) -> bool {
        !self.dataset_variables.is_empty()
    }

    pub(super) fn dependencies(&self) -> &Dependencies {
        self.dependencies.get_or_init(|| Dependencies::new(self.units.snapshot()))
    }

    /// Returns whether every file must be scanned. A first scan reads the files even if all rules are disabled, to hash
    /// them and to report those that cannot be read.
    pub fn adds_units(&self) -> bool {
        !self.units.snapshot().is_empty() || (self.from.is_none() && !self.disabled_rules.is_empty())
    }

    pub fn source_bytes(&self) -> usize {
        self.units.snapshot().bytes()
    }
}

/// A set of rule units. Also tracks which of the units bypass the prefilter because of a false negative.
#[derive(Debug)]
pub struct SharedUnits(Mutex<UnitsState>);

#[derive(Debug)]
struct UnitsState {
    units: Arc<Units>,
    false_negatives: BTreeSet<Digest>,
}

impl SharedUnits {
    fn new(units: Units) -> Self {
        Self(Mutex::new(UnitsState { units: Arc::new(units), false_negatives: BTreeSet::new() }))
    }

    /// Returns the units in their current state.
    pub fn snapshot(&self) -> Arc<Units> {
        Arc::clone(&self.0.locked().units)
    }

    pub fn false_negative_count(&self) -> usize {
        self.0.locked().false_negatives.len()
    }

    /// Disables the prefilter for the given `units`. Ignores units that are not in this set.
    pub fn disable_prefilter(&self, units: &BTreeSet<Digest>) {
        let mut state = self.0.locked();
        let is_new = |unit: &Digest| units.contains(unit) && !state.false_negatives.contains(unit);
        let added: Vec<_> = state.units.iter().map(|unit| unit.digest).filter(is_new).collect();
        if !added.is_empty() {
            state.false_negatives.extend(added);
            state.units = Arc::new(state.units.without_preconditions_for(&state.false_negatives));
        }
    }

    /// Returns the units for which the prefilter is disabled.
    pub fn false_negatives(&self) -> BTreeSet<Digest> {
        self.0.locked().false_negatives.clone()
    }
}

/// The cache key of a compiled program: each ruleset's `from` and `to` versions and its number of prefilter false
/// negatives. A new false negative thus changes the key and forces a recompile. A version's digest covers
/// its engine.
pub type ProgramKey = Vec<(Option<Digest>, Digest, usize)>;

/// The rules of one or more rulesets, which a scanner compiles together. The rulesets are sorted, so that the same
/// combination is compiled only once.
#[derive(Clone, Debug)]
pub struct Program {
    pub parts: Vec<Arc<AnalyzedRules>>,
    /// The positions of the parts that belong to queries.
    pub queries: Vec<usize>,
}

impl Program {
    /// Returns the program of a pass, and sorts `pass_targets` into the order of its parts.
    pub(super) fn of_pass(pass_targets: &mut [PassTarget], parts: &[TargetRules]) -> Self {
        let part = |pass_target: &PassTarget| parts[pass_target.target].part(pass_target);
        pass_targets.sort_by_key(|pass_target| (part(pass_target).from, part(pass_target).to, pass_target.target));
        let is_query = |position: &usize| parts[pass_targets[*position].target].is_query;
        let queries = (0..pass_targets.len()).filter(is_query).collect();
        Self { parts: pass_targets.iter().map(|pass_target| Arc::clone(part(pass_target))).collect(), queries }
    }

    pub fn key(&self) -> ProgramKey {
        self.parts.iter().map(|part| (part.from, part.to, part.units.false_negative_count())).collect()
    }

    /// Returns the cost collector if this program belongs to a rule test. Such a program contains only one ruleset.
    pub fn draft_costs(&self) -> Option<&DraftCosts> {
        self.parts.first()?.draft_costs.as_ref()
    }

    /// Returns the total size of the sources to compile.
    pub fn source_bytes(&self) -> usize {
        self.parts.iter().map(|part| part.source_bytes()).sum()
    }

    /// Returns a program with one rule of the given name.
    #[cfg(test)]
    pub(super) fn of_rule(name: &str) -> Self {
        let text = format!("rule {name} {{ condition: true }}");
        let artifact = rules::split(vec![types::RulesetSource { namespace: "n".to_owned(), text }]);
        let part = AnalyzedRules::new(name.to_owned(), None, artifact.digest(), rules::program(&artifact, None));
        Self { parts: vec![Arc::new(part)], queries: Vec::new() }
    }
}
