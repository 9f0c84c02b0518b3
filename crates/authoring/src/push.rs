//! Helpers for pushing a compiled ruleset.

use std::collections::BTreeSet;

use client::{Cluster, names};
use types::{Name, RulesetArtifact, UnitSource};

/// Encodes an artifact for a request.
pub fn encode(artifact: &RulesetArtifact) -> Vec<u8> {
    // Growing the buffer would copy megabytes. This leaves room for escapes and units.
    let mut json = Vec::with_capacity(artifact.source_bytes() / 4 * 5 + 256 * artifact.units.len());
    serde_json::to_writer(&mut json, artifact).expect("strings and numbers always serialize to JSON");
    json
}

pub(crate) fn to_json(artifact: &RulesetArtifact) -> String {
    String::from_utf8(encode(artifact)).expect("JSON is UTF-8")
}

/// Returns the names in `corpora` for which no corpus exists yet.
pub async fn missing_corpora<'a>(cluster: &Cluster, corpora: &'a [Name]) -> client::Result<BTreeSet<&'a Name>> {
    if corpora.is_empty() {
        return Ok(BTreeSet::new());
    }
    let existing = cluster.corpora().await?;
    let missing = |name: &&Name| !existing.iter().any(|corpus| names::has_name(corpus.key.as_ref(), name.as_str()));
    Ok(corpora.iter().filter(missing).collect())
}

/// Prevents an edit from reactivating duplicate rules.
///
/// Includes are stored expanded, so a file that is included twice yields two copies of its rules, of which only one
/// should report findings. Copies that were inactive in `base`, the version before the edit, stay inactive in `edited`
/// as long as they are still exact duplicates.
pub(crate) fn keep_shared_rules_merged(mut edited: RulesetArtifact, base: &RulesetArtifact) -> RulesetArtifact {
    let namespace = |artifact: &RulesetArtifact, unit: &UnitSource| {
        artifact.sources.get(unit.source as usize).map(|source| source.namespace.clone()).unwrap_or_default()
    };
    let all = base
        .sources
        .iter()
        .flat_map(|source| rules::rule_names(&source.text).into_iter().map(|rule| (source.namespace.clone(), rule)));
    let mut omitted: BTreeSet<_> = all.collect();
    for unit in &base.units {
        for rule in &unit.rules {
            omitted.remove(&(namespace(base, unit), rule.clone()));
        }
    }
    if omitted.is_empty() {
        return edited;
    }
    let mut units = std::mem::take(&mut edited.units);
    units.retain(
        |unit| !matches!(&unit.rules[..], [rule] if omitted.contains(&(namespace(&edited, unit), rule.clone()))),
    );
    rules::recompute_units(RulesetArtifact { units, ..edited })
}
