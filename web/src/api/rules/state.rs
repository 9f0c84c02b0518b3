//! Pauses, resumes and retires rulesets, and closes and reopens the findings of retired ones.

use authoring::retire::{self, ClosedFindings, Closing, OpenFindings};
use client::{names::has_name, triage::MAX_TRIAGED_FINDINGS};
use protocol::v1;
use serde::{Deserialize, Serialize};
use service::budget::MIB;
use tracing::warn;
use types::Name;
use utoipa::ToSchema;

use super::{
    rulesets::{RulesetPath, fetch},
    types::{Ruleset, RulesetState},
};
use crate::{
    ApiError, Json, Path, Scope,
    api::findings::{UndoStep, change_triage},
    memory,
};

/// Memory for one batch of findings objects.
const BATCH_BYTES: usize = 16 * MIB;
/// Memory for each finding: its ID in the reader's table, its row, and its triage.
const BYTES_PER_FINDING: usize = 128;

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct UpdateRuleset {
    state: RulesetState,
    /// With the state `retired`, also resolves the findings that are new and have no assignee and no note. The ruleset
    /// may be retired already. Default: false.
    close_findings: Option<bool>,
    /// Whether to return the steps that reopen the closed findings. Default: false.
    undoable: Option<bool>,
}

/// A ruleset after a change of its state, with the effect on its findings.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct UpdatedRuleset {
    #[serde(flatten)]
    ruleset: Ruleset,
    /// Number of findings that `close_findings` resolved, including suppressed ones.
    closed: u64,
    /// The findings that stay open. Null unless the ruleset is retired, and if counting them failed.
    #[schema(required)]
    open: Option<OpenFindings>,
    /// Number of findings that were closed when the ruleset was retired, and that the state `active` has reopened.
    reopened: u64,
    /// The steps for `/findings/triage/undo`. Absent unless the request was `undoable` and closed findings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    undo: Vec<UndoStep>,
}

/// Pause, resume or retire a ruleset
///
/// A retired ruleset's findings stay in the inbox unless the request has `close_findings`. Resuming or saving the
/// ruleset reopens the findings that were closed this way. A failed request is safe to repeat.
#[utoipa::path(patch, path = "/tenants/{tenant}/rulesets/{name}", operation_id = "update_ruleset", tag = "rules",
    params(RulesetPath), request_body = UpdateRuleset,
    responses(
        (status = 200, description = "The ruleset after the change", body = UpdatedRuleset),
        (status = 404, description = "There is no such ruleset"),
        (status = 409, description = "The tenant does not accept changes at the moment, or the ruleset was retired \
            and has too many findings to close"),
    ))]
pub(super) async fn update(
    scope: Scope,
    Path(RulesetPath { name }): Path<RulesetPath>,
    Json(request): Json<UpdateRuleset>,
) -> Result<Json<UpdatedRuleset>, ApiError> {
    let UpdateRuleset { state, close_findings, undoable } = request;
    let closes = close_findings == Some(true);
    if closes {
        scope.require("Triage/SetTriage")?;
        if state != RulesetState::Retired {
            return Err(ApiError::invalid("close_findings needs the state retired"));
        }
    }
    let wire_state = match state {
        RulesetState::Active => v1::RulesetState::Active,
        RulesetState::Paused => v1::RulesetState::Paused,
        RulesetState::Retired => v1::RulesetState::Retired,
    };
    scope.cluster().set_ruleset_state(&name, wire_state).await?;
    let ruleset = fetch(scope.cluster(), &name).await?;
    let mut updated = UpdatedRuleset { ruleset, closed: 0, open: None, reopened: 0, undo: Vec::new() };
    match state {
        RulesetState::Active => updated.reopened = reopen_findings(&scope, &name).await,
        RulesetState::Paused => {}
        RulesetState::Retired if closes => {
            reserve(&scope, &name).await?;
            let closing = Box::pin(Closing::plan(scope.cluster(), &name)).await?;
            updated.undo = change_triage(&scope, &closing.ids, closing.update(), undoable == Some(true)).await?;
            updated.closed = closing.ids.len() as u64;
            updated.open = Some(closing.remaining);
        }
        RulesetState::Retired => match count_open(&scope, &name).await {
            Ok(open) => updated.open = Some(open),
            Err(error) => warn!(ruleset = %name, %error, "failed to count open findings"),
        },
    }
    Ok(Json(updated))
}

/// Count a ruleset's open findings
///
/// Shows what retiring the ruleset with `close_findings` would close and keep. Reads findings for at most 3 s.
#[utoipa::path(get, path = "/tenants/{tenant}/rulesets/{name}/open-findings", operation_id = "count_open_findings",
    tag = "rules", params(RulesetPath),
    responses(
        (status = 200, description = "The numbers of open findings", body = OpenFindings),
        (status = 404, description = "There is no such ruleset"),
    ))]
pub(super) async fn get_open_findings(
    scope: Scope,
    Path(RulesetPath { name }): Path<RulesetPath>,
) -> Result<Json<OpenFindings>, ApiError> {
    scope.require("Scan/ListFindings")?;
    fetch(scope.cluster(), &name).await?;
    count_open(&scope, &name).await.map(Json)
}

/// Reopens the findings that were closed when the ruleset was retired, and returns their number.
///
/// A failure does not fail the request, which has activated the ruleset. The ruleset's warnings report the findings.
pub(super) async fn reopen_findings(scope: &Scope, name: &Name) -> u64 {
    let reopen = async {
        let closed = ClosedFindings::read(scope.cluster(), name).await?;
        if closed.count() > 0 {
            reserve(scope, name).await?;
        }
        Ok::<_, ApiError>(closed.reopen().await?)
    };
    Box::pin(reopen).await.unwrap_or_else(|error| {
        warn!(ruleset = %name, %error, "failed to reopen findings");
        0
    })
}

async fn count_open(scope: &Scope, name: &Name) -> Result<OpenFindings, ApiError> {
    reserve(scope, name).await?;
    Ok(Box::pin(retire::count_open(scope.cluster(), name)).await?)
}

/// Reserves the memory to read a ruleset's findings.
async fn reserve(scope: &Scope, name: &Name) -> Result<(), ApiError> {
    let hunts = scope.cluster().hunts(false).await?;
    let own = hunts.iter().filter(|hunt| has_name(hunt.ruleset.as_ref(), name.as_str()));
    let findings: u64 = own.map(|hunt| hunt.findings).sum();
    // Reading stops at this many open findings.
    let held = findings.min(MAX_TRIAGED_FINDINGS as u64);
    memory::reserve(BATCH_BYTES + memory::times(held, BYTES_PER_FINDING)).await
}
