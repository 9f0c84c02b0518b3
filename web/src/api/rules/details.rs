//! Describes one rule, with its source, cost, findings and overrides.

use authoring::catalog::{RuleDetails, RuleFindings};
use serde::Serialize;
use tokio::task::spawn_blocking;
use types::RuleRef;
use utoipa::ToSchema;

use super::overrides::{self, RuleOverride, RulePath};
use crate::{
    ApiError, Json, Path, Scope,
    api::findings::{self, types::FindingsCoverage},
};

/// The rules of one name in a ruleset. The counts other than `open` exclude findings in deleted files.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct RuleReport {
    #[serde(flatten)]
    details: RuleDetails,
    /// Number of the findings that are suppressed.
    suppressed: u64,
    overrides: Vec<RuleOverride>,
    coverage: FindingsCoverage,
}

/// Get a rule
///
/// Returns the rule's source and cost in the ruleset's current version, its findings by triage state, and its
/// overrides. A rule that was removed has no definitions, and is returned only while it has findings.
#[utoipa::path(get, path = "/tenants/{tenant}/rulesets/{name}/rules/{rule}", operation_id = "get_rule", tag = "rules",
    params(RulePath),
    responses(
        (status = 200, description = "The rule", body = RuleReport),
        (status = 404, description = "There is no such ruleset or rule"),
    ))]
pub(super) async fn get(scope: Scope, Path(path): Path<RulePath>) -> Result<Json<RuleReport>, ApiError> {
    let RulePath { name, rule } = path;
    RuleRef { rule: rule.clone(), namespace: None }.validate().map_err(ApiError::invalid)?;
    super::sources::reserve(&scope, &name).await?;
    let (header, artifact) = scope.cluster().read_artifact(&name, None).await?;
    let (facets, open, coverage) = Box::pin(findings::by_rule(&scope, &name, &rule)).await?;
    let overrides = Box::pin(overrides::select(&scope, &name, |other| other.rule == rule)).await?;
    let counts = RuleFindings { open, ..RuleFindings::new(|state| facets.states.get(state)) };
    let suppressed = facets.suppressed.total();
    let describe = move || {
        RuleDetails::new(&name, &rule, &header, &artifact, counts).ok_or_else(|| {
            ApiError::not_found(format!("the current version of {name} has no rule {rule}; search the rules for it"))
        })
    };
    Ok(Json(RuleReport { details: spawn_blocking(describe).await??, suppressed, overrides, coverage }))
}
