//! Collects the warnings of `dragnet lint`, from the same functions as the operator.

use std::collections::BTreeMap;

use crd::{ConfigMap, YaraRulesetSpec};
use rules::Definition;
use serde::Deserialize as _;
use serde_json::Value;
use specs::{ignored, sources};

/// The ConfigMaps among the inputs, by name and namespace. The namespace is empty if the manifest has none.
pub(super) struct ConfigMaps<'a>(BTreeMap<&'a str, BTreeMap<&'a str, &'a Value>>);

impl<'a> ConfigMaps<'a> {
    pub(super) fn new(objects: &[&'a Value]) -> Self {
        let mut maps: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for &object in objects.iter().filter(|object| object["kind"] == "ConfigMap") {
            let name = object["metadata"]["name"].as_str().unwrap_or_default();
            maps.entry(name).or_default().insert(namespace(object), object);
        }
        Self(maps)
    }

    /// Returns the ConfigMap that a resource in `namespace` would read. A manifest without a namespace can be applied
    /// to any.
    fn get(&self, namespace: &str, name: &str) -> Option<ConfigMap> {
        let candidates = self.0.get(name)?;
        let mut found = candidates.get(namespace).or_else(|| candidates.get(""));
        if namespace.is_empty() && candidates.len() == 1 {
            found = candidates.values().next();
        }
        ConfigMap::deserialize(*found?).ok()
    }
}

/// Returns the warnings about one Dragnet resource.
pub(super) fn find(object: &Value, config_maps: &ConfigMaps<'_>) -> Vec<String> {
    let warnings = ignored::outside_spec(object).into_iter().chain(ignored::warnings(object));
    let mut messages: Vec<String> = warnings.map(|warning| warning.message).collect();
    if object["kind"] == "YaraRuleset"
        && let Ok(spec) = YaraRulesetSpec::deserialize(&object["spec"])
    {
        messages.extend(about_rules(&spec, namespace(object), config_maps));
    }
    messages
}

fn about_rules(spec: &YaraRulesetSpec, namespace: &str, config_maps: &ConfigMaps<'_>) -> Vec<String> {
    let names = sources::config_maps(&spec.sources);
    let maps: BTreeMap<_, _> =
        names.iter().filter_map(|name| Some(((*name).to_owned(), config_maps.get(namespace, name)?))).collect();
    let mut gathered = match sources::gather_available(&spec.sources, &maps, spec.skip_invalid) {
        Ok(gathered) => gathered,
        // This is not an error, because the API server accepts the resource, and the cluster's ConfigMap may differ.
        Err(rejection) => return vec![rejection.message],
    };
    let mut messages: Vec<String> = gathered.ignored.into_iter().map(|warning| warning.message).collect();
    messages.extend(gathered.warnings);
    // Rules that are not among the inputs may use any override or variable.
    if maps.len() == names.len() && spec.feed.is_none() {
        messages.extend(ignored::unmatched_overrides(&spec.overrides, &gathered.sources));
        let definitions: Vec<_> = spec
            .variables
            .iter()
            .filter_map(|variable| Definition::new(&variable.name, &variable.value).ok())
            .collect();
        let unused = rules::substitute_variables(&mut gathered.sources, &definitions);
        messages.extend(unused.into_iter().map(ignored::unused_variable));
    }
    messages
}

fn namespace(object: &Value) -> &str {
    object["metadata"]["namespace"].as_str().unwrap_or_default()
}
