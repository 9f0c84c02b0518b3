//! Removes the suppressions that a decision for copies has added.

use std::{
    collections::{BTreeSet, HashSet},
    ops::ControlFlow,
    sync::Arc,
};

use client::{Cluster, Error, ErrorKind, Result, policy::Policy};
use findings::FindingId;
use serde::{Deserialize, Deserializer, Serialize, de};
use types::{Name, Suppression, SuppressionId, SuppressionTarget, Timestamp};
use utoipa::ToSchema;

use super::{
    Row,
    plan::target,
    read::{Wanted, for_each_row, read_rules},
};

/// A suppression that a decision has added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddedSuppression {
    #[schema(pattern = "^[0-9a-fA-F]{16}$")]
    id: String,
    /// The cluster time at which it was added, in milliseconds since the Unix epoch.
    #[serde(deserialize_with = "deserialize_time")]
    at_ms: u64,
    /// A finding that it covers.
    #[schema(value_type = String, pattern = "^[0-9a-fA-F]{32}$")]
    finding: FindingId,
}

/// Reads a time, which the API describes as a signed 64-bit integer that is not negative.
fn deserialize_time<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<u64, D::Error> {
    u64::try_from(i64::deserialize(deserializer)?).map_err(de::Error::custom)
}

/// The result of [`undo`].
#[derive(Debug, Default)]
pub struct UndoneSuppressions {
    pub removed: u64,
    /// The IDs of the suppressions that stay, because they were changed or copied, or a later decision relies on them.
    pub kept: Vec<String>,
}

impl AddedSuppression {
    pub(super) fn new(stored: &Suppression, finding: FindingId) -> Self {
        Self { id: stored.target.id().to_string(), at_ms: stored.at.0, finding }
    }

    /// Returns a finding that the decision selected, and the time at which the suppression was added.
    pub fn origin(&self) -> (FindingId, Timestamp) {
        (self.finding, Timestamp(self.at_ms))
    }
}

/// Removes the suppressions of a decision, unless they were changed since. Safe to repeat.
///
/// A suppression also stays if it covers one of the `later` false positives. That decision found it in effect, and so
/// added none of its own.
///
/// Call this before the triage is undone, because chat destinations omit the return of a suppressed finding.
pub async fn undo(
    cluster: &Cluster,
    added: &[AddedSuppression],
    later: HashSet<FindingId>,
) -> Result<UndoneSuppressions> {
    let mut undone = UndoneSuppressions::default();
    if added.is_empty() {
        return Ok(undone);
    }
    let mut ids: Vec<SuppressionId> = Vec::new();
    for entry in added {
        ids.push(entry.id.parse().map_err(Error::InvalidInput)?);
    }
    let needed = Box::pin(suppressions_for(cluster, later)).await?;
    let policy = cluster.policy().await?;
    for (entry, id) in added.iter().zip(ids) {
        let Some(stored) = policy.matcher.policy().suppressions.get(&id) else { continue };
        if stored.at != Timestamp(entry.at_ms) {
            undone.kept.push(id.to_string());
            continue;
        }
        // The original goes last, so that a repeated undo still finds its copy.
        let renamed = Box::pin(renamed_copy(cluster, &policy, stored, entry.finding, &mut undone.kept)).await?;
        if needed.contains(&id) || renamed.is_some_and(|copy| needed.contains(&copy)) {
            undone.kept.extend(renamed.into_iter().chain([id]).map(|id| id.to_string()));
            continue;
        }
        for id in renamed.into_iter().chain([id]) {
            match cluster.delete_suppression(id).await {
                Ok(()) => undone.removed += 1,
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(undone)
}

/// Returns the suppressions that a decision for all copies of `findings` would have.
async fn suppressions_for(cluster: &Cluster, findings: HashSet<FindingId>) -> Result<BTreeSet<SuppressionId>> {
    let mut suppressions = BTreeSet::new();
    if findings.is_empty() {
        return Ok(suppressions);
    }
    let filter = Wanted::Ids(Arc::new(findings)).into_filter(None, None);
    let add = |row: &Row<'_>| {
        if let Ok(ruleset) = Name::new(row.ruleset) {
            suppressions.insert(target(Some(ruleset), row.rule, row.sha256).id());
        }
        ControlFlow::Continue(())
    };
    Box::pin(for_each_row(cluster, &filter, add)).await?;
    Ok(suppressions)
}

/// Returns the copy of `original` that followed its rule to a new name. `finding` has kept its ID under that name.
///
/// Adds the possible copies to `doubtful` if the rule has left its ruleset, and `finding` does not show its new name.
async fn renamed_copy(
    cluster: &Cluster,
    policy: &Policy,
    original: &Suppression,
    finding: FindingId,
    doubtful: &mut Vec<String>,
) -> Result<Option<SuppressionId>> {
    let SuppressionTarget::Content { ruleset, rule: old_name, sha256 } = &original.target else { return Ok(None) };
    let target_for = |rule: &str| target(ruleset.clone(), rule, *sha256);
    let mut candidates = Vec::new();
    for other in policy.matcher.policy().suppressions.values() {
        if let SuppressionTarget::Content { rule, .. } = &other.target
            && other.at > original.at
            && other.user == original.user
            && other.reason == original.reason
            && other.target == target_for(rule)
        {
            candidates.push(other.target.id());
        }
    }
    if candidates.is_empty() {
        return Ok(None);
    }
    // A candidate may also be a separate decision about another rule in the same file.
    let filter = Wanted::Ids(Arc::new(HashSet::from([finding]))).into_filter(ruleset.clone(), None);
    let mut current = None;
    let find = |row: &Row<'_>| {
        current = Some(target_for(row.rule).id());
        ControlFlow::Break(())
    };
    Box::pin(for_each_row(cluster, &filter, find)).await?;
    let copy = current.filter(|id| candidates.contains(id));
    if copy.is_none()
        && let Some(ruleset) = ruleset
    {
        let old_name = old_name.clone();
        let same_name = Box::pin(read_rules(cluster, ruleset, move |rule| rule == old_name)).await?;
        if same_name.is_empty() {
            doubtful.extend(candidates.iter().map(ToString::to_string));
        }
    }
    Ok(copy)
}
