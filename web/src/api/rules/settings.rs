//! Reads and sets a ruleset's default severity, and reports the rules that its settings leave without effect.

use authoring::warnings::{self, RulesetWarnings};
use serde::{Deserialize, Serialize};
use types::{Name, Severity};
use utoipa::ToSchema;

use super::rulesets::RulesetPath;
use crate::{ApiError, Json, Path, Scope};

/// The severity of those rules of a ruleset that state none and have no override.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct DefaultSeverity {
    #[schema(required)]
    severity: Option<Severity>,
    /// Whether it belongs to a `YaraRuleset` resource, and can be changed only there.
    managed: bool,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PutDefaultSeverity {
    severity: SeveritySetting,
}

/// A severity level, or `none`.
#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SeveritySetting {
    None,
    Informational,
    Low,
    Medium,
    High,
    Critical,
}

impl SeveritySetting {
    pub(crate) fn level(self) -> Option<Severity> {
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

/// Get a ruleset's default severity
///
/// The ruleset need not exist.
#[utoipa::path(get, path = "/tenants/{tenant}/rulesets/{name}/default-severity", operation_id = "get_default_severity",
    tag = "rules", params(RulesetPath),
    responses((status = 200, description = "The default severity", body = DefaultSeverity)))]
pub(super) async fn get(scope: Scope, Path(path): Path<RulesetPath>) -> Result<Json<DefaultSeverity>, ApiError> {
    read(&scope, &path.name).await.map(Json)
}

/// Set or clear a ruleset's default severity
///
/// It applies at once, also to existing findings, and survives new versions. A rule's own severity and its override
/// take precedence. Set it before you save the ruleset's first version, so that the first findings alert with it.
#[utoipa::path(put, path = "/tenants/{tenant}/rulesets/{name}/default-severity", operation_id = "put_default_severity",
    tag = "rules", params(RulesetPath), request_body = PutDefaultSeverity,
    responses(
        (status = 200, description = "The default severity", body = DefaultSeverity),
        (status = 409, description = "The setting is managed, there are too many, or the cluster is being upgraded"),
    ))]
pub(super) async fn put(
    scope: Scope,
    Path(path): Path<RulesetPath>,
    Json(request): Json<PutDefaultSeverity>,
) -> Result<Json<DefaultSeverity>, ApiError> {
    scope.cluster().set_default_severity(&path.name, request.severity.level()).await?;
    read(&scope, &path.name).await.map(Json)
}

/// Get the warnings about a ruleset
///
/// Checks the current version for rules whose findings reach no destination, and for rules that need other
/// conventions. Also counts the findings that an earlier retirement left closed. A retired ruleset has no warnings.
#[utoipa::path(get, path = "/tenants/{tenant}/rulesets/{name}/warnings", operation_id = "get_ruleset_warnings",
    tag = "rules", params(RulesetPath),
    responses(
        (status = 200, description = "The warnings", body = RulesetWarnings),
        (status = 404, description = "There is no such ruleset"),
    ))]
pub(super) async fn get_warnings(
    scope: Scope,
    Path(RulesetPath { name }): Path<RulesetPath>,
) -> Result<Json<RulesetWarnings>, ApiError> {
    scope.require("Scan/ReadRuleset")?;
    if scope.cluster().ruleset(&name).await?.is_none() {
        return Err(client::Error::NoSuchRuleset(name).into());
    }
    super::sources::reserve(&scope, &name).await?;
    Ok(Json(Box::pin(warnings::of_ruleset(scope.cluster(), &name)).await?))
}

async fn read(scope: &Scope, name: &Name) -> Result<DefaultSeverity, ApiError> {
    let default = scope.cluster().policy().await?.default_severity(name);
    Ok(DefaultSeverity {
        severity: default.map(|default| default.severity),
        managed: default.is_some_and(|default| default.managed),
    })
}
