//! Sends unary requests to the leader, and converts their failures to this crate's errors.

use std::time::Duration;

use protocol::{Channel, Rpc, client::Error as CallError};
use tonic::Response;

use crate::{Cluster, Error, ErrorKind, Result, site::require_all_cells};

/// Request timeout. It leaves time for an election, and for the leader to ask each member which release it runs.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(15);

/// The start of the paths of the `Scan` service.
const SCAN_SERVICE: &str = "/dragnet.v1.Scan/";

impl Cluster {
    /// Sends an idempotent request to the leader, and returns its response. `operation` completes "failed to".
    ///
    /// Fails with [`Error::Unsupported`] if the leader runs a release that lacks an RPC of a service other than `Scan`.
    pub(crate) async fn call<R: Rpc>(&self, operation: &str, time_limit: Duration, request: R) -> Result<R::Response> {
        let response = self.send(time_limit, request).await;
        require_all_cells(response.map_err(|source| call_error(operation, R::PATH, source))?)
    }

    /// Sends an idempotent request to the leader, with the retries of [`Cluster::call_with`]. The caller interprets the
    /// error and the response's metadata.
    pub async fn send<R: Rpc>(&self, time_limit: Duration, request: R) -> Result<Response<R::Response>, CallError> {
        self.call_with(time_limit, |channel: Channel| channel.send(request.clone())).await
    }
}

fn call_error(operation: &str, path: &str, source: CallError) -> Error {
    // Every release has `Scan`, so the server's own message says more than the advice to upgrade.
    if path.starts_with(SCAN_SERVICE) { Error::request(operation)(source) } else { new_rpc_error(operation)(source) }
}

/// Like [`Error::request`], for an RPC that older releases lack. Their rejection becomes [`Error::Unsupported`].
pub(crate) fn new_rpc_error(operation: &str) -> impl FnOnce(CallError) -> Error {
    move |source| {
        let error = Error::request(operation)(source);
        if error.kind() == ErrorKind::Unsupported {
            return Error::Unsupported { operation: operation.to_owned() };
        }
        error
    }
}

#[cfg(test)]
mod tests {
    use protocol::v1;
    use tonic::Status;

    use super::*;

    #[test]
    fn only_a_missing_rpc_outside_scan_means_an_older_release() {
        let error = |path, status| call_error("list", path, CallError::Rejected(Box::new(status)));
        assert!(matches!(error(v1::ListFeedsRequest::PATH, Status::unimplemented("")), Error::Unsupported { .. }));
        assert!(error(v1::ListFeedsRequest::PATH, Status::not_found("")).is_rejected());
        assert!(error(v1::ListHuntsRequest::PATH, Status::unimplemented("")).is_rejected());
    }
}
