//! Reads the rules of versions.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use objects::Object;
use rules::ChangeKind;
use scheduling::{RuleChanges, State};
use service::budget;
use store::{Store, keys};
use types::{Digest, Name, RulesetArtifact, RulesetKey, RulesetVersion, Tenant};

use super::read;
use crate::jobs::Failure;

/// Maximum number of versions in a [`RulesCache`]. One with 50,000 rules takes about 10 MB.
const MAX_CACHED: usize = 8;
/// Memory for comparing two versions, per byte of the later one's sources. It covers both, stored and parsed.
const BYTES_PER_SOURCE_BYTE: usize = 6;

/// The units and the rule names of one version.
pub(super) struct VersionRules {
    units: HashSet<Digest>,
    /// The namespaces that have a rule, by its name.
    namespaces: HashMap<String, Vec<String>>,
}

/// The rules of the versions whose results are being compared, by digest. `None` stands for lost sources.
#[derive(Default)]
pub(super) struct RulesCache(BTreeMap<Digest, Option<Arc<VersionRules>>>);

/// The digests of a version and of its predecessor, which a first version lacks.
pub(super) struct Sources {
    before: Option<Digest>,
    after: Digest,
    /// The size of the version's sources.
    bytes: usize,
}

impl VersionRules {
    fn new(artifact: &RulesetArtifact) -> Self {
        let mut namespaces: HashMap<String, Vec<String>> = HashMap::new();
        for unit in &artifact.units {
            let namespace = &artifact.sources[unit.source as usize].namespace;
            unit.rules.iter().for_each(|rule| namespaces.entry(rule.clone()).or_default().push(namespace.clone()));
        }
        Self { units: artifact.units.iter().map(|unit| unit.digest).collect(), namespaces }
    }

    pub(super) fn has_unit(&self, unit: Digest) -> bool {
        self.units.contains(&unit)
    }

    pub(super) fn namespaces_of(&self, rule: &str) -> &[String] {
        self.namespaces.get(rule).map_or(&[], Vec::as_slice)
    }
}

impl RulesCache {
    /// Makes room for at least one more version, and forgets which sources were lost.
    pub(super) fn begin_batch(&mut self) {
        let is_full = self.0.len() >= MAX_CACHED;
        self.0.retain(|_, rules| !is_full && rules.is_some());
    }

    pub(super) fn has_room_for(&self, digest: Digest) -> bool {
        self.0.len() < MAX_CACHED || self.0.contains_key(&digest)
    }

    /// Returns the rules of a version, or `None` if its sources are lost.
    pub(super) async fn get(&mut self, store: &Store, digest: Digest) -> Result<Option<Arc<VersionRules>>, Failure> {
        if let Some(rules) = self.0.get(&digest) {
            return Ok(rules.clone());
        }
        let rules = read(store, artifact(digest).map(|artifact| Arc::new(VersionRules::new(&artifact)))).await?;
        self.0.insert(digest, rules.clone());
        Ok(rules)
    }
}

/// Returns the digest of a version, unless it has been deleted.
pub(super) fn digest(state: &State, tenant: &Tenant, ruleset: &Name, version: RulesetVersion) -> Option<Digest> {
    let id = state.ruleset_id(&RulesetKey { tenant: tenant.clone(), name: ruleset.clone() })?;
    Some(state.ruleset(id)?.version(version)?.digest)
}

/// Returns the sources to compare for a version, unless it or its predecessor has been deleted.
pub(super) fn sources(state: &State, tenant: &Tenant, ruleset: &Name, version: RulesetVersion) -> Option<Sources> {
    let before = match version.0 {
        0 | 1 => None,
        number => Some(digest(state, tenant, ruleset, RulesetVersion(number - 1))?),
    };
    let id = state.ruleset_id(&RulesetKey { tenant: tenant.clone(), name: ruleset.clone() })?;
    let after = state.ruleset(id)?.version(version)?;
    Some(Sources { before, after: after.digest, bytes: usize::try_from(after.source_bytes).unwrap_or(usize::MAX) })
}

/// Returns the rules that differ, or `None` if some sources are lost.
pub(super) async fn compare(store: &Store, sources: Sources) -> Result<Option<RuleChanges>, Failure> {
    let Sources { before, after, bytes } = sources;
    let _charge = budget::charge(bytes.saturating_mul(BYTES_PER_SOURCE_BYTE)).await;
    let before = match before {
        Some(digest) if digest == after => return Ok(Some(RuleChanges::default())),
        Some(digest) => match read(store, artifact(digest)).await? {
            None => return Ok(None),
            found => found,
        },
        None => None,
    };
    read(store, artifact(after).map(move |after| count_changes(before.as_ref(), &after))).await
}

fn count_changes(before: Option<&RulesetArtifact>, after: &RulesetArtifact) -> RuleChanges {
    let mut changes = RuleChanges::default();
    for change in rules::compare(before, after) {
        match change.kind {
            ChangeKind::Added => changes.added.push(change.name),
            ChangeKind::Changed | ChangeKind::Moved => changes.changed.push(change.name),
            ChangeKind::Removed => changes.removed.push(change.name),
        }
    }
    changes
}

fn artifact(digest: Digest) -> Object<RulesetArtifact, Box<dyn std::error::Error + Send + Sync>> {
    Object::new(keys::ruleset(&digest), |bytes| {
        let artifact: RulesetArtifact = serde_json::from_slice(&bytes)?;
        artifact.validate()?;
        Ok(artifact)
    })
}
