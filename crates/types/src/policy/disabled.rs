//! The set of rules that a ruleset's overrides disable.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{FindingPolicy, RuleRef};
use crate::{Digest, Name};

/// A set of disabled rules. The rules need not exist.
///
/// It converts to and from a list of *entries*. An entry without a namespace disables the rules of that name in all
/// files. One with a namespace disables the rule in that file, or exempts it if the name is disabled in all files.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DisabledRules(BTreeMap<String, Files>);

/// The files in which the rules of one name are disabled.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct Files {
    all: bool,
    /// The namespaces in which the opposite of `all` holds.
    exceptions: BTreeSet<String>,
}

impl Files {
    fn contains(&self, namespace: &str) -> bool {
        self.all != self.exceptions.contains(namespace)
    }
}

impl DisabledRules {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of distinct rule names.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn contains(&self, namespace: &str, rule: &str) -> bool {
        self.0.get(rule).is_some_and(|files| files.contains(namespace))
    }

    /// Adds the rule of this name in one file.
    pub fn insert(&mut self, namespace: &str, rule: &str) {
        let files = self.0.entry(rule.to_owned()).or_default();
        if files.all {
            files.exceptions.remove(namespace);
        } else {
            files.exceptions.insert(namespace.to_owned());
        }
    }

    /// Adds the rules of this name in all files except `namespaces`, whose rules stay as they are.
    pub fn insert_except(&mut self, namespaces: &[String], rule: &str) {
        let exceptions = namespaces.iter().filter(|namespace| !self.contains(namespace, rule)).cloned().collect();
        self.0.insert(rule.to_owned(), Files { all: true, exceptions });
    }

    /// Returns whether `other` disables every rule that this set disables, whichever files a ruleset has.
    pub fn is_subset(&self, other: &Self) -> bool {
        self.0.iter().all(|(rule, own)| {
            other.0.get(rule).is_some_and(|other| {
                let mut named = own.exceptions.iter().chain(&other.exceptions);
                (other.all || !own.all) && named.all(|namespace| other.contains(namespace) || !own.contains(namespace))
            })
        })
    }

    /// Returns a digest that identifies the rules of the `artifact` without these.
    pub fn digest_with(&self, artifact: Digest) -> Digest {
        if self.is_empty() {
            return artifact;
        }
        let entries: Vec<_> = self.entries().map(|entry| entry.to_string()).collect();
        let prefix = [&b"disabled rules"[..], &artifact.as_bytes()[..]];
        Digest::of_parts(prefix.into_iter().chain(entries.iter().map(String::as_bytes)))
    }

    /// Returns the set's entries in ascending order.
    pub fn entries(&self) -> impl Iterator<Item = RuleRef> {
        self.0.iter().flat_map(|(rule, files)| {
            let namespaces = files.all.then_some(None).into_iter().chain(files.exceptions.iter().cloned().map(Some));
            namespaces.map(move |namespace| RuleRef { rule: rule.clone(), namespace })
        })
    }
}

impl FromIterator<RuleRef> for DisabledRules {
    fn from_iter<I: IntoIterator<Item = RuleRef>>(entries: I) -> Self {
        let mut rules = BTreeMap::<String, Files>::new();
        for RuleRef { rule, namespace } in entries {
            let files = rules.entry(rule).or_default();
            files.all |= namespace.is_none();
            files.exceptions.extend(namespace);
        }
        Self(rules)
    }
}

impl FindingPolicy {
    /// Returns the rules of a ruleset that an override disables.
    pub fn disabled_rules(&self, ruleset: &Name) -> DisabledRules {
        let Some(overrides) = self.overrides.get(ruleset) else { return DisabledRules::default() };
        let inherited = |rule: &RuleRef| {
            let general = RuleRef { rule: rule.rule.clone(), namespace: None };
            rule.namespace.is_some() && overrides.get(&general).is_some_and(|it| it.spec.disabled)
        };
        let entries = overrides.iter().filter(|(rule, it)| it.spec.disabled != inherited(rule));
        entries.map(|(rule, _)| rule.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{OverrideSpec, RuleOverride, Timestamp};

    fn rule(text: &str) -> RuleRef {
        let (namespace, rule) = text.split_once(':').map_or((None, text), |(it, rule)| (Some(it.to_owned()), rule));
        RuleRef { rule: rule.to_owned(), namespace }
    }

    fn set(entries: &str) -> DisabledRules {
        entries.split_whitespace().map(rule).collect()
    }

    #[test]
    fn override_for_one_file_takes_precedence() {
        let overrides = [("a", true), ("x:a", false), ("y:a", true), ("b", false), ("x:b", true), ("x:c", false)];
        let overrides = overrides.map(|(name, disabled)| {
            let spec = OverrideSpec { disabled, severity: None, reason: String::new() };
            (rule(name), RuleOverride { spec, managed: false, by: String::new(), at: Timestamp(1) })
        });
        let name: Name = "rules".parse().unwrap();
        let policy = FindingPolicy { overrides: [(name.clone(), overrides.into())].into(), ..FindingPolicy::default() };
        let disabled = policy.disabled_rules(&name);
        assert_eq!(disabled.entries().collect::<Vec<_>>(), ["a", "x:a", "x:b"].map(rule));
        let rules = [("x", "a"), ("y", "a"), ("z", "a"), ("x", "b"), ("y", "b"), ("x", "c")];
        let expected = [false, true, true, true, false, false];
        assert_eq!(rules.map(|(namespace, rule)| disabled.contains(namespace, rule)), expected);
    }

    #[test]
    fn excepted_files_stay_as_they_are() {
        let mut rules = set("x:a");
        rules.insert_except(&["x", "y", "z"].map(str::to_owned), "a");
        assert_eq!(rules, set("a y:a z:a"));
        rules.insert_except(&["w", "x", "z"].map(str::to_owned), "a");
        assert_eq!(rules, set("a z:a"));
    }

    #[test]
    fn subset_considers_exemptions() {
        for (small, large) in [("", "a"), ("x:a", "a"), ("a x:a", "a"), ("y:a", "a x:a"), ("a", "a x:b")] {
            assert!(set(small).is_subset(&set(large)) && !set(large).is_subset(&set(small)), "{small} in {large}");
        }
        assert!(!set("x:a").is_subset(&set("a x:a")));
    }
}
