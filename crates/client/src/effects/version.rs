//! The effects of one version, and their description.

use protocol::v1;
use serde::Serialize;
use utoipa::ToSchema;

/// The changes that one version of a ruleset made to rules and findings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct VersionEffects {
    pub ruleset: String,
    pub version: u32,
    /// The differences from the previous version. Null if they are not known.
    #[schema(required)]
    pub rules: Option<RuleChanges>,
    /// Number of new findings in files that are older than the version.
    pub gained: u64,
    /// Number of findings that ended, in any triage state.
    pub ended: u64,
    /// Number of ended findings that were open and not suppressed.
    pub ended_open: u64,
    /// Number of those whose rule still exists. It never decreases.
    pub lost: u64,
    /// Number of lost findings that have returned.
    pub restored: u64,
    /// Number of lost findings that are neither acknowledged nor restored.
    pub unacknowledged: u64,
    /// Whether `unacknowledged` is above 0.
    pub needs_review: bool,
    /// The latest acknowledgement.
    #[schema(required)]
    pub acknowledged: Option<Acknowledgement>,
    /// The reasons why the counts may be too low. Empty if they are final and complete.
    pub partial: Vec<PartialReason>,
}

/// The numbers of rules that a version added, changed and removed, each with the first 20 names. Viewers get no names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = VersionRuleChanges)]
pub struct RuleChanges {
    pub added: u32,
    /// Includes rules that moved to another file.
    pub changed: u32,
    pub removed: u32,
    pub added_names: Vec<String>,
    pub changed_names: Vec<String>,
    pub removed_names: Vec<String>,
}

/// A user's confirmation that they have reviewed a version's lost findings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Acknowledgement {
    pub user: String,
    pub at_ms: u64,
}

/// A reason why a version's counts may be too low.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PartialReason {
    Running,
    Superseded,
    Stopped,
    LostObjects,
    Unscanned,
    Overflow,
    NotRecorded,
    /// A reason of a later release.
    Unknown,
}

impl PartialReason {
    const KNOWN: [Self; 7] = [
        Self::Running,
        Self::Superseded,
        Self::Stopped,
        Self::LostObjects,
        Self::Unscanned,
        Self::Overflow,
        Self::NotRecorded,
    ];

    fn from_code(code: &str) -> Self {
        Self::KNOWN.into_iter().find(|reason| reason.as_str() == code).unwrap_or(Self::Unknown)
    }

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Superseded => "superseded",
            Self::Stopped => "stopped",
            Self::LostObjects => "lost_objects",
            Self::Unscanned => "unscanned",
            Self::Overflow => "overflow",
            Self::NotRecorded => "not_recorded",
            Self::Unknown => "unknown",
        }
    }

    /// Returns the reason as a clause in lower case.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Running => "the hunt is still running",
            Self::Superseded => "a later version took over before the hunt caught up",
            Self::Stopped => "the hunt was stopped before it caught up",
            Self::LostObjects => "some stored results or rules are missing or corrupt",
            Self::Unscanned => "some files were not scanned with every rule",
            Self::Overflow => "too many results were waiting to be compared",
            Self::NotRecorded => "effects were not recorded for this version",
            Self::Unknown => "the cluster gave a reason that this client does not know",
        }
    }
}

impl VersionEffects {
    /// Returns whether the counts mean anything. A report, or a version from before the upgrade to 0.7, has none.
    pub fn is_recorded(&self) -> bool {
        !self.partial.contains(&PartialReason::NotRecorded)
    }

    /// Describes the version in one line, such as "1 rule changed; gained 0 findings, ended 4 (3 open, 3 lost)".
    pub fn summary(&self) -> String {
        if !self.is_recorded() {
            return "not recorded".to_owned();
        }
        let noun = if self.gained == 1 { "finding" } else { "findings" };
        let mut findings = format!("gained {} {noun}, ended {}", self.gained, self.ended);
        if self.ended > 0 {
            let others = [(self.lost, "lost"), (self.restored, "restored")].into_iter().filter(|(count, _)| *count > 0);
            let counts = [(self.ended_open, "open")].into_iter().chain(others);
            let counts: Vec<_> = counts.map(|(count, kind)| format!("{count} {kind}")).collect();
            findings = format!("{findings} ({})", counts.join(", "));
        }
        let mut parts: Vec<_> = self.rules.iter().map(RuleChanges::summary).chain([findings]).collect();
        if !self.partial.is_empty() {
            let reasons: Vec<_> = self.partial.iter().map(|reason| reason.describe()).collect();
            parts.push(format!("partial: {}", reasons.join(", and ")));
        }
        parts.join("; ")
    }
}

impl RuleChanges {
    /// Describes the counts, such as "2 rules added, 1 removed".
    pub fn summary(&self) -> String {
        let counts = [(self.added, "added"), (self.changed, "changed"), (self.removed, "removed")];
        let mut counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let Some((count, kind)) = counts.next() else { return "no rule changed".to_owned() };
        let first = format!("{count} {} {kind}", if count == 1 { "rule" } else { "rules" });
        counts.fold(first, |text, (count, kind)| format!("{text}, {count} {kind}"))
    }
}

impl From<v1::VersionEffects> for VersionEffects {
    fn from(effects: v1::VersionEffects) -> Self {
        let v1::VersionEffects { version, gained, ended, ended_open, lost, restored, unacknowledged, .. } = effects;
        Self {
            ruleset: effects.ruleset,
            version,
            rules: effects.rules.map(Into::into),
            gained,
            ended,
            ended_open,
            lost,
            restored,
            unacknowledged,
            needs_review: unacknowledged > 0,
            acknowledged: effects.acknowledged.map(|it| Acknowledgement { user: it.user, at_ms: it.at_ms }),
            partial: effects.partial.iter().map(|code| PartialReason::from_code(code)).collect(),
        }
    }
}

impl From<v1::VersionRuleChanges> for RuleChanges {
    fn from(rules: v1::VersionRuleChanges) -> Self {
        let v1::VersionRuleChanges { added, changed, removed, added_names, changed_names, removed_names } = rules;
        Self { added, changed, removed, added_names, changed_names, removed_names }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_names_the_losses_and_the_reasons_for_partial_counts() {
        let rules = Some(v1::VersionRuleChanges { changed: 1, removed: 2, ..Default::default() });
        let summary = |partial: &[&str]| {
            let (rules, partial) = (rules.clone(), partial.iter().map(|code| (*code).to_owned()).collect());
            let effects = v1::VersionEffects { rules, ended: 4, ended_open: 3, lost: 2, partial, ..Default::default() };
            VersionEffects::from(effects).summary()
        };
        let complete = "1 rule changed, 2 removed; gained 0 findings, ended 4 (3 open, 2 lost)";
        assert_eq!(summary(&[]), complete);
        assert_eq!(summary(&["running"]), format!("{complete}; partial: the hunt is still running"));
        assert!(summary(&["of a later release"]).ends_with("does not know"));
        assert_eq!(summary(&["not_recorded"]), "not recorded");
    }
}
