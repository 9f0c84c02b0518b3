//! Finds the ignored input of a YaraRuleset.

use std::collections::{BTreeMap, BTreeSet};

use crd::RuleOverride;
use types::RulesetSource;

use super::Warning;

/// Extensions, in any case, that show that a key was meant to be read as rules.
const RULE_EXTENSIONS: [&str; 5] = ["yar", "yara", "yr", "rule", "rules"];
/// Maximum number of keys that one warning names.
const MAX_LISTED_KEYS: usize = 10;

/// Returns the warnings about the `keys` of ConfigMap `map` that the source at `field` does not read.
///
/// A key that is named like a rule file is a mistake. Others, such as `README` or `a.yar.disabled`, get a remark.
pub(crate) fn unread_keys<'a>(field: &str, map: &str, keys: impl Iterator<Item = &'a str>) -> Vec<Warning> {
    let (rule_files, others): (Vec<_>, Vec<_>) = keys.partition(|key| is_named_like_rules(key));
    let mut warnings = Vec::new();
    for (keys, is_mistake) in [(rule_files, true), (others, false)] {
        if keys.is_empty() {
            continue;
        }
        let mut listed = keys[..keys.len().min(MAX_LISTED_KEYS)].join(", ").escape_debug().to_string();
        if keys.len() > MAX_LISTED_KEYS {
            listed = format!("{listed} and {} more", keys.len() - MAX_LISTED_KEYS);
        }
        let message = format!(
            "{field}.configMap: ConfigMap {map} has ignored keys: {listed}; end a key in lowercase .yar or .yara, or \
             name it in the configMap.key of another source"
        );
        warnings.push(Warning { message, is_mistake });
    }
    warnings
}

/// Returns the warning about an entry of `spec.variables` that no rule refers to.
pub fn unused_variable(name: &str) -> String {
    format!("spec.variables: no rule uses {name}")
}

fn is_named_like_rules(key: &str) -> bool {
    let extension = key.rsplit_once('.').map_or("", |(_, extension)| extension);
    RULE_EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known))
}

/// Returns a warning for each override that selects no rule in `sources`. There are none for a feed, which has no
/// sources in the spec.
pub fn unmatched_overrides(overrides: &[RuleOverride], sources: &[RulesetSource]) -> Vec<String> {
    if overrides.is_empty() || sources.is_empty() {
        return Vec::new();
    }
    let mut namespaces: BTreeMap<&str, BTreeSet<&str>> =
        overrides.iter().map(|entry| (entry.rule.as_str(), BTreeSet::new())).collect();
    for source in sources {
        for name in rules::rule_names(&source.text) {
            if let Some(found) = namespaces.get_mut(name.as_str()) {
                found.insert(source.namespace.as_str());
            }
        }
    }
    let warning = |(index, entry): (usize, &RuleOverride)| {
        let (rule, wanted) = (entry.rule.as_str(), entry.namespace.as_str());
        let found = &namespaces[rule];
        let problem = match found.first() {
            None => format!("there is no rule {rule}"),
            Some(_) if wanted.is_empty() || found.contains(wanted) => return None,
            Some(actual) => format!("rule {rule} is in the namespace {actual:?}, not {wanted:?}"),
        };
        Some(format!("spec.overrides[{index}] has no effect: {problem}"))
    };
    overrides.iter().enumerate().filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn override_that_selects_no_rule_gets_a_warning() {
        let overrides = [("a", ""), ("a", "web"), ("a", "web.yar"), ("b", "")].map(|(rule, namespace)| {
            serde_json::from_value(json!({ "rule": rule, "namespace": namespace, "reason": "noisy" })).unwrap()
        });
        let source =
            RulesetSource { namespace: "web".to_owned(), text: "rule a { condition: true } // rule b".to_owned() };
        let expected = [
            r#"spec.overrides[2] has no effect: rule a is in the namespace "web", not "web.yar""#,
            "spec.overrides[3] has no effect: there is no rule b",
        ];
        assert_eq!(unmatched_overrides(&overrides, &[source]), expected);
        assert_eq!(unmatched_overrides(&overrides, &[]), [""; 0], "the rules of a feed are unknown");
    }
}
