//! The `Worker` service. Each worker opens one bidirectional stream, which the leader attaches to the worker's session.

use std::{
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use auth::identity::Identity;
use futures::{Stream, StreamExt as _, stream};
use protocol::v1::{self, leader_message, worker_message, worker_server};
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval_at},
};
use tonic::{Extensions, Request, Response, Status, Streaming};
use types::Tenant;

use super::first_message;
use crate::{
    auth::{Caller, RequestContext},
    cluster::{Replica, WorkerReports},
    leader::Registration,
    node::Node,
};

/// Capacity of the queue of messages to one worker. Has room for the maximum number of jobs that a worker may request,
/// plus responses and headroom.
const QUEUE_CAPACITY: usize = 2048;
const MAX_NAME_BYTES: usize = 253;
const TICK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl worker_server::Worker for Service {
    type WorkStream = Pin<Box<dyn Stream<Item = Result<v1::LeaderMessage, Status>> + Send>>;

    async fn work(&self, request: Request<Streaming<v1::WorkerMessage>>) -> Result<Response<Self::WorkStream>, Status> {
        let node = Arc::clone(&self.0);
        let (_, extensions, mut messages) = request.into_parts();
        let hello = first_message(&mut messages).await?.and_then(|first| first.message);
        let Some(worker_message::Message::Hello(mut hello)) = hello else {
            return Err(Status::invalid_argument("expected Hello as the first message"));
        };
        if hello.worker.is_empty() || hello.worker.len() > MAX_NAME_BYTES {
            return Err(Status::invalid_argument(format!("a worker's name must be 1 to {MAX_NAME_BYTES} bytes long")));
        }
        let tenant;
        (hello.worker, tenant) = identify(&extensions, &hello.worker)?;
        let (name, wants_ticks) = (hello.worker.clone(), hello.clock.is_some());
        // A tenant must not be able to change the time of other tenants.
        let may_vote = tenant.is_none();
        node.observations.record_worker_contact();
        if let Some(clock) = hello.clock {
            node.observations.record_worker_clock(&name, clock, may_vote);
        }
        if node.replica.leader().is_some_and(|(_, leader)| hello.unreachable.contains(&leader)) {
            node.observations.record_stranded_worker();
        }
        node.replica.wait_for_clock().await?;
        let records_values = hello.capabilities.is_some_and(|capabilities| capabilities.dataset_values);
        let worker = Registration { hello, tenant: tenant.clone() };
        // The worker's first jobs would fail without the marker, and report a fault in healthy storage.
        if node.storage.is_adoption_pending().await {
            return Err(Status::unavailable("the cluster has not written its marker to the object storage yet"));
        }
        let (to_worker, from_driver) = mpsc::channel(QUEUE_CAPACITY);
        let attached =
            node.driver.attach(worker, to_worker).await.map_err(|error| node.proposer.driver_status(&error))?;
        let reports = node.observations.peers.add_worker(name.clone(), tenant.clone());
        let responses = responses(Arc::clone(&node.replica), Arc::clone(&reports), from_driver, wants_ticks);
        let stop = node.stop.clone();
        let tasks = node.tasks.clone();
        tasks.spawn(async move {
            let warnings = node.dataset_warnings.register(name.clone(), tenant, records_values);
            let mut stopped = pin!(stop.cancelled()); // created once, because all streams contend on the same token
            loop {
                let message = tokio::select! {
                    biased;
                    message = messages.message() => message,
                    () = &mut stopped => return,
                };
                let Ok(Some(v1::WorkerMessage { message })) = message else {
                    return; // the stream ended, but the session remains until the worker resumes it or it expires
                };
                let Some(mut message) = message else { continue };
                node.observations.record_worker_contact();
                match &mut message {
                    worker_message::Message::Clock(clock) => {
                        node.observations.record_worker_clock(&name, *clock, may_vote);
                        continue;
                    }
                    worker_message::Message::Report(report) => {
                        reports.receive(std::mem::take(report));
                        continue;
                    }
                    worker_message::Message::SurveyedDatasets(surveyed) => warnings.replace(surveyed),
                    worker_message::Message::Settle(settle) => node.log_versions.downgrade_result(settle),
                    _ => {}
                }
                if node.driver.send_worker_message(attached, message).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(responses.map(Ok))))
    }
}

/// Returns the driver's messages to a worker, with ticks in between if `wants_ticks` is set. The stream ends when the
/// driver drops its sender.
fn responses(
    replica: Arc<Replica>,
    reports: Arc<WorkerReports>,
    from_driver: mpsc::Receiver<Box<v1::LeaderMessage>>,
    wants_ticks: bool,
) -> impl Stream<Item = v1::LeaderMessage> + Send {
    let mut ticks = interval_at(Instant::now() + TICK_INTERVAL, TICK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let state = (replica, reports, from_driver, ticks);
    stream::unfold(state, move |(replica, reports, mut from_driver, mut ticks)| async move {
        let mut message = tokio::select! {
            biased;
            message = from_driver.recv() => *message?,
            _ = ticks.tick(), if wants_ticks => {
                let tick = v1::Tick {
                    cluster_time_ms: replica.view.cluster_time().0,
                    members: addresses(&replica),
                    report: reports.next_request().into(),
                };
                v1::LeaderMessage { message: Some(leader_message::Message::Tick(tick)) }
            }
        };
        if let Some(leader_message::Message::Welcome(welcome)) = &mut message.message {
            welcome.cluster_time_ms = replica.view.cluster_time().0;
            welcome.members = addresses(&replica);
        }
        Some((message, (replica, reports, from_driver, ticks)))
    })
}

fn addresses(replica: &Replica) -> Vec<String> {
    replica.members().into_iter().map(|member| member.address).collect()
}

/// Returns a worker's name in the cluster. If the worker's certificate is restricted to one tenant, also returns that
/// tenant.
pub(super) fn identify(extensions: &Extensions, worker: &str) -> Result<(String, Option<Tenant>), Status> {
    match extensions.get() {
        Some(RequestContext { caller: Caller::Certified(caller), .. }) => {
            Ok((qualified_name(&caller.identity, worker)?, caller.identity.tenant.clone()))
        }
        Some(_) | None => Ok((worker.to_owned(), None)),
    }
}

/// Checks a worker's name against its certificate. Returns the name, prefixed with the certificate's tenant if it has
/// one.
///
/// A session can be resumed only under the same name, so this check binds the session to the certificate.
fn qualified_name(identity: &Identity, worker: &str) -> Result<String, Status> {
    let own = identity.name.as_str();
    let rest = worker.strip_prefix(own);
    if !rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-')) {
        let text = format!(
            "the worker's name {worker:?} does not match its certificate for {own}; start it with --name {own}"
        );
        return Err(Status::permission_denied(text));
    }
    Ok(match &identity.tenant {
        Some(tenant) => format!("{}/{worker}", tenant.0),
        None => worker.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worker_name_must_match_its_certificate() {
        let red = "spiffe://d/ns/red/worker/main".parse().unwrap();
        assert_eq!(qualified_name(&red, "main").unwrap(), "red/main");
        assert_eq!(qualified_name(&red, "main-0").unwrap(), "red/main-0");
        for other in ["mainframe", "other", ""] {
            assert!(qualified_name(&red, other).is_err(), "{other}");
        }
        let shared = "spiffe://d/worker/main".parse().unwrap();
        assert_eq!(qualified_name(&shared, "main").unwrap(), "main");
    }
}
