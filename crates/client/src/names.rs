//! Checks that named rulesets and corpora exist, so that a typo does not look like an empty result.

use futures::future::BoxFuture;
use protocol::v1;
use types::Name;

use crate::{Cluster, Error, Result};

/// Fails if the given ruleset or corpus does not exist. Makes no request for an argument that is `None`.
pub fn ensure_exists<'a>(
    cluster: &'a Cluster,
    ruleset: Option<&'a Name>,
    corpus: Option<&'a Name>,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        if let Some(name) = ruleset
            && !cluster.rulesets().await?.iter().any(|ruleset| has_name(ruleset.key.as_ref(), name.as_str()))
        {
            return Err(Error::NoSuchRuleset(name.clone()));
        }
        if let Some(name) = corpus
            && !cluster.corpora().await?.iter().any(|corpus| has_name(corpus.key.as_ref(), name.as_str()))
        {
            return Err(Error::NoSuchCorpus(name.clone()));
        }
        Ok(())
    })
}

/// Returns whether a key has the given name.
pub fn has_name(key: Option<&v1::Key>, name: &str) -> bool {
    key.is_some_and(|key| key.name == name)
}

/// Returns a key's name, or an empty string if the key is missing.
pub fn key_name(key: Option<&v1::Key>) -> &str {
    key.map_or("", |key| &key.name)
}
