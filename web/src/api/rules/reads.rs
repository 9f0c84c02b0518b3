//! Reports what a ruleset's current version reads, and approves the rules that exceed a read budget.

use std::time::Duration;

use client::reads::Reads;
use serde::Deserialize;
use types::Name;
use utoipa::ToSchema;

use super::rulesets::RulesetPath;
use crate::{ApiError, Json, Path, Scope};

/// Time for which a request waits for estimates that are not ready.
const WAIT: Duration = Duration::from_secs(1);

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ApproveReads {
    /// The version that was reviewed. Default: the current one.
    #[schema(minimum = 1)]
    version: Option<u32>,
    /// Default: all corpora.
    #[schema(value_type = Option<String>)]
    corpus: Option<Name>,
}

/// Estimate what a ruleset reads
///
/// Waits up to 1 s for missing estimates. They continue in the background, so a later request may return them.
#[utoipa::path(get, path = "/tenants/{tenant}/rulesets/{name}/reads", operation_id = "get_ruleset_reads", tag = "rules",
    params(RulesetPath),
    responses(
        (status = 200, description = "The estimates for the current version", body = Reads),
        (status = 404, description = "There is no such ruleset"),
    ))]
pub(super) async fn get(scope: Scope, Path(RulesetPath { name }): Path<RulesetPath>) -> Result<Json<Reads>, ApiError> {
    Ok(Json(scope.cluster().estimate_reads(&name, WAIT).await?))
}

/// Approve the rules that exceed a read budget
///
/// Adds a version with the same sources, which runs the held rules on the existing files. Needs the curator role.
#[utoipa::path(post, path = "/tenants/{tenant}/rulesets/{name}/reads/approve", operation_id = "approve_ruleset_reads",
    tag = "rules", params(RulesetPath), request_body = ApproveReads,
    responses(
        (status = 200, description = "The estimates for the new version", body = Reads),
        (status = 404, description = "There is no such ruleset"),
        (status = 409, description = "No rule is held, the ruleset is not active, or `version` is not the current one"),
    ))]
pub(super) async fn approve(
    scope: Scope,
    Path(RulesetPath { name }): Path<RulesetPath>,
    Json(ApproveReads { version, corpus }): Json<ApproveReads>,
) -> Result<Json<Reads>, ApiError> {
    if version == Some(0) {
        return Err(ApiError::invalid("version must be at least 1, or be omitted"));
    }
    scope.cluster().approve_reads(&name, version, corpus.as_ref()).await?;
    Ok(Json(scope.cluster().estimate_reads(&name, Duration::ZERO).await?))
}
