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

/// Like [`ensure_exists`], but also accepts a report or a query, which is not listed as a ruleset.
pub fn ensure_exists_or_report<'a>(
    cluster: &'a Cluster,
    ruleset: Option<&'a Name>,
    corpus: Option<&'a Name>,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let result = ensure_exists(cluster, ruleset, corpus).await;
        if let Err(Error::NoSuchRuleset(name)) = &result
            && (cluster.report(name).await.is_ok() || cluster.query(name).await.is_ok())
        {
            return ensure_exists(cluster, None, corpus).await;
        }
        result
    })
}

/// Returns an error for each ruleset and corpus of a filter that does not exist. If the filter selects kept findings
/// (`with_kept`), a removed corpus that has some is accepted.
pub fn unknown<'a>(
    cluster: &'a Cluster,
    rulesets: &'a [String],
    corpora: &'a [String],
    with_kept: bool,
) -> BoxFuture<'a, Result<Vec<Error>>> {
    Box::pin(async move {
        let invalid = |kind: &str, name: &str| Error::InvalidInput(format!("there is no {kind} {name:?}"));
        let mut errors = Vec::new();
        let known = if rulesets.is_empty() { Vec::new() } else { cluster.rulesets().await? };
        for name in rulesets.iter().filter(|name| !known.iter().any(|it| has_name(it.key.as_ref(), name))) {
            errors.push(name.parse().map_or_else(|_| invalid("ruleset", name), Error::NoSuchRuleset));
        }
        let known = if corpora.is_empty() { Vec::new() } else { cluster.corpora().await? };
        for name in corpora {
            match name.parse::<Name>() {
                _ if known.iter().any(|it| has_name(it.key.as_ref(), name)) => {}
                Ok(_) if with_kept && has_kept(cluster, name.clone()).await? => {}
                parsed => errors.push(parsed.map_or_else(|_| invalid("corpus", name), Error::NoSuchCorpus)),
            }
        }
        Ok(errors)
    })
}

async fn has_kept(cluster: &Cluster, corpus: String) -> Result<bool> {
    let tenant = cluster.tenant().to_string();
    let request = v1::ListFindingsRequest { tenant, corpus, kept: true, ..Default::default() };
    Ok(next_message(&mut cluster.list_findings(request).await?).await?.is_some())
}

/// Returns whether a key has the given name.
pub fn has_name(key: Option<&v1::Key>, name: &str) -> bool {
    key.is_some_and(|key| key.name == name)
}

/// Returns a key's name, or an empty string if the key is missing.
pub fn key_name(key: Option<&v1::Key>) -> &str {
    key.map_or("", |key| &key.name)
}
