//! Calls to services that older releases do not have.

use std::time::Duration;

use protocol::Channel;
use tonic::{Response, Status};

use crate::{Cluster, Error, ErrorKind, Result, site::require_all_cells};

/// Request timeout. It leaves time for an election, and for the leader to ask each member which release it runs.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(15);

impl Cluster {
    /// Sends an idempotent request to the leader. Fails with [`Error::Unsupported`] if the leader lacks the service.
    pub(crate) async fn call_new_service<Request: Clone + Sync, Reply, Fut>(
        &self,
        operation: &str,
        request: Request,
        call: impl Fn(Channel, Request) -> Fut + Sync,
    ) -> Result<Reply>
    where
        Reply: Send + 'static,
        Fut: Future<Output = Result<Response<Reply>, Status>> + Send,
    {
        self.call_new_service_with_timeout(TIMEOUT, operation, request, call).await
    }

    /// Like [`Cluster::call_new_service`], for a request that takes longer.
    pub(crate) async fn call_new_service_with_timeout<Request: Clone + Sync, Reply, Fut>(
        &self,
        timeout: Duration,
        operation: &str,
        request: Request,
        call: impl Fn(Channel, Request) -> Fut + Sync,
    ) -> Result<Reply>
    where
        Reply: Send + 'static,
        Fut: Future<Output = Result<Response<Reply>, Status>> + Send,
    {
        match self.call(timeout, |channel| call(channel, request.clone())).await.map_err(Error::request(operation)) {
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                Err(Error::Unsupported { operation: operation.to_owned() })
            }
            response => require_all_cells(response?),
        }
    }
}
