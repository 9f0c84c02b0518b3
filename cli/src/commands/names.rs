//! Checks that named rulesets and corpora exist, so that a typo does not look like an empty result.

use anyhow::{Result, bail};
use protocol::v1;
use types::Name;

use crate::client::Cluster;

/// The message for an empty list of hunts.
pub(super) const NO_HUNTS: &str =
    "no hunts yet: it takes a ruleset (dragnet rules push) and a corpus (dragnet corpus add)";

/// Fails if the given ruleset or corpus does not exist. Makes no request for an argument that is `None`.
pub(super) async fn ensure_exists(cluster: &Cluster, ruleset: Option<&Name>, corpus: Option<&Name>) -> Result<()> {
    if let Some(name) = ruleset
        && !cluster.rulesets().await?.iter().any(|ruleset| has_name(ruleset.key.as_ref(), name.as_str()))
    {
        bail!("there is no ruleset {name}; `dragnet rules list` shows all");
    }
    if let Some(name) = corpus
        && !cluster.corpora().await?.iter().any(|corpus| has_name(corpus.key.as_ref(), name.as_str()))
    {
        bail!("there is no corpus {name}; `dragnet corpus list` shows all");
    }
    Ok(())
}

/// Returns whether a key has the given name.
pub(super) fn has_name(key: Option<&v1::Key>, name: &str) -> bool {
    key.is_some_and(|key| key.name == name)
}

/// Returns a key's name, or an empty string if the key is missing.
pub(super) fn key_name(key: Option<&v1::Key>) -> &str {
    key.map_or("", |key| &key.name)
}
