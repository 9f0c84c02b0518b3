//! A client that discovers the leader and follows redirects.
//!
//! The client starts with the addresses of some cluster members and tries the last known leader first. Other members
//! respond with a redirect to the leader. The client pauses between rounds of attempts to avoid a retry storm during an
//! election.
//!
//! A member that is frozen or cut off may never respond. While a call waits, the client therefore checks whether
//! another member has become the leader.

use std::{collections::BTreeMap, error::Error as _, fmt, future::Future, io, time::Duration};

use futures::future::{BoxFuture, select_ok};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout},
};
use tonic::{Code, Response, Status, metadata::MetadataValue};

pub use crate::cells::{Moved, missing_cells, moved, moved_hint, moving, set_missing_cells};
use crate::{
    AnyReply, CLUSTER_ID_METADATA, Channel, ErasedCall, FAILING_METADATA, FAILING_PERSISTENT, FAILING_STARTING,
    LEADER_METADATA, NODE_ID_METADATA, Rpc, dialer::Dialer, probe::Probe,
};

const ROUND_BACKOFF: Duration = Duration::from_millis(150);
/// Backoff after the leader reports that it is overloaded or failing.
const BUSY_BACKOFF: Duration = Duration::from_secs(1);
/// Time that a call waits before the client first checks its member. Later checks are further apart.
const FIRST_PROBE_DELAY: Duration = Duration::from_millis(500);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time after which a call reports that it is retrying, if the leader is overloaded or failing.
const BUSY_NOTICE_DELAY: Duration = Duration::from_secs(1);
/// The same if there is no leader. By then an election has ended, and a call with a short deadline has failed.
const LEADERLESS_NOTICE_DELAY: Duration = Duration::from_secs(6);
/// Minimum interval between the reports of all calls of one client.
const NOTICE_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid address {address:?}: expected HOST:PORT")]
    Address { address: String, source: tonic::transport::Error },
    #[error("no leader answered within {:.1} s at {addresses}; is the cluster up?", .waited.as_secs_f64())]
    NoLeader { waited: Duration, addresses: String, source: Box<Status> },
    /// The leader was overloaded until the deadline. A later retry may succeed.
    #[error("the leader at {address} is overloaded; gave up after {:.1} s", .waited.as_secs_f64())]
    Busy { waited: Duration, address: String, source: Box<Status> },
    /// A dependency of the leader failed: its object storage is full, or remained unreachable until the deadline.
    /// Also returned while [a worker is starting](is_worker_starting).
    #[error("{}", .source.message())]
    Failing { waited: Duration, address: String, source: Box<Status> },
    /// The leader returned a non-retryable error.
    #[error("{}", .0.message())]
    Rejected(Box<Status>),
}

/// Returns a status that redirects the caller to the leader, or `UNAVAILABLE` if no leader is known.
pub fn not_leader(leader_address: Option<&str>) -> Status {
    let mut status = Status::failed_precondition("this node is not the leader");
    if let Some(address) = leader_address.and_then(|address| address.parse().ok()) {
        status.metadata_mut().insert(LEADER_METADATA, address);
    } else {
        status = Status::unavailable("there is no leader right now; an election is under way");
    }
    status
}

/// Returns a retryable status for a failure of one of the leader's dependencies.
pub fn failing(message: impl Into<String>) -> Status {
    let mut status = Status::unavailable(message);
    status.metadata_mut().insert(FAILING_METADATA, MetadataValue::from_static("1"));
    status
}

/// Returns a status for a persistent failure of a dependency, such as a full disk. Clients do not retry it.
pub fn failing_persistently(message: impl Into<String>) -> Status {
    let mut status = Status::unavailable(message);
    status.metadata_mut().insert(FAILING_METADATA, MetadataValue::from_static(FAILING_PERSISTENT));
    status
}

/// Returns the status of a call that needs a worker while an autoscaler is starting one. The call had no effect.
///
/// [`LeaderClient::call`] does not retry it, so that its caller can choose how to wait.
pub fn worker_starting() -> Status {
    let mut status =
        Status::unavailable("a scan worker is starting because the pool was scaled to zero; try again shortly");
    status.metadata_mut().insert(FAILING_METADATA, MetadataValue::from_static(FAILING_STARTING));
    status
}

/// Returns true if the status comes from [`worker_starting`].
pub fn is_worker_starting(status: &Status) -> bool {
    status.metadata().get(FAILING_METADATA).and_then(|value| value.to_str().ok()) == Some(FAILING_STARTING)
}

