//! Checks that named rulesets and corpora exist, so that a typo does not look like an empty result.

use futures::future::BoxFuture;
use protocol::v1;
use types::Name;

use crate::{Cluster, Error, Result, next_message};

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

/// Like [`ensure_exists`], but also accepts a report that is not listed as a ruleset.
pub fn ensure_exists_or_report<'a>(
    cluster: &'a Cluster,
    ruleset: Option<&'a Name>,
    corpus: Option<&'a Name>,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let result = ensure_exists(cluster, ruleset, corpus).await;
        if let Err(Error::NoSuchRuleset(name)) = &result
            && cluster.report(name).await.is_ok()
        {
            return ensure_exists(cluster, None, corpus).await;
        }
        result
    })
}

/// Like [`ensure_exists`], but also accepts a removed corpus that has kept findings.
pub fn ensure_exists_or_kept<'a>(
    cluster: &'a Cluster,
    ruleset: Option<&'a Name>,
    corpus: Option<&'a Name>,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let name = match ensure_exists(cluster, ruleset, corpus).await {
            Err(Error::NoSuchCorpus(name)) => name,
            result => return result,
        };
        let (tenant, corpus) = (cluster.tenant().to_string(), name.to_string());
        let request = v1::ListFindingsRequest { tenant, corpus, kept: true, ..Default::default() };
        let mut objects = cluster.list_findings(request).await?;
        next_message(&mut objects).await?.map(drop).ok_or(Error::NoSuchCorpus(name))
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
