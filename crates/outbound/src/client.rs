//! An HTTP client for one URL.

use std::{error::Error as _, net::IpAddr, time::Duration};

use reqwest::{
    Certificate, RequestBuilder,
    dns::{Addrs, Name, Resolve, Resolving},
    redirect::Policy,
};
use url::Url;

use crate::{Reach, address};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which the client closes an idle connection.
///
/// Common servers have longer idle timeouts. Closing first makes it unlikely that a request is sent just as the server
/// closes the connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
const USER_AGENT: &str = concat!("dragnet/", env!("CARGO_PKG_VERSION"));

/// The error for a request that got no complete response. The error never contains the URL's user info, path or query,
/// which may be secret.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RequestError {
    #[error("{address} is a link-local, metadata or non-unicast address, which is never contacted; use another host")]
    Forbidden { address: IpAddr },
    #[error("{address} is not a public address")]
    NotPublic { address: IpAddr },
    #[error("failed to resolve {host}: {reason}")]
    Resolve { host: String, reason: String },
    #[error("the CA bundle contains no valid certificate; provide certificates in PEM format")]
    InvalidCa,
    #[error("failed to set up TLS: {reason}; install the system's CA certificates, or provide a CA bundle")]
    Setup { reason: String },
    #[error("the request timed out")]
    Timeout,
    #[error("failed to connect: {reason}")]
    Connect { reason: String },
    #[error("the request failed: {reason}")]
    Transfer { reason: String },
}

impl From<reqwest::Error> for RequestError {
    fn from(error: reqwest::Error) -> Self {
        let error = error.without_url();
        let causes = std::iter::successors(error.source(), |&cause| cause.source());
        if let Some(refusal) = causes.clone().find_map(|cause| cause.downcast_ref::<Self>()) {
            return refusal.clone();
        }
        let reason = causes.last().map_or_else(|| error.to_string(), ToString::to_string);
        if error.is_timeout() {
            Self::Timeout
        } else if error.is_connect() {
            Self::Connect { reason }
        } else {
            Self::Transfer { reason }
        }
    }
}

/// An HTTP client that sends requests to one URL and reuses connections.
///
/// The client does not follow redirects. It also ignores proxy environment variables, because a proxy would resolve the
/// host itself and so bypass the check for forbidden IP addresses.
///
/// Callers must convert `reqwest` errors to [`RequestError`]. A `reqwest` error prints the full URL, which may be
/// secret.
#[derive(Clone)]
pub struct Client {
    http: reqwest::Client,
    url: Url,
}

impl Client {
    /// Creates a client that trusts only the CAs in `ca_pem`. Without `ca_pem`, the client trusts the system's CAs.
    /// `timeout` limits each request, including the response body.
    ///
    /// Does not connect. May block while reading the system's certificates.
    pub fn new(url: Url, ca_pem: Option<&str>, reach: Reach, timeout: Duration) -> Result<Self, RequestError> {
        // The resolver is not called for IP addresses.
        reach.check(address::literal(&url))?;
        let builder = reqwest::Client::builder()
            .redirect(Policy::none())
            .no_proxy()
            .dns_resolver(CheckingResolver(reach))
            .user_agent(USER_AGENT)
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .timeout(timeout);
        let http = match ca_pem {
            Some(pem) => builder.tls_certs_only(certificates(pem)?).build().map_err(|_| RequestError::InvalidCa),
            // Plain HTTP must work on a system without certificates.
            None if url.scheme() == "http" => builder.tls_certs_only([]).build().map_err(setup_error),
            None => builder.build().map_err(setup_error),
        };
        Ok(Self { http: http?, url })
    }

    /// Checks that `pem` can be used as a CA bundle.
    pub fn check_ca(pem: &str) -> Result<(), RequestError> {
        let builder = reqwest::Client::builder().no_proxy().tls_certs_only(certificates(pem)?);
        builder.build().map(drop).map_err(|_| RequestError::InvalidCa)
    }

    /// Starts a GET request. User info in the URL becomes basic authentication.
    pub fn get(&self) -> RequestBuilder {
        self.http.get(self.url.clone())
    }

    /// Starts a POST request. User info in the URL becomes basic authentication.
    pub fn post(&self) -> RequestBuilder {
        self.http.post(self.url.clone())
    }
}

fn certificates(pem: &str) -> Result<Vec<Certificate>, RequestError> {
    Certificate::from_pem_bundle(pem.as_bytes()).ok().filter(|all| !all.is_empty()).ok_or(RequestError::InvalidCa)
}

fn setup_error(error: reqwest::Error) -> RequestError {
    RequestError::Setup { reason: error.source().map_or_else(|| error.to_string(), ToString::to_string) }
}

/// A DNS resolver that rejects a name if any of its addresses is not allowed by the `Reach`.
struct CheckingResolver(Reach);

impl Resolve for CheckingResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let reach = self.0;
        Box::pin(async move {
            let addresses: Addrs = Box::new(address::resolve_name(name.as_str(), 0, reach).await?.into_iter());
            Ok(addresses)
        })
    }
}