/// Returns the leader's address from a redirect.
pub fn leader_hint(status: &Status) -> Option<String> {
    Some(status.metadata().get(LEADER_METADATA)?.to_str().ok()?.to_owned())
}

/// Extracts a node's cluster ID and node ID from a gRPC error. A node includes them when it rejects a bootstrap request
/// that conflicts with its existing identity.
pub fn identity_hint(status: &Status) -> Option<(String, u64)> {
    let text = |key: &str| status.metadata().get(key)?.to_str().ok();
    Some((text(CLUSTER_ID_METADATA)?.to_owned(), text(NODE_ID_METADATA)?.parse().ok()?))
}

/// Creates a plaintext channel to `HOST:PORT` that connects on first use.
pub fn channel(address: &str) -> Result<Channel, Error> {
    Dialer::default().channel(address)
}

/// Time limits on leader discovery, so that a call with a long deadline fails early if there is no leader.
///
/// Both limits are measured from the first failed attempt. Neither limit interrupts an attempt in progress.
#[derive(Clone, Copy, Debug)]
pub struct SearchLimits {
    /// Time limit that applies while no member responds: connections are refused, time out, or fail in the TLS
    /// handshake.
    pub unreachable: Duration,
    /// Time limit that applies while members respond but none accepts the call, as during an election.
    pub leaderless: Duration,
}

/// Tracks how long the attempts of one call have been failing.
#[derive(Default)]
struct Search {
    unreachable_since: Option<Instant>,
    leaderless_since: Option<Instant>,
}

impl Search {
    fn record_failure(&mut self, status: &Status) {
        self.leaderless_since.get_or_insert_with(Instant::now);
        if is_transport_error(status) {
            self.unreachable_since.get_or_insert_with(Instant::now);
        } else {
            self.unreachable_since = None;
        }
    }

    fn exceeds(&self, limits: SearchLimits) -> bool {
        let exceeded = |since: Option<Instant>, limit| since.is_some_and(|since| since.elapsed() >= limit);
        exceeded(self.unreachable_since, limits.unreachable) || exceeded(self.leaderless_since, limits.leaderless)
    }
}

struct RetryHandler(Box<dyn Fn(&Status) + Send + Sync>);

impl fmt::Debug for RetryHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RetryHandler")
    }
}

/// A client that sends calls to the current leader.
#[derive(Debug)]
pub struct LeaderClient {
    addresses: Vec<String>,
    /// Allowed redirect targets in addition to `addresses`. `None` allows a redirect to any address.
    members: Option<Vec<String>>,
    dialer: Dialer,
    limits: Option<SearchLimits>,
    on_retry: Option<RetryHandler>,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    leader: Option<String>,
    /// Addresses of members that the client was not created with.
    learned: Vec<String>,
    channels: BTreeMap<String, Channel>,
    last_notice: Option<Instant>,
}

impl LeaderClient {
    /// Creates a client from the `HOST:PORT` addresses of members. One reachable member is enough.
    pub fn new(addresses: Vec<String>) -> Self {
        Self {
            addresses,
            members: None,
            dialer: Dialer::default(),
            limits: None,
            on_retry: None,
            inner: Mutex::default(),
        }
    }

    /// Uses `dialer` to open connections.
    pub fn with_dialer(self, dialer: Dialer) -> Self {
        Self { dialer, ..self }
    }

    /// Restricts redirects to the initial addresses and `members`. Without this restriction, a server could use
    /// redirects to make the client contact hosts that the server itself cannot reach.
    pub fn restrict_redirects(self, members: Vec<String>) -> Self {
        Self { members: Some(members), ..self }
    }

    /// Gives up on a call before its deadline when one of `limits` is reached.
    pub fn with_search_limits(self, limits: SearchLimits) -> Self {
        Self { limits: Some(limits), ..self }
    }

    /// Passes the cause to `handler` when a call keeps retrying: after a few seconds, and then every 30 s.
    pub fn with_retry_handler(self, handler: impl Fn(&Status) + Send + Sync + 'static) -> Self {
        Self { on_retry: Some(RetryHandler(Box::new(handler))), ..self }
    }

    /// Returns the leader's last known address, from a response or a redirect.
    pub async fn known_leader(&self) -> Option<String> {
        self.inner.lock().await.leader.clone()
    }

    /// Makes the next call try `address` first.
    pub async fn set_leader(&self, address: String) {
        self.inner.lock().await.leader = Some(address);
    }

