//! The part of `dragnet status` that shows the Raft cluster. The term and the log indexes are only in `--json`.

use std::collections::{BTreeMap, BTreeSet};

use super::{Row, Summary, text::labelled};
use crate::render::{Align, Styled, Table, Tone, count, one_line};

/// Largest lag, in log entries, that is not worth a table. Followers of a busy leader are always slightly behind.
const MAX_USUAL_LAG: u64 = 100;

/// Returns the lines about the quorum and the leader, and a table of the members if any of them is unusual.
pub(super) fn lines(summary: &Summary<'_>, rows: &[Row]) -> Vec<Styled> {
    let Summary { voters, reachable_voters, .. } = summary;
    let tone = if reachable_voters < voters { Some(Tone::Warning) } else { None };
    let quorum = Styled::new(format!("{reachable_voters} of {voters} voters reachable"), tone);
    let mut lines = vec![labelled("cluster", Styled::from(summary.cluster_id).then(", ").then(quorum))];
    if !summary.cell.is_empty() {
        lines.push(labelled("cell", one_line(summary.cell)));
    }
    lines.push(labelled("leader", leader(summary, rows)));
    if !summary.leader_answers || !are_usual(rows) {
        lines.push(Styled::from("\n").then(table(rows)));
        if rows.iter().any(|row| row.reported_by_leader) {
            lines.push("rows without a version were reported by the leader, not by the member itself".into());
        }
    }
    for row in rows {
        if let Some(error) = &row.error {
            lines.push(format!("{} is unreachable: {}", row.address, one_line(error)).into());
        }
    }
    if diverged(rows) {
        let text = " members have different state at the same log index; please report this bug with their logs";
        lines.push(Styled::new("WARNING:", Tone::Critical).then(text));
    }
    lines
}

fn leader(summary: &Summary<'_>, rows: &[Row]) -> Styled {
    let Some(id) = summary.leader_id else {
        return Styled::new("none", Tone::Bad).then("; an election is in progress or the quorum is lost");
    };
    if !summary.leader_answers {
        let text = format!(" (followers still report node {id}); an election takes a few seconds");
        return Styled::new("unreachable", Tone::Bad).then(text);
    }
    let version = rows.iter().find(|row| row.role == "leader").and_then(|row| row.version.as_deref());
    let version = version.map_or(String::new(), |version| format!(", version {}", one_line(version)));
    format!("node {id} at {}{version}", summary.leader_address).into()
}

/// Returns whether all members are ready and up-to-date voters, and none is known to run another version.
fn are_usual(rows: &[Row]) -> bool {
    let is_usual = |row: &Row| {
        matches!(row.role, "leader" | "follower")
            && row.ready != Some(false)
            && row.lag.is_none_or(|lag| lag <= MAX_USUAL_LAG)
    };
    let versions: BTreeSet<_> = rows.iter().filter_map(|row| row.version.as_deref()).collect();
    rows.iter().all(is_usual) && versions.len() <= 1
}

fn table(rows: &[Row]) -> Table {
    let mut table = Table::new(&[
        ("node", Align::Right),
        ("address", Align::Left),
        ("role", Align::Left),
        ("lag", Align::Right),
        ("version", Align::Left),
    ]);
    for row in rows {
        table.row([
            row.node_id.map_or("-".to_owned(), |id| id.to_string()),
            row.address.clone(),
            if row.ready == Some(false) { format!("{}, not ready", row.role) } else { row.role.to_owned() },
            row.lag.map_or("-".to_owned(), count),
            row.version.clone().unwrap_or_else(|| "-".to_owned()),
        ]);
    }
    table
}

/// Returns whether two members have different state digests at the same log index, which would be a serious bug.
pub(super) fn diverged(rows: &[Row]) -> bool {
    let mut by_index: BTreeMap<u64, BTreeSet<&str>> = BTreeMap::new();
    for row in rows {
        for (index, digest) in row.applied_index.iter().zip(&row.state_digest).chain(&row.recent_digests) {
            by_index.entry(*index).or_default().insert(digest);
        }
    }
    by_index.values().any(|digests| digests.len() > 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_unusual_member_calls_for_the_table() {
        let member = |role| Row { role, version: Some("0.8.0".to_owned()), lag: Some(2), ..Row::default() };
        let is_usual = |second| are_usual(&[member("leader"), second]);
        assert!(is_usual(member("follower")));
        assert!(is_usual(Row { version: None, ..member("follower") }));
        assert!(!is_usual(member("down")) && !is_usual(member("learner")));
        assert!(!is_usual(Row { ready: Some(false), ..member("follower") }));
        assert!(!is_usual(Row { lag: Some(MAX_USUAL_LAG + 1), ..member("follower") }));
        assert!(!is_usual(Row { version: Some("0.7.0".to_owned()), ..member("follower") }));
    }
}
