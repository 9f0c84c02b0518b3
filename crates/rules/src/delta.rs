//! Computes the delta between two versions of a ruleset: the units to scan and the findings to reuse.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use types::{Digest, DisabledRules, RulesetArtifact, UnitSource};

use crate::{Analyzer, Units, excerpt::excerpt, public_rule_names};

/// Maps a namespace and rule name to the unit that owns the rule's findings.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Owners(BTreeMap<String, BTreeMap<String, Digest>>);

impl Owners {
    pub fn get(&self, namespace: &str, rule: &str) -> Option<Digest> {
        self.0.get(namespace)?.get(rule).copied()
    }

    /// Iterates over namespace, rule name and unit, in sorted order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str, Digest)> {
        self.0.iter().flat_map(|(namespace, rules)| {
            rules.iter().map(|(rule, digest)| (namespace.as_str(), rule.as_str(), *digest))
        })
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn insert(&mut self, namespace: &str, rule: &str, unit: Digest) {
        self.0.entry(namespace.to_owned()).or_default().insert(rule.to_owned(), unit);
    }
}

/// The rules that the old and the new version of a rescan do not run.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Disabled {
    pub from: DisabledRules,
    pub to: DisabledRules,
}

/// The plan for an incremental rescan.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Program {
    /// The units to compile. If empty, nothing is new and no scan is needed.
    pub units: Units,
    /// The rules whose hits become findings. Discard hits of other rules, which are compiled only as dependencies.
    pub owners: Owners,
    /// Sorted digests of the units that are in both the old and the new ruleset version, and that have no newly enabled
    /// rule. The existing findings of these units are reused.
    pub carried: Vec<Digest>,
    /// The new version's disabled rules: the namespaces of each name.
    pub disabled: BTreeMap<String, BTreeSet<String>>,
}

/// Maps every rule in a ruleset version, including private rules, to the unit that reports the rule's findings.
pub fn all_owners(artifact: &RulesetArtifact) -> Owners {
    owners(artifact, artifact.units.iter(), &DisabledRules::default())
}

/// Returns whether some rule can report a match, because it is neither private nor disabled. Takes linear time.
pub fn has_enabled_rules(artifact: &RulesetArtifact, disabled: &DisabledRules) -> bool {
    artifact.sources.iter().any(|source| {
        public_rule_names(&source.text).any(|name| !disabled.contains(&source.namespace, &source.text[name]))
    })
}

/// Plans the incremental rescan from ruleset version `from` to version `to`: the units to scan and the findings to
/// reuse. Together they give the same findings as a full scan. If `from` is `None`, every unit is scanned.
///
/// `to` must already have been validated. Only the text of new units is parsed.
pub fn program(to: &RulesetArtifact, from: Option<&RulesetArtifact>) -> Program {
    Analyzer::default().program(to, from)
}

/// Like [`program()`], but runs a disabled rule only as a dependency of an enabled one, and never reports it. A rule
/// that was disabled in `from` counts as new.
pub fn program_without(to: &RulesetArtifact, from: Option<&RulesetArtifact>, disabled: &Disabled) -> Program {
    Analyzer::default().program_without(to, from, disabled)
}

impl Analyzer<'_> {
    /// See [`program()`].
    pub fn program(&self, to: &RulesetArtifact, from: Option<&RulesetArtifact>) -> Program {
        self.program_without(to, from, &Disabled::default())
    }

    fn program_without(&self, to: &RulesetArtifact, from: Option<&RulesetArtifact>, disabled: &Disabled) -> Program {
        let Ok(program) = program_using(to, from, disabled, |new| Ok::<_, !>(Units::new(self, new)));
        program
    }
}

/// Like [`program_without`], but parses no rules itself. `prepare` gets the units that must run, with only their text,
/// and must return the result of [`Units::new`]. It is not called if there are no such units.
pub fn program_using<E>(
    to: &RulesetArtifact,
    from: Option<&RulesetArtifact>,
    disabled: &Disabled,
    prepare: impl FnOnce(&RulesetArtifact) -> Result<Units, E>,
) -> Result<Program, E> {
    let old: BTreeSet<_> = from.iter().flat_map(|from| &from.units).map(|unit| unit.digest).collect();
    let must_run = |unit: &&UnitSource| {
        rules_of(to, unit).any(|(namespace, rule)| {
            !disabled.to.contains(namespace, rule)
                && (!old.contains(&unit.digest) || disabled.from.contains(namespace, rule))
        })
    };
    let (new, others): (Vec<&UnitSource>, Vec<&UnitSource>) = to.units.iter().partition(must_run);
    let mut units =
        if new.is_empty() { Units::from_whole_sources(to.engine, Vec::new()) } else { prepare(&excerpt(to, &new))? };
    units.disable(&disabled.to);
    let rules = to.units.iter().flat_map(|unit| rules_of(to, unit));
    let mut skipped = BTreeMap::<String, BTreeSet<String>>::new();
    for (namespace, rule) in rules.filter(|(namespace, rule)| disabled.to.contains(namespace, rule)) {
        skipped.entry(rule.to_owned()).or_default().insert(namespace.to_owned());
    }
    Ok(Program {
        units,
        owners: owners(to, new.into_iter(), &disabled.to),
        carried: others.iter().map(|unit| unit.digest).filter(|digest| old.contains(digest)).collect(),
        disabled: skipped,
    })
}

/// Returns the namespace and name of each rule that `unit` reports.
fn rules_of<'a>(artifact: &'a RulesetArtifact, unit: &'a UnitSource) -> impl Iterator<Item = (&'a str, &'a str)> {
    let namespace = artifact.sources[unit.source as usize].namespace.as_str();
    unit.rules.iter().map(move |rule| (namespace, rule.as_str()))
}

fn owners<'a>(
    artifact: &'a RulesetArtifact,
    units: impl Iterator<Item = &'a UnitSource>,
    disabled: &DisabledRules,
) -> Owners {
    let mut owners = Owners::default();
    for unit in units {
        for (namespace, rule) in
            rules_of(artifact, unit).filter(|(namespace, rule)| !disabled.contains(namespace, rule))
        {
            owners.insert(namespace, rule, unit.digest);
        }
    }
    owners
}
