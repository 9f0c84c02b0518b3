//! Searches and sorts the rules in each ruleset's current version.

use std::{sync::Arc, time::Duration};

use authoring::catalog::{IndexedRuleset, ListedRule, Listing, RuleQuery, RuleSort, SortOrder};
use client::names::key_name;
use protocol::v1;
use rules::SearchQuery;
use serde::{Deserialize, Serialize};
use tokio::{task::spawn_blocking, time::timeout};
use types::{Lock as _, Name, Severity};
use utoipa::{IntoParams, ToSchema};

use super::cache::Loaded;
use crate::{
    ApiError, Json, Page, Query, Scope,
    api::{
        common::page_size,
        findings::{self, types::FindingsCoverage},
        page::{Pager, item_id},
        rules::sources::current_bytes,
    },
    memory,
};

const MAX_TEXT_BYTES: usize = 4096;
/// Maximum memory of the rulesets that one request searches.
const MAX_BYTES: usize = 512 << 20;
/// An index takes at most about this many times the size of its sources.
const INDEX_FACTOR: u64 = 3;
/// Time for which a request waits for the refresh that it starts. It waits longer if it has had to read a ruleset.
const SHORT_WAIT: Duration = Duration::from_millis(80);
const LONG_WAIT: Duration = Duration::from_secs(2);

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct FindRules {
    /// Words that must all occur in the rule's name, tags, metadata values or strings. Case is ignored, and `-`, `_`
    /// and a space are equal. Text in double quotes is one word, and so is a sequence of hex bytes. Default: all rules.
    #[param(max_length = 4096)]
    q: Option<String>,
    /// Whether to search only the rules' names. Default: false.
    names_only: Option<bool>,
    /// The ruleset to search. Default: all rulesets.
    #[param(value_type = Option<String>)]
    ruleset: Option<Name>,
    /// Whether to search retired rulesets too, if `ruleset` is omitted. Default: true.
    retired: Option<bool>,
    /// Selects the rules with this effective level, or with none.
    #[param(inline)]
    severity: Option<SeverityFilter>,
    /// Selects the rules with at least this effective level.
    #[param(inline)]
    min_severity: Option<Severity>,
    /// Selects only the disabled rules, or only the others.
    disabled: Option<bool>,
    /// Default: `relevance`.
    #[param(inline)]
    sort: Option<RuleSort>,
    /// Default: `asc` for `sort=name`, and otherwise `desc`.
    #[param(inline)]
    order: Option<SortOrder>,
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
    /// Maximum number of items. Default: 100.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<u32>,
}

#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum SeverityFilter {
    None,
    Informational,
    Low,
    Medium,
    High,
    Critical,
}

/// One page of rules.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct FoundRules {
    items: Vec<ListedRule>,
    /// The `cursor` parameter that requests the next page, or null on the last page.
    #[schema(required)]
    next_cursor: Option<String>,
    /// Number of matching rules, on all pages.
    total: usize,
    /// Number of rules in the rulesets that were searched.
    searched: usize,
    /// A message for each ruleset that could not be searched.
    warnings: Vec<String>,
    /// Reasons why findings, costs or last changes are missing or out of date. They do not affect which rules match.
    notes: Vec<String>,
    /// Whether costs or earlier versions are still being read. Repeat the request to get them.
    pending: bool,
    /// The coverage of the counts of findings. Null if the findings could not be read.
    #[schema(required)]
    coverage: Option<FindingsCoverage>,
}

/// Find rules
///
/// Searches the names, tags, metadata and strings in the current version of each ruleset. By default, rules with
/// exactly this name come first, then those whose names start with the text.
#[utoipa::path(get, path = "/tenants/{tenant}/rules", operation_id = "find_rules", tag = "rules", params(FindRules),
    responses(
        (status = 200, description = "The rules", body = FoundRules),
        (status = 404, description = "There is no such ruleset"),
        (status = 409, description = "The earlier pages have changed; start again without a cursor"),
    ))]
pub(super) async fn find(scope: Scope, Query(params): Query<FindRules>) -> Result<Json<FoundRules>, ApiError> {
    // Viewers may list rulesets, but must not get their rules from the cache.
    scope.require("Scan/ReadRuleset")?;
    let pager = Pager::new(params.cursor.as_deref(), page_size(params.limit)?)?;
    let query = params.query()?;
    let selected = params.select(scope.cluster().rulesets().await?)?;
    // The request keeps the indexes that do not fit in the cache.
    let index_bytes = memory::times(selected.iter().map(|(_, ruleset)| INDEX_FACTOR * current_bytes(ruleset)).sum(), 1);
    let cached_bytes = scope.state().features.rule_catalog.max_bytes();
    memory::reserve(index_bytes.min(MAX_BYTES).saturating_sub(cached_bytes)).await?;
    let (searched, counted) = tokio::join!(Box::pin(load(&scope, selected)), Box::pin(findings::by_all_rules(&scope)));
    let Searched { rulesets, warnings, mut notes, pending } = searched;
    let (counts, matcher, coverage) = match counted {
        Ok((counts, matcher, coverage)) => (Some(counts), matcher, Some(coverage)),
        Err(error) => {
            notes.push(format!("findings were not counted: {error}"));
            (None, scope.cluster().policy().await?.matcher, None)
        }
    };
    let list = move || -> Result<FoundRules, ApiError> {
        let listing = Listing { rulesets: &rulesets, query: &query, matcher: &matcher, findings: counts.as_deref() };
        let (first, total) = listing.select(pager.needed());
        let Page { items, next_cursor } = pager.page(first, |id| item_id(listing.key(*id)))?;
        let items = items.into_iter().map(|id| listing.row(id)).collect();
        let searched = rulesets.iter().map(|ruleset| ruleset.index.rule_count()).sum();
        Ok(FoundRules { items, next_cursor, total, searched, warnings, notes, pending, coverage })
    };
    spawn_blocking(list).await?.map(Json)
}