    /// Makes the client also try `members`, after its initial addresses. Replaces the members of an earlier call.
    pub async fn set_members(&self, members: &[String]) {
        let learned = members.iter().filter(|member| !self.addresses.contains(member)).cloned().collect();
        self.inner.lock().await.learned = learned;
    }

    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Sends an idempotent `request` to the leader, with the retries of [`LeaderClient::call`].
    pub async fn send<R: Rpc>(&self, deadline: Duration, request: R) -> Result<Response<R::Response>, Error> {
        self.call(deadline, |channel: Channel| channel.send(request.clone())).await
    }

    /// Runs `call` against the leader, retrying until the call succeeds, fails permanently or exceeds `deadline`.
    ///
    /// `call` must be idempotent: it is retried after a broken connection, even though the leader may have executed the
    /// request. The deadline also interrupts an attempt in progress.
    pub async fn call<T, Fut>(&self, deadline: Duration, call: impl Fn(Channel) -> Fut + Sync) -> Result<T, Error>
    where
        T: Send + 'static,
        Fut: Future<Output = Result<T, Status>> + Send,
    {
        Ok(self.call_erased(deadline, &|channel| AnyReply::erase(call(channel))).await?.downcast())
    }

    /// Like [`LeaderClient::call`], but not generic.
    pub fn call_erased<'a>(
        &'a self,
        deadline: Duration,
        call: ErasedCall<'a>,
    ) -> BoxFuture<'a, Result<AnyReply, Error>> {
        Box::pin(self.retry(deadline, call))
    }

    async fn retry<'a>(&'a self, deadline: Duration, call: ErasedCall<'a>) -> Result<AnyReply, Error> {
        let started = Instant::now();
        let mut last = Status::unavailable("no member was contacted");
        // The leader's address, if its last response was that it is overloaded or failing.
        let mut busy = None;
        let mut search = Search::default();
        loop {
            // True if `last` came from an address that accepted a connection in this round.
            let mut was_listening = false;
            for address in self.candidates().await {
                let remaining = deadline.saturating_sub(started.elapsed());
                if remaining.is_zero() {
                    break;
                }
                let channel = self.channel(&address).await?;
                let (pending, mut is_replaced) = (call(channel), false);
                let attempt = async {
                    tokio::select! {
                        biased;
                        response = pending => response,
                        leader = self.wait_for_successor(&address) => {
                            is_replaced = true;
                            Err(not_leader(Some(&leader)))
                        }
                    }
                };
                let response = timeout(remaining, attempt).await;
                if response.is_err() && busy.is_some() {
                    break; // keep the leader's error, which is more useful than a timeout
                }
                match response.unwrap_or_else(|_| Err(Status::deadline_exceeded("the request timed out"))) {
                    Ok(value) => {
                        self.inner.lock().await.leader = Some(address);
                        return Ok(value);
                    }
                    Err(status) if is_busy(&status) || is_failing(&status) => {
                        // Only the leader returns these errors, so other members would only redirect to it.
                        self.inner.lock().await.leader = Some(address.clone());
                        if is_persistent_failure(&status) || is_worker_starting(&status) {
                            return Err(Error::Failing {
                                waited: started.elapsed(),
                                address,
                                source: Box::new(status),
                            });
                        }
                        (busy, last, search) = (Some(address), status, Search::default());
                        break;
                    }
                    Err(status) if !is_retryable(&status) => return Err(Error::Rejected(Box::new(status))),
                    Err(status) => {
                        let hint = leader_hint(&status).filter(|leader| self.may_follow(leader));
                        let leader_changed = self.record_failure(&address, hint.clone()).await;
                        search.record_failure(&status);
                        busy = None;
                        // Do not replace a specific error, such as a rejected certificate, with "connection refused".
                        if !(was_listening && is_connection_refused(&status)) {
                            was_listening = !is_connection_refused(&status);
                            last = status;
                        }
                        if hint.is_some() && (leader_changed || is_replaced) {
                            break; // start the next round at the leader
                        }
                    }
                }
            }
            let backoff = if busy.is_some() { BUSY_BACKOFF } else { ROUND_BACKOFF };
            if started.elapsed() + backoff >= deadline || self.limits.is_some_and(|limits| search.exceeds(limits)) {
                let (waited, source) = (started.elapsed(), Box::new(last));
                return Err(match busy {
                    Some(address) if is_failing(&source) => Error::Failing { waited, address, source },
                    Some(address) => Error::Busy { waited, address, source },
                    None => Error::NoLeader { waited, addresses: self.addresses.join(", "), source },
                });
            }
            if started.elapsed() >= if busy.is_some() { BUSY_NOTICE_DELAY } else { LEADERLESS_NOTICE_DELAY } {
                self.report_retry(&last).await;
            }
            sleep(backoff).await;
        }
    }

    async fn report_retry(&self, cause: &Status) {
        let Some(RetryHandler(handler)) = &self.on_retry else { return };
        let mut inner = self.inner.lock().await;
        if inner.last_notice.is_none_or(|at| at.elapsed() >= NOTICE_INTERVAL) {
            inner.last_notice = Some(Instant::now());
            handler(cause);
        }
    }

    /// Waits until the member at `address` is silent or cut off and another member is the leader. Returns that leader's
    /// address, which the next call tries first. Never completes while the member is merely slow.
    pub fn wait_for_successor<'a>(&'a self, address: &'a str) -> BoxFuture<'a, String> {
        Box::pin(async move {
            let mut others = [self.addresses.clone(), self.inner.lock().await.learned.clone()].concat();
            others.retain(|other| other != address);
            if others.is_empty() {
                return std::future::pending().await;
            }
            sleep(self.dialer.timeout(FIRST_PROBE_DELAY)).await;
            loop {
                let has_failed = match self.probe(address).await {
                    Probe::Status(status) => status.isolated,
                    Probe::Refused => false,
                    Probe::Silent => true,
                };
                if !has_failed {
                    sleep(PROBE_INTERVAL).await;
                    continue;
                }
                let mut searches = Vec::new();
                for other in &others {
                    searches.push(self.leader_according_to(other, address));
                }
                if let Ok((leader, _)) = select_ok(searches).await {
                    self.inner.lock().await.leader = Some(leader.clone());
                    return leader;
                }
                sleep(ROUND_BACKOFF).await;
            }
        })
    }

    /// Asks the member at `address` for the leader, and returns the leader's address once the leader has confirmed it.
    fn leader_according_to<'a>(&'a self, address: &'a str, except: &'a str) -> BoxFuture<'a, Result<String, ()>> {
        Box::pin(async move {
            let status = self.probe(address).await.into_status().ok_or(())?;
            if status.is_from_leader() {
                return Ok(address.to_owned());
            }
            let leader = status.leader_address;
            if leader.is_empty() || leader == except || !self.may_follow(&leader) {
                return Err(());
            }
            let status = self.probe(&leader).await.into_status().ok_or(())?;
            if status.is_from_leader() { Ok(leader) } else { Err(()) }
        })
    }

    async fn probe(&self, address: &str) -> Probe {
        match self.channel(address).await {
            Ok(channel) => Probe::send(channel, self.dialer.timeout(PROBE_TIMEOUT)).await,
            Err(_) => Probe::Silent,
        }
    }

    fn may_follow(&self, leader: &str) -> bool {
        self.members.as_ref().is_none_or(|members| members.iter().chain(&self.addresses).any(|known| known == leader))
    }

    /// Returns the addresses to try, starting with the known leader.
    async fn candidates(&self) -> Vec<String> {
        let Inner { leader, learned, .. } = &*self.inner.lock().await;
        let others = self.addresses.iter().chain(learned).filter(|address| Some(*address) != leader.as_ref());
        leader.iter().chain(others).cloned().collect()
    }

    async fn channel(&self, address: &str) -> Result<Channel, Error> {
        let mut inner = self.inner.lock().await;
        if let Some(channel) = inner.channels.get(address) {
            return Ok(channel.clone());
        }
        let channel = self.dialer.channel(address)?;
        inner.channels.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }

    /// Updates the cached leader address after a failed call to `address`. Returns true if the cached address changed.
    ///
    /// If the response was a redirect, `hint` becomes the cached address. Otherwise, the cached address is cleared if
    /// it equals `address`.
    async fn record_failure(&self, address: &str, hint: Option<String>) -> bool {
        let mut inner = self.inner.lock().await;
        let before = inner.leader.clone();
        if hint.is_none() {
            // Reconnect next time: a DNS name may resolve to several members, and this one knows no leader.
            inner.channels.remove(address);
        }
        match hint {
            Some(hint) => inner.leader = Some(hint),
            None if before.as_deref() == Some(address) => inner.leader = None,
            None => {}
        }
        inner.leader != before
    }
}

