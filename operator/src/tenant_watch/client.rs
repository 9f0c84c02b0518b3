//! A client for one tenant of an Orchestrator or Site. Caches the tenant's last reported status.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use crd::{Access, reason};
use protocol::{
    ADDRESSEE_METADATA, Channel, MAX_MESSAGE_BYTES, OPERATOR_METADATA, Rpc,
    client::LeaderClient,
    dialer::Dialer,
    v1::{self, scan_client::ScanClient},
};
use tokio::{sync::watch, time::Instant};
use tonic::{Code, Response, metadata::AsciiMetadataValue};
use types::Lock as _;

use super::{Target, overrides::PolicyCache};
use crate::runtime::{
    orchestrators::{member_address, member_domain},
    pods::KEY_REFRESH_HINT,
};

/// Request timeout, longer than a leader election. A reconcile that times out is retried with backoff.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// Request timeout for a cluster that was recently unreachable. Failing fast keeps 1,000 rulesets from each waiting out
/// the full timeout in turn.
const SHORT_REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// Longer than the interval between two failed attempts to open the watch.
const RECENT_FAILURE_WINDOW: Duration = Duration::from_secs(15);
/// Lifetime of the cached ruleset list. With the cache, 1,000 concurrent reconciles make only one request per second.
const RULESET_CACHE_TTL: Duration = Duration::from_secs(1);

const TOO_OLD_FOR_QUIET: &str = "is too old for quiet versions; upgrade it, or set spec.existing to alert";

/// Maximum number of members in a cluster.
const MAX_MEMBERS: i32 = 5;

/// Identifies a tenant of an Orchestrator or a Site. Each tenant is a Kubernetes namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TenantKey {
    pub(crate) namespace: String,
    pub(crate) target: Target,
}

impl fmt::Display for TenantKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.target {
            Target::Orchestrator(name) => write!(f, "{}/{name}", self.namespace),
            site @ Target::Site(_) => write!(f, "{} in {site}", self.namespace),
        }
    }
}

/// Addresses of the members and the settings for connecting to them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Endpoints {
    pub(crate) addresses: Vec<String>,
    /// Authentication mode of the members.
    pub(crate) access: Access,
    pub(crate) dialer: Dialer,
}

