//! `dragnet status`: shows problems, hunts, workers and members, even while some members are unreachable.

mod attention;
mod background;
mod certificates;
mod clocks;
mod disks;
mod jobs;
mod members;
mod survey;
mod text;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Result, bail};
use client::{RuleFailures, alerts::Destination, site::check_missing_cells};
use protocol::v1;
use serde::Serialize;
use types::Digest;

use super::{Context, alerts};
use crate::{
    args::DEFAULT_CLUSTER,
    kubectl::plugin,
    render::{awaited_datasets, elapsed},
    report::notify,
};
use survey::{Responses, Survey, is_leader};

/// Timeout for listing the tenant's alert destinations and problems. It is short so that the command stays usable when
/// the leader is slow.
const TENANT_TIMEOUT: Duration = Duration::from_secs(2);

/// The status of one member, as `--json` prints it.
#[derive(Debug, Default, Serialize)]
struct Row {
    address: String,
    node_id: Option<u64>,
    /// One of `leader`, `follower`, `learner`, `joining`, `awaiting`, `removed` and `down`.
    role: &'static str,
    /// True if the member responds to this client or to the leader.
    reachable: bool,
    /// True if the row comes from the leader instead of the member. The leader knows only the member's role, lag and
    /// last log index.
    reported_by_leader: bool,
    error: Option<String>,
    ready: Option<bool>,
    term: Option<u64>,
    last_log_index: Option<u64>,
    committed_index: Option<u64>,
    applied_index: Option<u64>,
    snapshot_index: Option<u64>,
    lag: Option<u64>,
    version: Option<String>,
    state_digest: Option<String>,
    /// The member's latest state digests, by log index. On a large state, a digest takes longer than a status request.
    recent_digests: BTreeMap<u64, String>,
    /// The member's clock minus cluster time.
    clock_skew_ms: Option<i64>,
}

/// The cluster's status as the leader reports it. If no leader responds, the most up-to-date member's report is used.
#[derive(Debug, Serialize)]
struct Summary<'a> {
    cluster_id: &'a str,
    /// The cluster's name in its site, if it is a cell.
    #[serde(skip_serializing_if = "str::is_empty")]
    cell: &'a str,
    /// True if this status comes from a router and describes a site of several clusters.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    router: bool,
    /// The cells that did not respond to the router, and are therefore missing from this status.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing_cells: Vec<String>,
    leader_id: Option<u64>,
    leader_address: &'a str,
    /// True if the leader is reachable. Followers keep reporting a failed leader for several seconds.
    leader_answers: bool,
    term: u64,
    voters: usize,
    reachable_voters: usize,
    storage_url: &'a str,
    /// The reporting member's storage error, if any.
    storage_trouble: Option<&'a str>,
    /// The storage error that a worker reported for a job, if any.
    worker_storage_trouble: Option<&'a str>,
    /// Number of missing or corrupt objects that are not repaired yet.
    damaged_objects: u64,
    /// Whether the storage keeps the old versions of overwritten objects.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    storage_keeps_old_versions: bool,
    /// The access mode, which decides whether clients need a certificate. Empty if the cluster's release does not
    /// report the mode.
    #[serde(skip_serializing_if = "str::is_empty")]
    access: &'a str,
    owed_segments: u64,
    leased_segments: u64,
    listings: u64,
    /// Cluster time. `None` if the cluster's release does not report it.
    time_ms: Option<u64>,
    /// How far the log's timestamps are ahead of cluster time until the leader has rewound them.
    log_ahead_ms: u64,
    /// This machine's clock minus cluster time.
    client_clock_skew_ms: Option<i64>,
    /// The object storage's clock minus cluster time. The leader reads it only while other clocks disagree.
    storage_clock_skew_ms: Option<i64>,
    /// True if an autoscaler starts workers on demand.
    autoscaled: bool,
    /// Number of tenants that need a worker for on-demand requests or events.
    worker_demand: u64,
    sessions: Vec<Session<'a>>,
    #[serde(skip)]
    low_disks: Vec<v1::LowDisk>,
    #[serde(skip_serializing_if = "Option::is_none")]
    without_some_rules: Option<RuleFailures<'a>>,
}

#[derive(Debug, Serialize)]
struct Session<'a> {
    worker: &'a str,
    leases: u32,
    opened_at_ms: u64,
    /// The worker's clock minus cluster time.
    clock_skew_ms: Option<i64>,
}

