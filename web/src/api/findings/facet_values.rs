//! Lists all values of one facet, of which the counts of findings have only the most frequent.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{
    params::Params,
    types::{FacetValue, FindingFilter, FindingsCoverage},
    view::{check_filter, query},
};
use crate::{
    ApiError, Json, Scope,
    api::{
        common::Page,
        page::{PageQuery, item_id},
    },
};

/// A facet that can have any number of values.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum FacetName {
    Rule,
    Severity,
    Tag,
    Corpus,
    Host,
    Ruleset,
}

/// One page of the values of a facet.
#[derive(Serialize, ToSchema)]
pub(super) struct FacetValuePage {
    /// Most frequent first.
    items: Vec<FacetValue>,
    /// The `cursor` parameter that requests the next page, or null on the last page.
    #[schema(required)]
    next_cursor: Option<String>,
    /// Number of values on all pages.
    total: u64,
    /// The indicators that generated rules on this page stand for, by rule name.
    indicators: BTreeMap<String, String>,
    coverage: FindingsCoverage,
}

/// List the values of a facet
///
/// Counts the findings that match a filter by one field. The filter on that field itself is ignored.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/findings/facet-values",
    operation_id = "list_facet_values",
    tag = "findings",
    params(("facet" = inline(FacetName), Query, description = "The field to count by."), FindingFilter, PageQuery),
    responses(
        (status = 200, description = "One page of values.", body = FacetValuePage),
        (status = 409, description = "The earlier pages have changed."),
    ),
)]
pub(super) async fn list_facet_values(scope: Scope, mut params: Params) -> Result<Json<FacetValuePage>, ApiError> {
    let name: FacetName = params.take_required("facet")?;
    let pager = PageQuery { cursor: params.take("cursor")?, limit: params.take_limit()? }.pager()?;
    let filter = params.into_filter()?;
    let warnings = check_filter(&scope, &filter).await?;
    let answer = query(&scope, move |view| {
        let facets = view.snapshot.facets(&filter, &view.triage)?;
        let terms = view.suspect_terms(&filter, facets.total);
        let counts = match name {
            FacetName::Rule => facets.rules,
            FacetName::Severity => facets.severities,
            FacetName::Tag => facets.tags,
            FacetName::Corpus => facets.corpora,
            FacetName::Host => facets.hosts,
            FacetName::Ruleset => facets.rulesets,
        };
        let total = counts.len() as u64;
        let page = pager.page(counts, |(value, _)| item_id(value)).map(|Page { items, next_cursor }| {
            let rules = if matches!(name, FacetName::Rule) { items.as_slice() } else { &[] };
            FacetValuePage {
                indicators: view.snapshot.indicators(rules.iter().map(|(rule, _)| rule.as_str())),
                items: items.into_iter().map(|(value, count)| FacetValue { value, count }).collect(),
                next_cursor,
                total,
                coverage: view.coverage(&filter).with_warnings(warnings),
            }
        });
        Ok((terms, page))
    });
    let (terms, page) = answer.await?;
    let mut page = page?;
    page.coverage.hints = scope.hints(&terms).await;
    Ok(Json(page))
}
