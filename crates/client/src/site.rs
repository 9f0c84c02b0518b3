//! Handles two cases that occur only in a site: a call arrives while its tenant is moving between cells, or a response
//! is incomplete because a cell did not respond.

use std::time::Duration;

use futures::future::BoxFuture;
use protocol::{
    AnyReply, Channel, ErasedCall,
    client::{Error as CallError, Moved, missing_cells, moved_hint},
};
use tokio::time::{Instant, sleep};
use tonic::{Response, Status};

use crate::{Cluster, Error, Notice, Result, pool::is_worker_starting};

/// How long to retry a call while its tenant is being cut over to another cell. This outlasts the cutover, which blocks
/// the tenant's writes for at most 2 s.
const MOVE_TIMEOUT: Duration = Duration::from_secs(5);
const MOVE_BACKOFF: Duration = Duration::from_millis(100);

impl Cluster {
    /// Runs an idempotent, tenant-level `call` against the leader. Retries the call while the tenant is being cut over
    /// to another cell, and waits for a worker that is starting. `time_limit` applies to each attempt.
    ///
    /// This is for streams, and for attempts that make several calls. [`Cluster::send`] sends one unary request.
    pub async fn call_with<T, Fut>(
        &self,
        time_limit: Duration,
        call: impl Fn(Channel) -> Fut + Sync,
    ) -> Result<T, CallError>
    where
        T: Send + 'static,
        Fut: Future<Output = Result<T, Status>> + Send,
    {
        Ok(self.call_erased(time_limit, &|channel| AnyReply::erase(call(channel))).await?.downcast())
    }

    fn call_erased<'a>(
        &'a self,
        time_limit: Duration,
        call: ErasedCall<'a>,
    ) -> BoxFuture<'a, Result<AnyReply, CallError>> {
        Box::pin(async move {
            let started = Instant::now();
            // The end of the latest wait for a worker.
            let mut resumed: Option<Instant> = None;
            loop {
                let error = match self.leader().call_erased(time_limit, call).await {
                    Ok(value) => return Ok(value),
                    Err(error) => error,
                };
                if is_worker_starting(&error) {
                    if resumed.is_none() {
                        self.notify(Notice::WaitingForWorker);
                    }
                    if !self.wait_for_worker(self.worker_wait.saturating_sub(started.elapsed())).await {
                        return Err(error);
                    }
                    resumed = Some(Instant::now());
                } else if moved_hint_of(&error) == Some(Moved::Pending)
                    && resumed.unwrap_or(started).elapsed() < MOVE_TIMEOUT
                {
                    sleep(MOVE_BACKOFF).await;
                } else {
                    return Err(error);
                }
            }
        })
    }
}

/// Extracts the tenant's new location from `error`, if present. A cell sends this hint only when it rejects a call
/// because it does not serve the tenant.
pub(crate) fn moved_hint_of(error: &CallError) -> Option<Moved> {
    let CallError::Rejected(status) = error else { return None };
    moved_hint(status)
}

/// Returns the message of a response, or an error if the router reports that some cells did not contribute to it.
pub fn require_all_cells<T>(response: Response<T>) -> Result<T> {
    check_missing_cells(missing_cells(response.metadata())).map(|()| response.into_inner())
}

/// Returns [`Error::MissingCells`] unless `cells` is empty.
pub fn check_missing_cells(cells: Vec<String>) -> Result<()> {
    if cells.is_empty() { Ok(()) } else { Err(Error::MissingCells { cells }) }
}

#[cfg(test)]
mod tests {
    use std::{future::ready, sync::Mutex};

    use protocol::client::{moved, moving, set_missing_cells};

    use super::*;

    async fn call(responses: Vec<Result<u32, Status>>) -> Result<u32> {
        let (cluster, responses) =
            (Cluster::new(vec!["127.0.0.1:1".to_owned()], Default::default()), Mutex::new(responses.into_iter()));
        let response = cluster.call_with(MOVE_TIMEOUT, |_| ready(responses.lock().unwrap().next().unwrap())).await;
        response.map_err(Error::request("list hunts"))
    }

    #[tokio::test]
    async fn call_waits_for_a_cut_over_but_not_for_a_tenant_that_has_left() {
        assert_eq!(call(vec![Err(moving("red")), Ok(7)]).await.unwrap(), 7);
        let error = call(vec![Err(moving("red")), Err(moved("red", "b")), Ok(7)]).await.unwrap_err();
        assert_eq!(error.moved_hint(), Some(Moved::To("b".to_owned())));
    }

    #[test]
    fn response_with_missing_cells_is_an_error() {
        let mut response = Response::new(());
        set_missing_cells(response.metadata_mut(), &["a", "b"]);
        let error = require_all_cells(response).unwrap_err();
        assert_eq!(error.to_string(), "the result is incomplete: 2 cells did not respond (a, b)");
    }
}