impl FindRules {
    fn query(&self) -> Result<RuleQuery, ApiError> {
        let text = self.q.as_deref().unwrap_or_default();
        if text.len() > MAX_TEXT_BYTES {
            return Err(ApiError::invalid(format!("q must be at most {MAX_TEXT_BYTES} bytes long")));
        }
        Ok(RuleQuery {
            text: if self.names_only == Some(true) { SearchQuery::for_names(text) } else { SearchQuery::new(text) },
            severities: self.severity.map(SeverityFilter::level).into_iter().collect(),
            min_severity: self.min_severity,
            disabled: self.disabled,
            sort: self.sort.unwrap_or_default(),
            order: self.order,
        })
    }

    fn select(&self, listed: Vec<v1::Ruleset>) -> Result<Vec<(Name, v1::Ruleset)>, ApiError> {
        let mut selected = Vec::new();
        for ruleset in listed {
            let name = Name::new(key_name(ruleset.key.as_ref()))?;
            let is_selected = match &self.ruleset {
                Some(wanted) => *wanted == name,
                None => self.retired != Some(false) || ruleset.state() != v1::RulesetState::Retired,
            };
            if is_selected {
                selected.push((name, ruleset));
            }
        }
        match &self.ruleset {
            Some(wanted) if selected.is_empty() => Err(client::Error::NoSuchRuleset(wanted.clone()).into()),
            Some(_) | None => Ok(selected),
        }
    }
}

impl SeverityFilter {
    fn level(self) -> Option<Severity> {
        match self {
            Self::None => None,
            Self::Informational => Some(Severity::Informational),
            Self::Low => Some(Severity::Low),
            Self::Medium => Some(Severity::Medium),
            Self::High => Some(Severity::High),
            Self::Critical => Some(Severity::Critical),
        }
    }
}

/// The rulesets that a request searches. [`FoundRules`] describes the other fields.
#[derive(Default)]
struct Searched {
    rulesets: Vec<IndexedRuleset>,
    warnings: Vec<String>,
    notes: Vec<String>,
    pending: bool,
}

/// Gets the rulesets from the cache, up to [`MAX_BYTES`].
async fn load(scope: &Scope, mut selected: Vec<(Name, v1::Ruleset)>) -> Searched {
    // If some rulesets do not fit, they should be few.
    selected.sort_by_key(|(_, ruleset)| current_bytes(ruleset));
    let (mut searched, mut loaded, mut bytes) = (Searched::default(), Vec::new(), 0);
    for (name, ruleset) in &selected {
        if bytes + INDEX_FACTOR * current_bytes(ruleset) > MAX_BYTES as u64 {
            let reason = "there are too many rules to search at once; select this ruleset alone";
            searched.warnings.push(format!("ruleset {name} was not searched: {reason}"));
            continue;
        }
        match scope.state().features.rule_catalog.get(scope, name, ruleset).await {
            Ok(ruleset) => {
                bytes += ruleset.cached.rules.heap_bytes() as u64;
                loaded.push(ruleset);
            }
            Err(error) => searched.warnings.push(format!("ruleset {name} was not searched: {error}")),
        }
    }
    refresh(scope, &mut loaded).await;
    for Loaded { cached, .. } in loaded {
        let name = cached.rules.index.ruleset();
        if let Some(failure) = &cached.costs_failure {
            searched.notes.push(format!("the costs of ruleset {name} may be out of date: {failure}"));
        }
        if let Some(failure) = &cached.history_failure {
            searched.notes.push(format!("rules of {name} may be older than shown: {}", failure.message));
        }
        searched.pending |= cached.is_pending();
        searched.rulesets.push(cached.rules);
    }
    searched
}

/// Starts to read the missing costs and last changes, and takes those that arrive soon.
async fn refresh(scope: &Scope, loaded: &mut [Loaded]) {
    let pending = loaded.iter().filter(|ruleset| ruleset.cached.is_pending());
    let pending: Vec<_> = pending.map(|ruleset| Arc::clone(&ruleset.entry)).collect();
    if pending.is_empty() {
        return;
    }
    let Some(done) = scope.state().features.rule_catalog.refreshers.start(scope, pending) else { return };
    _ = timeout(if loaded.iter().any(|ruleset| ruleset.is_new) { LONG_WAIT } else { SHORT_WAIT }, done).await;
    for Loaded { entry, cached, .. } in loaded {
        let activity = cached.rules.activity;
        if let Some(latest) = entry.cached.locked().clone() {
            *cached = latest;
            cached.rules.activity = activity;
        }
    }
}
