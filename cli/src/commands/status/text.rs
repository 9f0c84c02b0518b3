//! Formats `dragnet status` as text: first the cluster's health and the tenant's work, then the storage and Raft.

use std::{collections::BTreeMap, time::Duration};

use client::{alerts::Destination, attention::Attention, jobs::BackgroundJob};
use protocol::v1;

use super::{Row, Session, Summary, attention, background, certificates::Certificates, clocks, disks, jobs, members};
use crate::{
    commands::{alerts, hunt},
    render::{Styled, Tone, count, elapsed, one_line, plural},
};

/// The facts that the text shows.
pub(super) struct Status<'a> {
    pub(super) summary: &'a Summary<'a>,
    pub(super) rows: &'a [Row],
    pub(super) certificates: &'a Certificates,
    /// The tenant's problems. `None` without a leader.
    pub(super) attention: Option<&'a Attention>,
    /// The tenant's hunts. `None` if they could not be read.
    pub(super) hunts: Option<&'a [v1::Hunt]>,
    pub(super) destinations: &'a [Destination],
    pub(super) background: &'a [background::Work],
    pub(super) jobs: &'a [BackgroundJob],
}

impl Status<'_> {
    pub(super) fn lines(&self) -> Vec<Styled> {
        let mut lines = self.problems();
        lines.extend(self.work());
        lines.extend(self.infrastructure());
        if self.summary.router {
            lines.extend(site(self.summary));
        } else {
            lines.extend(members::lines(self.summary, self.rows));
        }
        lines
    }

    /// Returns the problems that need attention, and the health line. That line is `ok` only if there are none.
    fn problems(&self) -> Vec<Styled> {
        let hunts = self.hunts.unwrap_or_default();
        let mut section = self.attention.into_iter().flat_map(|attention| attention::lines(attention, hunts));
        let mut lines: Vec<_> = section.next().map(|title| Styled::new(title, Tone::Warning)).into_iter().collect();
        lines.extend(section.map(Styled::from));
        let health = health(self.summary, self.rows);
        if lines.is_empty() || health.is_some() {
            lines.push(labelled("health", health.unwrap_or_else(|| Styled::state("ok"))));
        }
        lines
    }

    fn work(&self) -> Vec<Styled> {
        let summary = self.summary;
        let mut lines: Vec<_> = self.hunts.map(|hunts| labelled("hunts", describe_hunts(hunts))).into_iter().collect();
        if let Some(failures) = &summary.without_some_rules {
            let text = Styled::new(failures.text(), Tone::Warning).then(": dragnet receipt --exceptions");
            lines.push(labelled("rules", text));
        }
        let backlog = format!(
            "{} pending, {} in progress, {} in progress",
            plural(summary.owed_segments, "segment"),
            count(summary.leased_segments),
            plural(summary.listings, "listing")
        );
        lines.push(labelled("backlog", backlog));
        lines.extend(self.background.iter().map(|work| Styled::from(work.line())));
        for destination in self.destinations {
            lines.push(labelled("alerts", alerts::view::status_line(destination)));
        }
        if summary.sessions.is_empty() {
            let tone = if summary.autoscaled { None } else { Some(Tone::Warning) };
            lines.push(labelled("workers", Styled::new("none", tone).then(": ").then(without_workers(summary))));
        }
        for session in &summary.sessions {
            let jobs = plural(session.leases.into(), "job");
            let text = format!("{}, {jobs}{}", one_line(session.worker), age(session, summary.time_ms));
            lines.push(labelled("worker", text));
        }
        lines
    }

    fn infrastructure(&self) -> Vec<Styled> {
        let summary = self.summary;
        let is_failing = self.jobs.iter().any(|job| job.error.is_some());
        let tone = if is_failing { Some(Tone::Bad) } else { None };
        let jobs = jobs::lines(self.jobs, summary.leader_id, summary.time_ms);
        let mut lines: Vec<_> = jobs.iter().map(|line| Styled::new(one_line(line), tone)).collect();
        lines.extend(storage(summary).into_iter().map(|text| labelled("storage", text)));
        lines.extend(disks::lines(&summary.low_disks, summary.leader_answers).into_iter().map(Styled::from));
        for warning in clocks::warnings(summary, self.rows) {
            lines.push(labelled("clock", Styled::new(warning, Tone::Warning)));
        }
        lines.extend(self.certificates.lines(summary.leader_answers).into_iter().map(Styled::from));
        let risk = match summary.access {
            "open" => ": clients are not authenticated and have full access; see --access or spec.access",
            "both" => ": clients without a certificate have full access; use strict to require one",
            _closed => return lines,
        };
        lines.push(labelled("access", Styled::new(summary.access, Tone::Warning).then(risk)));
        lines
    }
}

/// Formats a line whose text is aligned with that of the other lines.
pub(super) fn labelled(label: &str, text: impl Into<Styled>) -> Styled {
    Styled::from(format!("{label:<8} ")).then(text)
}

