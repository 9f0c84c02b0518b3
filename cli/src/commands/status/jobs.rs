//! The part of `dragnet status` that shows the health of background jobs.

use std::{collections::BTreeMap, time::Duration};

use client::jobs::BackgroundJob;
use protocol::v1;

use super::survey::Responses;
use crate::render::{Align, Table, count, elapsed, plural};

/// Returns the jobs of all current members that responded, sorted by name.
pub(super) fn list(responses: &Responses, reference: &v1::StatusResponse) -> Vec<BackgroundJob> {
    // A member may respond at two addresses, and a leader of an earlier term may not know of its successor.
    let current = responses.values().flatten().filter(|status| {
        status.term == reference.term && reference.members.iter().any(|member| member.node_id == status.node_id)
    });
    let jobs = current.flat_map(BackgroundJob::list).map(|job| ((job.name.clone(), job.place()), job));
    jobs.collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Returns a line for each failing job, or one line if there is none and the leader has reported its jobs.
pub(super) fn lines(jobs: &[BackgroundJob], leader: Option<u64>, now_ms: Option<u64>) -> Vec<String> {
    let line = |job: &BackgroundJob| {
        let (failures, success) = (plural(job.failures, "failure"), last_success(job, now_ms));
        format!("jobs     {} of {} is failing: {failures}, last success {success}", job.name, job.place())
    };
    let mut lines: Vec<_> = jobs.iter().filter(|job| job.error.is_some()).map(line).collect();
    if lines.is_empty() && jobs.iter().any(|job| job.cell.is_some() || job.node_id == leader) {
        lines.push(format!("jobs     {} in the background, all healthy: dragnet status --jobs", jobs.len()));
    }
    lines
}

pub(super) fn table(jobs: &[BackgroundJob], now_ms: Option<u64>) -> Table {
    let (left, right) = (Align::Left, Align::Right);
    let mut table =
        Table::new(&[("job", left), ("runs on", left), ("state", left), ("failures", right), ("last success", left)]);
    for job in jobs {
        let state = if job.error.is_some() { "failing" } else { "ok" };
        table.row([job.name.clone(), job.place(), state.to_owned(), count(job.failures), last_success(job, now_ms)]);
    }
    table
}

fn last_success(job: &BackgroundJob, now_ms: Option<u64>) -> String {
    let Some(at) = job.last_success_at else { return "not yet".to_owned() };
    let age_ms = now_ms.unwrap_or_else(service::clock::unix_millis).saturating_sub(at.0);
    format!("{} ago", elapsed(Duration::from_millis(age_ms)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn followers_alone_do_not_make_the_jobs_healthy() {
        let status = v1::StatusResponse { node_id: 2, jobs: vec![v1::BackgroundJob::default()], ..Default::default() };
        let jobs = BackgroundJob::list(&status);
        assert_eq!([None, Some(1), Some(2)].map(|leader| lines(&jobs, leader, None).len()), [0, 0, 1]);
    }
}
