//! A stream of changes to a tenant's hunts.

use std::time::Duration;

use futures::{Stream, stream};
use protocol::{
    client::{Error as CallError, Moved, is_connection_refused, is_transport_error},
    v1,
};
use tokio::time::{Instant, sleep, timeout};
use tonic::Streaming;

use crate::{Cluster, Error, Notice, Result, cluster::REQUEST_TIMEOUT};

/// How long a watch keeps trying to reconnect, so that it survives elections and restarts.
const WATCH_RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// Minimum interval between watch updates from the leader, unless a hunt catches up.
const WATCH_INTERVAL_MS: u64 = 250;
/// Idle time after which a watch reconnects. The leader sends nothing while no hunt changes, so an idle connection
/// cannot be told apart from a dead one.
const WATCH_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Watches hunts for changes. Reconnects after a connection failure, a leader election or the tenant's move to another
/// cell.
#[derive(Debug)]
pub struct HuntWatch<'a> {
    cluster: &'a Cluster,
    stream: Option<Streaming<v1::ListHuntsResponse>>,
    /// The member that serves `stream`.
    address: String,
    has_connected: bool,
}

impl<'a> HuntWatch<'a> {
    pub(crate) fn new(cluster: &'a Cluster) -> Self {
        Self { cluster, stream: None, address: String::new(), has_connected: false }
    }

    /// Returns an endless stream that yields the list of hunts whenever it changes.
    ///
    /// The stream is cancel safe. If another `select!` branch completes first, leader discovery resumes on the next
    /// poll instead of restarting.
    pub fn changes(self) -> impl Stream<Item = Result<Vec<v1::Hunt>>> {
        stream::unfold(self, async |mut watch| Some((watch.next().await, watch)))
    }

    async fn next(&mut self) -> Result<Vec<v1::Hunt>> {
        let (mut disconnected_at, mut has_warned) = (None, false);
        loop {
            if let Some(stream) = &mut self.stream {
                // If the connection fails or the leader changes, reconnect.
                let message = tokio::select! {
                    biased;
                    message = timeout(WATCH_IDLE_TIMEOUT, stream.message()) => message,
                    _ = self.cluster.leader().wait_for_successor(&self.address) => Ok(Ok(None)),
                };
                let cause = match message {
                    Ok(Ok(Some(response))) => return Ok(response.hunts),
                    Ok(Err(status)) => Error::interrupted(status),
                    Ok(Ok(None)) | Err(_) => Error::Interrupted { source: None },
                };
                self.stream = None;
                if disconnected_at.get_or_insert_with(Instant::now).elapsed() >= WATCH_RETRY_TIMEOUT {
                    return Err(cause);
                }
                sleep(Duration::from_millis(WATCH_INTERVAL_MS)).await;
            }
            let request = v1::WatchHuntsRequest {
                tenant: self.cluster.tenant().to_string(),
                interval_ms: WATCH_INTERVAL_MS,
                include_superseded: false,
                as_viewer: false,
                expedite_caught_up: true,
            };
            let time_limit = WATCH_RETRY_TIMEOUT
                .saturating_sub(disconnected_at.get_or_insert_with(Instant::now).elapsed())
                .max(REQUEST_TIMEOUT);
            let watch = self.cluster.open_stream("watch hunts", time_limit, request, async |mut client, request| {
                client.watch_hunts(request).await
            });
            match watch.await {
                Ok(stream) => {
                    (self.stream, self.has_connected) = (Some(stream), true);
                    self.address = self.cluster.leader().known_leader().await.unwrap_or_default();
                }
                Err(error)
                    if self.may_recover(&error)
                        && disconnected_at.is_some_and(|at| at.elapsed() < WATCH_RETRY_TIMEOUT) =>
                {
                    if !std::mem::replace(&mut has_warned, true) {
                        self.cluster.notify(match error.moved_hint() {
                            Some(_) => Notice::WaitingForMove { timeout: WATCH_RETRY_TIMEOUT },
                            None => Notice::WaitingForLeader { timeout: WATCH_RETRY_TIMEOUT },
                        });
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns whether the error may be transient, for example during startup or an election.
    ///
    /// A refused connection always counts as transient. Other transport errors, such as an untrusted certificate, count
    /// only if the watch has connected before.
    fn may_recover(&self, error: &Error) -> bool {
        if error.moved_hint() == Some(Moved::Pending) {
            return true;
        }
        let Error::Request { source: CallError::NoLeader { source, .. }, .. } = error else { return false };
        self.has_connected || is_connection_refused(source) || !is_transport_error(source)
    }
}
