//! Translates the names of rules that reports generated into their indicators.

use std::collections::{BTreeMap, BTreeSet};

use crate::Snapshot;

impl Snapshot {
    /// Returns the indicator for each of `names` that has one. Such a name has the same indicator in every report.
    pub fn indicators<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> BTreeMap<String, String> {
        let names: BTreeSet<&str> = names.into_iter().collect();
        let named = self.rules.iter().filter(|rule| names.contains(rule.name.as_str()));
        named.filter_map(|rule| rule.indicator.as_ref().map(|value| (rule.name.clone(), value.clone()))).collect()
    }
}
