//! Stores a report's dismissals, and its choice of alerts, as suppressions of its ruleset.
//!
//! Only a suppression with exactly the target that is built here counts, so that a broad one never clears a host.

use std::collections::HashSet;

use client::{Cluster, ErrorKind};
use findings::Matcher;
use serde::Deserialize;
use types::{MEMBER_SEPARATOR, Name, SuppressionId, SuppressionTarget};
use utoipa::ToSchema;

use crate::{
    Error, Grade, ReportPlace,
    definition::{Definition, Entry},
    generate,
    grade::POSSIBLE_PREFIX,
};

/// A request to dismiss an indicator or one of its hits.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReportDismissal {
    /// The indicator's `id`.
    pub indicator: usize,
    /// The `path` of one of its places. Default: all places, including future ones.
    pub path: Option<String>,
    /// The `member` of that place.
    #[serde(default)]
    pub member: Vec<String>,
    /// Whether to remove the dismissal instead.
    #[serde(default)]
    pub undo: bool,
}

/// Dismisses an indicator or a hit, or undoes that. A dismissed hit stays in the answer, and causes no alert.
pub async fn dismiss(cluster: &Cluster, report: &Name, request: &ReportDismissal) -> Result<(), Error> {
    let ReportDismissal { indicator, path, member, undo } = request;
    if path.is_none() && !member.is_empty() {
        return Err(Error::Invalid("a member needs the path of its archive".to_owned()));
    }
    cluster.report(report).await?; // fails for an ordinary ruleset
    let (_, definition) = Definition::read(cluster, report).await?;
    let entry = definition.entries.get(*indicator).filter(|entry| entry.indicator.is_hunted());
    let place = path.as_deref().map(|path| (path, member.as_slice()));
    let target = entry.and_then(|entry| dismissal(report, entry, place));
    let target =
        target.ok_or_else(|| Error::Invalid(format!("the report does not search for indicator {indicator}")))?;
    if *undo {
        return remove(cluster, &target).await;
    }
    cluster.put_suppression(&target, "Dismissed in the report", None).await?;
    Ok(())
}

/// Sets whether a report's possible hits cause alerts.
pub(crate) async fn set_alerts_on_possible(cluster: &Cluster, report: &Name, alerts: bool) -> Result<(), Error> {
    let target = possible_hits(report);
    if alerts {
        return remove(cluster, &target).await;
    }
    cluster.put_suppression(&target, "The report alerts only on strong evidence", None).await?;
    Ok(())
}

/// Removes the suppressions of a deleted report, which would otherwise apply if it were added again.
pub(crate) async fn remove_all(cluster: &Cluster, report: &Name) -> Result<(), Error> {
    let policy = cluster.policy().await?;
    for suppression in policy.suppressions() {
        if belongs_to(&suppression.target, report) {
            remove(cluster, &suppression.target).await?;
        }
    }
    Ok(())
}

async fn remove(cluster: &Cluster, target: &SuppressionTarget) -> Result<(), Error> {
    match cluster.delete_suppression(target.id()).await {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

/// The unexpired suppressions of one report.
pub(crate) struct Suppressions<'a> {
    report: &'a Name,
    ids: HashSet<SuppressionId>,
}

impl<'a> Suppressions<'a> {
    pub(crate) fn new(report: &'a Name, matcher: &Matcher) -> Self {
        let own = matcher.targets().filter(|target| belongs_to(target, report));
        Self { report, ids: own.map(SuppressionTarget::id).collect() }
    }

    pub(crate) fn covers_possible_hits(&self) -> bool {
        self.ids.contains(&possible_hits(self.report).id())
    }

    /// Returns whether the whole indicator is dismissed.
    pub(crate) fn dismisses(&self, entry: &Entry) -> bool {
        self.has_dismissal(entry, None)
    }

    /// Regrades a hit if it or its indicator is dismissed.
    pub(crate) fn apply(&self, entry: &Entry, mut place: ReportPlace) -> ReportPlace {
        place.dismissed = self.has_dismissal(entry, Some((place.path.as_str(), place.member.as_slice())));
        if place.dismissed || self.dismisses(entry) {
            place.grade = Grade::Dismissed;
        }
        place
    }

    fn has_dismissal(&self, entry: &Entry, place: Option<(&str, &[String])>) -> bool {
        !self.ids.is_empty() && dismissal(self.report, entry, place).is_some_and(|it| self.ids.contains(&it.id()))
    }
}

fn belongs_to(target: &SuppressionTarget, report: &Name) -> bool {
    matches!(target, SuppressionTarget::Rule { ruleset: Some(ruleset), .. } if ruleset == report)
}

fn possible_hits(report: &Name) -> SuppressionTarget {
    SuppressionTarget::Rule { ruleset: Some(report.clone()), rule: format!("{POSSIBLE_PREFIX}*"), path: "*".to_owned() }
}

/// Returns the target that dismisses an indicator, or its hit at a path and member. A rule that cannot run has none.
fn dismissal(report: &Name, entry: &Entry, place: Option<(&str, &[String])>) -> Option<SuppressionTarget> {
    let path = place.map_or_else(|| "*".to_owned(), |(path, member)| literal_pattern(path, member));
    Some(SuppressionTarget::Rule { ruleset: Some(report.clone()), rule: generate::rule_pattern(entry)?, path })
}

/// Returns the narrowest pattern for a place. Patterns have no escapes, and surrounding spaces are trimmed.
fn literal_pattern(path: &str, member: &[String]) -> String {
    let whole = member.iter().fold(path.to_owned(), |path, name| path + MEMBER_SEPARATOR + name);
    let is_special = |at: usize, it: char| it == '*' || (it == ' ' && (at == 0 || at + 1 == whole.len()));
    whole.char_indices().map(|(at, it)| if is_special(at, it) { '?' } else { it }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_name_cannot_widen_a_dismissal() {
        assert_eq!(literal_pattern("/in/* a.zip", &["b/* ".to_owned()]), "/in/? a.zip!/b/??");
    }
}
