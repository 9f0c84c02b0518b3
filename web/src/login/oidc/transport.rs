//! The HTTP client with which `openidconnect` reaches the provider.

use std::{path::Path, time::Duration};

use futures::future::BoxFuture;
use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};
use reqwest::{Certificate, redirect::Policy};
use url::Url;

use super::config::{ConfigError, read_text};
use crate::http::is_loopback;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Request(#[from] reqwest::Error),
    #[error("the provider's endpoint {0} does not use https")]
    Insecure(String),
    #[error("the provider's response exceeds 1 MiB")]
    TooLarge,
}

pub(super) struct Transport(reqwest::Client);

/// Returns whether a URL is safe from eavesdroppers on the network.
pub(super) fn is_secure(url: &Url) -> bool {
    url.scheme() == "https" || (url.scheme() == "http" && is_loopback(url))
}

impl Transport {
    /// Creates a client that trusts the CAs in `ca_file`, or else those of the system.
    pub(super) fn new(issuer: &Url, ca_file: Option<&Path>) -> Result<Self, ConfigError> {
        let mut builder = reqwest::Client::builder().redirect(Policy::none()).timeout(TIMEOUT);
        if let Some(path) = ca_file {
            let certificates = Certificate::from_pem_bundle(read_text(path)?.as_bytes()).unwrap_or_default();
            if certificates.is_empty() {
                return Err(ConfigError::NoCertificate);
            }
            builder = builder.tls_certs_only(certificates);
        }
        if is_loopback(issuer) {
            builder = builder.no_proxy();
        }
        Ok(Self(builder.build()?))
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, Error> {
        let request = reqwest::Request::try_from(request)?;
        if !is_secure(request.url()) {
            return Err(Error::Insecure(request.url().to_string()));
        }
        let mut received = self.0.execute(request).await?;
        let mut response = HttpResponse::default();
        *response.status_mut() = received.status();
        *response.headers_mut() = received.headers().clone();
        while let Some(chunk) = received.chunk().await? {
            if response.body().len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(Error::TooLarge);
            }
            response.body_mut().extend_from_slice(&chunk);
        }
        Ok(response)
    }
}

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = Error;
    type Future = BoxFuture<'c, Result<HttpResponse, Error>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(self.send(request))
    }
}
