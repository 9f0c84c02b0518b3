//! Lists, counts and groups findings.

use client::{findings::Glob, hosts::FindingsByHost, triage::TriageState};
use findings_index::{Counts, Cursor, Facets, Filter};
use types::{Digest, Name};

use super::{
    params::Params,
    types::{
        Facet, FacetValue, FindingFacets, FindingFilter, FindingGroup, FindingGroupPage, FindingPage, FindingsCoverage,
        GroupBy, PageParams, TimeBucket, TimeHistogram,
    },
    view::{check_filter, query},
};
use crate::{ApiError, Json, Scope, Time};

const MAX_FACET_VALUES: usize = 100;
/// Number of items that the routes' declared memory covers, and the memory of each further one.
const DECLARED_ITEMS: usize = 100;
const ITEM_BYTES: usize = 4 << 10;

/// List findings
///
/// Returns the findings that match a filter, newest first or by severity. A cursor remains valid while new findings
/// arrive.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/findings",
    operation_id = "list_findings",
    tag = "findings",
    params(FindingFilter, PageParams),
    responses((status = 200, description = "One page of findings.", body = FindingPage)),
)]
pub(super) async fn list_findings(scope: Scope, params: Params) -> Result<Json<FindingPage>, ApiError> {
    let (filter, cursor, limit) = params.into_page()?;
    crate::memory::reserve(limit.saturating_sub(DECLARED_ITEMS) * ITEM_BYTES).await?;
    page(&scope, filter, cursor, limit).await.map(Json)
}

/// Returns the newest findings in the content with the hash `sha256` and in its archive members. Includes findings in
/// deleted files.
pub(crate) async fn by_sha256(scope: &Scope, sha256: &Digest, limit: usize) -> Result<FindingPage, ApiError> {
    let filter = Filter { sha256: Some((*sha256).into()), gone: true, inbox: true, ..Filter::default() };
    page(scope, filter, None, limit).await
}

/// Counts the findings of one rule. Also returns the number of its open findings.
pub(crate) async fn by_rule(
    scope: &Scope,
    ruleset: &Name,
    rule: &str,
) -> Result<(Facets, u64, FindingsCoverage), ApiError> {
    let Ok(glob) = rule.parse::<Glob>();
    let filter = Filter { rulesets: vec![ruleset.to_string()], rules: vec![glob], ..Filter::default() };
    let open = Filter { rulesets: filter.rulesets.clone(), rules: filter.rules.clone(), ..Filter::open() };
    query(scope, move |view| {
        let open = view.snapshot.page(&open, &view.triage, None, 1)?.total;
        Ok((view.snapshot.facets(&filter, &view.triage)?, open, view.coverage(&filter)))
    })
    .await
}

/// Counts the findings of each host, including those of every result that was committed before this call.
pub(crate) async fn by_host(scope: &Scope) -> Result<FindingsByHost, ApiError> {
    scope.require("Scan/ListFindings")?;
    scope.state().features.findings.tenant(scope.tenant()).expire_check().await;
    query(scope, |view| Ok(FindingsByHost { hosts: view.snapshot.by_host(&view.triage)?, missing: view.missing() }))
        .await
}

async fn page(scope: &Scope, filter: Filter, cursor: Option<Cursor>, limit: usize) -> Result<FindingPage, ApiError> {
    let warnings = check_filter(scope, &filter).await?;
    let answer = query(scope, move |view| {
        let page = view.snapshot.page(&filter, &view.triage, cursor, limit)?;
        let page = FindingPage {
            items: page.items.iter().map(|hit| view.summarize_hit(hit)).collect::<Result<_, _>>()?,
            next_cursor: page.next.map(|cursor| cursor.to_string()),
            total: page.total,
            coverage: view.coverage(&filter).with_warnings(warnings),
        };
        Ok((view.suspect_terms(&filter, page.total), page))
    });
    let (terms, mut page) = answer.await?;
    page.coverage.hints = scope.hints(&terms).await;
    Ok(page)
}

