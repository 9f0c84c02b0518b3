//! Returns the sources of selected rules, for a draft.

use authoring::catalog::{CopiedFile, copy_rules};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use types::{Conventions, Engine, MAX_RULESET_BYTES};
use utoipa::ToSchema;

use super::selection::{self, SelectedRule};
use crate::{ApiError, Json, Scope};

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CopyRules {
    #[schema(min_items = 1, max_items = 2000)]
    rules: Vec<SelectedRule>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct CopiedRules {
    /// One for each source file with a selected rule, sorted by ruleset. Two rulesets may have the same path.
    sources: Vec<CopiedSource>,
}

/// A source file that compiles by itself.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct CopiedSource {
    ruleset: String,
    /// The engine of that ruleset.
    engine: Engine,
    /// The conventions of that ruleset.
    conventions: Conventions,
    path: String,
    text: String,
    /// The rules in `text` that were not selected, but that the selected ones depend on.
    dependencies: Vec<String>,
}

/// Copy rules
///
/// Returns the current sources of the rules, with the imports, the global rules and the other rules that they need. It
/// changes nothing.
#[utoipa::path(post, path = "/tenants/{tenant}/rules/copy", operation_id = "copy_rules", tag = "rules",
    request_body = CopyRules,
    responses(
        (status = 200, description = "The sources", body = CopiedRules),
        (status = 404, description = "A ruleset or a rule does not exist"),
        (status = 409, description = "The sources are larger than a ruleset may be"),
    ))]
pub(super) async fn copy(scope: Scope, Json(request): Json<CopyRules>) -> Result<Json<CopiedRules>, ApiError> {
    scope.require("Scan/ReadRuleset")?;
    let selected = selection::by_ruleset(request.rules)?;
    crate::api::rules::sources::reserve_for_any(&scope).await?;
    let listed = scope.cluster().rulesets().await?;
    let (mut sources, mut bytes) = (Vec::new(), 0);
    for (name, rules) in selected {
        selection::find_ruleset(&listed, &name)?;
        let reads = &scope.state().features.rule_catalog.reads;
        let _permit = reads.acquire().await.map_err(|error| ApiError::internal(&error))?;
        let (_, artifact) = scope.cluster().read_artifact(&name, None).await?;
        let engine = artifact.engine;
        let conventions = artifact.conventions;
        let files = spawn_blocking(move || copy_rules(&artifact, &rules)).await?;
        let files = files.map_err(|error| ApiError::not_found(format!("cannot copy from ruleset {name}: {error}")))?;
        for CopiedFile { path, text, dependencies } in files {
            bytes += text.len();
            sources.push(CopiedSource { ruleset: name.to_string(), engine, conventions, path, text, dependencies });
        }
        if bytes > MAX_RULESET_BYTES {
            let limit = MAX_RULESET_BYTES >> 20;
            return Err(ApiError::conflict(format!("the rules exceed a ruleset's limit of {limit} MiB; select fewer")));
        }
    }
    Ok(Json(CopiedRules { sources }))
}
