//! Decodes the sources of a pushed artifact outside the sandbox, with a bound on memory.

use std::fmt;

use serde::{Deserialize, Deserializer, de};
use types::{Conventions, Engine, RulesetArtifact, RulesetSource};

/// Maximum number of sources, equal to the limit on units. A source takes up to 112 bytes besides its text, and as few
/// as 8 bytes of JSON, so this bounds that overhead at 64 MiB.
const MAX_SOURCES: usize = 600_000;

/// The parts of an artifact that its digest covers. The others can take many times more memory than their JSON, so only
/// the sandboxed process decodes them.
#[derive(Deserialize)]
pub(super) struct Content {
    #[serde(default)]
    engine: Engine,
    #[serde(default)]
    conventions: Conventions,
    #[serde(deserialize_with = "decode_sources")]
    sources: Vec<RulesetSource>,
}

impl Content {
    /// Returns an artifact without units, whose sources have the order that recomputed units refer to.
    pub(super) fn into_artifact(self) -> RulesetArtifact {
        let Self { engine, conventions, mut sources } = self;
        sources.sort_by(|a, b| a.namespace.cmp(&b.namespace));
        let format = RulesetArtifact::format_for(engine, conventions);
        RulesetArtifact { format, conventions, ..RulesetArtifact::new(engine, sources, Vec::new()) }
    }
}

fn decode_sources<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<RulesetSource>, D::Error> {
    deserializer.deserialize_seq(SourcesVisitor)
}

struct SourcesVisitor;

impl<'de> de::Visitor<'de> for SourcesVisitor {
    type Value = Vec<RulesetSource>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of sources")
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut sources = Vec::new();
        while let Some(source) = list.next_element::<RulesetSource>()? {
            if sources.len() == MAX_SOURCES {
                return Err(de::Error::custom(format!("the ruleset has more than {MAX_SOURCES} sources")));
            }
            sources.push(source);
        }
        Ok(sources)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_of_sources_is_bounded() {
        let decode = |count: usize| {
            let json = format!(r#"{{"sources":[{}]}}"#, vec![r#"["",""]"#; count].join(","));
            serde_json::from_str::<Content>(&json).map(|content| content.sources.len())
        };
        assert_eq!(decode(2).unwrap(), 2);
        assert!(decode(MAX_SOURCES + 1).unwrap_err().to_string().contains("more than 600000 sources"));
    }
}
