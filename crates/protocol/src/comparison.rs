//! Summarizes the comparison of a draft with a deployed ruleset, in the same way for users and for feeds.

use std::ops::AddAssign;

use crate::{
    text::{count, plural},
    v1,
};

/// Maximum number of files that one rule test can name.
pub const MAX_CHOSEN_FILES: usize = 100;

/// The overall result of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Everything was checked, and nothing is lost.
    Safe,
    /// No loss was found, but not everything was checked.
    Unknown,
    /// A finding is lost, or a stored sample is missed.
    Loses,
}

impl v1::DraftComparison {
    pub fn verdict(&self) -> Verdict {
        let counts = self.counts.unwrap_or_default();
        if counts.lost > 0 || counts.samples_missed > 0 {
            Verdict::Loses
        } else if counts.unknown > 0 || counts.samples_unknown > 0 || !self.gaps.is_empty() {
            Verdict::Unknown
        } else {
            Verdict::Safe
        }
    }

    /// Returns the result in one line, such as "fixes 93 false positives, loses 6 open findings, misses 1 of 4 stored
    /// samples". Whatever was not checked follows after a semicolon.
    pub fn headline(&self) -> String {
        let counts = self.counts.unwrap_or_default();
        let mut effects = if self.ruleset.is_empty() { Vec::new() } else { self.describe_findings(&counts) };
        effects.extend(counts.describe_samples());
        let mut parts = Vec::new();
        if !effects.is_empty() {
            parts.push(effects.join(", "));
        }
        parts.extend(self.describe_unchecked(&counts));
        if parts.is_empty() {
            return "the rules name no samples".to_owned();
        }
        let text = parts.join("; ");
        if self.verdict() == Verdict::Unknown { format!("unknown: {text}") } else { text }
    }

    fn describe_findings(&self, counts: &v1::DraftCounts) -> Vec<String> {
        let is_complete = counts.unknown == 0 && self.gaps.is_empty();
        if is_complete && [self.added_rules, self.changed_rules, self.removed_rules] == [0; 3] {
            return vec!["changes no rule".to_owned()];
        }
        let mut effects = Vec::new();
        if counts.fixed > 0 {
            effects.push(format!("fixes {}", plural(counts.fixed, "false positive")));
        }
        let open = plural(counts.lost_open, "open finding");
        let resolved = counts.lost.saturating_sub(counts.lost_open);
        match (counts.lost_open, resolved) {
            (0, 0) if is_complete => effects.push("loses no findings".to_owned()),
            (0, 0) => {}
            (_, 0) => effects.push(format!("loses {open}")),
            (0, _) => effects.push(format!("loses {}", plural(resolved, "resolved finding"))),
            _ => effects.push(format!("loses {open} and {}", plural(resolved, "resolved finding"))),
        }
        if counts.moved > 0 {
            effects.push(format!("moves {} to new rules", plural(counts.moved, "finding")));
        }
        if counts.kept > 0 && counts.lost == 0 {
            effects.push(format!("keeps {}", plural(counts.kept, "finding")));
        }
        effects
    }

    fn describe_unchecked(&self, counts: &v1::DraftCounts) -> Vec<String> {
        let mut parts = Vec::new();
        for (number, noun, predicate) in [
            (counts.unknown, "finding", "not checked"),
            (counts.gone, "finding", "in deleted or changed files"),
            (counts.samples_unknown, "named sample", "not checked"),
            (counts.samples_not_stored, "named sample", "not stored"),
            (self.skipped_rules.into(), "disabled or held rule", "left out"),
        ] {
            if number > 0 {
                parts.push(format!("{} {predicate}", plural(number, noun)));
            }
        }
        if counts.unknown == 0 && counts.samples_unknown == 0 {
            parts.extend(self.gaps.first().cloned());
        }
        parts
    }
}

impl v1::DraftCounts {
    fn describe_samples(&self) -> Option<String> {
        let stored = plural(self.samples_matched.saturating_add(self.samples_missed), "stored sample");
        match (self.samples_matched, self.samples_missed) {
            (0, 0) => None,
            (matched, 0) => Some(format!("matches {} of {stored}", count(matched))),
            (_, missed) => Some(format!("misses {} of {stored}", count(missed))),
        }
    }
}

impl AddAssign for v1::DraftCounts {
    fn add_assign(&mut self, other: Self) {
        self.kept += other.kept;
        self.fixed += other.fixed;
        self.moved += other.moved;
        self.lost += other.lost;
        self.lost_open += other.lost_open;
        self.gone += other.gone;
        self.unknown += other.unknown;
        self.samples_matched += other.samples_matched;
        self.samples_missed += other.samples_missed;
        self.samples_not_stored += other.samples_not_stored;
        self.samples_unknown += other.samples_unknown;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(counts: v1::DraftCounts, gaps: &[&str]) -> (Verdict, String) {
        let comparison = v1::DraftComparison {
            ruleset: "team".to_owned(),
            changed_rules: 1,
            counts: Some(counts),
            gaps: gaps.iter().map(|gap| (*gap).to_owned()).collect(),
            ..Default::default()
        };
        (comparison.verdict(), comparison.headline())
    }

    #[test]
    fn headline_names_fixes_losses_and_samples() {
        let losses = v1::DraftCounts { kept: 9, fixed: 93, lost: 6, lost_open: 6, ..Default::default() };
        let counts = v1::DraftCounts { samples_matched: 3, samples_missed: 1, ..losses };
        let expected = "fixes 93 false positives, loses 6 open findings, misses 1 of 4 stored samples";
        assert_eq!(summary(counts, &[]), (Verdict::Loses, expected.to_owned()));

        let counts = v1::DraftCounts { kept: 1_200, samples_not_stored: 2, ..Default::default() };
        let expected = "loses no findings, keeps 1,200 findings; 2 named samples not stored";
        assert_eq!(summary(counts, &[]), (Verdict::Safe, expected.to_owned()));
    }

    #[test]
    fn incomplete_comparison_never_claims_that_nothing_is_lost() {
        let counts = v1::DraftCounts { kept: 1, unknown: 2, ..Default::default() };
        let expected = "unknown: keeps 1 finding; 2 findings not checked";
        assert_eq!(summary(counts, &[]), (Verdict::Unknown, expected.to_owned()));
        let behind = summary(v1::DraftCounts::default(), &["the hunt is behind"]);
        assert_eq!(behind, (Verdict::Unknown, "unknown: the hunt is behind".to_owned()));
    }
}