/// Summarizes the faults that later lines describe. Returns `None` if there are none.
fn health(summary: &Summary<'_>, rows: &[Row]) -> Option<Styled> {
    if !summary.leader_answers {
        return Some(Styled::state("unavailable").then(": no leader responds"));
    }
    let has_members = !summary.router;
    let checks = [
        (has_members && members::diverged(rows), "members differ in their state"),
        (has_members && summary.reachable_voters < summary.voters, "a voter is down"),
        (has_members && rows.iter().any(|row| row.ready == Some(false)), "a member is not ready"),
        (!summary.missing_cells.is_empty(), "a cell is down"),
        (summary.storage_trouble.or(summary.worker_storage_trouble).is_some(), "storage requests fail"),
        (summary.damaged_objects > 0, "objects are damaged"),
        (summary.sessions.is_empty() && !summary.autoscaled, "no worker is connected"),
        (summary.without_some_rules.is_some(), "some rules fail"),
        (!clocks::warnings(summary, rows).is_empty(), "clocks differ"),
    ];
    let faults: Vec<_> = checks.into_iter().filter(|(is_faulty, _)| *is_faulty).map(|(_, fault)| fault).collect();
    if faults.is_empty() { None } else { Some(Styled::state("degraded").then(": ").then(faults.join(", "))) }
}

/// Counts the hunts in each state, and their findings.
fn describe_hunts(hunts: &[v1::Hunt]) -> Styled {
    if hunts.is_empty() {
        return "none; start one with `dragnet corpus add` and `dragnet rules push`".into();
    }
    let mut by_state: BTreeMap<String, u64> = BTreeMap::new();
    for hunt in hunts {
        *by_state.entry(hunt::state(hunt)).or_default() += 1;
    }
    let mut text = Styled::default();
    for (state, hunts) in by_state {
        let tone = Tone::of_state(&state);
        let state = match state.split_once(", ") {
            Some((state, problem)) => format!("{state} ({problem})"),
            None => state,
        };
        text.push(Styled::new(format!("{} {state}", count(hunts)), tone).then(", "));
    }
    text.then(plural(hunts.iter().map(|hunt| hunt.findings).sum(), "finding"))
}

/// Describes what happens while no worker is connected.
pub(super) fn without_workers(summary: &Summary<'_>) -> &'static str {
    match (summary.autoscaled, summary.worker_demand > 0 || summary.owed_segments > 0) {
        (false, _) => "nothing is scanned until one connects",
        (true, false) => "the pool is scaled to zero and starts on demand",
        (true, true) => "waiting for the autoscaler to start one",
    }
}

fn age(session: &Session<'_>, cluster_time_ms: Option<u64>) -> String {
    let now = cluster_time_ms.map_or_else(service::clock::unix_time, Duration::from_millis);
    let opened = Duration::from_millis(session.opened_at_ms);
    now.checked_sub(opened).map_or(String::new(), |age| format!(", connected for {}", elapsed(age)))
}

fn storage(summary: &Summary<'_>) -> Vec<Styled> {
    let mut lines = Vec::new();
    if !summary.router {
        lines.push(Styled::from(summary.storage_url));
    }
    if let Some(error) = summary.storage_trouble {
        lines.push(Styled::new("unavailable", Tone::Bad).then(", so jobs wait: ").then(one_line(error)));
    } else if let Some(error) = summary.worker_storage_trouble {
        lines.push(Styled::new("was unavailable", Tone::Warning).then(" to a worker: ").then(one_line(error)));
    }
    if summary.storage_keeps_old_versions {
        lines.push("keeps old versions, also of each heartbeat; make sure that a lifecycle rule expires them".into());
    }
    if summary.damaged_objects > 0 {
        let damaged = plural(summary.damaged_objects, "damaged object");
        lines.push(Styled::new(damaged, Tone::Bad).then(": dragnet cluster storage"));
    }
    lines
}

fn site(summary: &Summary<'_>) -> Vec<Styled> {
    let mut lines = vec![labelled("site", "reached through a router; `dragnet tenant list` shows its cells")];
    for cell in &summary.missing_cells {
        let text = format!("{} did not respond, so its data is omitted", one_line(cell));
        lines.push(labelled("cell", Styled::new(text, Tone::Bad)));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::status::summary;

    #[test]
    fn hunts_are_counted_by_state() {
        let hunt = |state: v1::HuntState, findings| v1::Hunt { state: state.into(), findings, ..Default::default() };
        let overdue = v1::Hunt { listing_overdue_since_ms: Some(1), ..hunt(v1::HuntState::CaughtUp, 0) };
        let hunts = [hunt(v1::HuntState::Running, 1), overdue, hunt(v1::HuntState::Running, 2)];
        assert_eq!(describe_hunts(&hunts), "1 caught up (listing overdue), 2 running, 3 findings");
    }

    #[test]
    fn health_names_each_fault() {
        let status = v1::StatusResponse { autoscaled: true, ..Default::default() };
        let healthy = || Summary { leader_answers: true, voters: 3, reachable_voters: 3, ..summary(&status, &[]) };
        assert!(health(&healthy(), &[]).is_none());
        let degraded = Summary { reachable_voters: 2, autoscaled: false, ..healthy() };
        assert_eq!(health(&degraded, &[]).unwrap(), "degraded: a voter is down, no worker is connected");
        let leaderless = Summary { leader_answers: false, ..healthy() };
        assert_eq!(health(&leaderless, &[]).unwrap(), "unavailable: no leader responds");
    }
}
