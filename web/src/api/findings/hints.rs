//! Explains why a filter selects no findings.

use std::sync::Arc;

use client::{
    findings::RuleCatalog,
    hints::{Catalogs, Hint, Term, explain},
};
use findings_index::Filter;
use futures::future::BoxFuture;
use types::Name;

use super::{history::rule_catalog, view::View};
use crate::Scope;

impl Catalogs for Scope {
    fn catalog<'a>(&'a self, ruleset: &'a Name) -> BoxFuture<'a, Option<Arc<RuleCatalog>>> {
        Box::pin(async move { rule_catalog(self, ruleset).await.ok().flatten() })
    }
}

impl Scope {
    /// Returns the hints for the terms of a search that found nothing.
    pub(crate) async fn hints(&self, terms: &[Term]) -> Vec<Hint> {
        explain(self.cluster(), self, terms).await
    }
}

impl View {
    /// Returns the values of `filter` that need a check, given that it has `total` results.
    pub(super) fn suspect_terms(&self, filter: &Filter, total: u64) -> Vec<Term> {
        if total > 0 {
            return Vec::new();
        }
        let mut terms = filter.terms(self.policy.now);
        // The index also has the rules of reports and of kept findings, which no ruleset lists.
        terms.retain(|term| !self.snapshot.has_rule_for(term));
        terms
    }
}