pub(super) async fn run(lists_jobs: bool, ctx: &mut Context) -> Result<()> {
    let started_ms = service::clock::unix_millis();
    let Survey { responses, reachable_by_leader, missing_cells } = survey::run(&ctx.cluster).await;
    let surveyed_ms = started_ms..=service::clock::unix_millis();
    let Some(reference) = most_recent_status(&responses) else {
        let mut errors = responses.values().filter_map(|response| response.as_ref().err());
        let is_denied = |error: &&anyhow::Error| matches!(error.downcast_ref(), Some(client::Error::AccessDenied(_)));
        if let Some(denied) = errors.find(is_denied) {
            bail!("{denied}");
        }
        for (address, response) in &responses {
            if let Err(error) = response {
                notify(format!("{address} is unreachable: {}", error.root_cause()));
            }
        }
        if plugin::is_active() {
            bail!("no member is reachable; `kubectl describe orchestrator` shows the cluster's conditions");
        }
        bail!(
            "no member is reachable; start a local cluster with `dragnet up`, or select one with --cluster HOST:PORT"
        );
    };
    let rows = rows(&responses, reference, &reachable_by_leader);
    let jobs = jobs::list(&responses, reference);
    let summary = summary(reference, &rows);
    let client_clock_skew_ms = summary.time_ms.map(|time_ms| clocks::client_skew_ms(&surveyed_ms, time_ms));
    let low_disks = disks::list(&responses, reference);
    let summary = Summary { missing_cells, client_clock_skew_ms, low_disks, ..summary };
    let certificates = certificates::Certificates::new(&responses, summary.time_ms);
    let (destinations, attention, hunts, background) = if summary.leader_answers {
        let (destinations, attention, hunts, background) = tokio::join!(
            destinations(ctx),
            attention::read(&ctx.cluster, &jobs),
            attention::hunts(&ctx.cluster),
            background::read(&ctx.cluster)
        );
        (destinations, Some(certificates.add_to(attention)), hunts, background)
    } else {
        (Vec::new(), None, None, Vec::new())
    };
    if ctx.out.is_json() {
        let mut cluster = serde_json::json!({ "cluster": &summary, "attention": attention, "jobs": jobs });
        if !destinations.is_empty() {
            cluster["destinations"] = destinations.iter().map(alerts::view::to_json).collect();
        }
        let awaited = awaited_datasets::by_corpus(hunts.as_deref().unwrap_or_default());
        if !awaited.is_empty() {
            cluster["awaited_datasets"] = serde_json::json!(awaited);
        }
        if !background.is_empty() {
            cluster["background"] = serde_json::json!(background);
        }
        if !summary.low_disks.is_empty() {
            cluster["low_disks"] = summary.low_disks.iter().map(disks::to_json).collect();
        }
        cluster["certificates"] = certificates.to_json();
        ctx.out.value(&cluster)?;
        rows.iter().try_for_each(|row| ctx.out.value(&serde_json::json!({ "member": row })))?;
    } else {
        let status = text::Status {
            summary: &summary,
            rows: &rows,
            certificates: &certificates,
            attention: attention.as_ref(),
            hunts: hunts.as_deref(),
            destinations: &destinations,
            background: &background,
            jobs: &jobs,
        };
        status.lines().into_iter().try_for_each(|line| ctx.out.styled(line))?;
        if lists_jobs {
            ctx.out.line("")?;
            ctx.out.styled(jobs::table(&jobs, summary.time_ms))?;
        }
    }
    match (summary.leader_id, summary.leader_answers) {
        (Some(_), true) => Ok(check_missing_cells(summary.missing_cells)?),
        (Some(_), false) => bail!("the leader is unreachable"),
        (None, _) => {
            bail!("the cluster has no leader: {} of {} voters reachable", summary.reachable_voters, summary.voters)
        }
    }
}

/// Returns the tenant's alert destinations. Returns an empty list if the request fails or times out.
async fn destinations(ctx: &Context) -> Vec<Destination> {
    let listed = tokio::time::timeout(TENANT_TIMEOUT, ctx.cluster.destinations()).await;
    listed.ok().and_then(Result::ok).unwrap_or_default()
}

/// Returns the most up-to-date of the members' statuses. Prefers the highest Raft term, then the leader's own status,
/// then the highest applied index.
fn most_recent_status(responses: &Responses) -> Option<&v1::StatusResponse> {
    responses.values().flatten().max_by_key(|status| (status.term, is_leader(status), status.applied_index))
}