/// A failed request to an Orchestrator.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// No member responds, or there is no leader. Retryable.
    #[error("the Orchestrator does not respond")]
    Unreachable(#[source] protocol::client::Error),
    /// The leader is overloaded. Retryable.
    #[error("the Orchestrator is overloaded")]
    Busy(#[source] protocol::client::Error),
    /// The leader rejected the request.
    #[error("{message}")]
    Rejected { code: Code, message: String },
}

impl Error {
    /// Returns the error for a quiet version on an older release, which would ignore the setting and send the alerts.
    pub(super) fn too_old_for_quiet() -> Self {
        Self::Rejected { code: Code::FailedPrecondition, message: TOO_OLD_FOR_QUIET.to_owned() }
    }

    pub(crate) fn has_code(&self, wanted: Code) -> bool {
        matches!(self, Self::Rejected { code, .. } if *code == wanted)
    }

    /// Returns whether the request itself is invalid, so that a retry would fail too. All other errors are transient.
    pub(crate) fn is_invalid_request(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Busy(_) => false,
            Self::Rejected { code, .. } => {
                matches!(code, Code::InvalidArgument | Code::AlreadyExists | Code::OutOfRange)
            }
        }
    }

    /// Describes a transient error as the `reason` and `message` of a status condition. Returns `None` for an invalid
    /// request, which is a permanent error.
    pub(crate) fn transient_reason(&self, target: &Target) -> Option<(&'static str, String)> {
        match self {
            // Releases without YARA-X reject its artifacts for their format.
            Self::Rejected { code: Code::InvalidArgument, message } if message.contains("artifact has format 2") => {
                let message = format!("{target} is too old to run YARA-X; upgrade it, or set spec.engine to libyara");
                Some((reason::ORCHESTRATOR_TOO_OLD, message))
            }
            Self::Rejected { message, .. } if message == TOO_OLD_FOR_QUIET => {
                Some((reason::ORCHESTRATOR_TOO_OLD, format!("{target} {message}")))
            }
            _ if self.is_invalid_request() => None,
            Self::Unreachable(_) if target.site().is_some() => {
                let message = format!(
                    "the router of {target} or this tenant's cell does not respond, or the tenant is changing cells; \
                     see the Site's status"
                );
                Some((reason::ORCHESTRATOR_UNREACHABLE, message))
            }
            Self::Unreachable(_) => {
                let message = format!("{target} does not respond; see its conditions");
                Some((reason::ORCHESTRATOR_UNREACHABLE, message))
            }
            Self::Busy(_) => {
                let message = format!("{target} is overloaded; retrying");
                Some((reason::ORCHESTRATOR_BUSY, message))
            }
            // The cell may not have received a change of the Site's allowed prefixes yet.
            Self::Rejected { code: Code::PermissionDenied, message } if message.contains("allowed prefixes") => {
                Some((reason::REQUEST_REFUSED, format!("{target} rejected the location; retrying: {message}")))
            }
            Self::Rejected { code: Code::PermissionDenied, message } if message.contains("RequestTimeTooSkewed") => {
                let message = format!(
                    "the clocks of {target} and its object storage differ too much; check the \
                     clocks of the nodes: {message}"
                );
                Some((reason::STORAGE_REFUSED, message))
            }
            Self::Rejected { code: Code::PermissionDenied, message } if target.site().is_none() => {
                let message = format!(
                    "{target} may not write to its object storage; check its spec.storage and the \
                     Secret in spec.storage.credentialsSecret; {KEY_REFRESH_HINT}: {message}"
                );
                Some((reason::STORAGE_REFUSED, message))
            }
            Self::Rejected { message, .. } => self
                .refusal(target, "this spec")
                .or_else(|| Some((reason::UNKNOWN, format!("{target} returned an error; retrying: {message}")))),
        }
    }

    /// Returns the `reason` and `message` of a status condition if the cluster refused a valid request for the feature
    /// `subject`. Callers still retry, because resources are applied in any order.
    pub(crate) fn refusal(&self, target: &Target, subject: &str) -> Option<(&'static str, String)> {
        let Self::Rejected { code, message } = self else { return None };
        if message == TOO_OLD_FOR_QUIET {
            return self.transient_reason(target);
        }
        // Released orchestrators distinguish these causes only in their messages.
        let mentions = |texts: &[&str]| texts.iter().any(|text| message.contains(text));
        let lacks_corpus = mentions(&["there is no corpus", "there is no such corpus", "has no corpora, rulesets"]);
        let lacks_role = *code == Code::PermissionDenied && mentions(&["unknown role", "invalid dragnet-caller"]);
        if *code == Code::Unimplemented || lacks_role {
            let message = format!("{target} is too old to support {subject}; upgrade it");
            return Some((reason::ORCHESTRATOR_TOO_OLD, message));
        }
        // The operator creates the keyring, but a pod gets it only after a rolling update or a refresh of its volume.
        let awaits_keyring = message.contains("has no keyring")
            || (message.contains("--keyring") && message.contains("No such file or directory"));
        // Likewise, a router learns of a new tenant only after a refresh of its volume.
        let awaits_site_file = message.contains("is not in the site file");
        let reason = match code {
            Code::FailedPrecondition if awaits_keyring || awaits_site_file || message.contains("an older release") => {
                reason::ORCHESTRATOR_NOT_READY
            }
            Code::FailedPrecondition | Code::NotFound if lacks_corpus => reason::REFERENCE_NOT_FOUND,
            Code::FailedPrecondition | Code::PermissionDenied => reason::REQUEST_REFUSED,
            _ => return None,
        };
        Some((reason, format!("{target} refused the request; retrying: {message}")))
    }
}

