//! Caches a cluster client for each combination of user and tenant.
//!
//! Each user has a separate connection. On a shared connection, one user's stalled download could exhaust the HTTP/2
//! flow control window and block other users.

use std::{
    collections::HashMap,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use auth::{
    credentials::Credentials,
    identity::{Identity, Role},
};
use client::Cluster;
use protocol::dialer::Dialer;
use tokio::time::Instant;
use types::{Lock as _, Name, Tenant};

use crate::{ApiError, ErrorCode, login::Grant};

/// Maximum number of cached clients. Each holds a connection to the leader.
const MAX_CLIENTS: usize = 128;
/// The trust domain to use for user identities when the cluster does not use certificates.
const LOCAL_DOMAIN: &str = "local";
/// The Raft log format used to detect whether the leader is new enough to enforce user roles.
///
/// Releases with this format or a later one honor the `dragnet-caller` header, which names the user behind a request.
const FORWARDING_FORMAT: u32 = 8;
/// How long to remember that the leader's release is new enough to enforce user roles.
const RELEASE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
const ROUTER_CHECK_INTERVAL: Duration = Duration::from_secs(300);
const RELEASE_CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which a request waits for a worker to start. Ingresses commonly end a request after 60 s.
const WORKER_WAIT: Duration = Duration::from_secs(45);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("failed to load the certificate in --identity")]
    Credentials(#[from] auth::credentials::Error),
    #[error(
        "the certificate in --identity is for {0}, but the web server needs the role router for all tenants; see \
         `dragnet identity issue --help`"
    )]
    Role(Identity),
    #[error(transparent)]
    Domain(#[from] types::NameError),
}

pub(crate) struct Clusters {
    own: Cluster,
    domain: Name,
    /// Clients by caller and tenant, with the time of their last use.
    clients: Mutex<HashMap<(String, Tenant), CachedClient>>,
    release_trusted_until: Mutex<Option<Instant>>,
}

struct CachedClient {
    cluster: Arc<Cluster>,
    used_at: Instant,
}

impl Clusters {
    pub(crate) fn new(addresses: Vec<String>, identity_dir: Option<&Path>) -> Result<Self, Error> {
        let (dialer, domain) = match identity_dir.map(Credentials::read).transpose()? {
            None => (Dialer::default(), Name::new(LOCAL_DOMAIN)?),
            Some(credentials) => match credentials.certificate().identity {
                Identity { role: Role::Router, tenant: None, domain, .. } => (Dialer::mtls(credentials), domain),
                other => return Err(Error::Role(other)),
            },
        };
        let own = Cluster::new(addresses, Tenant::default()).with_dialer(dialer);
        Ok(Self { own, domain, clients: Mutex::default(), release_trusted_until: Mutex::default() })
    }

    /// Returns the client that uses the web server's own identity instead of a user's. Use this client only to
    /// authenticate users and to record refusals.
    pub(crate) fn own(&self) -> &Cluster {
        &self.own
    }

    /// Returns the identity with which a user appears to the cluster.
    pub(crate) fn identity(&self, name: &Name, grant: &Grant) -> Identity {
        Identity {
            domain: self.domain.clone(),
            tenant: grant.tenant.clone(),
            role: grant.role.into(),
            name: name.clone(),
        }
    }

    /// Returns a client that makes every call as `user`.
    pub(crate) async fn client(
        &self,
        user: &Identity,
        token_id: Option<&str>,
        tenant: &Tenant,
    ) -> Result<Arc<Cluster>, ApiError> {
        let cluster = self.cached_client(protocol::caller_name(user, token_id), tenant)?;
        self.check_release(&cluster).await?;
        Ok(cluster)
    }

    fn cached_client(&self, caller: String, tenant: &Tenant) -> Result<Arc<Cluster>, ApiError> {
        let (key, used_at) = ((caller, tenant.clone()), Instant::now());
        let mut clients = self.clients.locked();
        if let Some(cached) = clients.get_mut(&key) {
            cached.used_at = used_at;
            return Ok(Arc::clone(&cached.cluster));
        }
        if clients.len() >= MAX_CLIENTS {
            let oldest = clients.values().map(|cached| cached.used_at).min();
            clients.retain(|_, cached| Some(cached.used_at) != oldest);
        }
        let dialer = self.own.dialer().clone().on_behalf_of(key.0.parse().map_err(|error| ApiError::internal(&error))?);
        let cluster = Cluster::new(self.own.addresses().to_vec(), tenant.clone());
        let cluster = Arc::new(cluster.with_dialer(dialer).with_worker_wait(WORKER_WAIT));
        clients.insert(key, CachedClient { cluster: Arc::clone(&cluster), used_at });
        Ok(cluster)
    }

    /// Checks that the leader's release honors the `dragnet-caller` header, which names the user behind a request. An
    /// older leader would ignore the header and give every user the web server's own full access.
    ///
    /// The check is unnecessary with mTLS. The web server's certificate has the role `router`, which an older leader
    /// rejects.
    async fn check_release(&self, cluster: &Cluster) -> Result<(), ApiError> {
        let trusted_until = || self.release_trusted_until.locked();
        if cluster.dialer().has_credentials() || trusted_until().is_some_and(|until| Instant::now() < until) {
            return Ok(());
        }
        let leader = cluster.find_leader(RELEASE_CHECK_TIMEOUT).await?;
        if !leader.router && leader.log_format < FORWARDING_FORMAT {
            let message = "the leader runs an older release that cannot enforce users' roles; upgrade every member";
            return Err(ApiError::new(ErrorCode::Unsupported, message));
        }
        // Check a router less often. All cells honor `dragnet-caller`, and a router's status request is slow while a
        // cell is down.
        *trusted_until() =
            Some(Instant::now() + if leader.router { ROUTER_CHECK_INTERVAL } else { RELEASE_CHECK_INTERVAL });
        Ok(())
    }
}