fn rows(responses: &Responses, reference: &v1::StatusResponse, heard_by_leader: &BTreeSet<u64>) -> Vec<Row> {
    let mut seen = BTreeSet::new();
    let mut rows: Vec<Row> = Vec::new();
    // A member that responds at any of its addresses is up.
    let (responded, failed): (Vec<_>, Vec<_>) = responses.iter().partition(|(_, response)| response.is_ok());
    for (address, response) in responded.into_iter().chain(failed) {
        let member = match response {
            Ok(status) => reference.members.iter().find(|member| member.node_id == status.node_id),
            Err(_) => reference.members.iter().find(|member| member.address == *address),
        };
        if response.is_err() && member.is_some_and(|member| heard_by_leader.contains(&member.node_id)) {
            continue;
        }
        // Do not report an unused default address as a failed member. The default `--cluster` has 3 addresses, but the
        // cluster may have fewer members.
        let is_default = DEFAULT_CLUSTER.split(',').any(|default| default == address);
        if is_default && response.is_err() && member.is_none() && !reference.members.is_empty() {
            continue;
        }
        // One member may be reached under two addresses, as `localhost` and as 127.0.0.1.
        if let Some(member) = member
            && !seen.insert(member.node_id)
        {
            continue;
        }
        let address = member.map_or(address, |member| &member.address).clone();
        rows.push(row(address, response, member, reference));
    }
    let unseen = reference.members.iter().filter(|member| !seen.contains(&member.node_id));
    rows.extend(unseen.map(|member| row_from_leader(member, reference, heard_by_leader.contains(&member.node_id))));
    rows.sort_by_key(|row| (row.node_id.unwrap_or(u64::MAX), row.address.clone()));
    rows
}

/// Builds a member's status row from the leader's report.
fn row_from_leader(member: &v1::Member, leader: &v1::StatusResponse, is_up: bool) -> Row {
    let silence = match member.silent_ms {
        Some(ms) => format!("the leader last heard from it {} ago", elapsed(Duration::from_millis(ms))),
        None => "the leader has not heard from it".to_owned(),
    };
    Row {
        address: member.address.clone(),
        node_id: Some(member.node_id),
        role: match (is_up, member.voter) {
            (false, _) => "down",
            (true, true) => "follower",
            (true, false) => "learner",
        },
        reachable: is_up,
        reported_by_leader: true,
        error: (!is_up).then_some(silence),
        last_log_index: member.lag.map(|lag| leader.last_log_index.saturating_sub(lag)),
        lag: member.lag,
        clock_skew_ms: member.clock_skew_ms,
        ..Row::default()
    }
}

fn row(
    address: String,
    response: &Result<v1::StatusResponse>,
    member: Option<&v1::Member>,
    reference: &v1::StatusResponse,
) -> Row {
    let status = response.as_ref().ok();
    let role = match (status, member) {
        (None, _) => "down",
        (Some(status), Some(_)) if status.node_id == reference.leader_id => "leader",
        (Some(_), Some(member)) if member.voter => "follower",
        (Some(_), Some(_)) => "learner",
        (Some(status), None) if status.role() == v1::MemberRole::Awaiting => "awaiting",
        (Some(status), None) if status.role() == v1::MemberRole::Removed => "removed",
        (Some(_), None) => "joining",
    };
    let digest = status.and_then(|status| Digest::try_from(status.state_digest.as_slice()).ok());
    let recent = status.into_iter().flat_map(|status| &status.recent_digests);
    let recent =
        recent.filter_map(|it| Some((it.applied_index, Digest::try_from(it.digest.as_slice()).ok()?.to_string())));
    Row {
        address,
        node_id: member.map(|member| member.node_id).or(status.map(|status| status.node_id)).filter(|id| *id != 0),
        role,
        reachable: status.is_some(),
        reported_by_leader: false,
        error: response.as_ref().err().map(|error| format!("{:#}", error.root_cause())),
        ready: status.map(|status| status.ready),
        term: status.map(|status| status.term),
        last_log_index: status.map(|status| status.last_log_index),
        committed_index: status.map(|status| status.committed_index),
        applied_index: status.map(|status| status.applied_index),
        snapshot_index: status.map(|status| status.snapshot_index),
        lag: member.and_then(|member| member.lag),
        version: status.map(|status| status.program_version.clone()),
        state_digest: digest.map(|digest| digest.to_string()),
        recent_digests: recent.collect(),
        clock_skew_ms: status.and_then(clocks::own_skew_ms).or(member.and_then(|member| member.clock_skew_ms)),
    }
}

