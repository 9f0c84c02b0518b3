//! Adds the files that hunts could not scan to a SARIF log.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use client::{
    Cluster, RuleFailure,
    exceptions::{self, Exceptions, FileException},
    names::key_name,
};
use protocol::v1;
use types::{Exception, Name};

use super::{Args, FilterArgs, filter::only};
use crate::render::export::Export;

/// Maximum number of distinct errors in the SARIF log about segments whose file names cannot be read.
const MAX_ERRORS: usize = 10;

pub(super) async fn add(export: &mut Export, args: &Args, cluster: &Cluster) -> Result<()> {
    let corpora = cluster.corpora().await?;
    let urls: BTreeMap<_, _> = corpora.iter().map(|corpus| (key_name(corpus.key.as_ref()), &corpus.url)).collect();
    let FilterArgs { ruleset: rulesets, corpus: selected_corpora, gone, .. } = &args.filter;
    let name = |names: &[Name]| only(names).map(|name| name.to_string()).unwrap_or_default();
    let allows = |names: &[Name], name: &str| names.is_empty() || names.iter().any(|it| it.as_str() == name);
    let (tenant, ruleset, corpus) = (cluster.tenant().to_string(), name(rulesets), name(selected_corpora));
    let request = v1::ReadExceptionsRequest { tenant, ruleset, corpus, with_gaps: true };
    let mut segments = Exceptions::read(cluster, request).await?;
    let mut errors = BTreeSet::new();
    while let Some(details) = segments.next().await? {
        let mut files = exceptions::files(&details)?;
        files.retain(|file| allows(rulesets, file.ruleset) && allows(selected_corpora, file.corpus));
        for file in files.iter().filter(|file| *gone || file.exception != Some(Exception::Gone)) {
            let path = urls.get(file.corpus).zip(file.key).map(|(url, key)| path_of(url, key));
            export.error(file.exception.map_or("partly_scanned", Exception::as_str), path.as_deref(), &describe(file));
        }
        if !details.error.is_empty() && errors.len() < MAX_ERRORS && errors.insert(details.error.clone()) {
            export.error("incomplete", None, &details.error);
        }
    }
    if let Some(reason) = segments.why_rule_failures_omitted() {
        export.warning("incomplete", &format!("matched files that were not fully scanned are not listed: {reason}"));
    }
    Ok(())
}

fn describe(file: &FileException<'_>) -> String {
    let FileException { ruleset, version, corpus, segment, .. } = *file;
    let name = file.key.map_or_else(|| format!("file {} of segment {segment}", file.file), corpus::display_key);
    let archive = file.archive_problems.iter().map(|problem| format!("archive: {problem}"));
    let rules = file.rules.iter().map(|RuleFailure { rule, why }| format!("rule {rule} failed: {why}"));
    let error = file.storage_error.or(file.segment_error.filter(|_| file.exception == Some(Exception::Abandoned)));
    let outcome = file.exception.map(|exception| exception.as_str().replace('_', " "));
    let causes: Vec<_> = outcome.into_iter().chain(archive).chain(rules).chain(error.map(str::to_owned)).collect();
    format!("{name} in corpus {corpus} was not fully scanned by {ruleset} v{version}: {}", causes.join("; "))
}

/// Joins a corpus's `url` and a file's `key` into a full path, in the same form that findings use.
fn path_of(url: &str, key: &[u8]) -> Vec<u8> {
    let root = url.trim_end_matches('/');
    let root = match root.strip_prefix("file:") {
        Some(path) => percent_encoding::percent_decode_str(path.strip_prefix("//").unwrap_or(path)).collect(),
        None => root.as_bytes().to_vec(),
    };
    [&root[..], b"/", key].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_joins_the_corpus_root_and_the_key() {
        for (url, expected) in
            [("file:///srv/a%20b/", "/srv/a b/x/y"), ("file:///", "/x/y"), ("s3://bucket/in", "s3://bucket/in/x/y")]
        {
            assert_eq!(path_of(url, b"x/y"), expected.as_bytes());
        }
    }
}
