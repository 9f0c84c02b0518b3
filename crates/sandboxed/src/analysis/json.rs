//! Decodes an artifact from the JSON text in a request, without copying that text first.

use std::fmt;

use serde::{Deserialize, Deserializer, de};
use types::RulesetArtifact;

/// The result of decoding a string as an artifact.
pub(crate) struct JsonArtifact(pub(super) serde_json::Result<RulesetArtifact>);

impl<'de> Deserialize<'de> for JsonArtifact {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(Visitor)
    }
}

struct Visitor;

impl de::Visitor<'_> for Visitor {
    type Value = JsonArtifact;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON text")
    }

    fn visit_str<E: de::Error>(self, json: &str) -> Result<JsonArtifact, E> {
        Ok(JsonArtifact(serde_json::from_str(json)))
    }
}
