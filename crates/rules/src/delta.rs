//! Computes the delta between two versions of a ruleset: the units to scan and the findings to reuse.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use types::{Digest, RulesetArtifact};

use crate::{Analyzer, Units};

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

/// The plan for an incremental rescan.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Program {
    /// The units to compile. If empty, nothing is new and no scan is needed.
    pub units: Units,
    /// The rules whose hits become findings. Discard hits of other rules, which are compiled only as dependencies.
    pub owners: Owners,
    /// Sorted digests of the units that are in both the old and the new ruleset version. The existing findings of these
    /// units are reused.
    pub carried: Vec<Digest>,
}

/// Maps every rule in a ruleset version, including private rules, to the unit that reports the rule's findings.
pub fn all_owners(artifact: &RulesetArtifact) -> Owners {
    owners(artifact, |_| true)
}

/// Plans the incremental rescan from ruleset version `from` to version `to`: the units to scan and the findings to
/// reuse. Together they give the same findings as a full scan. If `from` is `None`, every unit is scanned.
///
/// `to` must already have been validated. Only sources with new units are parsed.
pub fn program(to: &RulesetArtifact, from: Option<&RulesetArtifact>) -> Program {
    Analyzer::default().program(to, from)
}

impl Analyzer<'_> {
    /// Returns all units of a ruleset. These are the units that [`program()`] returns when there is no old version.
    pub fn units(&self, artifact: &RulesetArtifact) -> Units {
        Units::new(self, artifact, artifact.units.iter())
    }

    /// See [`program()`].
    pub fn program(&self, to: &RulesetArtifact, from: Option<&RulesetArtifact>) -> Program {
        let old: BTreeSet<_> = from.iter().flat_map(|from| &from.units).map(|unit| unit.digest).collect();
        Program {
            units: Units::new(self, to, to.units.iter().filter(|unit| !old.contains(&unit.digest))),
            owners: owners(to, |digest| !old.contains(&digest)),
            carried: to.units.iter().map(|unit| unit.digest).filter(|digest| old.contains(digest)).collect(),
        }
    }
}

fn owners(artifact: &RulesetArtifact, wanted: impl Fn(Digest) -> bool) -> Owners {
    let mut owners = Owners::default();
    for unit in artifact.units.iter().filter(|unit| wanted(unit.digest)) {
        let namespace = &artifact.sources[unit.source as usize].namespace;
        for rule in &unit.rules {
            owners.insert(namespace, rule, unit.digest);
        }
    }
    owners
}