fn summary<'a>(reference: &'a v1::StatusResponse, rows: &[Row]) -> Summary<'a> {
    let voters: BTreeSet<_> =
        reference.members.iter().filter(|member| member.voter).map(|member| member.node_id).collect();
    let reachable = rows.iter().filter(|row| row.reachable && row.node_id.is_some_and(|id| voters.contains(&id)));
    let session = |session: &'a v1::SessionInfo| Session {
        worker: &session.worker,
        leases: session.leases,
        opened_at_ms: session.opened_at_ms,
        clock_skew_ms: session.clock_skew_ms,
    };
    Summary {
        cluster_id: &reference.cluster_id,
        cell: &reference.cell,
        router: reference.router,
        missing_cells: Vec::new(),
        leader_id: Some(reference.leader_id).filter(|id| *id != 0),
        leader_address: &reference.leader_address,
        leader_answers: rows.iter().any(|row| row.reachable && row.role == "leader"),
        term: reference.term,
        voters: voters.len(),
        reachable_voters: reachable.count(),
        storage_url: &reference.storage_url,
        storage_trouble: reference.storage_trouble.as_deref().filter(|error| !error.is_empty()),
        worker_storage_trouble: Some(reference.worker_storage_trouble.as_str()).filter(|error| !error.is_empty()),
        damaged_objects: reference.damaged_objects,
        storage_keeps_old_versions: reference.storage_keeps_old_versions,
        access: &reference.access,
        owed_segments: reference.owed_segments,
        leased_segments: reference.leased_segments,
        listings: reference.listings,
        time_ms: Some(reference.cluster_time_ms).filter(|ms| *ms > 0),
        log_ahead_ms: reference.log_ahead_ms,
        client_clock_skew_ms: None,
        storage_clock_skew_ms: reference.storage_clock_skew_ms,
        autoscaled: reference.autoscaled,
        worker_demand: reference.worker_demand,
        sessions: reference.open_sessions.iter().map(session).collect(),
        low_disks: Vec::new(),
        without_some_rules: RuleFailures::from_proto(reference.gaps.as_ref()),
    }
}

#[cfg(test)]
mod tests {
    use super::{members::diverged, text::without_workers, *};

    fn status(node_id: u64, leader_id: u64, applied_index: u64) -> v1::StatusResponse {
        let member =
            |node_id| v1::Member { node_id, address: format!("h:{node_id}"), voter: true, ..v1::Member::default() };
        let members = (1..=3).map(member).collect();
        v1::StatusResponse { node_id, leader_id, applied_index, term: 4, members, ..v1::StatusResponse::default() }
    }

    fn rows(responses: &Responses, reference: &v1::StatusResponse) -> Vec<Row> {
        super::rows(responses, reference, &BTreeSet::new())
    }

    #[test]
    fn unreachable_members_use_the_leaders_view() {
        let mut leader = v1::StatusResponse { last_log_index: 80, ..status(2, 2, 80) };
        (leader.members[0].lag, leader.members[2].silent_ms) = (Some(3), Some(9_000));
        let unresolved = |address: &str| (address.to_owned(), Err(anyhow::anyhow!("no such host")));
        let responses = Responses::from([unresolved("h:1"), unresolved("h:2"), ("tunnel:1".to_owned(), Ok(leader))]);
        let reference = most_recent_status(&responses).unwrap();
        let rows = super::rows(&responses, reference, &BTreeSet::from([1]));
        let seen: Vec<_> = rows.iter().map(|row| (row.role, row.reported_by_leader, row.last_log_index)).collect();
        assert_eq!(seen, [("follower", true, Some(77)), ("leader", false, Some(80)), ("down", true, None)]);
        assert_eq!(summary(reference, &rows).reachable_voters, 2);
    }

    fn responses() -> Responses {
        BTreeMap::from([
            ("h:1".to_owned(), Ok(status(1, 2, 90))),
            ("localhost:2".to_owned(), Ok(status(2, 2, 80))),
            ("h:2".to_owned(), Ok(status(2, 2, 80))),
            ("h:3".to_owned(), Err(anyhow::anyhow!("connection refused"))),
        ])
    }

