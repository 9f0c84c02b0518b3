//! Returns the history of a finding: its triage decisions, versions and reopenings.

use client::triage::TimelineEntry;
use findings::FindingId;
use serde::Serialize;
use types::lifecycle::Transition;
use utoipa::ToSchema;

use super::types::{FindingPath, FindingTriage};
use crate::{ApiError, Json, Path, Scope, Time};

/// The history of a finding, newest first.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct FindingHistory {
    /// The triage decisions.
    items: Vec<FindingTriage>,
    /// Always null, because there is one page.
    #[schema(required)]
    next_cursor: Option<String>,
    /// The triage decisions and, if the finding was continued or reopened, its versions.
    timeline: Vec<FindingEvent>,
}

/// A triage decision about a finding, or one of its versions.
#[derive(Debug, Serialize, ToSchema)]
struct FindingEvent {
    kind: FindingEventKind,
    /// Null if the time was not recorded.
    #[schema(required)]
    time: Option<Time>,
    /// The ID of the version. Null for a decision.
    #[schema(required)]
    finding_id: Option<String>,
    /// Null unless the version has an alert of its own.
    #[schema(required)]
    alert_id: Option<String>,
    /// Null for a version.
    #[schema(required)]
    triage: Option<FindingTriage>,
}

/// The transition of a version, or `triage` for a decision.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum FindingEventKind {
    Opened,
    Continued,
    Reopened,
    Triage,
}

/// Get a finding's history
///
/// Returns the current triage decision and the latest earlier ones that had notes or preceded a reopening. The timeline
/// adds the finding's first version and its latest ones. Both lists are empty if nothing is recorded for the ID.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/findings/{id}/history",
    operation_id = "get_finding_history",
    tag = "findings",
    params(FindingPath),
    responses((status = 200, description = "The decisions and versions.", body = FindingHistory)),
)]
pub(super) async fn get_finding_history(
    scope: Scope,
    Path(path): Path<FindingPath>,
) -> Result<Json<FindingHistory>, ApiError> {
    let id: FindingId = path.id.parse().map_err(ApiError::invalid)?;
    let timeline: Vec<_> = scope.cluster().timeline(id).await?.iter().map(FindingEvent::from).collect();
    let items = timeline.iter().filter_map(|event| event.triage.clone()).collect();
    Ok(Json(FindingHistory { items, next_cursor: None, timeline }))
}

impl From<&TimelineEntry> for FindingEvent {
    fn from(entry: &TimelineEntry) -> Self {
        match entry {
            TimelineEntry::Decision(decision) => Self {
                kind: FindingEventKind::Triage,
                time: Some(Time::from(decision.at)),
                finding_id: None,
                alert_id: None,
                triage: Some(decision.into()),
            },
            TimelineEntry::Version(link) => Self {
                kind: match link.transition {
                    Transition::Opened => FindingEventKind::Opened,
                    Transition::Continued => FindingEventKind::Continued,
                    Transition::Reopened => FindingEventKind::Reopened,
                },
                time: link.at.map(Time::from),
                finding_id: Some(FindingId::from(link.finding).to_string()),
                alert_id: link.alert.map(|id| FindingId::from(id).to_string()),
                triage: None,
            },
        }
    }
}
