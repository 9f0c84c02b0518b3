//! Compile options of a YaraRuleset: the engine, the conventions, external variables and `skipInvalid`.

use crd::{YaraRulesetSpec, reason};
use rules::Definition;
use serde::{Deserialize, Serialize};
use types::{Conventions, Digest, Engine, RulesetSource};

use super::sources::Rejection;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CompileOptions {
    /// The name and value of each external variable.
    variables: Vec<(String, String)>,
    pub(crate) skip_invalid: bool,
    pub(crate) engine: Engine,
    pub(crate) conventions: Conventions,
}

impl CompileOptions {
    pub(crate) fn from_spec(spec: &YaraRulesetSpec) -> Result<Self, Rejection> {
        let variables = spec.variables.iter().map(|it| (it.name.clone(), it.value.clone())).collect();
        let options = Self {
            variables,
            skip_invalid: spec.skip_invalid,
            engine: spec.engine.into(),
            conventions: spec.conventions.into(),
        };
        let checked = options.definitions().and_then(|definitions| {
            engine::check_definitions(&definitions).map_err(|error| format!("spec.variables: {error}"))
        });
        checked.map_err(|message| Rejection { reason: reason::INVALID_SPEC, message })?;
        Ok(options)
    }

    /// Parses the variables. If a variable is invalid, the error names its field in the spec.
    pub(crate) fn definitions(&self) -> Result<Vec<Definition>, String> {
        let define = |(index, (name, value)): (usize, &(String, String))| {
            Definition::new(name, value).map_err(|error| format!("spec.variables[{index}]: {error}"))
        };
        self.variables.iter().enumerate().map(define).collect()
    }

    /// Returns the cache key for the result of compiling `sources` with these options.
    pub(crate) fn cache_key(&self, sources: &[RulesetSource]) -> Digest {
        let texts = sources.iter().flat_map(|source| [source.namespace.as_bytes(), source.text.as_bytes()]);
        let variables = self.variables.iter().flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]);
        let counted = [sources.len(), usize::from(self.skip_invalid)].map(usize::to_le_bytes);
        let names = [self.engine.name().as_bytes(), self.conventions.name().as_bytes()];
        Digest::of_parts(counted.iter().map(|number| &number[..]).chain(names).chain(texts).chain(variables))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rejection(variables: serde_json::Value) -> String {
        let spec = serde_json::json!({ "sources": [], "variables": variables });
        CompileOptions::from_spec(&serde_json::from_value(spec).unwrap()).unwrap_err().message
    }

    #[test]
    fn engine_defaults_to_libyara_and_is_part_of_the_cache_key() {
        let key = |spec| CompileOptions::from_spec(&serde_json::from_value(spec).unwrap()).unwrap().cache_key(&[]);
        assert_eq!(key(serde_json::json!({})), key(serde_json::json!({ "engine": "libyara" })));
        assert_ne!(key(serde_json::json!({})), key(serde_json::json!({ "engine": "yara-x" })));
        assert_ne!(key(serde_json::json!({})), key(serde_json::json!({ "conventions": "thor" })));
    }

    #[test]
    fn invalid_variable_names_its_field() {
        let long = "9".repeat(30);
        let message = rejection(serde_json::json!([{ "name": "a", "value": "1" }, { "name": "b", "value": long }]));
        assert!(message.starts_with("spec.variables[1]: the value of b"), "{message}");
        let message = rejection(serde_json::json!([{ "name": "filename", "value": "x" }]));
        assert!(message.starts_with("spec.variables: filename is built in"), "{message}");
    }
}