    #[test]
    fn leader_status_wins_and_members_appear_once() {
        let responses = responses();
        let reference = most_recent_status(&responses).unwrap();
        assert_eq!(reference.node_id, 2);
        let rows = rows(&responses, reference);
        let roles: Vec<_> = rows.iter().map(|row| (row.node_id.unwrap(), row.role)).collect();
        assert_eq!(roles, [(1, "follower"), (2, "leader"), (3, "down")]);
        assert_eq!(summary(reference, &rows).reachable_voters, 2);
    }

    #[test]
    fn unreachable_leader_is_reported() {
        let mut responses = responses();
        let reference = most_recent_status(&responses).unwrap();
        assert!(summary(reference, &rows(&responses, reference)).leader_answers);
        responses.retain(|_, response| response.as_ref().is_ok_and(|status| status.node_id == 1));
        responses.insert("h:2".to_owned(), Err(anyhow::anyhow!("no answer within 2 s")));
        let reference = most_recent_status(&responses).unwrap();
        let summary = summary(reference, &rows(&responses, reference));
        assert_eq!((summary.leader_id, summary.leader_answers), (Some(2), false));
    }

    #[test]
    fn wrong_clocks_are_named() {
        const NOW: u64 = 1_800_000_000_000;
        let with_clock = |node_id, now_ms| {
            let clock = Some(v1::ClockReading { now_ms, machine: 0 });
            v1::StatusResponse { clock, cluster_time_ms: NOW, ..status(node_id, 2, 80) }
        };
        let mut leader = with_clock(2, NOW + 300);
        leader.members[2].clock_skew_ms = Some(-30_000);
        let worker = v1::SessionInfo { worker: "w".to_owned(), clock_skew_ms: Some(20_000), ..Default::default() };
        leader.open_sessions.push(worker);
        let responses =
            Responses::from([("h:1".to_owned(), Ok(with_clock(1, NOW + 40_000))), ("h:2".to_owned(), Ok(leader))]);
        let reference = most_recent_status(&responses).unwrap();
        let rows = rows(&responses, reference);
        let client_clock_skew_ms = Some(clocks::client_skew_ms(&(NOW - 12_000..=NOW - 10_000), NOW));
        let warnings = clocks::warnings(&Summary { client_clock_skew_ms, ..summary(reference, &rows) }, &rows);
        let expected = [
            ("node 1", 40, "ahead of"),
            ("node 3", 30, "behind"),
            ("worker w", 20, "ahead of"),
            ("this machine", 10, "behind"),
        ];
        let expected = expected.map(|(name, seconds, side)| {
            format!("{name} is {} {side} cluster time; synchronize its clock", elapsed(Duration::from_secs(seconds)))
        });
        assert_eq!(warnings, expected);
    }

    #[test]
    fn detects_diverged_state() {
        let responses = responses();
        let mut rows = rows(&responses, most_recent_status(&responses).unwrap());
        for (row, digest) in rows.iter_mut().zip(["a", "b"]) {
            row.applied_index = Some(7);
            row.state_digest = Some(digest.to_owned());
        }
        assert!(diverged(&rows));
    }

    #[test]
    fn earlier_digest_is_compared_with_the_current_one_of_release_0_4() {
        let diverges = |byte| {
            let recent_digests = vec![v1::StateDigest { applied_index: 80, digest: vec![byte; 32] }];
            let new = v1::StatusResponse { recent_digests, ..status(1, 1, 90) };
            let old = v1::StatusResponse { state_digest: vec![1; 32], ..status(2, 1, 80) };
            let responses = Responses::from([("h:1".to_owned(), Ok(new)), ("h:2".to_owned(), Ok(old))]);
            diverged(&rows(&responses, most_recent_status(&responses).unwrap()))
        };
        assert_eq!([diverges(1), diverges(2)], [false, true]);
    }

    #[test]
    fn empty_pool_is_explained() {
        let text = |autoscaled, worker_demand, owed_segments| {
            let status = v1::StatusResponse { autoscaled, worker_demand, owed_segments, ..status(1, 1, 0) };
            without_workers(&summary(&status, &[]))
        };
        assert_eq!(text(false, 1, 0), "nothing is scanned until one connects");
        assert_eq!(text(true, 0, 0), "the pool is scaled to zero and starts on demand");
        assert_eq!([text(true, 1, 0), text(true, 0, 1)], ["waiting for the autoscaler to start one"; 2]);
    }
}
