//! Lists, sets and removes rule overrides, which disable a rule or replace its severity.

use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use tracing::warn;
use types::{Name, OverrideSpec, RuleRef, Severity};
use utoipa::{IntoParams, ToSchema};

use super::rulesets::RulesetPath;
use crate::{ApiError, Json, Page, Path, Query, Scope, Time, api::findings};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct RulePath {
    /// The name of the ruleset.
    #[param(value_type = String, example = "webshells")]
    pub(super) name: Name,
    /// The name of the rule.
    #[param(pattern = "^[A-Za-z_][A-Za-z0-9_]{0,127}$", example = "php_eval")]
    pub(super) rule: String,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct NamespaceParams {
    /// The path of the rule's file without its extension. Omit it unless several files have a rule of this name,
    /// because an override without a namespace still applies after the rule moves to another file.
    #[param(min_length = 1, max_length = 1024)]
    namespace: Option<String>,
}

/// A change to how a rule's findings are treated. It survives new versions of the ruleset.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct RuleOverride {
    rule: String,
    /// Null if the override applies in all files that have no override of their own for this rule.
    #[schema(required)]
    namespace: Option<String>,
    /// Whether the rule's findings are suppressed. It then runs only if an enabled rule depends on it.
    disabled: bool,
    /// The level that replaces the rule's own.
    #[schema(required)]
    severity: Option<Severity>,
    reason: String,
    /// Whether the override belongs to a `YaraRuleset` resource, and can be changed only there.
    managed: bool,
    /// The user who last changed the override.
    user: String,
    /// The time of that change.
    at: Time,
    /// Whether the ruleset's current version has the rule. Null if that version could not be read.
    #[schema(required)]
    rule_exists: Option<bool>,
}

/// The settings of an override. It must disable the rule, set its severity, or both.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PutRuleOverride {
    #[serde(default)]
    disabled: bool,
    severity: Option<Severity>,
    #[schema(min_length = 1, max_length = 500)]
    reason: String,
}

/// List a ruleset's overrides
///
/// Returns the overrides, sorted by rule. The ruleset need not exist.
#[utoipa::path(get, path = "/tenants/{tenant}/rulesets/{name}/overrides", operation_id = "list_rule_overrides",
    tag = "rules", params(RulesetPath),
    responses((status = 200, description = "The overrides", body = Page<RuleOverride>)))]
pub(super) async fn list(scope: Scope, Path(path): Path<RulesetPath>) -> Result<Json<Page<RuleOverride>>, ApiError> {
    Ok(Json(Page::all(select(&scope, &path.name, |_| true).await?)))
}

/// Disable a rule or override its severity
///
/// Replaces the rule's override. It applies at once, also to existing findings. A disabled rule runs only if an enabled
/// rule depends on it, and its findings are suppressed. Without a namespace, `disabled` and a changed `severity` also
/// apply in the files that have an override of their own.
#[utoipa::path(put, path = "/tenants/{tenant}/rulesets/{name}/overrides/{rule}", operation_id = "put_rule_override",
    tag = "rules", params(RulePath, NamespaceParams), request_body = PutRuleOverride,
    responses(
        (status = 200, description = "The override", body = RuleOverride),
        (status = 409, description = "The override is managed, there are too many, or the cluster is being upgraded"),
    ))]
pub(super) async fn put(
    scope: Scope,
    Path(RulePath { name, rule }): Path<RulePath>,
    Query(params): Query<NamespaceParams>,
    Json(request): Json<PutRuleOverride>,
) -> Result<Json<RuleOverride>, ApiError> {
    let rule = RuleRef { rule, namespace: params.namespace };
    let PutRuleOverride { disabled, severity, reason } = request;
    let spec = OverrideSpec { disabled, severity, reason: reason.trim().to_owned() };
    rule.validate().and_then(|()| spec.validate()).map_err(ApiError::invalid)?;
    scope.cluster().replace_override(&name, &rule, Some(spec)).await?;
    let stored = select(&scope, &name, |other| *other == rule).await?.pop();
    stored.map(Json).ok_or_else(|| ApiError::conflict(format!("the override of {rule} was removed by another request")))
}

/// Remove a rule's override
///
/// Enables the rule and restores its own severity. Without a namespace, this also undoes the removed settings in the
/// files that have an override of their own. An enabled rule is run on all files. Alerts that were held back are not
/// sent.
#[utoipa::path(delete, path = "/tenants/{tenant}/rulesets/{name}/overrides/{rule}",
    operation_id = "delete_rule_override", tag = "rules", params(RulePath, NamespaceParams),
    responses(
        (status = 204, description = "The override was removed"),
        (status = 404, description = "There is no override with this rule and namespace"),
        (status = 409, description = "The override is managed"),
    ))]
pub(super) async fn delete(
    scope: Scope,
    Path(RulePath { name, rule }): Path<RulePath>,
    Query(params): Query<NamespaceParams>,
) -> Result<StatusCode, ApiError> {
    let rule = RuleRef { rule, namespace: params.namespace };
    rule.validate().map_err(ApiError::invalid)?;
    if scope.cluster().replace_override(&name, &rule, None).await? {
        return Ok(StatusCode::NO_CONTENT);
    }
    Err(ApiError::not_found(format!("ruleset {name} has no override for {rule}; check the name and the namespace")))
}

/// Returns the overrides of a ruleset whose rules pass `filter`.
pub(super) async fn select(
    scope: &Scope,
    ruleset: &Name,
    filter: impl Fn(&RuleRef) -> bool,
) -> Result<Vec<RuleOverride>, ApiError> {
    let policy = scope.cluster().policy().await?;
    let mut selected = Vec::new();
    for (rule, stored) in policy.overrides().get(ruleset).into_iter().flatten() {
        if filter(rule) {
            selected.push((rule, stored));
        }
    }
    if selected.is_empty() {
        return Ok(Vec::new());
    }
    // Overrides must remain editable even if the ruleset's sources are lost.
    let catalog = Box::pin(findings::rule_catalog(scope, ruleset)).await;
    if let Err(error) = &catalog {
        warn!(tenant = %scope.tenant(), %ruleset, %error, "failed to read the ruleset; cannot check its overrides");
    }
    let views = selected.into_iter().map(|(rule, stored)| RuleOverride {
        rule: rule.rule.clone(),
        namespace: rule.namespace.clone(),
        disabled: stored.spec.disabled,
        severity: stored.spec.severity,
        reason: stored.spec.reason.clone(),
        managed: stored.managed,
        user: stored.by.clone(),
        at: stored.at.into(),
        rule_exists: catalog.as_ref().ok().map(|rules| rules.as_ref().is_some_and(|rules| rules.contains(rule))),
    });
    Ok(views.collect())
}
