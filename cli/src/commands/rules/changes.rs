//! Reports the rules that a push or a rollback changes and removes, and the findings that those rules have.

use std::time::Duration;

use anyhow::{Context as _, Result};
use authoring::changes::{AffectedFindings, Changes};
use client::{Cluster, text::error_chain};
use rules::ChangeKind;
use serde_json::{Value, json};
use types::{Name, RulesetArtifact};

use super::weak;
use crate::{
    render::{count, one_line, plural},
    report::notify,
};

/// Maximum time by which counting findings delays a new version.
const COUNT_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads and validates a version of a ruleset, or its current version. Also returns the version's number.
pub(super) async fn read_version(
    cluster: &Cluster,
    name: &Name,
    version: Option<u32>,
) -> Result<(u32, RulesetArtifact)> {
    let (header, artifact) = cluster.read_artifact(name, version).await?;
    let number = header.version.context("the leader's response has no version")?.number;
    artifact.validate().with_context(|| format!("version {number} of ruleset {name} is corrupt"))?;
    Ok((number, artifact))
}

/// Reads the version that a new one replaces. A failure is only reported, because a new version is the way to repair a
/// ruleset whose sources are lost.
pub(super) async fn read_replaced(cluster: &Cluster, name: &Name) -> Option<RulesetArtifact> {
    match read_version(cluster, name, None).await {
        Ok((_, artifact)) => Some(artifact),
        Err(error) => {
            let cause = one_line(&format!("{error:#}"));
            notify(format!("warning: failed to read the current version, so removed rules are not listed: {cause}"));
            None
        }
    }
}

/// The changes that a new version makes to a ruleset.
pub(super) struct Report {
    pub(super) changes: Changes,
    /// `None` if counting failed.
    findings: Option<AffectedFindings>,
}

impl Report {
    /// Compares two versions. Call this before `after` is pushed, which ends the findings that it counts.
    pub(super) async fn new(
        cluster: &Cluster,
        name: &Name,
        before: Option<&RulesetArtifact>,
        after: &RulesetArtifact,
    ) -> Self {
        let changes = Changes::new(before, after);
        let counted = Box::pin(changes.count_findings(cluster, name, COUNT_TIMEOUT)).await;
        if let Err(error) = &counted {
            notify(format!("warning: failed to count the findings of the rules: {}", one_line(&error_chain(error))));
        }
        Self { changes, findings: counted.ok() }
    }

    /// Returns a line each for the changed, moved and removed rules, if there are any.
    pub(super) fn lines(&self) -> Vec<String> {
        let kinds = [ChangeKind::Changed, ChangeKind::Moved, ChangeKind::Removed];
        kinds.into_iter().filter_map(|kind| self.describe(kind)).collect()
    }

    /// Describes one kind of change, as in "removes 2 of 3 rules, with 1 finding: a, b".
    pub(super) fn describe(&self, kind: ChangeKind) -> Option<String> {
        let names = self.changes.names(kind);
        if names.is_empty() {
            return None;
        }
        let rules = plural(names.len() as u64, "rule");
        let action = match kind {
            ChangeKind::Added => return Some(one_line(&format!("adds {rules}: {}", weak::list(&names)))),
            ChangeKind::Changed => format!("changes {rules}"),
            ChangeKind::Moved => format!("moves {rules} between files"),
            ChangeKind::Removed => {
                let total = plural(self.changes.rules_before as u64, "rule");
                format!("removes {} of {total}", count(names.len() as u64))
            }
        };
        let findings = match &self.findings {
            Some(findings) if findings.is_complete => plural(findings.of(kind), "finding"),
            Some(findings) if findings.of(kind) > 0 => format!("at least {}", plural(findings.of(kind), "finding")),
            Some(_) | None => "an unknown number of findings".to_owned(),
        };
        Some(one_line(&format!("{action}, with {findings}: {}", weak::list(&names))))
    }

    pub(super) fn to_json(&self) -> Value {
        let mut object = json!({
            "rules_before": self.changes.rules_before,
            "findings_complete": self.findings.as_ref().is_some_and(|findings| findings.is_complete),
            // A first version may add 200,000 rules.
            "added": { "rules": self.changes.names(ChangeKind::Added).len() },
        });
        for kind in [ChangeKind::Changed, ChangeKind::Moved, ChangeKind::Removed] {
            let names = self.changes.names(kind);
            let findings = self.findings.as_ref().map(|findings| findings.of(kind));
            object[kind.name()] = json!({ "rules": names.len(), "names": names, "findings": findings });
        }
        object
    }
}
