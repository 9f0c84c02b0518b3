//! An HTTP client for one URL.

use std::{sync::Arc, time::Duration};

use reqwest::{
    ClientBuilder, Method, RequestBuilder, Response, StatusCode,
    dns::{Addrs, Name, Resolve, Resolving},
    header::SERVER,
    redirect::Policy,
};
use tokio::sync::OnceCell;
use url::Url;

use crate::{Proxy, Reach, RequestError, Via, address, error::root_cause, tls};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which the client closes an idle connection.
///
/// Common servers have longer idle timeouts. Closing first makes it unlikely that a request is sent just as the server
/// closes the connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
const USER_AGENT: &str = concat!("dragnet/", env!("CARGO_PKG_VERSION"));

/// An HTTP client that sends requests to one URL and reuses connections.
///
/// The client does not follow redirects. It also ignores proxy environment variables, because a proxy resolves the host
/// itself, which needs the checks of [`Proxy`].
///
/// Callers must send requests with [`Client::send`], and convert the errors of a response's body to [`RequestError`]. A
/// `reqwest` error prints the full URL, which may be secret.
#[derive(Clone)]
pub struct Client {
    http: reqwest::Client,
    url: Url,
    reach: Reach,
    proxy: Proxy,
    via: Option<Via>,
    /// Set once a proxied host has passed [`Proxy::check`]. Where outside names do not resolve, checking every request
    /// would delay each by the lookup's timeout.
    checked: Arc<OnceCell<()>>,
}

impl Client {
    /// Creates a client with the trust that [`configure`] describes. `timeout` limits each request, including the
    /// response body.
    ///
    /// Does not connect. May block while reading the system's certificates and the proxy's files, which it reads only
    /// once.
    pub fn new(
        url: Url,
        ca_pem: Option<&str>,
        reach: Reach,
        timeout: Duration,
        proxy: &Proxy,
    ) -> Result<Self, RequestError> {
        // The resolver is not called for IP addresses.
        reach.check(address::literal(&url))?;
        let via = proxy.via(&url)?;
        let mut builder = reqwest::Client::builder()
            .redirect(Policy::none())
            .no_proxy()
            .user_agent(USER_AGENT)
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .timeout(timeout);
        // A proxied client resolves only the proxy's name, which an administrator chose.
        if via.is_none() {
            builder = builder.dns_resolver(CheckingResolver(reach));
        }
        // Plain HTTP must work on a system without certificates.
        if url.scheme() == "http" {
            builder = builder.tls_certs_only([]);
        }
        let http = configure(builder, ca_pem, via.as_ref())?.build();
        let http = http.map_err(|error| RequestError::Setup { reason: root_cause(&error) })?;
        Ok(Self { http, url, reach, proxy: proxy.clone(), via, checked: Arc::default() })
    }

    /// Checks that `pem` can be used as a CA bundle.
    pub fn check_ca(pem: &str) -> Result<(), RequestError> {
        tls::certificates(pem).map(drop)
    }

    /// Starts a GET request. User info in the URL becomes basic authentication.
    pub fn get(&self) -> RequestBuilder {
        self.http.get(self.url.clone())
    }

    /// Starts a POST request. User info in the URL becomes basic authentication.
    pub fn post(&self) -> RequestBuilder {
        self.http.post(self.url.clone())
    }

    /// Like [`Client::post`], but replaces the URL's path. The query is kept.
    pub fn post_to(&self, path: &str) -> RequestBuilder {
        let mut url = self.url.clone();
        url.set_path(path);
        self.http.post(url)
    }

    /// Starts a request to the URL's origin. `path` and `query` must be percent-encoded.
    pub fn request(&self, method: Method, path: &str, query: &str) -> RequestBuilder {
        let mut url = self.url.clone();
        url.set_path(path);
        url.set_query(Some(query));
        self.http.request(method, url)
    }

    /// Sends a request that this client started. Before the first proxied request, checks the host's addresses.
    pub async fn send(&self, request: RequestBuilder) -> Result<Response, RequestError> {
        let Some(via) = &self.via else { return Ok(request.send().await?) };
        Box::pin(self.checked.get_or_try_init(|| self.proxy.check(&self.url, self.reach))).await?;
        let response = request.send().await.map_err(|error| via.explain(&self.url, error))?;
        if is_proxy_challenge(&response) {
            return Err(via.unauthorized());
        }
        Ok(response)
    }
}

/// Returns whether the response to a proxied request is the proxy's demand for valid credentials.
fn is_proxy_challenge(response: &Response) -> bool {
    let is_tinyproxy = response.headers().get(SERVER).is_some_and(|name| name.as_bytes().starts_with(b"tinyproxy"));
    // Tinyproxy 1.11.1 answers a wrong password with 401. Inside a tunnel, that status is the server's.
    response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED
        || (response.status() == StatusCode::UNAUTHORIZED && is_tinyproxy && response.url().scheme() == "http")
}

/// Sets the trusted certificates and the proxy of an HTTP client. Without `via`, the builder keeps its proxies.
///
/// The client trusts the CAs in `ca_pem`, or else the system's, and also those of `via`. A server's own certificate in
/// `ca_pem` is accepted until it expires, whatever its names. May block while reading the system's certificates.
pub fn configure(
    mut builder: ClientBuilder,
    ca_pem: Option<&str>,
    via: Option<&Via>,
) -> Result<ClientBuilder, RequestError> {
    if ca_pem.is_some() || via.is_some_and(|via| via.ca_pem.is_some() || via.is_https()) {
        builder = builder.tls_backend_preconfigured(tls::client_config(ca_pem, via)?);
    }
    match via {
        Some(via) => Ok(builder.proxy(via.to_reqwest()?)),
        None => Ok(builder),
    }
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