/// Returns true if a retry, possibly on another member, may succeed.
pub fn is_retryable(status: &Status) -> bool {
    match status.code() {
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Aborted => true,
        Code::ResourceExhausted => true,
        Code::FailedPrecondition => leader_hint(status).is_some(),
        // A connection that breaks in the middle of a call surfaces as Unknown or Internal from the transport.
        Code::Unknown => is_transport_error(status),
        Code::Internal => is_transport_error(status) || status.message().contains("h2 protocol error"),
        _ => false,
    }
}

/// Returns true if the status comes from a local connection failure rather than from a member.
pub fn is_transport_error(status: &Status) -> bool {
    status.source().is_some()
}

/// Returns true if the connection was refused.
pub fn is_connection_refused(status: &Status) -> bool {
    let mut causes = std::iter::successors(status.source(), |cause| (*cause).source());
    causes
        .any(|cause| cause.downcast_ref::<io::Error>().is_some_and(|io| io.kind() == io::ErrorKind::ConnectionRefused))
}

/// Returns true if the leader reported that it is overloaded.
fn is_busy(status: &Status) -> bool {
    status.code() == Code::ResourceExhausted
}

/// Returns true if the leader reported the failure of one of its dependencies.
pub fn is_failing(status: &Status) -> bool {
    status.metadata().contains_key(FAILING_METADATA)
}

