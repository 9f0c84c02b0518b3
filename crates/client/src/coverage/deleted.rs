//! Reports the deleted corpora whose results are kept. They may return, but no query searches them.

use futures::future::BoxFuture;
use protocol::v1;

use super::GapKind;
use crate::{Cluster, Result, names::key_name};

impl Cluster {
    /// Returns a gap for each deleted corpus whose results are kept.
    ///
    /// `selected` has the corpora that a query names, and is empty if it asks about all. A query that names its corpora
    /// claims nothing about others, so it has no such gaps and causes no request.
    pub fn deleted_corpus_gaps<'a>(&'a self, selected: &'a [String]) -> BoxFuture<'a, Result<v1::AnswerCoverage>> {
        Box::pin(async move {
            let mut gaps = v1::AnswerCoverage::default();
            if !selected.is_empty() {
                return Ok(gaps);
            }
            for corpus in self.list_corpora().await?.deleted {
                gaps.add(v1::CoverageGap::new(GapKind::DeletedCorpus, key_name(corpus.key.as_ref()), corpus.files));
            }
            Ok(gaps)
        })
    }
}
