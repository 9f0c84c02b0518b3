//! The rules that a user has selected, in any number of rulesets.

use std::collections::{BTreeMap, BTreeSet};

use client::names::has_name;
use protocol::v1;
use scheduling::MAX_OVERRIDES;
use serde::{Deserialize, Serialize};
use types::{Name, RuleRef};
use utoipa::ToSchema;

use crate::ApiError;

/// Identifies a row of the list of rules.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SelectedRule {
    #[schema(value_type = String, example = "webshells")]
    pub(super) ruleset: Name,
    #[schema(pattern = "^[A-Za-z_][A-Za-z0-9_]{0,127}$", example = "php_eval")]
    pub(super) name: String,
    /// Default: the rules of this name in all files.
    #[schema(min_length = 1, max_length = 1024)]
    pub(super) namespace: Option<String>,
}

/// Validates a selection, and groups it by ruleset. It may have as many rules as a tenant may have overrides.
pub(super) fn by_ruleset(rules: Vec<SelectedRule>) -> Result<BTreeMap<Name, BTreeSet<RuleRef>>, ApiError> {
    if !(1..=MAX_OVERRIDES).contains(&rules.len()) {
        return Err(ApiError::invalid(format!("select 1 to {MAX_OVERRIDES} rules")));
    }
    let mut grouped: BTreeMap<Name, BTreeSet<RuleRef>> = BTreeMap::new();
    for SelectedRule { ruleset, name, namespace } in rules {
        let rule = RuleRef { rule: name, namespace };
        rule.validate().map_err(ApiError::invalid)?;
        grouped.entry(ruleset).or_default().insert(rule);
    }
    Ok(grouped)
}

/// Finds a ruleset among those that the cluster lists, which excludes hidden reports and queries.
pub(super) fn find_ruleset<'a>(listed: &'a [v1::Ruleset], name: &Name) -> Result<&'a v1::Ruleset, ApiError> {
    let found = listed.iter().find(|ruleset| has_name(ruleset.key.as_ref(), name.as_str()));
    found.ok_or_else(|| client::Error::NoSuchRuleset(name.clone()).into())
}