fn is_persistent_failure(status: &Status) -> bool {
    status.metadata().get(FAILING_METADATA).and_then(|value| value.to_str().ok()) == Some(FAILING_PERSISTENT)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// Scripted responses of a leader. The last one repeats.
    struct ScriptedLeader(Mutex<Vec<Result<u32, Status>>>);

    impl ScriptedLeader {
        fn new(mut responses: Vec<Result<u32, Status>>) -> Self {
            responses.reverse();
            Self(Mutex::new(responses))
        }

        fn next(&self) -> Result<u32, Status> {
            let mut remaining = self.0.lock().unwrap();
            if remaining.len() > 1 { remaining.pop().unwrap() } else { remaining[0].clone() }
        }

        async fn call(&self, deadline: Duration) -> Result<u32, Error> {
            let client = LeaderClient::new(vec!["127.0.0.1:1".to_owned()]);
            client.call(deadline, |_channel| std::future::ready(self.next())).await
        }
    }

    fn busy() -> Status {
        Status::resource_exhausted("too many pending requests")
    }

    #[tokio::test]
    async fn retries_a_busy_leader() {
        let responses = ScriptedLeader::new(vec![Err(busy()), Ok(7)]);
        assert_eq!(responses.call(Duration::from_secs(60)).await.unwrap(), 7);
    }

    #[tokio::test]
    async fn distinguishes_busy_failing_and_missing_leader() {
        let error = ScriptedLeader::new(vec![Err(busy())]).call(Duration::from_millis(100)).await.unwrap_err();
        assert!(matches!(&error, Error::Busy { address, .. } if address == "127.0.0.1:1"), "{error:?}");
        let full = "failed to write to object storage: no space left on device";
        let error = ScriptedLeader::new(vec![Err(failing(full))]).call(Duration::from_millis(100)).await.unwrap_err();
        assert!(matches!(&error, Error::Failing { .. }) && error.to_string() == full, "{error:?}");
        let error =
            ScriptedLeader::new(vec![Err(not_leader(None))]).call(Duration::from_millis(100)).await.unwrap_err();
        assert!(matches!(error, Error::NoLeader { .. }), "{error:?}");
    }

    fn transport_error(kind: io::ErrorKind) -> Status {
        Status::from_error(Box::new(io::Error::from(kind)))
    }

    /// Makes a call to a mock cluster of 2 members. Each attempt receives the next item of `responses`. The deadline is
    /// too long to affect the test.
    async fn search(limits: SearchLimits, responses: Vec<Result<u32, Status>>) -> Result<u32, Error> {
        let client = LeaderClient::new(vec!["a:1".to_owned(), "b:1".to_owned()]).with_search_limits(limits);
        let responses = ScriptedLeader::new(responses);
        client.call(Duration::from_secs(3600), |_channel| std::future::ready(responses.next())).await
    }

    #[tokio::test]
    async fn search_stops_when_no_member_responds_and_reports_the_most_specific_error() {
        let limits = SearchLimits { unreachable: Duration::ZERO, leaderless: Duration::MAX };
        let responses = vec![
            Err(transport_error(io::ErrorKind::InvalidData)),
            Err(transport_error(io::ErrorKind::ConnectionRefused)),
            Ok(7),
        ];
        let error = search(limits, responses).await.unwrap_err();
        assert!(matches!(&error, Error::NoLeader { source, .. } if source.message() == "invalid data"), "{error:?}");
        let election = vec![Err(not_leader(None)), Err(not_leader(None)), Ok(7)];
        assert_eq!(search(limits, election).await.unwrap(), 7);
    }

    #[tokio::test]
    async fn search_stops_without_a_leader_but_waits_for_a_busy_one() {
        let limits = SearchLimits { unreachable: Duration::MAX, leaderless: Duration::ZERO };
        let error = search(limits, vec![Err(not_leader(None)), Err(not_leader(None)), Ok(7)]).await.unwrap_err();
        assert!(matches!(error, Error::NoLeader { .. }), "{error:?}");
        assert_eq!(search(limits, vec![Err(not_leader(None)), Err(busy()), Ok(7)]).await.unwrap(), 7);
    }

    #[tokio::test]
    async fn persistent_failure_is_not_retried() {
        let responses = ScriptedLeader::new(vec![Err(failing_persistently("no space left on device")), Ok(7)]);
        let error = responses.call(Duration::from_secs(60)).await.unwrap_err();
        assert!(matches!(&error, Error::Failing { .. }) && error.to_string() == "no space left on device", "{error:?}");
    }

    #[tokio::test]
    async fn starting_worker_is_reported_without_a_retry() {
        let responses = ScriptedLeader::new(vec![Err(worker_starting()), Ok(7)]);
        let error = responses.call(Duration::from_secs(60)).await.unwrap_err();
        assert!(matches!(&error, Error::Failing { source, .. } if is_worker_starting(source)), "{error:?}");
        assert!(!is_worker_starting(&failing("a")) && !is_worker_starting(&failing_persistently("b")));
    }

    #[tokio::test]
    async fn final_timeout_does_not_hide_the_cause() {
        let client = LeaderClient::new(vec!["127.0.0.1:1".to_owned()]);
        let first = Mutex::new(Some(failing("object storage is unreachable")));
        let call = |_channel| {
            let status = first.lock().unwrap().take();
            async move {
                match status {
                    Some(status) => Err::<(), Status>(status),
                    None => std::future::pending().await,
                }
            }
        };
        let error = client.call(BUSY_BACKOFF * 3 / 2, call).await.unwrap_err();
        assert!(matches!(error, Error::Failing { .. }), "{error:?}");
    }

    #[tokio::test]
    async fn rejected_call_is_not_retried() {
        let responses = ScriptedLeader::new(vec![Err(Status::invalid_argument("no such thing")), Ok(7)]);
        let error = responses.call(Duration::from_secs(60)).await.unwrap_err();
        assert!(matches!(error, Error::Rejected(_)), "{error:?}");
    }

    #[tokio::test]
    async fn restricted_client_ignores_redirects_to_non_members() {
        let new_client = || LeaderClient::new(vec!["members:1".to_owned()]);
        let sent_to = async |client: LeaderClient, leader: &str| {
            let response = |_channel| std::future::ready(Err::<(), _>(not_leader(Some(leader))));
            client.call(Duration::from_millis(50), response).await.unwrap_err();
            client.inner.lock().await.leader.clone()
        };
        let restricted = || new_client().restrict_redirects(vec!["member-0:1".to_owned()]);
        assert_eq!(sent_to(restricted(), "of-somebody-else:1").await, None);
        assert_eq!(sent_to(restricted(), "member-0:1").await.as_deref(), Some("member-0:1"));
        assert_eq!(sent_to(restricted(), "members:1").await.as_deref(), Some("members:1"));
        assert_eq!(sent_to(new_client(), "anywhere:1").await.as_deref(), Some("anywhere:1"));
    }

    #[tokio::test]
    async fn reconnects_when_a_member_knows_no_leader() {
        let client = LeaderClient::new(vec!["members:1".to_owned()]);
        let open_channels = async || client.inner.lock().await.channels.len();
        let deadline = Duration::from_millis(50);
        let result = client.call(deadline, |_| std::future::ready(Err::<(), _>(not_leader(None)))).await;
        assert!(result.is_err());
        assert_eq!(open_channels().await, 0, "the connection to that member is dropped");
        client.call(deadline, |_| std::future::ready(Ok(()))).await.unwrap();
        assert_eq!(open_channels().await, 1);
    }
}
