//! Wakes a worker pool that is scaled to zero, and waits for its first worker.

use std::time::Duration;

use futures::future::BoxFuture;
use protocol::{client::Error as CallError, v1};
use tokio::time::{sleep, timeout};

use crate::{Cluster, Result, call::TIMEOUT};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Cluster {
    /// Returns whether a worker can serve the tenant's on-demand requests. With `wake`, also asks for a worker.
    pub fn pool(&self, wake: bool) -> BoxFuture<'_, Result<v1::GetPoolResponse>> {
        Box::pin(async move {
            let request = v1::GetPoolRequest { tenant: self.tenant().to_string(), wake };
            self.call("check the worker pool", TIMEOUT, request).await
        })
    }

    /// Waits until a call that found a worker starting is worth repeating. Returns `false` if `limit` passes first.
    ///
    /// Polling the pool, instead of repeating the call, avoids repeated uploads and audit records.
    pub(crate) fn wait_for_worker(&self, limit: Duration) -> BoxFuture<'_, bool> {
        Box::pin(async move { timeout(limit, self.poll_while_starting()).await.is_ok() })
    }

    async fn poll_while_starting(&self) {
        loop {
            sleep(POLL_INTERVAL).await;
            let request = v1::GetPoolRequest { tenant: self.tenant().to_string(), wake: true };
            let response = self.leader().send(self.request_timeout(), request).await;
            match response.map(|pool| pool.into_inner().state()).ok() {
                Some(v1::PoolState::Starting) => {}
                Some(_) => return,
                // An older router lacks the call, for example. Repeating the original call also wakes the pool.
                None => return sleep(POLL_INTERVAL).await,
            }
        }
    }
}

/// Returns whether a call failed only because a worker is still starting.
pub(crate) fn is_worker_starting(error: &CallError) -> bool {
    matches!(error, CallError::Failing { source, .. } if protocol::client::is_worker_starting(source))
}

#[cfg(test)]
mod tests {
    use std::{
        collections::VecDeque,
        future::ready,
        sync::{Arc, Mutex},
    };

    use protocol::{
        client::worker_starting,
        v1::{
            PoolState,
            on_demand_server::{OnDemand, OnDemandServer},
        },
    };
    use tokio::net::TcpListener;
    use tonic::{
        Request, Response, Status, Streaming,
        transport::{Server, server::TcpIncoming},
    };

    use super::*;
    use crate::{Error, ErrorKind, Notice};

    type Log = Arc<Mutex<Vec<&'static str>>>;

    /// A leader that reports `states` in turn, and then lacks the call.
    struct ScriptedPool {
        states: Mutex<VecDeque<PoolState>>,
        log: Log,
    }

    #[tonic::async_trait]
    impl OnDemand for ScriptedPool {
        type ServeScansStream = futures::stream::Empty<Result<v1::ScanOrder, Status>>;

        async fn scan_file(
            &self,
            _: Request<Streaming<v1::ScanFileRequest>>,
        ) -> Result<Response<v1::ScanFileResponse>, Status> {
            Err(Status::unimplemented(""))
        }

        async fn serve_scans(
            &self,
            _: Request<Streaming<v1::ScanReport>>,
        ) -> Result<Response<Self::ServeScansStream>, Status> {
            Err(Status::unimplemented(""))
        }

        async fn get_pool(
            &self,
            request: Request<v1::GetPoolRequest>,
        ) -> Result<Response<v1::GetPoolResponse>, Status> {
            self.log.lock().unwrap().push(if request.get_ref().wake { "wake" } else { "look" });
            let state = self.states.lock().unwrap().pop_front().ok_or_else(|| Status::unimplemented(""))?;
            Ok(Response::new(v1::GetPoolResponse { state: state.into(), message: String::new() }))
        }
    }

    /// Makes a call whose attempts get `responses` in turn. Returns its result, and the events in order.
    async fn run(limit: Duration, states: &[PoolState], responses: Vec<Result<u32, Status>>) -> (Result<u32>, String) {
        let (listener, log) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Log::default());
        let notices = Arc::clone(&log);
        let cluster = Cluster::new(vec![listener.local_addr().unwrap().to_string()], types::Tenant::default())
            .with_worker_wait(limit)
            .with_notice_handler(move |notice| {
                assert!(matches!(notice, Notice::WaitingForWorker));
                notices.lock().unwrap().push("notice");
            });
        let pool = ScriptedPool { states: Mutex::new(states.iter().copied().collect()), log: Arc::clone(&log) };
        let server = Server::builder().add_service(OnDemandServer::new(pool));
        let server = Box::pin(server.serve_with_incoming(TcpIncoming::from(listener)));
        let responses = Mutex::new(responses.into_iter());
        let call = Box::pin(cluster.call_with(cluster.request_timeout(), |_| {
            log.lock().unwrap().push("call");
            ready(responses.lock().unwrap().next().unwrap())
        }));
        let result = tokio::select! {
            result = call => result.map_err(Error::request("scan the file")),
            served = server => panic!("the server stopped: {served:?}"),
        };
        let events = log.lock().unwrap().join(" ");
        (result, events)
    }

    #[tokio::test]
    async fn call_is_repeated_once_the_pool_is_ready() {
        let states = [PoolState::Starting, PoolState::Ready];
        let (result, events) = run(Duration::MAX, &states, vec![Err(worker_starting()), Ok(7)]).await;
        assert_eq!((result.unwrap(), events.as_str()), (7, "call notice wake wake call"));
    }

    #[tokio::test]
    async fn repeated_call_reports_the_outcome_if_the_pool_is_unavailable_or_unknown() {
        let gave_up = Status::failed_precondition("no worker started within 10m");
        let responses = vec![Err(worker_starting()), Err(worker_starting()), Err(gave_up)];
        let (result, events) = run(Duration::MAX, &[PoolState::Unavailable], responses).await;
        let error = result.unwrap_err();
        assert_eq!((error.kind(), error.is_worker_starting()), (ErrorKind::Conflict, false));
        assert_eq!(events, "call notice wake call wake call");
    }

    #[tokio::test]
    async fn wait_ends_at_its_limit_with_the_original_error() {
        let (result, events) = run(Duration::ZERO, &[], vec![Err(worker_starting())]).await;
        let error = result.unwrap_err();
        assert_eq!((error.kind(), error.is_worker_starting()), (ErrorKind::Unavailable, true));
        assert_eq!(events, "call notice");
        assert!(Error::AcceptAfterDisabling { source: Box::new(error) }.is_worker_starting());
    }
}