/// Count findings
///
/// Counts the findings that match a filter. The counts are broken down by rule, severity, tag, corpus, host, ruleset,
/// triage state, suppression and time.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/findings/facets",
    operation_id = "get_finding_facets",
    tag = "findings",
    params(FindingFilter),
    responses((status = 200, description = "The counts.", body = FindingFacets)),
)]
pub(super) async fn get_finding_facets(scope: Scope, params: Params) -> Result<Json<FindingFacets>, ApiError> {
    let filter = params.into_filter()?;
    let warnings = check_filter(&scope, &filter).await?;
    let answer = query(&scope, move |view| {
        let facets = view.snapshot.facets(&filter, &view.triage)?;
        let states = TriageState::ALL.map(|state| (state.as_str().to_owned(), facets.states.get(state)));
        let buckets = facets.times.buckets().map(|(start, count)| TimeBucket { start: Time::from_ms(start.0), count });
        let time = TimeHistogram {
            bucket_seconds: facets.times.width().as_secs(),
            buckets: buckets.collect(),
            undated: facets.times.undated(),
        };
        let rule = facet(facets.rules);
        // A selected rule is not listed if it is rare, or if other filters leave it without findings.
        let names = rule.values.iter().map(|it| it.value.as_str()).chain(filter.rules.iter().map(Glob::as_str));
        let indicators = view.snapshot.indicators(names);
        let facets = FindingFacets {
            total: facets.total,
            rule,
            indicators,
            severity: facet(facets.severities),
            tag: facet(facets.tags),
            corpus: facet(facets.corpora),
            host: facet(facets.hosts),
            ruleset: facet(facets.rulesets),
            state: facet(states.into()),
            suppressed: facets.suppressed.into(),
            time,
            coverage: view.coverage(&filter).with_warnings(warnings),
        };
        Ok((view.suspect_terms(&filter, facets.total), facets))
    });
    let (terms, mut facets) = answer.await?;
    facets.coverage.hints = scope.hints(&terms).await;
    Ok(Json(facets))
}

pub(super) fn facet(counts: Counts) -> Facet {
    let distinct = counts.len() as u64;
    let values = counts.into_iter().take(MAX_FACET_VALUES).map(|(value, count)| FacetValue { value, count });
    Facet { values: values.collect(), distinct }
}

/// Group findings
///
/// Groups the findings that match a filter by rule or by file. Groups are ordered by their newest finding. With
/// `sort=severity`, they are first ordered by their highest severity.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/findings/groups",
    operation_id = "list_finding_groups",
    tag = "findings",
    params(("by" = inline(GroupBy), Query, description = "The field to group by."), FindingFilter, PageParams),
    responses((status = 200, description = "One page of groups.", body = FindingGroupPage)),
)]
pub(super) async fn list_finding_groups(scope: Scope, mut params: Params) -> Result<Json<FindingGroupPage>, ApiError> {
    let by = match params.take_required("by")? {
        GroupBy::Rule => findings_index::GroupBy::Rule,
        GroupBy::File => findings_index::GroupBy::File,
    };
    let (filter, cursor, limit) = params.into_page()?;
    crate::memory::reserve(limit.saturating_sub(DECLARED_ITEMS) * ITEM_BYTES).await?;
    let warnings = check_filter(&scope, &filter).await?;
    let answer = query(&scope, move |view| {
        let page = view.snapshot.groups(by, &filter, &view.triage, cursor, limit)?;
        let groups = page.items.iter().map(|group| {
            Ok(FindingGroup {
                latest: view.summarize_hit(&group.latest)?,
                count: group.states.total(),
                states: group.states.into(),
                severity_level: group.severity,
                rules: group.rules.clone(),
                has_more_rules: group.has_more_rules,
                hosts: group.hosts,
            })
        });
        let rules = page.items.iter().flat_map(|group| &group.rules);
        let groups = FindingGroupPage {
            items: groups.collect::<findings_index::Result<_>>()?,
            indicators: view.snapshot.indicators(rules.map(String::as_str)),
            next_cursor: page.next.map(|cursor| cursor.to_string()),
            total: page.total,
            coverage: view.coverage(&filter).with_warnings(warnings),
        };
        Ok((view.suspect_terms(&filter, groups.total), groups))
    });
    let (terms, mut groups) = answer.await?;
    groups.coverage.hints = scope.hints(&terms).await;
    Ok(Json(groups))
}
