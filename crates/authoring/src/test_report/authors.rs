//! Names the authors of the rules that matched in a test, as some licences of public rules require.

use std::collections::BTreeMap;

use rules::Units;

use super::RuleTest;

/// Sets the author of each rule that matched a sampled or chosen file.
pub(super) fn add(test: &mut RuleTest, units: &Units) {
    let chosen: Vec<_> = test.chosen.iter().flat_map(|file| &file.matches).collect();
    let mut matched: BTreeMap<String, BTreeMap<String, &mut Option<String>>> = BTreeMap::new();
    for rule in &mut test.rules {
        let is_chosen = || chosen.iter().any(|found| found.rule == rule.rule && found.namespace == rule.namespace);
        if rule.findings > 0 || rule.false_positives > 0 || is_chosen() {
            matched.entry(rule.namespace.clone()).or_default().insert(rule.rule.clone(), &mut rule.author);
        }
    }
    for source in units.sources() {
        let Some(authors) = matched.get_mut(&source.namespace) else { continue };
        for header in rules::headers(&source.text) {
            if let Some(author) = authors.remove(&header.name) {
                *author = findings::author_of_json(&serde_json::json!(header.metadata).to_string());
            }
        }
    }
}