/// The last status that the leader reported. Hunts are keyed by ruleset.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct CachedStatus {
    pub(crate) hunts: BTreeMap<String, Vec<HuntStatus>>,
    pub(crate) corpora: BTreeMap<String, v1::Corpus>,
    /// Whether corpora have been fetched. Until then, the field `corpora` is empty even if the cluster has corpora.
    pub(crate) has_corpora: bool,
}

/// Status of one ruleset in one corpus.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct HuntStatus {
    pub(crate) hunt: v1::Hunt,
    /// Estimated time until no files are pending.
    pub(crate) eta: Option<Duration>,
}

#[derive(Debug)]
pub(crate) struct TenantClient {
    key: TenantKey,
    /// Identity of the intended orchestrator cluster, sent with each call so that any other cluster rejects it. This
    /// stops a tenant from using DNS to redirect the operator's calls to another tenant's Orchestrator.
    ///
    /// `None` for a Site, because mTLS always verifies the router's identity.
    addressee: Option<AsciiMetadataValue>,
    leader: LeaderClient,
    access: Access,
    has_certificate: bool,
    status: watch::Sender<Option<Arc<CachedStatus>>>,
    rulesets: Mutex<Option<(Instant, BTreeMap<String, v1::Ruleset>)>>,
    pub(super) policy_cache: PolicyCache,
    /// Time of the last request that found no leader, or `None` if the last request got a response.
    unreachable_at: Mutex<Option<Instant>>,
    closed: watch::Sender<bool>,
}

impl TenantClient {
    pub(super) fn new(key: TenantKey, endpoints: Endpoints) -> Self {
        let Endpoints { addresses, access, dialer } = endpoints;
        let has_certificate = dialer.has_credentials();
        let (status, closed) = (watch::Sender::new(None), watch::Sender::new(false));
        // Follow redirects only to the target's own addresses. The server may run a tenant's image, so it cannot be
        // trusted.
        let (members, addressee) = match &key.target {
            Target::Orchestrator(name) => (
                (0..MAX_MEMBERS).map(|ordinal| member_address(&key.namespace, name, ordinal)).collect(),
                Some(member_domain(&key.namespace, name).parse().expect("resource names are ASCII")),
            ),
            Target::Site(_) => (addresses.clone(), None),
        };
        let leader = LeaderClient::new(addresses).with_dialer(dialer).restrict_redirects(members);
        let (rulesets, policy_cache, unreachable_at) = Default::default();
        Self { key, addressee, leader, access, has_certificate, status, rulesets, policy_cache, unreachable_at, closed }
    }

    pub(crate) fn key(&self) -> &TenantKey {
        &self.key
    }

    /// Turns this client of an Orchestrator into one for another of the cluster's tenants.
    pub(crate) fn for_tenant(mut self, tenant: &str) -> Self {
        tenant.clone_into(&mut self.key.namespace);
        self
    }

    /// Returns a client for the same tenant and addresses that connects with `dialer`.
    pub(super) fn with_dialer(&self, dialer: Dialer) -> Self {
        let addresses = self.leader.addresses().to_vec();
        Self::new(self.key.clone(), Endpoints { addresses, access: self.access, dialer })
    }

    pub(super) fn matches_endpoints(&self, endpoints: &Endpoints) -> bool {
        // A client without a certificate is replaced once one is available. A client that has one keeps it.
        let has_certificate = self.has_certificate || !endpoints.dialer.has_credentials();
        self.leader.addresses() == endpoints.addresses && self.access == endpoints.access && has_certificate
    }

    pub(super) fn close(&self) {
        self.closed.send_replace(true);
    }

    pub(super) async fn closed(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.closed.subscribe().wait_for(|closed| *closed).await;
    }

    /// Returns the cached status, or `None` if there is none yet or the Orchestrator stopped responding.
    pub(crate) fn cached_status(&self) -> Option<Arc<CachedStatus>> {
        self.status.borrow().clone()
    }

    pub(super) fn set_cached_status(&self, status: Option<CachedStatus>) {
        self.status.send_replace(status.map(Arc::new));
    }

    pub(super) fn wire_key(&self, name: &str) -> v1::Key {
        v1::Key { tenant: self.key.namespace.clone(), name: name.to_owned() }
    }

