//! Summary of rules that failed on individual files.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Counts the files for which the engine failed to evaluate some rules. The results of the other rules for those files
/// remain valid.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RuleFailures {
    pub files: u64,
    /// Up to [`MAX_RULES`](Self::MAX_RULES) of the failed rules, with the reason for each. The full list is in object
    /// storage.
    pub rules: BTreeMap<String, String>,
}

impl RuleFailures {
    pub const MAX_RULES: usize = 5;

    pub fn is_empty(&self) -> bool {
        self.files == 0
    }

    pub fn add(&mut self, other: &Self) {
        if other.is_empty() {
            // Log entries omit a value whose `files` is 0. The leader must ignore its rules too, or it would diverge.
            return;
        }
        self.files += other.files;
        self.add_rules(other.rules.iter().map(|(rule, reason)| (rule.as_str(), reason.as_str())));
    }

    /// Records more rule names, up to the limit.
    pub fn add_rules<'a>(&mut self, rules: impl IntoIterator<Item = (&'a str, &'a str)>) {
        for (rule, reason) in rules {
            if self.rules.len() < Self::MAX_RULES && !self.rules.contains_key(rule) {
                self.rules.insert(rule.to_owned(), reason.to_owned());
            }
        }
    }

    /// Subtracts files from the count. The rule names are cleared when the count reaches 0.
    pub fn subtract(&mut self, files: u64) {
        self.files = self.files.saturating_sub(files);
        if self.files == 0 {
            self.rules.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_rule_names_but_counts_all_files() {
        let failures_of =
            |rule: String| RuleFailures { files: 2, rules: BTreeMap::from([(rule, "too slow".to_owned())]) };
        let mut failures = RuleFailures::default();
        (0..9).for_each(|rule| failures.add(&failures_of(format!("rule_{rule}"))));
        assert_eq!(failures.files, 18);
        assert_eq!(failures.rules.keys().collect::<Vec<_>>(), ["rule_0", "rule_1", "rule_2", "rule_3", "rule_4"]);
        failures.subtract(17);
        assert_eq!((failures.files, failures.rules.len()), (1, 5));
        failures.subtract(1);
        assert_eq!(failures, RuleFailures::default());
        failures.add(&RuleFailures { files: 0, ..failures_of("rule_1".to_owned()) });
        assert_eq!(failures, RuleFailures::default());
    }
}
