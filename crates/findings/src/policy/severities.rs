//! Decides the severity of a rule's findings.

use types::Severity;

/// The severities that a policy has for one rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Severities {
    /// The severity of the rule's override.
    pub overridden: Option<Severity>,
    /// The default severity of its ruleset.
    pub default: Option<Severity>,
}

impl Severities {
    /// Returns the rule's severity: its override, or else the level that it has `stated`, or else the default.
    pub fn level(self, stated: Option<Severity>) -> Option<Severity> {
        self.overridden.or(stated).or(self.default)
    }

    /// Returns the rule's [level](Self::level) if that comes from the policy, and `None` if it is the rule's own.
    ///
    /// Calls `stated` only if the answer depends on it, because reading a rule's level parses its metadata.
    pub fn assigned(self, stated: impl FnOnce() -> Option<Severity>) -> Option<Severity> {
        let has_own = self.overridden.is_none() && self.default.is_some() && stated().is_some();
        if has_own { None } else { self.level(None) }
    }
}