    /// Returns a ruleset from the cluster, cached for at most [`RULESET_CACHE_TTL`].
    pub(crate) async fn ruleset(&self, name: &str) -> Result<Option<v1::Ruleset>, Error> {
        if let Some((at, rulesets)) = &*self.rulesets.locked()
            && at.elapsed() < RULESET_CACHE_TTL
        {
            return Ok(rulesets.get(name).cloned());
        }
        let requested_at = Instant::now();
        let response = self.list_rulesets().await?;
        let named = response.rulesets.into_iter().filter_map(|it| Some((it.key.as_ref()?.name.clone(), it)));
        let rulesets: BTreeMap<_, _> = named.collect();
        let found = rulesets.get(name).cloned();
        *self.rulesets.locked() = Some((requested_at, rulesets));
        Ok(found)
    }

    async fn list_rulesets(&self) -> Result<v1::ListRulesetsResponse, Error> {
        let request =
            v1::ListRulesetsRequest { tenant: self.key.namespace.clone(), ..v1::ListRulesetsRequest::default() };
        self.send(self.timeout(), request).await
    }

    pub(crate) async fn put_ruleset(
        &self,
        name: &str,
        artifact: Vec<u8>,
        corpora: Vec<String>,
        priority: crd::PriorityClass,
        existing: crd::ExistingMatches,
    ) -> Result<v1::PutRulesetResponse, Error> {
        let existing = match existing {
            crd::ExistingMatches::Alert => v1::ExistingMatches::Alert,
            crd::ExistingMatches::Quiet => v1::ExistingMatches::Quiet,
        };
        if existing == v1::ExistingMatches::Quiet && !self.list_rulesets().await?.knows_quiet_versions {
            return Err(Error::too_old_for_quiet());
        }
        let priority = match priority {
            crd::PriorityClass::Sweep => v1::RulesetPriority::Sweep,
            crd::PriorityClass::Background => v1::RulesetPriority::Background,
            crd::PriorityClass::Urgent => v1::RulesetPriority::Urgent,
        };
        let timeout = self.timeout() + protocol::ruleset_allowance(artifact.len());
        let request = v1::PutRulesetRequest {
            key: Some(self.wire_key(name)),
            artifact,
            corpora,
            priority: priority.into(),
            // The spec always determines the engine.
            allow_engine_change: true,
            allow_conventions_change: true,
            existing: existing.into(),
            // No user has seen a preview.
            accepted_losses: 0,
        };
        let response = self.send(timeout, request).await;
        *self.rulesets.locked() = None;
        response
    }

