//! `dragnet triage history`: prints the decisions and versions of a finding as one timeline.

use anyhow::Result;
use client::{Cluster, triage::TimelineEntry};
use findings::FindingId;
use serde_json::{Value, json};
use types::lifecycle::Link;

use super::{COLUMNS, cells, check_ids, to_json};
use crate::{
    commands::Context,
    render::{Align, Table, utc},
    report::notify,
};

/// Maximum number of timelines that are read to avoid reading all triage.
const MAX_TIMELINES: usize = 16;

pub(super) async fn run(id: FindingId, with_versions: bool, ctx: &mut Context) -> Result<()> {
    let entries = ctx.cluster.timeline(id).await?;
    if entries.is_empty() {
        check_ids(&[id], &ctx.cluster).await.message.into_iter().for_each(notify);
    }
    if ctx.out.is_json() {
        let mut rows = entries.iter().filter_map(|entry| json_row(id, entry, with_versions));
        return rows.try_for_each(|row| ctx.out.value(&row));
    }
    if entries.is_empty() {
        return ctx.out.line(format!("finding {id} has no triage"));
    }
    let mut table = Table::new(&COLUMNS.map(|title| (title, Align::Left))[1..]);
    for entry in &entries {
        match entry {
            TimelineEntry::Decision(decision) => table.cells(&cells(id, decision)[1..]),
            TimelineEntry::Version(link) => table.row(version_cells(link)),
        }
    }
    ctx.out.styled(table)
}

/// Returns whether a few requests show that each ID names the latest version of its item.
pub(super) async fn are_latest(ids: &[FindingId], cluster: &Cluster) -> bool {
    if ids.len() > MAX_TIMELINES {
        return false;
    }
    for id in ids {
        if !cluster.timeline(*id).await.is_ok_and(|entries| is_latest(u128::from(*id), &entries)) {
            return false;
        }
    }
    true
}

fn is_latest(id: u128, timeline: &[TimelineEntry]) -> bool {
    let latest = timeline.iter().find_map(|entry| match entry {
        TimelineEntry::Version(link) => Some(link),
        TimelineEntry::Decision(_) => None,
    });
    latest.is_none_or(|link| link.finding == id || link.alert == Some(id))
}

fn version_cells(link: &Link) -> [String; COLUMNS.len() - 1] {
    let mut ids = format!("finding {}", FindingId::from(link.finding));
    ids.extend(link.alert.filter(|id| *id != link.finding).map(|id| format!(", alert {}", FindingId::from(id))));
    let dash = || "-".to_owned();
    [link.transition.as_str().to_owned(), dash(), link.at.map_or_else(dash, |at| utc(at.0)), dash(), ids]
}

fn json_row(id: FindingId, entry: &TimelineEntry, with_versions: bool) -> Option<Value> {
    match entry {
        TimelineEntry::Decision(decision) => {
            let mut row = to_json(id, decision);
            if with_versions {
                row["kind"] = json!("triage");
            }
            Some(row)
        }
        TimelineEntry::Version(link) => with_versions.then(|| {
            json!({
                "id": id, "kind": link.transition.as_str(), "at_ms": link.at.map(|at| at.0),
                "finding_id": FindingId::from(link.finding), "alert_id": link.alert.map(FindingId::from),
            })
        }),
    }
}

#[cfg(test)]
mod tests {
    use types::{Timestamp, lifecycle::Transition};

    use super::*;

    #[test]
    fn only_the_newest_version_and_its_alert_are_latest() {
        let link =
            |finding: u128| Link { finding, alert: Some(finding * 10), transition: Transition::Reopened, at: None };
        let timeline = [2, 1].map(link).map(TimelineEntry::Version);
        assert_eq!([1, 10, 2, 20].map(|id| is_latest(id, &timeline)), [false, false, true, true]);
        assert!(is_latest(1, &[]));
    }

    #[test]
    fn reopening_names_its_alert_and_is_in_json_only_on_request() {
        let link = Link { finding: 1, alert: Some(2), transition: Transition::Reopened, at: Some(Timestamp(2_000)) };
        let [id, alert] = [1_u128, 2].map(FindingId::from);
        let text = format!("reopened|-|1970-01-01 00:00:02Z|-|finding {id}, alert {alert}");
        assert_eq!(version_cells(&link).join("|"), text);

        let entry = TimelineEntry::Version(link);
        assert_eq!(json_row(id, &entry, false), None);
        let row = json!({ "id": id, "kind": "reopened", "at_ms": 2_000, "finding_id": id, "alert_id": alert });
        assert_eq!(json_row(id, &entry, true), Some(row));
    }
}
