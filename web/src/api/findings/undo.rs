//! Undoes a triage request, from the steps in its response.

use authoring::copies::{self, AddedSuppression};
use client::triage::{MAX_NOTE_CHARS, TriageState, TriageUpdate};
use findings::FindingId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::triage::decisions;
use crate::{ApiError, Json, Scope, memory};

/// Maximum number of steps in a request. Each takes a call to the cluster.
const MAX_STEPS: usize = 100;
/// Memory for a finding in a step: its ID in a set, in a list, as a string and in the response.
const BYTES_PER_FINDING: usize = 200;

/// The parts of a finding's triage that a user sets.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TriageValues {
    state: TriageState,
    #[schema(max_length = 2000)]
    note: String,
    /// Empty if the finding is unassigned.
    assignee: String,
}

/// The effect of a triage request on up to 10,000 findings that had the same triage, or on suppressions.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct UndoStep {
    ids: Vec<String>,
    /// The earlier versions of these findings that the request named, and so resolved too. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    earlier: Vec<String>,
    before: TriageValues,
    after: TriageValues,
    /// The user who made the change, if that is known.
    user: Option<String>,
    /// The suppressions that `all_copies` added. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    suppressions: Vec<AddedSuppression>,
}

/// Undoes a triage request.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct UndoRequest {
    /// Steps from the `undo` of a triage response. Send a long list in several requests.
    #[schema(max_items = 100)]
    steps: Vec<UndoStep>,
}

/// The result of an undo.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct UndoResponse {
    /// Number of findings that now have their earlier triage.
    restored: u64,
    /// The findings that were left alone, because they have a later decision.
    skipped: Vec<SkippedFinding>,
    /// The IDs of the findings that stay open, because their files have changed and the undo would resolve the new
    /// versions.
    changed: Vec<String>,
    /// Number of suppressions that were removed.
    removed_suppressions: u64,
    /// The IDs of the suppressions that stay, because they were changed or a later decision relies on them.
    kept_suppressions: Vec<String>,
}

/// A finding that an undo left alone.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SkippedFinding {
    id: String,
    /// The user of the later decision, if that is known.
    user: Option<String>,
}

/// Undo triage
///
/// Gives findings the state, note and assignee that they had before a triage request with `undoable`. A finding with a
/// later decision keeps it. Also removes the suppressions that `all_copies` added, unless they were changed since or
/// cover a later false positive. A failed request is safe to repeat.
#[utoipa::path(
    post,
    path = "/tenants/{tenant}/findings/triage/undo",
    operation_id = "undo_triage",
    tag = "findings",
    request_body = UndoRequest,
    responses(
        (status = 200, description = "Each finding was restored or skipped.", body = UndoResponse),
        (status = 409, description = "The cluster is being upgraded."),
    ),
)]
pub(super) async fn undo_triage(
    scope: Scope,
    Json(request): Json<UndoRequest>,
) -> Result<Json<UndoResponse>, ApiError> {
    scope.require("Triage/SetTriage")?;
    if request.steps.len() > MAX_STEPS {
        return Err(ApiError::invalid(format!("pass at most {MAX_STEPS} steps, and the others in further requests")));
    }
    let mut suppressions = Vec::new();
    let mut steps = Vec::new();
    for mut step in request.steps {
        suppressions.append(&mut step.suppressions);
        steps.push(step.parse()?);
    }
    if !suppressions.is_empty() {
        scope.require("Policy/DeleteSuppression")?;
    }
    let origins: Vec<_> = suppressions.iter().map(AddedSuppression::origin).collect();
    let later = decisions(&scope).await?.later_false_positives(&steps, &origins);
    let undone = Box::pin(copies::undo(scope.cluster(), &suppressions, later)).await?;
    let plan = decisions(&scope).await?.plan_undo(&steps);
    plan.execute(scope.cluster()).await?;
    let skipped = plan.skipped.into_iter().map(|(id, user)| SkippedFinding { id: id.to_string(), user }).collect();
    let changed = plan.changed.iter().map(ToString::to_string).collect();
    Ok(Json(UndoResponse {
        restored: plan.restored,
        skipped,
        changed,
        removed_suppressions: undone.removed,
        kept_suppressions: undone.kept,
    }))
}

/// Returns the steps that will undo `update`. Call this before the change.
pub(super) async fn prepare(
    scope: &Scope,
    ids: &[FindingId],
    update: TriageUpdate<'_>,
) -> Result<Vec<findings_index::UndoStep>, ApiError> {
    memory::reserve(ids.len() * BYTES_PER_FINDING).await?;
    let steps = decisions(scope).await?.undo_steps(ids, update);
    let values = steps.iter().flat_map(|step| [&step.before, &step.after]);
    let text_bytes: usize = values.map(|values| BYTES_PER_FINDING + values.note.len() + values.assignee.len()).sum();
    memory::reserve(2 * text_bytes).await?;
    Ok(steps)
}

/// Completes the steps of a change that was just made.
pub(super) async fn finish(scope: &Scope, mut steps: Vec<findings_index::UndoStep>) -> Vec<UndoStep> {
    // The change has succeeded. Without its user, an undo still compares the values.
    if let Ok(triage) = decisions(scope).await {
        triage.set_undo_user(&mut steps);
    }
    steps.into_iter().map(UndoStep::from).collect()
}

impl UndoStep {
    /// Returns a step that changes no finding.
    pub(super) fn of_suppressions(suppressions: Vec<AddedSuppression>) -> Self {
        Self { suppressions, ..Self::default() }
    }

    fn parse(self) -> Result<findings_index::UndoStep, ApiError> {
        if [&self.before, &self.after].iter().any(|values| values.note.chars().count() > MAX_NOTE_CHARS) {
            return Err(ApiError::invalid(format!("note must be at most {MAX_NOTE_CHARS} characters long")));
        }
        let ids = parse_ids(&self.ids)?;
        let earlier = parse_ids(&self.earlier)?;
        Ok(findings_index::UndoStep {
            ids,
            earlier,
            before: self.before.into(),
            after: self.after.into(),
            user: self.user,
        })
    }
}

fn parse_ids(ids: &[String]) -> Result<Vec<FindingId>, ApiError> {
    ids.iter().map(|id| id.parse::<FindingId>().map_err(ApiError::invalid)).collect()
}

impl From<findings_index::UndoStep> for UndoStep {
    fn from(step: findings_index::UndoStep) -> Self {
        let ids = step.ids.iter().map(ToString::to_string).collect();
        let earlier = step.earlier.iter().map(ToString::to_string).collect();
        Self {
            ids,
            earlier,
            before: step.before.into(),
            after: step.after.into(),
            user: step.user,
            suppressions: Vec::new(),
        }
    }
}

impl From<findings_index::TriageValues> for TriageValues {
    fn from(values: findings_index::TriageValues) -> Self {
        Self { state: values.state, note: values.note, assignee: values.assignee }
    }
}

impl From<TriageValues> for findings_index::TriageValues {
    fn from(values: TriageValues) -> Self {
        Self { state: values.state, note: values.note, assignee: values.assignee }
    }
}