    /// Sets the state of a ruleset. A missing ruleset is not an error.
    pub(crate) async fn set_ruleset_state(&self, name: &str, state: v1::RulesetState) -> Result<(), Error> {
        let request = v1::SetRulesetStateRequest { key: Some(self.wire_key(name)), state: state.into() };
        let response = self.send(self.timeout(), request).await;
        *self.rulesets.locked() = None;
        match response {
            Ok(v1::SetRulesetStateResponse {}) => Ok(()),
            Err(error) if error.has_code(Code::NotFound) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Requests a rescan of files whose results are older than the given time. Returns the number of segments to
    /// rescan.
    pub(crate) async fn rescan(&self, name: &str, answered_before_ms: u64) -> Result<u64, Error> {
        let ruleset = Some(self.wire_key(name));
        let request = v1::HuntAgainRequest { ruleset, answered_before_ms, ..v1::HuntAgainRequest::default() };
        let response = self.send(self.timeout(), request).await?;
        Ok(response.segments)
    }

    pub(crate) async fn put_corpus(&self, mut request: v1::PutCorpusRequest) -> Result<v1::PutCorpusResponse, Error> {
        let name = request.key.take().map(|key| key.name).unwrap_or_default();
        request.key = Some(self.wire_key(&name));
        self.send(self.timeout(), request).await
    }

    /// Deletes a corpus, and keeps its results for `keep`. A missing corpus is not an error.
    pub(crate) async fn delete_corpus(&self, name: &str, keep: Duration) -> Result<v1::DeleteCorpusResponse, Error> {
        let keep_ms = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX);
        let request = v1::DeleteCorpusRequest { key: Some(self.wire_key(name)), keep_ms, discard_kept: false };
        match self.send(self.timeout(), request).await {
            Err(error) if error.has_code(Code::NotFound) => Ok(v1::DeleteCorpusResponse::default()),
            response => response,
        }
    }

    /// Returns whether the results of a deleted corpus with this name and URL are kept.
    pub(crate) async fn keeps_results(&self, name: &str, url: &str) -> Result<bool, Error> {
        let request = v1::ListCorporaRequest { tenant: self.key.namespace.clone() };
        let response = self.send(self.timeout(), request).await?;
        let key = Some(self.wire_key(name));
        Ok(response.deleted.iter().any(|deleted| deleted.key == key && deleted.url == url))
    }

    pub(crate) async fn corpora(&self) -> Result<BTreeMap<String, v1::Corpus>, Error> {
        let request = v1::ListCorporaRequest { tenant: self.key.namespace.clone() };
        let response = self.send(self.timeout(), request).await?;
        let named = response.corpora.into_iter().filter_map(|corpus| Some((corpus.key.as_ref()?.name.clone(), corpus)));
        Ok(named.collect())
    }

    pub(super) async fn watch_hunts(
        &self,
        interval: Duration,
    ) -> Result<tonic::Streaming<v1::ListHuntsResponse>, Error> {
        let request = v1::WatchHuntsRequest {
            tenant: self.key.namespace.clone(),
            interval_ms: u64::try_from(interval.as_millis()).unwrap_or(u64::MAX),
            include_superseded: false,
            // Viewers can read the status of resources.
            as_viewer: true,
            expedite_caught_up: false,
        };
        let watch = |channel| {
            let mut client = ScanClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
            let request = self.with_metadata(request.clone());
            async move { client.watch_hunts(request).await }
        };
        // This call ends the period of short timeouts, so it needs time to get past a member that is cut off.
        let response = self.leader.call(REQUEST_TIMEOUT, watch).await;
        self.finish_call(response)
    }

    /// Returns the timeout of an ordinary request.
    pub(super) fn timeout(&self) -> Duration {
        let unreachable_at = *self.unreachable_at.locked();
        let failed_recently = unreachable_at.is_some_and(|at| at.elapsed() < RECENT_FAILURE_WINDOW);
        if failed_recently { SHORT_REQUEST_TIMEOUT } else { REQUEST_TIMEOUT }
    }

    /// Sends an idempotent request to the leader.
    pub(super) async fn send<R: Rpc>(&self, timeout: Duration, request: R) -> Result<R::Response, Error> {
        let attempt = |channel: Channel| channel.send_with_metadata(self.with_metadata(request.clone()));
        let response = self.leader.call(timeout, attempt).await;
        self.finish_call(response)
    }

    /// Adds the metadata that identifies the intended cluster and the operator.
    fn with_metadata<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        if let Some(addressee) = &self.addressee {
            request.metadata_mut().insert(ADDRESSEE_METADATA, addressee.clone());
            request.metadata_mut().insert(OPERATOR_METADATA, AsciiMetadataValue::from_static("true"));
        }
        request
    }

    /// Records whether a call reached the leader, for [`Self::timeout`], and returns the call's message.
    fn finish_call<T>(&self, response: Result<Response<T>, protocol::client::Error>) -> Result<T, Error> {
        let is_unreachable = matches!(response, Err(protocol::client::Error::NoLeader { .. }));
        *self.unreachable_at.locked() = is_unreachable.then(Instant::now);
        response.map(Response::into_inner).map_err(|error| match error {
            protocol::client::Error::Rejected(status) => {
                Error::Rejected { code: status.code(), message: status.message().to_owned() }
            }
            busy @ protocol::client::Error::Busy { .. } => Error::Busy(busy),
            other => Error::Unreachable(other),
        })
    }
}
